/** What the wire adds to the transactional core. The real clients in the long suite cover the ordinary calls. */
import * as fc from 'fast-check';
import { beforeEach, describe, expect, test } from 'vitest';
import { compareBytes, fromUtf8, toHex, utf8 } from '../../../src/base/bytes.ts';
import { decodeKey, encodeKey } from '../../../src/codec/encoded-key.ts';
import type { TxnRequest, TxnResponse } from '../../../src/codec/txn-request.ts';
import { WireReader } from '../../../src/codec/wire-reader.ts';
import { type CallerRole, RpcStatus, type ServiceTable } from '../../../src/env/net.ts';
import {
  GetRequest,
  Op,
  PessimisticLockRequest,
  type PessimisticLockResponse,
  PrewriteRequest,
  ScanRequest,
  Mutation,
  ReadContext,
} from '../../../src/gen/kvrpcpb.ts';
import {
  BatchCommandsRequest,
  type BatchCommandsRequest_Request,
  BatchCommandsResponse,
} from '../../../src/gen/tikvpb.ts';
import type { RegionRefusal, TxnBackend } from '../../../src/kv/txn/txn-backend.ts';
import { LATEST_TS } from '../../../src/meta/txn.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { tikvMethods } from '../../../src/rpc/services/tikv.ts';
import { CallService } from '../../../src/server/service/call-service.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { wireMessage } from '../../support/wire-message.ts';
import { FakeStream } from './fake-stream.ts';
import { context, KvFixture, REGION } from './kv-fixture.ts';
import { CallRunner } from '../../../src/server/service/call-runner.ts';
import { callOptions } from '../../support/call-options.ts';

type Command = NonNullable<BatchCommandsRequest_Request['cmd']>;

let store: KvFixture;
let table: ServiceTable;
let asked: TxnRequest[];
let answer: TxnResponse | RegionRefusal;

beforeEach(async () => {
  store = await KvFixture.open();
  asked = [];
  answer = { type: 'entries', entries: [], rest: undefined };
  const run = async (_engine: unknown, _header: unknown, request: TxnRequest) => {
    asked.push(request);
    return answer;
  };
  const calls = new CallRunner(callOptions({ ...store.options, txn: { run } as TxnBackend }));
  const builder = new ServiceBuilder();
  new CallService({ calls: () => calls, clock: store.clock, ownAddresses: [] }).addTo(builder);
  table = builder.build();
});

async function send(cmd: Command, role: CallerRole = 'admin'): Promise<unknown> {
  const stream = new FakeStream((bytes) => BatchCommandsResponse.decode(Buffer.from(bytes)));
  table.stream.get(tikvMethods.batchCommands.path)?.(stream, { peer: '', metadata: {}, timeoutMs: undefined, role });
  stream.onMessage(Buffer.from(BatchCommandsRequest.encode({ requests: [{ cmd }], requestIds: [1] }).finish()));
  await drainMicrotasks();
  expect(stream.sent.map(({ requestIds }) => requestIds)).toEqual([[1]]);
  return stream.sent[0]?.responses[0]?.cmd?.value;
}

const put = wireMessage(Mutation, { op: Op.Put, key: utf8('k'), value: utf8('v') });
const prewriteOf = (change: Partial<PrewriteRequest> = {}): PrewriteRequest =>
  wireMessage(PrewriteRequest, { context: context(), mutations: [put], startVersion: '5', ...change });
const prewrite = (change?: Parameters<typeof prewriteOf>[0]): Command => ({
  $case: 'Prewrite',
  value: prewriteOf(change),
});
const get: Command = {
  $case: 'Get',
  value: wireMessage(GetRequest, {
    context: wireMessage(ReadContext, { ...context(), resolvedLocks: ['7'] }),
    key: put.key,
    version: String(LATEST_TS),
  }),
};
const abort = (text: string) => ({ abort: expect.stringContaining(text) });

