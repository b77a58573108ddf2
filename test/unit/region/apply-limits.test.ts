/** The apply pipeline with several batches in flight, the keys that an entry reads, and the limits at which it waits. */
import { describe, expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId } from '../../../src/base/ids.ts';
import { MIB } from '../../../src/base/units.ts';
import type { WriteCommand, LoggedOp } from '../../../src/codec/command.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import type { Prewrite, TxnCommand } from '../../../src/codec/txn-command.ts';
import type { Region } from '../../../src/meta/region.ts';
import type { Entry } from '../../../src/raft/types.ts';
import { Applier } from '../../../src/region/apply/applier.ts';
import { keysRead, NO_KEYS, writesAhead } from '../../../src/region/apply/keys-read.ts';
import { Pipeline } from '../../../src/region/apply/pipeline.ts';
import { reasonToWait, type WriteExecutor, writeOf } from '../../../src/region/apply/write-entry.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { keysOfOp } from '../../../src/region/write/operations.ts';
import type { KeysRead } from '../../../src/storage/read-ahead.ts';
import {
  adminEntry,
  cas,
  del,
  delRange,
  FRESH,
  put,
  stampedEntry,
  StoreHarness,
  writeEntry,
} from '../../support/store-harness.ts';
import { numbered, type Partly, patch, someRegion, stub } from '../../support/stubs.ts';

const { epoch } = someRegion();

/** An applier whose batches stay open until the test takes them, as the store's writer would. */
async function applying(region: Partly<Region> = {}) {
  const s = await StoreHarness.open({ mergeMaxLogGap: 3 });
  const scheduled: Parameters<StoreContext['writeLazily']>[] = [];
  const flushWrites = vi.fn();
  const ctx: StoreContext = { ...s.ctx, flushWrites, writeLazily: (...args) => void scheduled.push(args) };
  const applyState = { ...FRESH, appliedTerm: 6, commitIndex: 9_999, commitTerm: 7 };
  const pipeline = new Pipeline(ctx, regionId(2), applyState);
  const applier = new Applier(
    ctx,
    { region: patch(someRegion(), region), peerId: peerId(11), applyState, isMerging: false },
    pipeline,
  );
  const execute = (term: number = 6): void =>
    pipeline.advance(stub({ index: pipeline.applyState.appliedIndex + 1, term }));
  const submit = (key: string, bytes: number = 10): boolean => {
    pipeline.writes.put(utf8(key), new Uint8Array(bytes - key.length));
    execute();
    return applier.trySubmit();
  };
  const take = (): void => scheduled.at(-1)?.[0](s.engine.createBatch());
  return { s, pipeline, applier, scheduled, flushWrites, execute, submit, take };
}

