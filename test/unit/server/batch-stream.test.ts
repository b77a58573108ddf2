import { beforeEach, describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { MIB } from '../../../src/base/units.ts';
import { RpcStatus, type ServerCall } from '../../../src/env/net.ts';
import {
  BatchCommandsRequest,
  type BatchCommandsRequest_Request,
  BatchCommandsResponse,
} from '../../../src/gen/tikvpb.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { tikvMethods } from '../../../src/rpc/services/tikv.ts';
import { Metrics } from '../../../src/server/metrics.ts';
import { REPLIES_PER_MESSAGE_MAX } from '../../../src/server/service/batch-stream.ts';
import { RequestMetrics } from '../../../src/server/service/request-metrics.ts';
import { CallService } from '../../../src/server/service/call-service.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { FakeStream } from './fake-stream.ts';
import { context, KvFixture } from './kv-fixture.ts';
import { CallRunner } from '../../../src/server/service/call-runner.ts';
import { callOptions } from '../../support/call-options.ts';

const CALL: ServerCall = { peer: 'test', metadata: {}, timeoutMs: undefined };

let store: KvFixture;
let metrics: Metrics;
let service: CallService;
let stream: FakeStream<BatchCommandsResponse>;

beforeEach(async () => {
  store = await KvFixture.open();
  metrics = new Metrics();
  const calls = new CallRunner(callOptions({ ...store.options, metrics: new RequestMetrics(metrics) }));
  service = new CallService({ calls: () => calls, clock: store.clock, ownAddresses: ['me:1'] });
  stream = new FakeStream(BatchCommandsResponse.decode);
  open(stream);
});

function open(fake: FakeStream<BatchCommandsResponse>, call: ServerCall = CALL): void {
  const builder = new ServiceBuilder();
  service.addTo(builder);
  builder.build().stream.get(tikvMethods.batchCommands.path)?.(fake, call);
}

const put = (key: string): BatchCommandsRequest_Request => ({
  cmd: {
    $case: 'RawPut',
    value: { context: context(), key: utf8(key), value: utf8('v'), cf: '', ttl: 0, forCas: false },
  },
});
const get = (key: string): BatchCommandsRequest_Request => ({
  cmd: { $case: 'RawGet', value: { context: context(), key: utf8(key), cf: '' } },
});
const message = (
  requests: readonly BatchCommandsRequest_Request[],
  requestIds = requests.map((_, i) => i + 1),
): Uint8Array => BatchCommandsRequest.encode({ requests: [...requests], requestIds }).finish();

const ids = (): number[][] => stream.sent.map(({ requestIds }) => requestIds);

describe('the batch stream', () => {
  test('a first command for another cluster stops the following ones, which name no cluster', async () => {
    const putFor = (key: string, clusterId: string): BatchCommandsRequest_Request => ({
      cmd: {
        $case: 'RawPut',
        value: {
          context: { ...context(), clusterId },
          key: utf8(key),
          value: utf8('v'),
          cf: '',
          ttl: 0,
          forCas: false,
        },
      },
    });
    stream.onMessage(message([putFor('k1', '12345'), putFor('k2', '0')]));
    stream.onMessage(message([putFor('k3', '0')], [3]));
    await drainMicrotasks();
    const refused = { cmd: { value: { regionError: { message: expect.stringContaining('is for cluster 12345') } } } };
    expect(stream.sent.flatMap(({ responses }) => responses)).toMatchObject([refused, refused, refused]);
  });

  test('health feedback is also put where client-go reads it', async () => {
    stream.onMessage(message([{ cmd: { $case: 'GetHealthFeedback', value: {} } }]));
    await drainMicrotasks();
    expect(stream.sent[0]?.healthFeedback).toMatchObject({ feedbackSeqNo: 1, slowScore: 1 });
  });

  test('answers every command under its id with the matching kind', async () => {
    const requests: BatchCommandsRequest_Request[] = [
      put('k1'),
      get('k1'),
      { cmd: { $case: 'RawDelete', value: { context: context(), key: utf8('k2'), cf: '', forCas: false } } },
      { cmd: { $case: 'RawBatchGet', value: { context: context(), keys: [utf8('k1')], cf: '' } } },
      {
        cmd: {
          $case: 'RawBatchPut',
          value: {
            context: context(),
            pairs: [{ key: utf8('k3'), value: utf8('v') }],
            cf: '',
            ttl: 0,
            forCas: false,
            ttls: [],
          },
        },
      },
      { cmd: { $case: 'RawBatchDelete', value: { context: context(), keys: [utf8('k4')], cf: '', forCas: false } } },
      {
        cmd: {
          $case: 'RawScan',
          value: {
            context: context(),
            startKey: utf8('b'),
            endKey: utf8(''),
            limit: 9,
            keyOnly: false,
            cf: '',
            reverse: false,
          },
        },
      },
      {
        cmd: { $case: 'RawDeleteRange', value: { context: context(), startKey: utf8('m'), endKey: utf8('n'), cf: '' } },
      },
      {
        cmd: {
          $case: 'RawBatchScan',
          value: { context: context(), ranges: [], eachLimit: 1, keyOnly: false, cf: '', reverse: false },
        },
      },
      {
        cmd: {
          $case: 'RawCoprocessor',
          value: { context: context(), coprName: '', coprVersionReq: '', ranges: [], data: utf8('') },
        },
      },
      { cmd: { $case: 'GetHealthFeedback', value: { context: context() } } },
      { cmd: { $case: 'Empty', value: { testId: 7, delayTime: 0 } } },
      {},
    ];
    const numbers = requests.map((_, i) => 1000 + i);
    stream.onMessage(message(requests, numbers));
    await store.clock.runAll();
    const answers = new Map(
      stream.sent.flatMap(({ requestIds, responses }) => requestIds.map((id, i) => [id, responses[i]?.cmd] as const)),
    );
    expect([...answers.keys()].sort((a, b) => a - b)).toEqual(numbers);
    for (const [i, { cmd }] of requests.entries()) {
      expect(answers.get(1000 + i)?.$case).toBe(cmd?.$case);
    }
    expect(answers.get(1011)).toEqual({ $case: 'Empty', value: { testId: 7 } });
    expect(metrics.text()).toContain('braid_grpc_msg_duration_seconds_count{type="raw_put"} 1');
  });

  test('what completes in one turn leaves in one message, at most 128 answers each', async () => {
    store.isHolding = true;
    const count = REPLIES_PER_MESSAGE_MAX + 2;
    store.refusal = { type: 'stale-command' };
    stream.onMessage(message(Array.from({ length: count }, (_, i) => put(`k${i}`))));
    await drainMicrotasks();
    expect(stream.sent).toEqual([]);
    store.release();
    await drainMicrotasks();
    // A busy stream also waits for the other events that are ready.
    expect(ids()).toEqual([]);
    await store.clock.runAll();
    expect(ids().map(({ length }) => length)).toEqual([REPLIES_PER_MESSAGE_MAX, 2]);
    stream.onMessage(message([get('k1')], [500]));
    await store.clock.runAll();
    expect(ids()[2]).toEqual([500]);
    expect(metrics.text()).toContain(`braid_grpc_msg_fail_total{type="raw_put"} ${count}`);
  });

  test('answers wait while the client does not read, and little is read for a client that never does', async () => {
    stream.isFull = true;
    stream.onMessage(message([get('k1')], [1]));
    await store.clock.runAll();
    stream.onMessage(message([get('k2')], [2]));
    await store.clock.runAll();
    expect(ids()).toEqual([[1]]);
    stream.isFull = false;
    stream.onDrain();
    expect(ids()).toEqual([[1], [2]]);
    // The stream takes nothing more, so what counts is what waits here.
    await store.put('large', 'x'.repeat(4 * MIB));
    stream.isFull = true;
    stream.onMessage(message([get('k3')], [3]));
    await store.clock.runAll();
    const ask = async (count: number): Promise<void> => {
      stream.onMessage(message(Array.from({ length: count }, () => get('large'))));
      await store.clock.runAll();
    };
    await ask(70);
    stream.isFull = false;
    stream.onDrain();
    const replies = stream.sent.slice(3).flatMap(({ responses }) => responses.map(({ cmd }) => cmd?.value));
    const refused = replies.filter((reply) => 'regionError' in reply! && reply.regionError?.serverIsBusy !== undefined);
    // The caller's share holds eight values, and one more reply may be oversized. The others wait until their deadline.
    expect([replies.length, refused.length]).toEqual([70, 61]);
  });

  test('Empty waits as long as it is told', async () => {
    stream.onMessage(message([{ cmd: { $case: 'Empty', value: { testId: 1, delayTime: 50 } } }]));
    await drainMicrotasks();
    expect(stream.sent).toEqual([]);
    await store.clock.step();
    expect(store.clock.monoMs()).toBe(50);
    expect(ids()).toEqual([[1]]);
  });

  test('a malformed message breaks the stream, a lost stream drops its answers', async () => {
    stream.onMessage(Uint8Array.of(255, 255, 255));
    expect(stream.canceled?.status).toBe(RpcStatus.INVALID_ARGUMENT);
    stream = new FakeStream(BatchCommandsResponse.decode);
    open(stream);
    stream.onMessage(message([get('k')], [1, 2]));
    expect(stream.canceled?.message).toBe('1 requests came with 2 ids');
    stream = new FakeStream(BatchCommandsResponse.decode);
    open(stream);
    store.isHolding = true;
    stream.onMessage(message([get('k')]));
    stream.onEnd();
    store.release();
    await store.clock.runAll();
    expect(stream.sent).toEqual([]);
  });

  test('ends after its last answer when the client or the store stops', async () => {
    store.isHolding = true;
    stream.onMessage(message([get('k')]));
    expect(service.streamCount).toBe(1);
    service.endStreams();
    expect(stream.ended).toBe(false);
    store.release();
    await store.clock.runAll();
    // The empty message says that nothing more is run.
    store.isHolding = false;
    stream.onMessage(message([get('late')]));
    await store.clock.runAll();
    expect(ids()).toEqual([[1], []]);
    expect(stream.ended).toBe(true);
    stream.onEnd();
    expect(service.streamCount).toBe(0);
  });

  test('a client that wants to be forwarded elsewhere is refused', () => {
    const other = { ...CALL, metadata: { 'tikv-forwarded-host': 'other:1' } };
    expect(() => open(new FakeStream(BatchCommandsResponse.decode), other)).toThrow('does not forward to other:1');
    open(new FakeStream(BatchCommandsResponse.decode), { ...CALL, metadata: { 'tikv-forwarded-host': 'http://me:1' } });
    expect(service.streamCount).toBe(2);
  });
});

describe('unary twins', () => {
  test('answer like the stream and pass the deadline of the call on', async () => {
    const builder = new ServiceBuilder();
    service.addTo(builder);
    const { unary } = builder.build();
    const ask = async <Request, Reply>(
      method: { path: string; request: { encode(r: Request): Uint8Array }; reply: { decode(b: Uint8Array): Reply } },
      request: Request,
    ) => {
      const handler = unary.get(method.path);
      if (handler === undefined) {
        throw new Error(`no ${method.path}`);
      }
      return method.reply.decode(
        await store.clock.settle(handler(method.request.encode(request), { ...CALL, timeoutMs: 200 })),
      );
    };
    await store.put('k', 'v');
    const found = await ask(tikvMethods.rawGet, { context: context(), key: utf8('k'), cf: '' });
    expect(fromUtf8(found.value)).toBe('v');
    expect(store.reads[0]?.header.deadlineMonoMs).toBeLessThanOrEqual(store.clock.monoMs() + 200);
    expect(await ask(tikvMethods.rawGetKeyTTL, { context: context(), key: utf8('k'), cf: '' })).toMatchObject({
      ttl: 0,
      notFound: false,
    });
    expect(
      await ask(tikvMethods.unsafeDestroyRange, { context: context(), startKey: utf8('b'), endKey: utf8('a') }),
    ).toMatchObject({
      error: expect.stringContaining('not before its end') as string,
    });
    // Every method of the contract has a handler.
    expect(
      [...unary.keys(), tikvMethods.batchCommands.path].filter((path) => path.startsWith('/tikvpb.')).sort(),
    ).toEqual(
      Object.values(tikvMethods)
        .map(({ path }) => path)
        .sort(),
    );
  });
});