describe("TiKV's transactional calls", () => {
  test('reads keep all 64 bits of their timestamp, and a reverse scan names its upper bound first', async () => {
    expect(await send(get)).toMatchObject({ notFound: true });
    const scan = {
      context: wireMessage(ReadContext, context()),
      startKey: utf8('x'),
      endKey: utf8('c'),
      reverse: true,
      limit: 3,
    };
    await send({ $case: 'Scan', value: wireMessage(ScanRequest, scan) });
    expect(asked).toMatchObject([
      { ts: LATEST_TS, resolvedLocks: [7n] },
      { range: { start: utf8('c'), end: utf8('x') }, maxBytes: Infinity },
    ]);
  });

  test('boundaries in region errors are encoded', async () => {
    const boundaries = {
      startKey: Buffer.from(encodeKey(REGION.range.start)),
      endKey: Buffer.from(encodeKey(REGION.range.end)),
    };
    answer = { type: 'refused', error: { type: 'epoch-not-match', currentRegions: [REGION] } };
    expect(await send(get)).toMatchObject({ regionError: { epochNotMatch: { currentRegions: [boundaries] } } });
    answer = {
      type: 'refused',
      error: { type: 'key-not-in-region', key: put.key, regionId: REGION.id, range: REGION.range },
    };
    expect(await send(prewrite())).toMatchObject({
      regionError: { keyNotInRegion: { key: Buffer.from('k'), ...boundaries } },
    });
  });

  test('an unknown outcome fails the call, and is never a region error', async () => {
    answer = { type: 'refused', error: { type: 'undetermined-result', message: 'the leader changed' } };
    expect(await send(prewrite())).toBeUndefined();
    const { path, request } = tikvMethods.kvPrewrite;
    const unary = table.unary.get(path)?.(request.encode(prewriteOf()), { peer: '', metadata: {}, timeoutMs: 100 });
    await expect(unary).rejects.toMatchObject({ status: RpcStatus.UNAVAILABLE });
  });

  test('a forced lock asks for the value, and returns it only after a conflict', async () => {
    const request = wireMessage(PessimisticLockRequest, {
      context: wireMessage(ReadContext, context()),
      mutations: [wireMessage(Mutation, { op: Op.PessimisticLock, key: put.key })],
      wakeUpMode: 1,
    });
    for (const [conflictTs, value] of [
      [0n, ''],
      [7n, 'v'],
    ] as const) {
      answer = { type: 'acquired', keys: [{ value: Buffer.from('v'), conflictTs }] };
      const reply = (await send({ $case: 'PessimisticLock', value: request })) as PessimisticLockResponse;
      expect(reply.results.map((result) => [result.existence, Buffer.from(result.value).toString()])).toEqual([
        [true, value],
      ]);
      expect(asked.at(-1)).toMatchObject({ returnsValues: true });
    }
  });

  test('what is unsupported, invalid or not allowed is refused with a sentence and reaches no region', async () => {
    const shared = wireMessage(PessimisticLockRequest, {
      context: wireMessage(ReadContext, context()),
      mutations: [wireMessage(Mutation, { op: Op.SharedPessimisticLock })],
      wakeUpMode: 1,
    });
    expect(await send({ $case: 'PessimisticLock', value: shared })).toMatchObject({
      errors: [abort('shared locks')],
      results: [{ type: 2 }],
    });
    expect(await send({ $case: 'Flush', value: {} })).toMatchObject({ error: abort('pipelined') });
    expect(await send(prewrite({ forUpdateTs: '6' }))).toMatchObject({ errors: [abort('pessimistic')] });
    expect(await send(prewrite({ mutations: [put, put] }))).toMatchObject({ errors: [abort('twice')] });
    expect(await send(prewrite({ mutations: [{ ...put, key: new Uint8Array(17) }] }))).toMatchObject({
      errors: [abort('key size')],
    });
    expect(await send(prewrite(), 'read')).toMatchObject({ errors: [abort('needs the role write')] });
    expect(asked).toEqual([]);
    expect(await send(get, 'read')).toMatchObject({ notFound: true });
  });
});

test.each([
  ['KvFlush', [2, 3]],
  ['KvBufferBatchGet', [2, 3]],
  ['KvFlashbackToVersion', [2]],
  ['KvPrepareFlashbackToVersion', [2]],
  ['Coprocessor', [4]],
])('%s is refused in the field where its clients look', async (method, path) => {
  const call = { peer: '', metadata: {}, timeoutMs: 100 };
  let part = (await table.unary.get(`/tikvpb.Tikv/${method}`)?.(new Uint8Array(0), call)) as Uint8Array;
  for (const field of path) {
    const r = new WireReader(part);
    expect(r.tag()).toBe((field << 3) | 2);
    part = r.bytes();
  }
  expect(fromUtf8(part)).toContain('braid does not support');
});

describe('encoded keys', () => {
  test('have the bytes that TiKV gives them', () => {
    expect(toHex(encodeKey(utf8('abc')))).toBe('6162630000000000fa');
    expect(toHex(encodeKey(utf8('abcdefgh')))).toBe('6162636465666768ff0000000000000000f7');
  });

  test('keep their order and decode again', async () => {
    const key = fc.uint8Array({ maxLength: 20, max: 2 });
    await fc.assert(
      fc.property(key, key, (a, b) => {
        expect(decodeKey(encodeKey(a))).toEqual(a);
        expect(Math.sign(compareBytes(encodeKey(a), encodeKey(b)))).toBe(Math.sign(compareBytes(a, b)));
      }),
    );
  });

  test.each([
    '616263',
    '6162636465666768ff',
    '6162630000000001fa',
    '616263000000000001',
    '6162630000000000fa6162630000000000fa',
  ])('%s is none', (hex) => expect(decodeKey(Buffer.from(hex, 'hex'))).toBeUndefined());
});

test('a scan below the safe point is refused only after client-go has read the safe point again', async () => {
  answer = { type: 'failed', errors: [{ type: 'abort', code: 'too-old', message: 'too old' }] };
  const { path, request, reply } = tikvMethods.kvScan;
  const scan = request.encode({ ...request.decode(utf8('')), context: wireMessage(ReadContext, context()), limit: 1 });
  const sentMs = store.clock.monoMs();
  const answered = table.unary.get(path)!(scan, { peer: '', metadata: {}, timeoutMs: undefined }).then((bytes) => [
    reply.decode(bytes).error?.abort,
    store.clock.monoMs() - sentMs,
  ]);
  expect(await store.clock.settle(answered)).toEqual(['too old', 11_000]);
});
