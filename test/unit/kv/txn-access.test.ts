/** The transactional requests of a store, on one region that executes its commands without Raft. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { runSteps } from '../../../src/base/steps.ts';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import type { WriteOp } from '../../../src/codec/command.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import type { EntriesAt, GetAt, ScanAt, TxnCallOptions, TxnRequest } from '../../../src/codec/txn-request.ts';
import { dataKey } from '../../../src/engine/keyspace.ts';
import { CorruptionError, type Engine } from '../../../src/env/engine.ts';
import { firstPart } from '../../../src/kv/first-part.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import { READ_BATCH_KEYS_MAX, ReadBatcher } from '../../../src/storage/read-batcher.ts';
import { type PageRequest, RegionAccess } from '../../../src/kv/region-access.ts';
import { liveValue } from '../../../src/kv/stored-value.ts';
import { ageMsOf, mayHaveExpired } from '../../../src/kv/txn/expiry.ts';
import { stepVersioning } from '../../../src/kv/txn/region-calls.ts';
import { TxnAccess } from '../../../src/kv/txn/txn-access.ts';
import type { TxnStore } from '../../../src/kv/txn/txn-backend.ts';
import { FEATURE_LEVEL } from '../../../src/meta/feature-level.ts';
import { tsAt, tsMs } from '../../../src/meta/timestamp.ts';
import { LATEST_TS, type LockInfo, type LockWait } from '../../../src/meta/txn.ts';
import type { Versioning } from '../../../src/meta/versioning.ts';
import type { AdminRequest, ReadRequest, RequestHeader, WriteRequest } from '../../../src/region/messages.ts';
import { ReadTime } from '../../../src/kv/read-time.ts';
import { loggedOp } from '../../../src/region/write/entry-time.ts';
import { executeVersioned } from '../../../src/region/txn/execute.ts';
import { LockWaits } from '../../../src/region/txn/lock-waits.ts';
import { StateIndex } from '../../../src/storage/state-index.ts';
import { rangeAfter, TxnRecords } from '../../../src/storage/versions.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { numbered, observed, patch, someRegion, span, stub } from '../../support/stubs.ts';
import { commit, mutation, pessimisticLock, prewrite, rollback } from '../../support/txn-requests.ts';
import { VirtualClock } from '../client/virtual-clock.ts';
import { metered } from '../../support/call-options.ts';

const since = (sinceTs: bigint, safePoint = 0n): Versioning => ({
  segments: [{ start: EMPTY_BYTES, sinceTs }],
  safePoint,
  outcomeSafePoint: 0n,
});
const header = stub<RequestHeader>({ regionId: 2, epoch: someRegion().epoch, deadlineMonoMs: 60_000 });
const ALL = span('', '');

async function open() {
  const [engine, clock] = [await instantEngine(), new VirtualClock()];
  const state = {
    versioning: since(5n) as Versioning | undefined,
    nowMs: 50_000 as number | undefined,
    bytesRead: 0,
    isUnused: true,
  };
  const [reads, writes, steps]: [ReadRequest[], WriteRequest[], string[]] = [[], [], []];
  const region = () => someRegion({ range: span('', 'x'), ...(state.versioning && { versioning: state.versioning }) });
  const resolve = vi.fn<(locks: readonly LockInfo[], isForced: boolean) => Promise<boolean>>().mockResolvedValue(false);
  const reportWait = vi.fn<(wait: LockWait, isOver: boolean) => Promise<object[]>>().mockResolvedValue([]);
  const locks = new LockWaits(clock, { resolve });
  const apply = (ops: readonly WriteOp[], ts: bigint) =>
    inBatch(engine, (batch) => {
      const buffer = new WriteBuffer(engine);
      const stamp = { nowMs: 1, requests: [ops.length], timestamps: [ts] };
      const { results } = runSteps(
        executeVersioned(
          { type: 'write', epoch: header.epoch, ops: ops.map((op) => loggedOp(op, 1, 1)), stamp },
          new TxnRecords(state.versioning!, buffer, buffer),
          NO_REVISION,
        ),
      );
      buffer.drainTo(batch);
      return results;
    });
  const backend = stub<TxnStore>({
    locks,
    regionById: region,
    isUnusedSince: () => state.isUnused,
    noteBytesRead: (_: number, bytes: number) => (state.bytesRead = bytes),
    txn: {
      reportWait,
      claimOldValues: () => {},
      timestamps: async () => 100n,
      times: { isFetched: true, known: tsMs, learn: async (ts: bigint) => tsMs(ts) },
    },
    read(request: ReadRequest) {
      reads.push(request);
      request.respond({ type: 'ok', region: region() });
    },
    async write(request: WriteRequest) {
      writes.push(request);
      const [[op], results] = [request.ops, await apply(request.ops, 100n)];
      if (op?.type === 'txn' && results[0]?.type === 'txn') {
        locks.noteApplied(op.command, results[0].result);
      }
      request.respond({ type: 'ok', results, revision: NO_REVISION });
    },
    admin({ body, respond }: AdminRequest) {
      const { step } = body as Extract<typeof body, { type: 'versioning' }>;
      steps.push(step.type);
      state.versioning =
        step.type === 'advance'
          ? { ...state.versioning!, ...step.safePoints }
          : { start: since(5n), 'wind-down': since(0n), stop: undefined }[step.type];
      respond({ type: 'ok', regions: [region()] });
    },
  });
  const cluster = {
    featureLevel: FEATURE_LEVEL,
    nowMs: () => state.nowMs,
    passedMs: () => state.nowMs,
    awaitsTime: () => state.nowMs === undefined,
  };
  const options = {
    identity: { storeId: 1 },
    engine,
    clock,
    backend,
    cluster,
    enableTtl: true,
    keySizeMaxBytes: 16,
    onDamage: vi.fn(),
    onAnswer: vi.fn(),
  };
  return {
    ...options,
    options,
    state,
    reads,
    writes,
    steps,
    resolve,
    reportWait,
    apply,
    access: new TxnAccess(options),
  };
}

let w: Awaited<ReturnType<typeof open>>;
beforeEach(async () => {
  w = await open();
});

const start = (request: TxnRequest, options?: TxnCallOptions) =>
  w.access.run(metered(w.engine, w.clock), header, request, options);
const run = (request: TxnRequest, options?: TxnCallOptions) => w.clock.drive(start(request, options));
const put = (ts: bigint, keys: Iterable<string>, value = '1', expireAtMs = 0) =>
  w.apply(
    [...keys].map((key) => ({ type: 'put', key: utf8(key), value: utf8(value), expireAtMs })),
    ts,
  );
const get = (ts: bigint, keys: string, more: Partial<GetAt> = {}): GetAt => ({
  type: 'get',
  ts,
  keys: keys.split('').map(utf8),
  ...more,
});
const scan = (ts: bigint, more: Partial<ScanAt> = {}): ScanAt => ({
  type: 'scan',
  ts,
  range: ALL,
  reverse: false,
  limit: 9_999,
  maxBytes: Infinity,
  keysOnly: false,
  ...more,
});
const shown = async (request: TxnRequest) =>
  ((await run(request)) as EntriesAt).entries
    .map(({ key, found, error }) => `${fromUtf8(key)}=${found ? fromUtf8(found.value) : error.type}`)
    .join(' ');
const failure = (...errors: object[]) => ({ type: 'failed', errors });
const refused = (type: string) => ({ type: 'refused', error: { type } });
const BUSY = refused('server-is-busy');
const lockedKeys = async (more: object = {}) =>
  (
    (await run({ type: 'scan-locks', range: ALL, maxTs: LATEST_TS, limit: 0, ...more })) as {
      locks: readonly LockInfo[];
    }
  ).locks.map(({ key }) => fromUtf8(key));
const manyKeys = (count: number) => numbered(count, (i) => `k${1_000 + i}`);

describe('a read at a timestamp', () => {
  test('sees each value from its own timestamp on', async () => {
    await inBatch(w.engine, (batch) => batch.put(dataKey(utf8('a')), encodeDataValue(utf8('old'), 0)));
    await put(10n, 'ab');
    await put(20n, 'a', '22');
    expect(await Promise.all([9n, 10n, 19n, 20n].map((ts) => shown(get(ts, 'ab'))))).toEqual([
      'a=old',
      'a=1 b=1',
      'a=1 b=1',
      'a=22 b=1',
    ]);
    w.state.versioning = since(5n, 7n);
    expect([await run(get(6n, 'a')), await run(get(7n, 'a')), await run(get(30n, 'ab'))]).toMatchObject([
      failure({ code: 'too-old' }),
      { entries: [{ found: { commitTs: 7n } }] },
      { entries: [{ found: { commitTs: 20n } }, { found: { commitTs: 10n } }] },
    ]);
    expect([w.state.bytesRead, w.onAnswer.mock.calls.length]).toEqual([5, 7]);
  });

  test.each<[bigint, Partial<GetAt>, string]>([
    [24n, {}, 'a=1 b=1 c=1'],
    [25n, {}, 'a=locked b=locked c=locked'],
    [LATEST_TS, {}, 'a=1 b=locked c=locked'],
    [30n, { isolation: 'read-committed' }, 'a=1 b=1 c=1'],
    [30n, { resolvedLocks: [20n] }, 'a=1 b=1 c=1'],
    [30n, { resolvedLocks: [21n], committedLocks: [20n] }, 'a=2 c=locked'],
    [10n, { isolation: 'read-committed-check' }, 'a=conflict b=conflict c=conflict'],
    [10n, { isolation: 'read-committed-check', resolvedLocks: [20n] }, 'a=1 b=1 c=1'],
  ])('meets locks at %s (%#)', async (ts, more, expected) => {
    await put(10n, 'abc');
    await run(
      prewrite(
        20n,
        {},
        {
          minCommitTs: 25n,
          mutations: [mutation('a', '2'), mutation('b', undefined), mutation('c', '2', { ttlMs: 5 })],
        },
      ),
    );
    expect(await shown(get(ts, 'abc', more))).toBe(expected);
  });

  test('passes neither the primary of an async commit, nor any primary in a scan, and names its conflicts', async () => {
    await put(10n, 'c');
    await run(prewrite(20n, { a: '' }, { isAsync: true }));
    await run(prewrite(21n, { b: '' }));
    await run(pessimisticLock(22n, 'd'));
    expect([
      await shown(get(LATEST_TS, 'abd')),
      await shown(scan(LATEST_TS)),
      await shown(scan(21n)),
      await shown(scan(20n)),
    ]).toEqual(['a=locked', 'a=locked b=locked c=1', 'b=locked c=1', 'c=1']);
    expect(await run(get(9n, 'bc', { isolation: 'read-committed-check' }))).toMatchObject({
      entries: [
        { error: { conflictStartTs: 21n, conflictCommitTs: 0n } },
        { error: { conflictStartTs: 0n, conflictCommitTs: 10n } },
      ],
    });
  });

  test.each([
    [500, 1_500],
    [99_000, 59_950],
  ])('waits %i ms for a lock, within its deadline, and queues only once', async (lockWaitMs, untilMs) => {
    await run(prewrite(20n, { a: '' }));
    await run(get(30n, 'a'), { lockWaitMs });
    expect(w.clock.monoMs()).toBe(untilMs);
    expect(w.reads.slice(0, 2)).toMatchObject(
      [false, true].map((hasWaited) => ({ hasWaited, isPointRead: true, isTransactional: true, replicaRead: false })),
    );
  });

  test.each<[Partial<ScanAt>, string, object | undefined]>([
    [{ limit: 2 }, 'a=1 c=1', span('c\0', 'x')],
    [{ limit: 1, reverse: true }, 'd=1', span('', 'd')],
    [{ maxBytes: 4 }, 'a=1 c=1', span('c\0', 'x')],
    [{ keysOnly: true }, 'a= c= d=', undefined],
    [{ range: span('c', 'c') }, '', undefined],
  ])('ends a page at its limits (%#)', async (more, expected, rest) => {
    await put(10n, 'acd');
    await put(30n, 'be');
    expect([await shown(scan(20n, more)), ((await run(scan(20n, more))) as EntriesAt).rest]).toEqual([expected, rest]);
    expect(w.reads[0]?.isPointRead).toBe(false);
  });

  test('continues past more than a page of deleted keys, in both directions', async () => {
    await put(10n, ['a', ...manyKeys(1_030), 'w']);
    await w.apply(
      manyKeys(1_030).map((key) => ({ type: 'delete', key: utf8(key) })),
      11n,
    );
    await put(30n, 'aw', '2');
    await run(prewrite(40n, { v: '' }));
    expect([await shown(scan(20n)), await shown(scan(20n, { reverse: true })), await lockedKeys()]).toEqual([
      'a=1 w=1',
      'w=1 a=1',
      ['v'],
    ]);
    expect([
      rangeAfter(ALL, EMPTY_BYTES, true),
      rangeAfter(ALL, EMPTY_BYTES, false),
      rangeAfter(span('a', 'b'), utf8('a'), true),
    ]).toEqual([undefined, span('\0', ''), undefined]);
  });

  test('is refused outside the region, and reports corruption', async () => {
    expect(await run(scan(9n, { range: span('x', 'z') }))).toMatchObject(refused('key-not-in-region'));
    await inBatch(w.engine, (batch) => batch.put(dataKey(utf8('a')), Uint8Array.of(0xff)));
    expect([await run(get(9n, 'a')), w.onDamage.mock.calls]).toMatchObject([
      refused('message'),
      [[expect.any(CorruptionError)]],
    ]);
  });

  test('is not allowed by an outdated copy of the descriptor, and neither is a prewrite', async () => {
    patch(w.backend, { regionById: () => someRegion({ epoch: { confVer: 3, version: 4 } }) });
    for (const request of [get(4n, 'a'), prewrite(4n, { a: '' })]) {
      expect(await run(request, { isStrict: true })).toMatchObject(failure({ type: 'too-early' }));
    }
  });

  test('is too early only if it is strict, and only for its own keys', async () => {
    w.state.versioning = { ...since(5n), segments: [...since(5n).segments, { start: utf8('m'), sinceTs: 20n }] };
    for (const request of [get(19n, 'am'), scan(19n), prewrite(19n, { n: '' })]) {
      expect(await run(request, { isStrict: true })).toEqual(failure({ type: 'too-early', sinceTs: 20n }));
      expect((await run(request)).type).not.toBe('failed');
    }
    for (const request of [get(5n, 'a'), get(20n, 'm'), scan(19n, { range: span('', 'm') }), rollback(19n, 'n')]) {
      expect((await run(request, { isStrict: true })).type).not.toBe('failed');
    }
  });
});

test.each(['keys', 'ranges'])('a validation of %s prefers a change to a lock, and passes later locks', async (by) => {
  const request = {
    type: 'validate',
    keys: by === 'keys' ? ['a', 'b', 'c'].map(utf8) : [],
    ranges: by === 'keys' ? [] : [span('z', 'z'), span('a', 'd')],
  } as const;
  const validate = (startTs: bigint, commitTs: bigint) => run({ ...request, startTs, commitTs });
  await put(9n, 'c');
  await put(10n, 'b');
  await run(prewrite(20n, { a: '' }));
  expect([
    await validate(10n, 20n),
    await validate(20n, 30n),
    await validate(10n, 21n),
    await validate(9n, 21n),
  ]).toMatchObject([
    { type: 'done' },
    { type: 'done' },
    failure({ type: 'locked' }),
    failure({ reason: 'read-changed' }),
  ]);
  expect(await run({ ...request, startTs: 9n, commitTs: 10n, ranges: [ALL] })).toMatchObject(
    refused('key-not-in-region'),
  );
});

describe('expiry', () => {
  test('is judged at the time of the timestamp, and never ahead of this store', async () => {
    await put(10n, 'a', '1', 50_000);
    await put(10n, 'b');
    expect([
      await shown(get(tsAt(49_999), 'ab')),
      await shown(get(tsAt(50_000), 'ab')),
      await shown(get(LATEST_TS, 'ab')),
    ]).toEqual(['a=1 b=1', 'b=1', 'b=1']);
    w.state.nowMs = 49_999.5;
    expect([await run(get(tsAt(50_000), 'a')), await shown(get(LATEST_TS, 'a'))]).toMatchObject([BUSY, 'a=1']);
    patch(w.backend, { txn: { times: { isFetched: false } } });
    expect(await shown(get(tsAt(50_000), 'a'))).toBe('a=1');
    w.state.nowMs = undefined;
    expect(await run(get(LATEST_TS, 'a'))).toMatchObject(BUSY);
  });

  test('needs PD only near the expiry, and for the commit of a TTL', async () => {
    expect([undefined, 0, 51_000, 51_001].map((ms) => mayHaveExpired(w, ms))).toEqual([false, false, true, false]);
    expect(ageMsOf(w, tsAt(49_000))).toBe(1_000);
    patch(w.backend, { txn: { times: { known: () => undefined, learn: async () => undefined } } });
    expect(ageMsOf(w, 1n)).toBeUndefined();
    await run(prewrite(20n, {}, { mutations: [mutation('a', '', { op: 'insert' }), mutation('b', '', { ttlMs: 5 })] }));
    expect(w.writes[0]?.ops).toMatchObject([{ timeMs: 50_000 }]);
    expect([
      await run(commit(20n, 30n, 'a', 'b')),
      await run(commit(20n, 30n, 'a')),
      await run(commit(20n, 30n, 'a')),
    ]).toMatchObject([BUSY, { type: 'done' }, { type: 'done' }]);
    expect(await run({ ...commit(20n, 30n, 'b'), type: 'resolve' })).toMatchObject(BUSY);
    expect(await run({ ...commit(20n, 0n, 'b'), type: 'resolve' })).toEqual({ type: 'done' });
  });

  test('of a value that was read stops the commit, and each TTL counts from the commit timestamp', async () => {
    await run(
      prewrite(
        20n,
        {},
        { mutations: [mutation('a', '', { ttlMs: 5 }), mutation('b', '', { ttlMs: 90 }), mutation('c', '')] },
      ),
    );
    const request = commit(20n, tsAt(700), 'a', 'b', 'c');
    expect(await run(request, { commitBeforeMs: 700 })).toMatchObject(
      failure({ type: 'commit-ts-expired', key: utf8('a') }),
    );
    await run(request, { commitBeforeMs: 701 });
    expect(await run(get(tsAt(700), 'abc'))).toMatchObject({
      checksCommitTime: true,
      entries: [705, 790, 0].map((expireAtMs) => ({ found: { expireAtMs } })),
    });
    expect(await run(get(tsAt(700), 'c'))).not.toHaveProperty('checksCommitTime');
  });

  test('enters the log with its command', async () => {
    await run(pessimisticLock(tsAt(7), 'a'));
    expect(w.writes.map(({ ops }) => (ops[0] as { timeMs?: number }).timeMs)).toEqual([7]);
  });
});

describe('admission', () => {
  test('makes a region versioned only for a valid request with the right epoch', async () => {
    Object.assign(w.state, { versioning: undefined, nowMs: undefined });
    const withTtl = prewrite(9n, {}, { mutations: [mutation('a', ''), mutation('b', '', { ttlMs: 1 })] });
    expect(await run(withTtl)).toMatchObject(BUSY);
    w.options.enableTtl = false;
    expect([await run(withTtl), await run(rollback(0n, 'a'))]).toMatchObject(
      numbered(2, () => failure({ code: 'invalid' })),
    );
    expect(
      await w.access.run(metered(w.engine, w.clock), { ...header, epoch: { confVer: 3, version: 4 } }, get(9n, 'a')),
    ).toMatchObject(refused('stale-command'));
    await run({ type: 'versioning', enables: false });
    expect(w.steps).toEqual([]);
    expect(await run({ type: 'versioning', enables: true })).toMatchObject({ isVersioned: true });
    expect([await run(prewrite(9n, { a: '' })), w.steps, w.reads.at(-1)?.isTransactional]).toMatchObject([
      { type: 'prewritten' },
      ['start'],
      true,
    ]);
  });

  test.each([
    ['message', 'server-is-busy'],
    ['undetermined-result', 'server-is-busy'],
    ['stale-command', 'stale-command'],
  ])('reports a step that ends with %s as %s', async (type, reported) => {
    patch(w.backend, {
      admin: ({ respond }: AdminRequest) => respond({ type: 'refused', error: { type, message: '' } as never }),
    });
    await expect(stepVersioning(w.backend, someRegion(), { type: 'start' })).rejects.toMatchObject({
      regionError: { type: reported },
    });
  });
});

describe('the locks of a region', () => {
  test.each([false, true])('are listed by range and timestamp (index: %s)', async (isIndexed) => {
    await run(prewrite(20n, { a: '', b: '' }));
    await (isIndexed ? new StateIndex(w.engine).load(() => {}) : undefined);
    await run(prewrite(21n, { c: '' }));
    expect([await lockedKeys({ limit: 2 }), await lockedKeys({ range: span('b', ''), maxTs: 20n })]).toEqual([
      ['a', 'b'],
      ['b'],
    ]);
    await run(rollback(20n, 'b'));
    expect(await lockedKeys()).toEqual(['a', 'c']);
  });

  test('are resolved by transaction, in commands of bounded size', async () => {
    await run(prewrite(20n, Object.fromEntries(manyKeys(512).map((key) => [key, '']))));
    await run(pessimisticLock(21n, 'a'));
    await run(pessimisticLock(22n, 'b'));
    expect(await run({ type: 'resolve-region', transactions: [{ startTs: 20n, commitTs: 19n }] })).toMatchObject(
      failure({ code: 'invalid' }),
    );
    w.writes.length = 0;
    await run({ type: 'resolve-region', transactions: [{ startTs: 20n, commitTs: 30n }] });
    await run({ type: 'pessimistic-rollback', startTs: 21n, forUpdateTs: 21n, keys: [] });
    expect([await lockedKeys(), w.writes.length]).toEqual([['b'], 3]);
  });

  test('hold the resolved timestamp back if they can change a value', async () => {
    const request = { type: 'resolved-ts', range: ALL, ts: 30n } as const;
    await run(pessimisticLock(10n, 'a'));
    await run(prewrite(20n, { b: '' }));
    expect(await run(request)).toMatchObject(refused('stale-command'));
    patch(w.backend, { historyTail: () => ({ newestTs: 7n }) });
    expect(await run(request)).toEqual({ type: 'resolved', ts: 20n, revision: 7n, isVersioned: true });
  });
});

describe('a pessimistic waiter', () => {
  const wait = (startTs: bigint, isForced = false) =>
    start(pessimisticLock(startTs, 'a', { isForced }), { lockWaitMs: 500 });
  const reports = () => w.reportWait.mock.calls.map(([, isOver]) => isOver);
  beforeEach(async () => {
    await run(pessimisticLock(10n, 'a', { lockTtlMs: 50_000 }));
  });

  test('is reported regularly until its time is over, even if PD fails', async () => {
    w.reportWait.mockRejectedValueOnce(new Error('PD is down'));
    expect(await w.clock.drive(wait(20n))).toMatchObject(failure({ type: 'locked' }));
    expect([w.clock.monoMs(), reports()]).toEqual([1_500, [false, false, false, true]]);
    expect(w.reads[0]).toMatchObject({ isPointRead: true, hasWaited: true });
  });

  test('has one report in flight, and learns of a deadlock', async () => {
    w.reportWait.mockReturnValueOnce(new Promise(() => {})).mockResolvedValueOnce([{ waiter: 10n }]);
    await w.clock.drive(wait(20n));
    expect(reports()).toEqual([false]);
    expect(await w.clock.drive(wait(20n))).toMatchObject(failure({ type: 'deadlock', cycle: [{ waiter: 10n }] }));
  });

  test.each([
    [50_000, false, 'failed'],
    [50_001, false, 'acquired'],
    [50_000, true, 'acquired'],
  ])('goes first if it is the oldest (at %i ms, forced: %s)', async (nowMs, isForced, type) => {
    w.state.nowMs = nowMs;
    await w.clock.drive(wait(11n));
    const [young, old] = [observed(wait(30n)), observed(wait(20n, isForced))];
    await w.clock.advance(5);
    expect(await run({ type: 'scan-locks', range: ALL, maxTs: 10n, limit: 0 })).toMatchObject({
      locks: [{ waiters: 2 }],
    });
    await run(rollback(10n, 'a'));
    expect([young.isDone, old.value?.type]).toEqual([false, type]);
  });

  test('costs a few reads and log entries, however many others wait', async () => {
    const order: bigint[] = [];
    const timestamps = Array.from({ length: 50 }, (_, i) => BigInt(20 + i));
    const all = timestamps.toReversed().map(async (startTs) => {
      await wait(startTs, true);
      order.push(startTs);
      await start(rollback(startTs, 'a'));
    });
    await w.clock.advance(5);
    await w.clock.drive(Promise.all([...all, start(rollback(10n, 'a'))]));
    expect([order, w.writes.length, w.reads.length]).toEqual([timestamps, 2 + 3 * 50, 2 * 50]);
  });

  test('ends when the store stops', async () => {
    const waiter = observed(wait(20n));
    await w.clock.advance(5);
    w.backend.locks.stop();
    await w.clock.advance(0);
    expect(waiter.value).toMatchObject(failure({ type: 'locked' }));
  });
});

describe('a step of the garbage collection', () => {
  const collect = (safePoint: bigint, outcomeSafePoint = 0n) => run({ type: 'collect', safePoint, outcomeSafePoint });

  test('forces locks below the safe point, and fails while one remains', async () => {
    await run(prewrite(20n, { a: '' }, { lockTtlMs: 20_000 }));
    expect([await collect(20n), w.resolve.mock.calls]).toMatchObject([{ oldestLock: { startTs: 20n } }, []]);
    w.state.nowMs = 50_001;
    await collect(20n);
    w.state.nowMs = 1;
    expect(await collect(21n)).toMatchObject(failure({ type: 'locked' }));
    w.resolve.mockResolvedValue(true);
    expect(await collect(22n)).toEqual({ type: 'versioning-state', range: span('', 'x'), isVersioned: true });
    expect([w.resolve.mock.calls.map(([, isForced]) => isForced), w.steps]).toEqual([
      [false, true, true],
      ['advance', 'advance', 'advance'],
    ]);
  });

  test('ends versioning only without use, needed outcomes and a held safe point', async () => {
    await put(90n, manyKeys(512));
    await run(rollback(9n, 'a'));
    await run(rollback(20n, 'b'));
    await collect(30n, 20n);
    await collect(30n, 21n);
    w.state.isUnused = false;
    await collect(31n, 21n);
    w.state.isUnused = true;
    expect([await collect(32n, 21n), await collect(33n)]).toMatchObject([
      { isVersioned: false },
      { isVersioned: false },
    ]);
    expect([w.steps.join(' '), w.writes.length]).toEqual(['advance advance advance advance wind-down stop', 3]);
  });

  test.each([
    [512, tsAt(120_000), 0],
    [512, tsAt(120_001), 1],
    [255, 90n, 1],
  ])('keeps many key states longer while transactions use the region (%#)', async (keys, safePoint, commands) => {
    await put(90n, manyKeys(keys));
    w.state.isUnused = false;
    await collect(safePoint);
    expect(w.writes).toHaveLength(commands);
  });

  test.each(['lock', 'refusal'])('does not stop while a %s leaves a key state', async (why) => {
    await (why === 'lock' ? run(prewrite(20n, { a: '' })) : put(20n, 'a'));
    w.resolve.mockResolvedValue(true);
    w.state.versioning = since(0n);
    patch(w.backend, {
      write: ({ respond }: WriteRequest) => respond({ type: 'refused', error: { type: 'stale-command' } }),
    });
    expect([await collect(0n), w.steps]).toMatchObject([{ isVersioned: true }, []]);
  });

  test('finishes an interrupted end, and promises nothing for a safe point that was not adopted', async () => {
    for (const safePoint of [0n, 9n]) {
      w.state.versioning = since(0n);
      expect(await collect(safePoint)).toMatchObject({ isVersioned: false });
    }
    expect(w.steps).toEqual(['stop', 'advance', 'stop']);
    w.state.versioning = since(5n);
    patch(w.backend, { admin: ({ respond }: AdminRequest) => respond({ type: 'ok', regions: [] }) });
    expect(await collect(9n)).toMatchObject(refused('stale-command'));
  });
});

describe('a plain read', () => {
  const plainGet = () =>
    new Promise((resolve) =>
      new RegionAccess(w, metered(w.engine, w.clock)).get(header, false, ['a', 'b'].map(utf8), resolve, (values) =>
        resolve(values.map((one) => one && fromUtf8(one.value))),
      ),
    );
  const page = (more: Partial<PageRequest> = {}) =>
    w.clock.drive(
      new RegionAccess(w, metered(w.engine, w.clock)).readPage(
        {
          range: ALL,
          isVersioned: true,
          wanted: 9,
          reverse: false,
          limit: 2,
          maxBytes: 999,
          isCacheable: false,
          snapshot: w.engine.snapshot(),
          time: new ReadTime({ cluster: w.cluster, backend: w.backend }, header.regionId, undefined),
          ...more,
        },
        () => header,
        fromUtf8,
      ),
    );

  test('waits up to ten seconds for an older transaction, and needs PD only then', async () => {
    await put(10n, 'ab');
    await run(prewrite(20n, { b: '2' }));
    expect([await w.clock.drive(plainGet()), w.clock.monoMs()]).toMatchObject([
      { reason: expect.stringContaining('locked by transaction 20') },
      11_000,
    ]);
    const waiting = observed(plainGet());
    await w.clock.advance(5);
    patch(w.backend, { txn: { timestamps: () => Promise.reject(new Error('down')) } });
    expect(await plainGet()).toMatchObject({ reason: expect.stringContaining('from PD: down') });
    await run(commit(20n, 30n, 'b'));
    expect([waiting.value, await plainGet()]).toEqual([
      ['1', '2'],
      ['1', '2'],
    ]);
    expect(w.reads.every(({ isPointRead }) => isPointRead)).toBe(true);
  });

  test.each([
    [50, 0],
    [150, 1],
  ])('that waits %i ms for a lock makes %i claims of old values before the commit', async (waitMs, claims) => {
    const claimOldValues = vi.fn();
    patch(w.backend.txn, { claimOldValues });
    await put(10n, 'ab');
    await run(prewrite(20n, { b: '2' }));
    const waiting = plainGet();
    await w.clock.advance(waitMs);
    expect(claimOldValues).toHaveBeenCalledTimes(claims);
    await run(commit(20n, 101n, 'b'));
    expect(await waiting).toEqual(['1', '1']);
    await w.clock.advance(1_000);
    expect(claimOldValues).toHaveBeenCalledTimes(claims);
  });

  test('scans at a timestamp if any page that it wants has a lock', async () => {
    await put(10n, 'abe');
    await run(prewrite(101n, { c: '', d: '' }));
    expect(await page({ wanted: 2 })).toMatchObject({ entries: ['a', 'b'], rest: { readsAt: 'snapshot' } });
    const first = await page();
    expect([first, await page({ range: first.rest! })]).toMatchObject([
      { entries: ['a', 'b'], rest: { readsAt: 100n } },
      { entries: ['e'], rest: undefined },
    ]);
    w.state.versioning = since(5n, 100n);
    await page();
    w.state.versioning = since(5n, 101n);
    await expect(page()).rejects.toMatchObject({ regionError: { type: 'stale-command' } });
  });

  test('is repeated after a removal, and then shows a renewal that was in flight', async () => {
    await put(10n, 'ab', '1', 500);
    const { write } = w.backend;
    patch(w.backend, { write: (request: WriteRequest) => void put(20n, 'b', '2').then(() => write(request)) });
    expect(await plainGet()).toEqual([undefined, '2']);
  });

  test('reads larger pages after expired values, but returns no more than its limit', async () => {
    await put(10n, 'abcdefgh', '1', 500);
    await put(10n, 'ijk');
    const first = await page();
    expect([first, await page({ range: first.rest! }), w.writes.length]).toMatchObject([
      { entries: [] },
      { entries: ['i', 'j'], rest: span('j\0', '') },
      2,
    ]);
    expect((await page()).bytes).toBe(2 * (1 + w.engine.getSync(dataKey(utf8('i')))!.length));
  });

  test('shows only values without a TTL while the time is unknown', () => {
    w.state.nowMs = undefined;
    const read = (expireAtMs: number) =>
      liveValue(EMPTY_BYTES, encodeDataValue(EMPTY_BYTES, expireAtMs), w.cluster, []);
    expect(read(0)).toBeDefined();
    expect(() => read(9_000)).toThrow('cluster time');
  });
});

test('the reads of one turn share bounded engine calls, and their failure', async () => {
  const getMany = vi.fn(async (keys: Uint8Array[]) => keys);
  const batcher = new ReadBatcher(stub<Engine>({ getMany }));
  expect(await batcher.getMany([])).toEqual([]);
  await Promise.all(numbered(READ_BATCH_KEYS_MAX + 2, () => batcher.getMany([EMPTY_BYTES])));
  expect(getMany.mock.calls.map(([keys]) => keys.length)).toEqual([READ_BATCH_KEYS_MAX, 2]);
  getMany.mockRejectedValue('broken');
  await expect(batcher.getMany([EMPTY_BYTES])).rejects.toEqual(new Error('broken'));
});

test('a step of a range deletion ends after its number of keys', async () => {
  await put(10n, 'abcd');
  expect(await Promise.all([1, 2, 4].map((keys) => firstPart(w.engine, ALL, keys)))).toEqual([
    { resumeKey: utf8('b'), keys: 1 },
    { resumeKey: utf8('c'), keys: 2 },
    { keys: 4 },
  ]);
});