describe('the pipeline', () => {
  test('shows readers every batch in flight', async () => {
    const { pipeline, submit, take } = await applying();
    for (const key of ['a', 'b', 'a']) {
      submit(key);
      take();
    }
    pipeline.writes.put(utf8('c'), utf8(''));
    expect(['a', 'b', 'c'].map((key) => pipeline.conflictIndex([utf8(key)]))).toEqual([8, 7, 0]);
    expect(['b', 'c', 'd'].map((key) => pipeline.touches(utf8(key)))).toEqual([true, true, false]);
    for (const count of [3, 2, 1]) {
      expect([pipeline.unwritten.length, pipeline.unwrittenBytes, pipeline.conflictIndex(undefined)]).toEqual([
        count,
        10 * count,
        8,
      ]);
      pipeline.takeWritten(4 - count);
    }
    expect([pipeline.unwritten, pipeline.isDurable]).toEqual([[], true]);
  });

  test('adds up what its batches have read', async () => {
    const { s, pipeline, submit, take } = await applying();
    patch(s.engine, { getSync: () => new Uint8Array(100) });
    for (const bytes of [0, 100, 200]) {
      expect(pipeline.readBytes).toBe(bytes);
      pipeline.writes.read(utf8('z'));
      expect(pipeline.readBytes).toBe(bytes + 100);
      submit('a');
      take();
    }
  });

  test.each([
    [MIB - 1, false, 1],
    [MIB, false, 2],
    [MIB, true, 1],
  ])('after %i bytes (fast path: %s), the next write is in batch %i', async (bytes, isLent, count) => {
    const { pipeline, submit } = await applying();
    if (isLent) {
      pipeline.lend(() => {});
    }
    submit('a', bytes);
    submit('b');
    expect([pipeline.unwritten.length, pipeline.isWriting]).toEqual([count, count > 1]);
  });

  test.each([
    [3, false, 0],
    [4, false, 1],
    [4, true, 0],
  ])('with %i open entries (fast path: %s), it flushes %i times for merges', async (entries, isLent, count) => {
    const { pipeline, submit, flushWrites } = await applying();
    if (isLent) {
      pipeline.lend(() => {});
    }
    numbered(entries, () => submit('a'));
    expect(flushWrites).toHaveBeenCalledTimes(count);
  });

  test('flushes for a new term and for a waiter, and only if there is something to write', async () => {
    const { pipeline, applier, execute, flushWrites } = await applying();
    pipeline.flush();
    execute(7);
    applier.trySubmit();
    applier.trySubmit();
    expect(flushWrites).toHaveBeenCalledTimes(1);
    pipeline.flush();
    expect(flushWrites).toHaveBeenCalledTimes(2);
  });

  test('makes the applier wait at eight batches', async () => {
    const { submit, take } = await applying();
    for (let count = 1; count <= 8; count++) {
      expect(submit('a')).toBe(count < 8);
      take();
    }
  });

  test('writes one batch at a time for the fast path, and is not lent while a report is due', async () => {
    const { pipeline, submit, take, scheduled, execute } = await applying();
    pipeline.lend(() => {});
    submit('a');
    take();
    submit('b');
    expect(scheduled).toHaveLength(1);
    pipeline.reclaim();
    expect([scheduled.length, pipeline.canLend]).toEqual([2, true]);
    scheduled[0]?.[1]();
    expect(pipeline.canLend).toBe(false);
    pipeline.takeWritten(1);
    expect(pipeline.canLend).toBe(true);
    execute();
    expect(pipeline.canLend).toBe(false);
  });

  test.each([
    [4_095, 0, 0, false],
    [4_096, 0, 0, true],
    [1, 4 * MIB - 1, 0, false],
    [1, 0, 4 * MIB - 1, false],
    [1, 3 * MIB, MIB, true],
  ])('a batch of %i entries with %i and %i bytes is full: %s', async (entries, written, bytes, isFull) => {
    const { pipeline, execute } = await applying();
    numbered(entries, () => execute());
    if (written > 0) {
      pipeline.writes.put(utf8(''), new Uint8Array(written));
    }
    if (bytes > 0) {
      Object.assign(pipeline.extras, { batch: { bytes } });
    }
    expect(pipeline.isBatchFull).toBe(isFull);
  });

  test('a batch is plain only without any extra', async () => {
    const { pipeline } = await applying();
    for (let bits = 0; bits < 32; bits++) {
      const [puts = [], emptied, results = [], cleanTasks] = numbered(4, (i) => numbered((bits >> i) & 1, Number));
      const wakesReaders = bits >= 16;
      Object.assign(pipeline.extras, { batch: { count: puts.length, emptied }, results, cleanTasks, wakesReaders });
      expect([pipeline.isPlain, pipeline.hasPending, pipeline.hasAdminResults, pipeline.isBatchFull]).toEqual([
        bits === 0,
        bits > 0,
        results.length > 0,
        wakesReaders,
      ]);
    }
  });
});

const keysOf = (count: number): Uint8Array[] => numbered(count, (i) => utf8(`k${i}`));
const txn = (command: Partly<TxnCommand>): LoggedOp => stub({ type: 'txn', command });
const commit = (commitTs: bigint, count: number = 1): LoggedOp =>
  txn({ type: 'commit', commitTs, keys: keysOf(count) });
