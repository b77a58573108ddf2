/** What the SDK tells the real OpenTelemetry SDK and subscribers of diagnostics channels. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  type ReadableSpan,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-node';
import { afterAll, beforeAll, beforeEach, expect, test, vi } from 'vitest';
import { NodeTelemetry } from '../../src/client/telemetry/telemetry.ts';
import { all, type Braid, connect, type EventMessage, type RequestMessage } from '../../src/index.ts';
import { TestCluster } from './cluster.ts';

const exporter = new InMemorySpanExporter();
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
const tracer = trace.getTracer('braidkv');
let cluster: TestCluster;
let db: Braid;

const childrenOf = (parent: Pick<ReadableSpan, 'spanContext'> | undefined): ReadableSpan[] =>
  exporter.getFinishedSpans().filter((span) => span.parentSpanContext?.spanId === parent?.spanContext().spanId);

beforeAll(async () => {
  provider.register();
  cluster = await TestCluster.start({ stores: 1 });
  db = await connect({ pd: [cluster.pdAddress], tracer, timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  await db.put('secret', 'secret');
});
beforeEach(() => exporter.reset());
afterAll(async () => {
  db.destroy();
  await provider.shutdown();
  await cluster[Symbol.asyncDispose]();
});

test('calls that share a message each stay in the trace of their caller', async () => {
  const callers = await Promise.all(
    Array.from({ length: 20 }, (_, i) =>
      tracer.startActiveSpan('caller', (span) => db.put(`secret${i}`, 'secret').then(() => span)),
    ),
  );
  const { id, address } = cluster.store(1);
  for (const caller of callers) {
    const requests = childrenOf(caller);
    expect(requests).toMatchObject([
      { name: 'braid.put', kind: SpanKind.CLIENT, attributes: { 'db.system.name': 'braid' } },
    ]);
    const tries = childrenOf(requests[0]).filter(({ status }) => status.code !== SpanStatusCode.ERROR);
    expect(tries).toMatchObject([
      { name: 'braid.rpc RawPut', attributes: { 'braid.store_id': id, 'server.port': Number(address.split(':')[1]) } },
    ]);
    expect(Math.abs((tries[0]?.startTime[0] ?? 0) - Date.now() / 1000)).toBeLessThan(600);
  }
});

test('every kind of request is one span with its calls below it', async () => {
  await db.getMany(['a', 'b']);
  await db.update('a', () => 'b');
  await db.writeMany([{ type: 'delete', key: 'a' }]);
  await db.scan(all(), { limit: 1 })[Symbol.asyncIterator]().next();
  await db.admin().status();
  const requests = childrenOf(undefined);
  expect(requests.map(({ name }) => name).join(' ')).toBe(
    'braid.getMany braid.update braid.writeMany braid.scan braid.admin.GetStatus',
  );
  expect(requests.filter((span) => childrenOf(span).length === 0)).toEqual([]);
});

test('channels tell of a client that is open already, and nothing runs once nobody listens', async () => {
  const plain = await cluster.client({ timeoutMs: 60_000 });
  await plain.get('secret');
  const heard: string[] = [];
  const listener = (message: unknown, name: string | symbol): void => {
    const { operation, request } = message as Partial<RequestMessage & EventMessage>;
    if ((operation ?? request) !== undefined) {
      heard.push(`${String(name).split(':').at(-1)} ${operation ?? request?.operation}`);
    }
  };
  const names = ['braid:rpc', ...['start', 'error', 'asyncEnd'].map((part) => `tracing:braid:request:${part}`)];
  names.forEach((name) => subscribe(name, listener));
  await plain.get('secret');
  await expect(plain.put('', 'v')).rejects.toThrow('empty');
  names.forEach((name) => unsubscribe(name, listener));
  expect([...new Set(heard)]).toEqual([
    'start get',
    'rpc get',
    'asyncEnd get',
    'start put',
    'error put',
    'asyncEnd put',
  ]);

  const spies = (['request', 'scope', 'publish'] as const).map((name) => vi.spyOn(NodeTelemetry.prototype, name));
  await plain.get('secret');
  await plain.admin().status();
  expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 0]);
});

test('what is no tracer is refused', async () => {
  await expect(connect({ pd: [cluster.pdAddress], tracer: trace as never })).rejects.toThrow('an OpenTelemetry tracer');
});

test('a failure has its code and its retries, and not the key that its message names', async () => {
  await cluster.killAll();
  const stop = new AbortController();
  const abort = (): void => void setImmediate(() => stop.abort());
  subscribe('braid:retry', abort);
  await expect(db.get('secret', { signal: stop.signal })).rejects.toThrow('secret');
  unsubscribe('braid:retry', abort);
  const [request] = childrenOf(undefined);
  expect(request).toMatchObject({ status: { code: SpanStatusCode.ERROR }, attributes: { 'error.type': 'Aborted' } });
  expect(request?.events[0]?.name).toBe('retry');
  const exported = exporter
    .getFinishedSpans()
    .map(({ name, attributes, events, status }) => [name, attributes, events, status]);
  expect(JSON.stringify(exported)).not.toContain('secret');
});
