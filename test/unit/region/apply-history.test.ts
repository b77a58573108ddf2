/** Entries that begin, shorten and end the history of a region, executed on one replica. */
import { describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId } from '../../../src/base/ids.ts';
import { LAST_TS } from '../../../src/codec/change-record.ts';
import type { AdminCommand, PartName } from '../../../src/codec/command.ts';
import { dataKey } from '../../../src/engine/index.ts';
import type { Entry } from '../../../src/raft/types.ts';
import { forgottenUpTo, openings, PartWriter, recordedBytes } from '../../../src/storage/history.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';
import { type HistoryTail, readHistory } from '../../../src/region/changes/read.ts';
import { findOutdated, type ToldOrders } from '../../../src/region/changes/outdated.ts';
import { HistoryRoom } from '../../../src/region/changes/room.ts';
import type { Capture } from '../../../src/meta/capture.ts';
import { NO_MAINTENANCE } from '../../../src/meta/maintenance.ts';
import {
  adminEntry,
  del,
  put,
  sketchRegion,
  stampedEntry,
  StoreHarness,
  writeEntry,
} from '../../support/store-harness.ts';

const EPOCH = { confVer: 1, version: 1 };
const region = sketchRegion({ id: 1, start: 'b', end: 'y' });

async function store(): Promise<StoreHarness> {
  const s = await StoreHarness.open();
  await s.seed(region);
  s.start(1);
  return s;
}

const tsAt = (ms: number): bigint => BigInt(ms) << 18n;
const partAt = (ms: number): PartName => ({ start: utf8('b'), openTs: tsAt(ms) });
const capture = (index: number, nowMs: number, untilMs: number): Entry =>
  adminEntry(index, EPOCH, { type: 'set-capture', wish: { keepsPrevious: false, retentionMs: 10, untilMs } }, 6, nowMs);
const drop = (
  index: number,
  nowMs: number,
  change: Partial<Omit<Extract<AdminCommand, { type: 'drop-history' }>, 'type'>>,
): Entry =>
  adminEntry(index, EPOCH, { type: 'drop-history', ends: false, dropped: [], shortened: [], ...change }, 6, nowMs);

test('buffers that are joined store the same size of a part as one buffer with all of their changes', async () => {
  const s = await store();
  const change = { type: 'delete', key: utf8('c'), previous: undefined, cause: 'client' } as const;
  const storedSize = async (part: PartName, isJoined: boolean): Promise<number> => {
    const writer = new PartWriter(s.engine, part);
    const [first, later] = [new WriteBuffer(s.engine), new WriteBuffer(s.engine)];
    writer.append(first, [{ ts: tsAt(60), number: 0, change }]);
    writer.append(isJoined ? later : first, [{ ts: tsAt(61), number: 0, change }]);
    first.takeOver(later);
    const batch = s.engine.createBatch();
    first.drainTo(batch);
    await s.wait(s.engine.write(batch));
    return recordedBytes(s.engine, part);
  };
  const expected = await storedSize(partAt(50), false);
  expect(expected).toBeGreaterThan(0);
  expect(await storedSize(partAt(51), true)).toBe(expected);
});

describe('a recording without previous values', () => {
  const expiries: Record<string, number> = { lasting: 0, live: 61, expired: 60 };
  async function recording(bytesRead: number) {
    const s = await store();
    s.apply(1, [capture(6, 50, 0)]);
    await s.run();
    s.engine.expirySync = (key) => {
      const expireAtMs = expiries[Buffer.from(key.subarray(1)).toString()];
      return expireAtMs === undefined ? undefined : { expireAtMs, bytesRead };
    };
    return s;
  }

  test.each([
    [0, true],
    [1 << 20, false],
  ])('knows from expiries what existed; with %i bytes to read for each, in one turn: %s', async (bytes, isQuick) => {
    const s = await recording(bytes);
    const getSync = vi.fn(s.engine.getSync.bind(s.engine));
    s.engine.getSync = getSync;
    const keys = ['lasting', 'live', 'expired', 'new', 'new'];
    const ops = [...keys.map((key) => put(key, 'v')), del('missing'), del('live'), put('live', 'v')];
    const outcomes = s.apply(1, [stampedEntry(7, EPOCH, 60, ops)]);
    s.round();
    expect(outcomes[0] !== undefined).toBe(isQuick);
    await s.run();
    expect(getSync.mock.calls.filter(([key]) => key[0] === dataKey(key)[0])).toEqual([]);
    const after = { ts: tsAt(50), number: 0 };
    const page = await s.wait(readHistory(s.engine, { changesOf: () => [], newestTs: LAST_TS }, partAt(50), after));
    const changes = page.type === 'page' ? page.changes : [];
    expect(changes.map(({ change }) => (change.type === 'put' ? change.existed : change.type))).toEqual([
      true,
      true,
      false,
      false,
      true,
      'delete',
      false,
    ]);
  });
});