const prewrite = (more: Partly<Prewrite> = {}, count: number = 1): LoggedOp =>
  txn({
    type: 'prewrite',
    startTs: 9n,
    minCommitTs: 10n,
    isOnePhase: false,
    mutations: keysOf(count).map((key) => ({ op: 'put', key, assertion: 'none' })),
    reads: [],
    ...more,
  });
const swaps = (count: number): LoggedOp[] => numbered(count, (i) => cas(`k${i}`, 'a', 'b'));

describe('the keys that an entry reads', () => {
  const UNREAD = { unreadThroughTs: 10n };

  test.each<[keyof KeysRead | 'nothing', LoggedOp, Partly<Region>, Partly<WriteCommand['stamp']>?]>([
    ['nothing', put('in', ''), {}],
    ['nothing', del('in'), {}],
    ['nothing', delRange('a', 'z'), { versioning: {} }],
    ['values', cas('in', '', ''), {}],
    ['values', put('in', ''), { versioning: {} }],
    ['nothing', put('in', ''), { versioning: {} }, { dropsOldValues: true }],
    ['values', del('in'), { versioning: {} }, { dropsOldValues: true }],
    ['values', put('in', ''), { capture: { keepsPrevious: true } }],
    ['expiries', put('in', ''), { capture: {} }],
    ['nothing', put('out', ''), { capture: {} }],
    ['expiries', put('out', '', 5), { capture: {} }],
    ['expiries', del('out'), { capture: {} }],
    ['states', commit(10n), {}, UNREAD],
    ['values', commit(11n), {}, UNREAD],
    ['values', commit(10n), { capture: {} }, UNREAD],
    ['values', prewrite(), {}],
    ['values', prewrite({ mutations: [{ op: 'insert', key: utf8('k') }] }), {}, UNREAD],
    ['states', prewrite({ startTs: 11n }), {}, UNREAD],
    ['values', prewrite(), { capture: {} }, UNREAD],
    ['states', prewrite({ isOnePhase: true }), {}, UNREAD],
    ['values', prewrite({ isOnePhase: true, startTs: 10n }), {}, UNREAD],
    ['values', prewrite({ isOnePhase: true, minCommitTs: 11n }), {}, UNREAD],
    ['values', prewrite({ isOnePhase: true, forUpdateTs: 9n }), {}, UNREAD],
    ['states', txn({ type: 'rollback', keys: keysOf(1) }), {}],
  ])('are %s (%#)', (list, op, region, stamp) => {
    const coverageOf = (): object => ({ includes: (key: Uint8Array) => fromUtf8(key) === 'in' });
    const keys = keysRead(stub({ region, recording: { coverageOf } }), stub({ ops: [op, op], stamp }));
    expect(keys).toEqual(list === 'nothing' ? NO_KEYS : { ...NO_KEYS, [list]: [op, op].flatMap(keysOfOp) });
  });

  const reading = (count: number): Entry => writeEntry(6, epoch, count === 0 ? [put('a', '')] : swaps(count));
  const padded = (bytes: number): Entry => writeEntry(6, epoch, [put('a', 'x'.repeat(bytes))]);
  const sized = (bytes: number): Entry => padded(bytes - (padded(60_000).data.length - 60_000));

  test.each<[number, Entry[]]>([
    [2, [64, 64, 1].map(reading)],
    [3, [64, 63, 1, 1].map(reading)],
    [2, [1, 128].map(reading)],
    [1, [1, 129].map(reading)],
    [128, numbered(129, () => reading(0))],
    [1, [sized(65_536), sized(65_537)]],
    [1, [reading(1), adminEntry(7, epoch, { type: 'rollback-merge', commit: 1 }), reading(1)]],
    [0, [{ ...reading(1), data: utf8('?') }]],
  ])('are read ahead for %i small writes (%#)', (count, entries) => {
    expect(writesAhead(stub({ region: {} }), [reading(129), ...entries], 1)).toHaveLength(count);
  });
});

