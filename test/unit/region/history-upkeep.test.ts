/** When a leader renews, examines and shortens the history of its region, and the limits of the structures around it. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { regionId } from '../../../src/base/ids.ts';
import { changeRest, encodeAddedRanges, type FoundChange, SIZE_TS, tsRest } from '../../../src/codec/change-record.ts';
import { decodeRaftCommand } from '../../../src/codec/raft-records.ts';
import { historyKey } from '../../../src/engine/keyspace.ts';
import type { Engine } from '../../../src/env/engine.ts';
import type { Capture, CaptureWish, StreamOrder } from '../../../src/meta/capture.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import type { AdminInput } from '../../../src/region/apply/admin-execution.ts';
import { openPart, putOpening, splitHistory } from '../../../src/region/changes/boundary.ts';
import { ensureCapture, onCaptureApplied } from '../../../src/region/changes/capture.ts';
import { Coverages, withShortBounds } from '../../../src/region/changes/coverage.ts';
import { hasHistoryWork, isLookDue, wishOfStreams } from '../../../src/region/changes/due.ts';
import { breakHistory, execDropHistory } from '../../../src/region/changes/execute.ts';
import { ExpiryQueue } from '../../../src/region/changes/expiry-queue.ts';
import { concernsReaders } from '../../../src/region/changes/feeds.ts';
import { listedParts } from '../../../src/region/changes/listing.ts';
import { findOutdated, isUnwanted, type ToldOrders } from '../../../src/region/changes/outdated.ts';
import { leftovers, listParts } from '../../../src/storage/history.ts';
import { pageAfter, passedTo, readHistory, readRecent, wholeTs } from '../../../src/region/changes/read.ts';
import { inheritedRanges } from '../../../src/region/changes/recorded-ranges.ts';
import { attendHistory, onHistoryDropped, onHistoryListed } from '../../../src/region/changes/retention.ts';
import { historyOf } from '../../../src/region/changes/state.ts';
import { quietThroughTs } from '../../../src/region/changes/watermark.ts';
import type { AdminRequest, ExecResult } from '../../../src/region/messages.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { numbered, patch, someRegion, span, stub } from '../../support/stubs.ts';
import { quietReplica, type ReplicaChange } from './quiet-replica.ts';
import { encodeChange } from '../../support/single-change.ts';

const ALL = span('', '');
const CAPTURE: Capture = {
  openTs: tsAt(1_000),
  keepsPrevious: false,
  retentionMs: 8_000,
  untilMs: 80_000,
  keepsCommitTs: true,
};
const REGION = someRegion({ capture: CAPTURE });
const PART = openPart(REGION)!;
const WHOLE = 2 ** 32 - 1;
const ordersOf = (more: Partial<ToldOrders> = {}): ToldOrders => ({
  streams: [],
  crowded: new Map(),
  atMs: 50_000,
  ...more,
});
const stream = (more: Partial<StreamOrder> = {}): StreamOrder => ({
  range: ALL,
  keepsPrevious: false,
  keepsMs: 0,
  ...more,
});
let engine: Engine;

beforeEach(async () => {
  engine = await instantEngine();
  await inBatch(engine, (batch) => putOpening(batch, REGION, []));
});

const record = (...timesMs: number[]) =>
  inBatch(engine, (batch) => {
    timesMs.forEach((ms, i) =>
      batch.put(
        historyKey(PART.start, PART.openTs, changeRest(tsAt(ms), 0)),
        encodeChange({ type: 'delete-range', ...span('a', 'b') }, i),
      ),
    );
    batch.put(historyKey(PART.start, PART.openTs, tsRest(SIZE_TS)), tsRest(BigInt(timesMs.length)));
  });

function leader(changes: ReplicaChange = {}) {
  const proposed: unknown[] = [];
  const propose = (data: Uint8Array) => ({
    type: 'proposed',
    term: 6,
    index: 10 + proposed.push((decodeRaftCommand(data) as { command: object }).command),
  });
  const quiet = quietReplica('leader', {
    region: { capture: { ...CAPTURE } },
    node: { propose },
    storage: { applyState: { maxRevision: tsAt(48_001) } },
    ctx: { engine, cluster: { history: ordersOf() } },
  });
  return { ...quiet, proposed, history: historyOf(patch(quiet.replica, changes)) };
}

describe('a request to record', () => {
  function ask(wish: Partial<CaptureWish>, changes: ReplicaChange) {
    const { replica, proposed } = leader(changes);
    const answers: string[] = [];
    ensureCapture(replica, stub<AdminRequest>({ respond: ({ type }: { type: string }) => answers.push(type) }), {
      keepsPrevious: false,
      retentionMs: 1,
      untilMs: 1,
      ...wish,
    });
    return { answers, proposed };
  }

  test.each<[Partial<CaptureWish>, ReplicaChange, string]>([
    [{ untilMs: 89_999 }, {}, 'ok'],
    [{ untilMs: 0 }, { region: { capture: { untilMs: 0 } } }, 'ok'],
    [{}, { ctx: { cluster: { nowMs: () => undefined } } }, 'ok'],
    [{ untilMs: 90_000 }, {}, 'entry'],
    [{ untilMs: 0 }, {}, 'entry'],
    [{ keepsPrevious: true }, {}, 'entry'],
    [{ retentionMs: 8_001 }, {}, 'entry'],
    [{}, { storage: { applyState: { maxRevision: tsAt(48_000) } } }, 'entry'],
    [{}, { region: { capture: { keepsCommitTs: undefined } } }, 'entry'],
    [{}, { mayPropose: false }, 'refused'],
    [{ untilMs: 0 }, { ctx: { config: { entrySizeMaxBytes: 1 } } }, 'refused'],
  ])('takes an entry only if that changes enough (%#)', (wish, changes, expected) => {
    const { answers, proposed } = ask(wish, changes);
    expect([...answers, ...proposed.map(() => 'entry')]).toEqual([expected]);
  });

  test('asks for its range, for blocks and for commit timestamps', () => {
    const text = JSON.stringify(ask({}, { region: { capture: undefined } }).proposed[0]);
    expect(['range', 'usesBlocks', 'keepsCommitTs'].filter((name) => !text.includes(name))).toEqual([]);
  });
});

describe('the upkeep', () => {
  test('records for streams what they lack, with one entry at a time', () => {
    const wanting = ordersOf({ streams: [stream(), stream({ range: span('a', 'b'), keepsPrevious: true })] });
    const { replica, proposed } = leader({ ctx: { cluster: { history: wanting } } });
    expect(wishOfStreams(replica, wanting)).toEqual({
      range: span('a', 'b'),
      wish: { keepsPrevious: true, retentionMs: 30_000, untilMs: 80_000 },
    });
    expect(wishOfStreams(leader({ region: { capture: { keepsPrevious: true } } }).replica, wanting)).toBeUndefined();
    expect(
      wishOfStreams(leader({ region: { capture: { keepsCommitTs: undefined } } }).replica, wanting)?.range,
    ).toEqual(ALL);
    const counts = [
      { region: { capture: undefined } },
      {},
      { appliedIndex: 11 },
      { node: { term: 7 } },
      { mayPropose: false },
    ].map((changes) => {
      attendHistory(patch(replica, { ...changes, epochChecker: undefined }));
      return proposed.length;
    });
    expect([
      counts,
      hasHistoryWork(replica),
      hasHistoryWork(leader({ region: { capture: undefined } }).replica),
    ]).toEqual([[1, 1, 2, 3, 3], true, false]);
  });

  test.each([
    [8_000, 2_000],
    [400_000, 30_000],
    [9_000_000, 90_000],
  ])('with a retention of %i ms runs every %i ms, or when a disk is full', (keepsMs, pauseMs) => {
    const { replica, history } = leader();
    const isDue = (more?: Partial<ToldOrders>) =>
      isLookDue(replica, ordersOf({ streams: [stream({ keepsMs })], ...more }), CAPTURE);
    history.lookedAtMs = 10_001 - pauseMs;
    expect([isDue(), isDue({ crowded: new Map([[9, 1]]) }), isDue({ crowded: new Map([[3, 1]]) })]).toEqual([
      false,
      false,
      true,
    ]);
    history.lookedAtMs--;
    expect(isDue()).toBe(true);
    history.bareTs = tsAt(48_001);
    expect([isDue(), isDue({ streams: [], atMs: 80_000 })]).toEqual([false, true]);
  });

  test('ends a recording after its time and its grace, unless a stream needs it', () => {
    const cases = [{}, { sinceMs: 72_000 }, { sinceMs: 72_001 }, { atMs: 79_999 }, { streams: [stream()] }];
    expect(cases.map((more) => isUnwanted(ordersOf({ atMs: 80_000, ...more }), ALL, CAPTURE))).toEqual([
      true,
      true,
      false,
      false,
      false,
    ]);
    expect(isUnwanted(ordersOf(), ALL, { ...CAPTURE, untilMs: 0 })).toBe(false);
  });

  test.each<ReplicaChange>([
    { isLeader: false },
    { isActive: false },
    { history: { isLooking: true } },
    { ctx: { cluster: { history: undefined } } },
    { region: { capture: undefined } },
  ])('does nothing with %j', async (changes) => {
    const { replica, calls } = leader(changes);
    attendHistory(replica);
    await drainMicrotasks();
    expect(calls).toEqual({});
  });

  test('lists the parts once, and does not scan a history without changes again', async () => {
    const { replica, history, calls } = leader({ ctx: { cluster: { history: { crowded: new Map([[1, 7]]) } } } });
    attendHistory(replica);
    expect(history.isLooking).toBe(true);
    await drainMicrotasks();
    expect(history).toMatchObject({ isLooking: false, lookedAtMs: 10_000, bareTs: tsAt(48_001), crowdedCutMs: 7 });
    onCaptureApplied(replica, REGION);
    expect([listedParts(replica), hasHistoryWork(replica), calls['set']]).toMatchObject([
      [{ openTs: PART.openTs }],
      false,
      [[2, REGION]],
    ]);
    Object.assign(history, { bareTs: undefined, lookedAtMs: 0 });
    expect(hasHistoryWork(replica)).toBe(true);
    attendHistory(replica);
    await drainMicrotasks();
    expect([history.bareTs, history.lookedAtMs, calls['toReplica']]).toEqual([
      tsAt(48_001),
      0,
      [[2, { type: 'pd-heartbeat-tick' }]],
    ]);
    replica.region = { ...REGION };
    onCaptureApplied(replica, { ...REGION });
    expect([listedParts(replica), hasHistoryWork(replica)]).toEqual([[], true]);
  });

  test('shortens up to the last outdated change, unless the region has changed meanwhile', async () => {
    await record(41_000, 41_999, 42_000);
    const { replica, history, calls, proposed } = leader();
    attendHistory(replica);
    await drainMicrotasks();
    attendHistory(replica);
    const message = calls['toReplica']?.at(-1)?.[1] as Parameters<typeof onHistoryListed>[1];
    onHistoryListed(replica, { ...message, version: 4 });
    expect([proposed, history.bareTs, history.isLooking]).toEqual([[], undefined, false]);
    onHistoryListed(replica, message);
    expect(proposed).toMatchObject([{ ends: false, dropped: [], shortened: [{ upToTs: tsAt(41_999) }] }]);
    onHistoryDropped(replica, REGION, [PART], [{ ...PART, upToTs: 9n }]);
    expect([calls['deleteHistory'], calls['set']?.length, history.listing, replica.region === REGION]).toEqual([
      [[PART], [{ ...PART, upToTs: 9n }]],
      1,
      undefined,
      true,
    ]);
  });

  test('ends only when the parts before a split are outdated too', async () => {
    const children = [someRegion({ id: regionId(3), range: span('', 'm') }), someRegion({ range: span('m', '') })];
    const [left] = await inBatch(engine, (batch) =>
      splitHistory({ ctx: leader().replica.ctx, batch }, REGION, children, tsAt(90_000), ({ id }) => id === 3),
    );
    expect(await listParts(engine, ALL)).toMatchObject([
      { endTs: tsAt(90_000) },
      { regionId: 3, parents: [{ regionId: 2 }] },
    ]);
    const at = (atMs: number) => findOutdated(engine, left!, left!.capture!, ordersOf({ atMs }));
    expect([await at(97_999), await at(98_000)]).toMatchObject([
      { isBare: false, command: { ends: false, dropped: [] } },
      { command: { ends: true, dropped: [{}, {}] } },
    ]);
  });
});

test('what is forgotten cannot be read, and is found again for deletion', async () => {
  await record(2_000, 3_000);
  const input = stub<AdminInput>({
    ctx: { engine },
    region: REGION,
    pipeline: { isDurable: true, flush: () => {} },
    stamp: { nowMs: 80_000 },
    applyState: { maxRevision: tsAt(2_000) - 1n },
  });
  const drop = (command: object, more: object = {}) =>
    inBatch(
      engine,
      (batch) =>
        execDropHistory(
          { ...input, batch, ...more },
          { type: 'drop-history', ends: false, dropped: [], shortened: [], ...command },
        ).next().value,
    );
  const left = async (isWhole = true) => (await leftovers(engine, ALL, () => isWhole).next()).value;
  const read = (ts: bigint, newestTs = tsAt(3_000)) =>
    readHistory(engine, { changesOf: () => [], newestTs }, PART, { ts, number: WHOLE });
  expect([await left(), await drop({}, { pipeline: { isDurable: false, flush: () => {} } })]).toEqual([
    undefined,
    'batch-written',
  ]);
  await inBatch(engine, (batch) => breakHistory({ ...input, batch }));
  expect([await left(), await read(tsAt(2_000) - 1n), await read(tsAt(2_000))]).toMatchObject([
    { openTs: PART.openTs, upToTs: tsAt(2_000) },
    { type: 'forgotten' },
    { changes: [{ ts: tsAt(3_000) }] },
  ]);
  expect(
    await drop({
      shortened: [
        { ...PART, upToTs: tsAt(2_000) },
        { ...PART, openTs: 1n, upToTs: 9n },
      ],
    }),
  ).toMatchObject({ result: { shortened: [] } });
  const ending = { ends: true, dropped: [{ ...PART, openTs: 1n }, PART] };
  for (const more of [
    { stamp: { nowMs: 79_999 } },
    { stamp: undefined },
    { region: someRegion() },
    { region: { ...REGION, range: span('a', '') } },
    { region: someRegion({ capture: { ...CAPTURE, untilMs: 0 } }) },
  ]) {
    expect(await drop(ending, more)).toMatchObject({ result: undefined });
  }
  await drop(ending);
  expect([await left(), await left(false), await listParts(engine, ALL)]).toEqual([
    { start: PART.start, openTs: PART.openTs },
    undefined,
    [],
  ]);
  expect([(await read(0n, PART.openTs)).type, (await read(0n, PART.openTs - 1n)).type]).toEqual(['forgotten', 'page']);
});

test('a reader needs the disk unless it has read the last durable commit completely', () => {
  const positions = [
    { ts: 8n, number: WHOLE },
    { ts: 9n, number: 0 },
    { ts: 9n, number: WHOLE },
    { ts: 10n, number: 0 },
  ];
  expect(
    positions.map(
      (after) => readRecent(engine, { changesOf: () => [], newestTs: 10n, durableTs: 9n }, PART, after, ALL)?.type,
    ),
  ).toEqual([undefined, undefined, 'page', 'page']);
  expect([positions.map(wholeTs), positions.map((after) => passedTo(after, 9n).number)]).toEqual([
    [8n, 8n, 9n, 9n],
    [WHOLE, WHOLE, WHOLE, 0],
  ]);
});

test('a page continues within a commit, and is bounded in bytes and in records', async () => {
  const change = { type: 'put', key: utf8('a'), value: new Uint8Array(300_000) } as const;
  const found = [
    stub<FoundChange>({ ts: 8n, number: 7, change }),
    ...numbered(4, (number) => stub<FoundChange>({ ts: 9n, number, change })),
  ];
  const { changes, next, throughTs } = pageAfter({ ts: 9n, number: 0 }, found, 9n);
  expect([changes.map(({ number }) => number), next?.number, throughTs]).toEqual([[1, 2], 2, undefined]);
  await record(...numbered(2_050, (i) => 2_001 + i));
  expect(
    await readHistory(
      engine,
      { changesOf: () => [], newestTs: tsAt(9_000) },
      PART,
      { ts: 0n, number: 0 },
      span('b', ''),
    ),
  ).toMatchObject({ changes: [], next: { ts: tsAt(4_048) }, throughTs: undefined });
});

test('only an idle leader with a lease and the time gives a watermark', () => {
  const cases: ReplicaChange[] = [
    {},
    { appliedIndex: 9 },
    { isMerging: true },
    { lease: { isValid: () => false } },
    { ctx: { cluster: { nowMs: () => undefined } } },
  ];
  expect(cases.map((changes) => quietThroughTs(leader(changes).replica))).toEqual([tsAt(49_000), 0n, 0n, 0n, 0n]);
});

test('routine commands wake no reader', () => {
  const results = [
    { type: 'split' },
    { type: 'drop-history', dropped: [PART] },
    { type: 'drop-history', dropped: [] },
    { type: 'compact-log' },
    { type: 'set-capture' },
    { type: 'compute-hash' },
  ];
  expect(results.map((result) => concernsReaders(result as ExecResult))).toEqual([
    true,
    true,
    false,
    false,
    false,
    false,
  ]);
});

describe('recorded ranges', () => {
  function source(count: number) {
    const getSync = vi.fn(() =>
      encodeAddedRanges({ sinceTs: 0n, ranges: numbered(count, (i) => span(`${100 + i}`, `${100 + i}a`)) }),
    );
    return { getSync, engine: stub<Engine>({ getSync }), meta: { coverages: new Coverages() } };
  }

  test.each([
    [4, 260],
    [5, 258],
  ])('%i of them are read %i times: large coverages of the last 256 parts are cached', (count, reads) => {
    const ctx = source(count);
    [...numbered(256, BigInt), 0n, 256n, 0n, 1n].forEach((openTs) =>
      ctx.meta.coverages.of(ctx.engine, { ...PART, openTs }, 1),
    );
    expect(ctx.getSync).toHaveBeenCalledTimes(reads);
  });

  test('are inherited in bounded records, unless a parent records everything', () => {
    const partial = someRegion({ capture: { ...CAPTURE, rangeRecords: 1 } });
    const sizes = (range: typeof ALL, other = someRegion()) =>
      inheritedRanges(source(130), range, [partial, other]).map(({ ranges }) => ranges.length);
    expect([sizes(ALL), sizes(span('x', '')), sizes(ALL, REGION)]).toEqual([[128, 2], [0], []]);
  });

  test('have bounds of at most 128 bytes', () => {
    const [a, b] = ['a'.repeat(128), 'b'.repeat(127)];
    expect([span(a, `${b}b`), span(`${a}a`, `${b}bb`)].map(withShortBounds)).toEqual([
      span(a, `${b}b`),
      span(a, `${b}c`),
    ]);
  });
});

test('the expiry queue counts each entry once, and asks for the earliest scan of what it drops', () => {
  const queue = new ExpiryQueue((key) => (key.length === 1 ? REGION : someRegion()), 642);
  const onWork = (queue.onWork = vi.fn());
  const add = (...timesMs: number[]) => timesMs.forEach((expireAtMs) => queue.add({ key: utf8('a'), expireAtMs }));
  add(30_000, 30_000, 50_000);
  queue.drop({ key: utf8('unrecorded'), expireAtMs: 1 }, 1);
  expect([queue.size, queue.scans.size]).toEqual([2, 0]);
  add(60_000, 40_000, 70_000);
  expect([queue.size, queue.scans.get(REGION.id)?.atMs]).toEqual([2, 30_000]);
  queue.scan(REGION);
  queue.endScan(REGION.id);
  [span('a', 'b'), span('a', 'b'), span('x', '')].forEach((range) =>
    queue.noteWatched({ ...REGION, range: span('', 'm') }, range),
  );
  expect([queue.watchedRanges, onWork.mock.calls.length]).toEqual([[span('a', 'b')], 7]);
});