describe('a recording', () => {
  test('ends when its time is over', async () => {
    const s = await store();
    s.apply(1, [capture(6, 50, 100), drop(7, 150, { ends: true, dropped: [partAt(50)] })]);
    await s.run();
    expect(s.stateOf(1)?.region.capture).toBeUndefined();
    expect(openings.read(s.engine, partAt(50))).toBeUndefined();
  });

  test('goes on if it was renewed since the leader looked', async () => {
    const s = await store();
    s.apply(1, [capture(6, 50, 100), capture(7, 149, 1_000), drop(8, 150, { ends: true, dropped: [partAt(50)] })]);
    await s.run();
    expect(s.stateOf(1)?.region.capture).toMatchObject({ openTs: tsAt(50), untilMs: 1_000 });
    expect(openings.read(s.engine, partAt(50))).toBeDefined();
  });

  test('goes on if it was begun anew since the leader looked, however short', async () => {
    const s = await store();
    const ends = { ends: true, dropped: [partAt(50)] };
    s.apply(1, [capture(6, 50, 100), drop(7, 150, ends), capture(8, 160, 170), drop(9, 180, ends)]);
    await s.run();
    expect(s.stateOf(1)?.region.capture).toMatchObject({ openTs: tsAt(160) });
    expect(openings.read(s.engine, partAt(160))).toBeDefined();
  });

  test('is as all want it who ask at once', async () => {
    const s = await store();
    const wish = { keepsPrevious: true, retentionMs: 5, untilMs: 900 };
    s.apply(1, [adminEntry(6, EPOCH, { type: 'set-capture', wish }, 6, 50), capture(7, 51, 100)]);
    await s.run();
    const expected = { openTs: tsAt(50), keepsPrevious: true, retentionMs: 10, untilMs: 900 };
    expect(s.stateOf(1)?.region.capture).toEqual(expected);
  });

  test('notes writes of a leader that did not know yet what the cluster understands', async () => {
    const s = await store();
    s.apply(1, [
      capture(6, 50, 0),
      stampedEntry(7, EPOCH, 60, [put('c', 'stamped')]),
      writeEntry(8, EPOCH, [put('c', 'not stamped'), put('d', 'neither')]),
    ]);
    await s.run();
    const after = { ts: tsAt(50), number: 0 };
    const page = await s.wait(readHistory(s.engine, { changesOf: () => [], newestTs: LAST_TS }, partAt(50), after));
    expect(page).toMatchObject({
      changes: [
        { ts: tsAt(60), change: { value: utf8('stamped') } },
        { ts: tsAt(60) + 1n, change: { value: utf8('not stamped') } },
        { ts: tsAt(60) + 2n, change: { value: utf8('neither') } },
      ],
    });
  });
});

test('whoever begins behind the end of a part hears which ones follow', async () => {
  const s = await store();
  const split = { splitKey: utf8('m'), newRegionId: regionId(2), newPeerIds: [21, 22, 23].map(peerId) };
  s.apply(1, [capture(6, 50, 0), adminEntry(7, EPOCH, { type: 'batch-split', children: [split] }, 6, 60)]);
  await s.run();
  const tail = s.historyTail(regionId(1)) as HistoryTail;
  const page = await s.wait(readHistory(s.engine, tail, partAt(50), { ts: tail.newestTs, number: 2 ** 32 - 1 }));
  expect(page).toMatchObject({ closing: { endTs: tsAt(60), children: [{ openTs: tsAt(60) }, { openTs: tsAt(60) }] } });
});

test('what was forgotten stays forgotten under a leader whose time is a little earlier', async () => {
  const s = await store();
  const upTo = (ms: number) => ({ shortened: [{ ...partAt(50), upToTs: tsAt(ms) }] });
  s.apply(1, [capture(6, 50, 0), drop(7, 100, upTo(90)), drop(8, 99, upTo(80))]);
  await s.run();
  expect(forgottenUpTo.read(s.engine, partAt(50))).toBe(tsAt(90));
});

test('readers hear of changes also when something else waits for their batch', async () => {
  const s = await store();
  s.apply(1, [capture(6, 50, 0)]);
  await s.run();
  let isWoken = false;
  s.meta.feeds.wait(regionId(1), () => {
    isWoken = true;
  });
  s.apply(1, [stampedEntry(7, EPOCH, 60, [put('c', '1')])]);
  s.toApply(regionId(1), { type: 'gen-snapshot', requestId: 1, toPeer: 12 });
  await s.run();
  expect(isWoken).toBe(true);
});

const CAPTURE: Capture = { openTs: tsAt(50), keepsPrevious: true, retentionMs: 10, untilMs: 100 };