describe('a write waits', () => {
  const RECORDED = { capture: { keepsPrevious: true } };
  const LARGE = encodeDataValue(new Uint8Array(1.5 * MIB), 0);
  const UNCACHED: Partly<WriteExecutor> = {
    region: { versioning: {} },
    ctx: { engine: { isCached: () => false, getSync: () => undefined } },
  };
  const FULL: Partly<StoreContext> = {
    cluster: { fullStores: [], space: { measured: { allowances: { minority: -1 } } } },
  };

  test.each<[string | undefined, LoggedOp[], Partly<WriteExecutor>]>([
    [undefined, [del('a')], { pipeline: { readBytes: 2 * MIB, hasAdminResults: true } }],
    ['earlier-entries', [del('a')], { pipeline: { readBytes: 2 * MIB + 1 } }],
    [undefined, [del('a')], { region: { capture: { rangeRecords: 1 } } }],
    ['earlier-entries', [del('a')], { region: { capture: { rangeRecords: 1 } }, pipeline: { hasAdminResults: true } }],
    ['disk-full', swaps(1), { ctx: FULL, region: RECORDED }],
    [undefined, swaps(1), { ctx: FULL }],
    [undefined, [put('a', '')], { ctx: FULL, region: RECORDED }],
    ['range-deletion', [delRange('a', 'b')], {}],
    ['earlier-entries', [delRange('a', 'b')], { pipeline: { isDurable: false } }],
    [undefined, numbered(2_048, () => del('a')), {}],
    ['large-write', numbered(2_049, () => del('a')), {}],
    ['large-write', [commit(1n, 2_049)], {}],
    [undefined, swaps(3), {}],
    [undefined, swaps(2), { region: RECORDED }],
    ['large-write', swaps(3), { region: RECORDED }],
    ['large-write', [commit(1n, 3)], { region: { versioning: {} } }],
    ['large-write', [txn({ type: 'resolve', commitTs: 1n, keys: keysOf(3) })], { region: RECORDED }],
    ['large-write', [prewrite({ isOnePhase: true }, 3)], { region: RECORDED }],
    [undefined, [prewrite({}, 3), commit(1n, 2)], { region: RECORDED }],
    ['large-write', [prewrite(), commit(1n, 3)], { region: RECORDED }],
    [undefined, [commit(0n, 3), ...swaps(2), prewrite()], { region: { versioning: {} } }],
    ['uncached-records', [commit(1n, 128)], UNCACHED],
    [undefined, [commit(1n, 129)], UNCACHED],
    [undefined, swaps(1), UNCACHED],
    ['uncached-records', swaps(1), { ctx: { engine: { isCold: () => true, isCached: () => false } } }],
  ])('for %s (%#)', (type, ops, state) => {
    const executor = stub<WriteExecutor>({
      region: someRegion(),
      pipeline: { isDurable: true, touches: () => false },
      ctx: {
        storeId: 1,
        failpoints: { hit: () => undefined },
        engine: { getSync: () => LARGE },
        cluster: { space: { measured: { allowances: { minority: 0 } } } },
      },
    });
    expect(reasonToWait(patch(executor, state), writeOf(stub({}), { type: 'write', epoch, ops }), false)?.type).toBe(
      type,
    );
  });

  test.each([
    [127, 8],
    [128, 7],
  ])('for the next round after 256 keys: with 128 and %i, the round ends at entry %i', async (count, index) => {
    const s = await StoreHarness.open();
    await s.seed(someRegion());
    const fsm = s.start(2);
    const outcomes = s.apply(
      2,
      [128, count, 1].map((keys, i) => writeEntry(6 + i, epoch, swaps(keys))),
    );
    s.round();
    expect([outcomes.length, fsm.isIdle, fsm.applier.roundKeys]).toEqual([index - 5, index === 8, 0]);
    await s.run();
    expect(outcomes).toHaveLength(3);
  });
});

test('an applier learns the time from what it has applied', async () => {
  const s = await StoreHarness.open();
  await s.seed(someRegion());
  s.start(2);
  s.apply(2, [stampedEntry(6, epoch, 5_000, [put('a', '')])]);
  await s.run();
  const restarted = await s.restart();
  restarted.start(2);
  for (const { ctx } of [s, restarted]) {
    expect(ctx.cluster.passedMs()).toBeCloseTo(5_000, -3);
  }
});