/** A store that has recorded since 50 ms. @param entries from index 7 on */
async function recorded(...entries: readonly Entry[]): Promise<StoreHarness> {
  const s = await store();
  // Entries that are written together share a block of the history.
  for (const entry of [adminEntry(6, EPOCH, { type: 'set-capture', wish: CAPTURE }, 6, 50), ...entries]) {
    s.apply(1, [entry]);
    await s.run();
  }
  return s;
}

async function changesBehind(s: StoreHarness, ts: bigint) {
  const page = await s.wait(
    readHistory(s.engine, s.historyTail(region.id) as HistoryTail, partAt(50), { ts, number: 2 ** 32 - 1 }),
  );
  return page.type === 'page' ? page.changes.map(({ change }) => change) : 'gap';
}

test('a put over an expired value has no previous one', async () => {
  const s = await recorded(...[60, 70, 100].map((ms, i) => stampedEntry(7 + i, EPOCH, ms, [put('c', 'v', 100)])));
  expect(await changesBehind(s, tsAt(60))).toMatchObject([
    { existed: true, previous: { length: 1 } },
    { existed: false, previous: undefined },
  ]);
});

test('the expiry queue holds the current TTL of each recorded value', async () => {
  const s = await recorded();
  expect([...s.meta.expiries.scans.keys()]).toEqual([region.id]);
  const steps = [
    [put('c', 'v', 0), []],
    [put('c', 'v', 900), [900]],
    [put('c', 'v', 800), [800]],
    [put('c', 'v', 800), [800]],
    [del('c'), []],
  ] as const;
  for (const [i, [op, queued]] of steps.entries()) {
    s.apply(1, [stampedEntry(7 + i, EPOCH, 60, [op])]);
    await s.run();
    expect(s.meta.expiries.nextDue(1_000, 10).map(({ expireAtMs }) => expireAtMs)).toEqual(queued);
  }
});

test('of deletes around the boundary of truncation none is passed over in silence', async () => {
  const boundary = tsAt(70) + 1n;
  const s = await recorded(
    stampedEntry(7, EPOCH, 60, [put('c', ''), put('d', ''), put('e', '')]),
    stampedEntry(8, EPOCH, 70, [del('c')], [del('d')], [del('e')]),
    drop(9, 80, { shortened: [{ ...partAt(50), upToTs: boundary }] }),
  );
  expect(await changesBehind(s, boundary - 1n)).toBe('gap');
  expect(await changesBehind(s, boundary)).toMatchObject([{ type: 'delete' }]);
  expect(await changesBehind(s, boundary + 1n)).toEqual([]);
});

test.each([
  [0, []],
  [2, 'gap'],
])('a reload in which the data of store %i count leaves readers with %j', async (storeId, told) => {
  const lock = { holder: 'r', kind: 'reload', returnsTo: 'resume', storeId } as const;
  const s = await recorded(
    adminEntry(7, EPOCH, { type: 'set-maintenance', maintenance: { ...NO_MAINTENANCE, mode: 'unavailable', lock } }),
  );
  expect(await changesBehind(s, tsAt(50))).toEqual(told);
  expect(await changesBehind(s, s.historyTail(region.id)?.newestTs ?? 0n)).toEqual([]);
});

describe('of 10 kB written at each of 100, 200 … 1000 ms', () => {
  const written = (): Promise<StoreHarness> =>
    recorded(
      ...Array.from({ length: 10 }, (_, i) =>
        stampedEntry(7 + i, EPOCH, 100 * (i + 1), [put(`c${i}`, 'v'.repeat(10_000))]),
      ),
    );
  const stream = (keepsMs: number, start = 'c') => ({
    range: { start: utf8(start), end: utf8('') },
    keepsPrevious: false,
    keepsMs,
  });
  const upTo = (ms: number): object => ({ ends: false, shortened: [{ upToTs: tsAt(ms) }] });

  test.each<[string, Partial<ToldOrders>, object]>([
    ['all goes without a stream over it', { streams: [stream(5_000, 'z')] }, { ends: true }],
    ['the longest stream decides, and the boundary is a change', { streams: [stream(10), stream(1_650)] }, upTo(300)],
    [
      'a crowded store of the region wins',
      {
        streams: [stream(5_000)],
        crowded: new Map([
          [1, 550],
          [77, 950],
        ]),
      },
      upTo(500),
    ],
  ])('%s', async (_, told, expected) => {
    const s = await written();
    const orders = { atMs: 2_000, streams: [], crowded: new Map(), ...told };
    expect((await s.wait(findOutdated(s.engine, region, CAPTURE, orders))).command).toMatchObject(expected);
  });

  test('the oldest go when they near a tenth of the disk, and no more than needed', async () => {
    const s = await written();
    const room = new HistoryRoom(s.engine);
    const cutMs = (capacityBytes: number): Promise<number> =>
      s.wait(room.measure(capacityBytes, 20_000)).then(() => room.cutMs);
    expect(await cutMs(2_000_000)).toBe(0);
    expect(await cutMs(550_000)).toBe(601);
    s.apply(1, [drop(17, 2_000, { shortened: [{ ...partAt(50), upToTs: tsAt(600) }] })]);
    await s.run();
    expect(await cutMs(550_000)).toBe(0);
  });

  test('room is made ahead for as much as has just been written', async () => {
    const s = await written();
    const [calm, rushed] = [new HistoryRoom(s.engine), new HistoryRoom(s.engine)];
    await s.wait(calm.measure(1_500_000, 20_000));
    await s.wait(rushed.measure(1_500_000, 2_000));
    expect([calm.cutMs, rushed.cutMs]).toEqual([0, 701]);
  });
});

test('a range is recorded from the entry that adds it, also within one batch, and other keys are not', async () => {
  const s = await store();
  const add = (index: number, nowMs: number, start: string, end: string) =>
    adminEntry(
      index,
      EPOCH,
      { type: 'set-capture', wish: CAPTURE, range: { start: utf8(start), end: utf8(end) } },
      6,
      nowMs,
    );
  const write = (index: number, nowMs: number) =>
    stampedEntry(
      index,
      EPOCH,
      nowMs,
      ['c', 'e', 'g'].map((key) => put(key, String(nowMs))),
    );
  s.apply(1, [
    add(6, 50, 'c', 'd'),
    write(7, 60),
    add(8, 70, 'g', 'h'),
    write(9, 80),
    stampedEntry(10, EPOCH, 90, [del('e'), del('g')]),
  ]);
  await s.run();
  expect(await changesBehind(s, tsAt(50))).toMatchObject([
    { key: utf8('c'), value: utf8('60') },
    { key: utf8('c'), value: utf8('80') },
    { key: utf8('g'), value: utf8('80'), previous: utf8('60') },
    { key: utf8('g'), type: 'delete' },
  ]);
  const coverage = s.meta.coverages.of(s.engine, partAt(50));
  const since = (start: string, end: string) => coverage.sinceTs({ start: utf8(start), end: utf8(end) });
  expect([since('c', 'd'), since('g', 'gg'), since('c', 'h')]).toEqual([0n, tsAt(70), undefined]);
});

test('a page ends at the applied revision, because the disk may have only a part of the next commit', async () => {
  const s = await recorded(stampedEntry(7, EPOCH, 60, [put('c', '1')]), stampedEntry(8, EPOCH, 70, [put('c', '2')]));
  const tail = { changesOf: () => [], newestTs: tsAt(60) };
  const page = await s.wait(readHistory(s.engine, tail, partAt(50), { ts: tsAt(50), number: 0 }));
  expect(page).toMatchObject({ changes: [{ ts: tsAt(60) }], throughTs: tsAt(60) });
});

test('a deleted value leaves the expiry queue, although its key is not recorded', async () => {
  const s = await store();
  const range = { start: utf8('c'), end: utf8('d') };
  s.apply(1, [
    adminEntry(6, EPOCH, { type: 'set-capture', wish: CAPTURE, range }, 6, 50),
    stampedEntry(7, EPOCH, 60, [put('e', 'v', 9e12)]),
  ]);
  await s.run();
  expect(s.meta.expiries.size).toBe(1);
  s.apply(1, [stampedEntry(8, EPOCH, 70, [del('e')])]);
  await s.run();
  expect([s.meta.expiries.size, await changesBehind(s, tsAt(50))]).toEqual([0, []]);
});

test('the tail of the history has the changes of every unwritten batch, in order', async () => {
  const s = await store();
  s.apply(1, [capture(6, 50, 0)]);
  await s.run();
  for (const [i, ms] of [60, 61, 62].entries()) {
    s.apply(1, [stampedEntry(7 + i, EPOCH, ms, [put('c', `at ${ms}`)])]);
    s.round();
  }
  expect(s.unwritten(region.id)).toHaveLength(3);
  const tail = s.historyTail(region.id) as HistoryTail;
  expect(tail).toMatchObject({ newestTs: tsAt(62), durableTs: tsAt(50) });
  expect(
    tail.changesOf(partAt(50)).map(({ change }) => change.type === 'put' && Buffer.from(change.value).toString()),
  ).toEqual(['at 60', 'at 61', 'at 62']);
  await s.run();
  expect(s.historyTail(region.id)).toMatchObject({ newestTs: tsAt(62), durableTs: tsAt(62) });
  expect(s.historyTail(region.id)?.changesOf(partAt(50))).toEqual([]);
});
