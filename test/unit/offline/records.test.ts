/** What the offline commands read from the records of a store, and each rule that `verify` and `load` apply to them. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { logIndex, regionId } from '../../../src/base/ids.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import { changeRest } from '../../../src/codec/change-record.ts';
import { decodeDataValue, encodeDataValue } from '../../../src/codec/data-value.ts';
import { encodeApplyState, encodeRaftLocalState } from '../../../src/codec/put-records.ts';
import {
  encodeEntry,
  encodeCleanTask,
  encodeRedirect,
  encodeRegionLocalState,
} from '../../../src/codec/raft-records.ts';
import { encodeStagingRecord } from '../../../src/codec/snapshot-record.ts';
import { encodeKeyState, encodeOutcome, NO_STATE } from '../../../src/codec/txn-records.ts';
import { FAMILIES } from '../../../src/engine/families.ts';
import {
  applyStateKey,
  dataKey,
  historyKey,
  keyStateKey,
  outcomeKey,
  pendingCleanKey,
  raftLogKey,
  raftStateKey,
  redirectKey,
  regionStateKey,
  stagedChunkKey,
  stagingRecordKey,
  storeStartsKey,
} from '../../../src/engine/keyspace.ts';
import { CorruptionError, type Engine } from '../../../src/env/engine.ts';
import type { Region } from '../../../src/meta/region.ts';
import { asRevision, NO_REVISION } from '../../../src/meta/revision.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { type LoadRow, type LoadSource, LoadTarget, StoreLoad } from '../../../src/offline/load-write.ts';
import { countLocks } from '../../../src/storage/record-walk.ts';
import {
  commitOf,
  lastPosition,
  readEntries,
  readRegion,
  readStore,
  type RegionFacts,
} from '../../../src/storage/store-content.ts';
import { checkOverlaps, checkRegion, verifyStore } from '../../../src/offline/verify-store.ts';
import { type Entry, EntryType } from '../../../src/raft/types.ts';
import { initialApplyState } from '../../../src/region/log/storage.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { numbered, type Partly, patch, someRegion, span, stub } from '../../support/stubs.ts';

const ID = regionId(2);
const JUNK = Uint8Array.of(0xc1);
const VALUE = encodeDataValue(utf8('1'), 0);
let engine: Engine;

type Pair = readonly [Uint8Array, Uint8Array];
const store = (...pairs: Pair[]) => inBatch(engine, (batch) => pairs.forEach((pair) => batch.put(...pair)));
const row = (key: string, value = VALUE): Pair => [dataKey(utf8(key)), value];
const logged = (index: number, more: Partly<Entry> = {}): Pair => [
  raftLogKey(ID, logIndex(index)),
  encodeEntry(stub<Entry>({ type: EntryType.Normal, index, term: 6, data: EMPTY_BYTES, ...more })),
];
const described = (more: Partial<Region> = {}, state: 'normal' | 'applying' | 'tombstone' = 'normal'): Pair => [
  regionStateKey(ID),
  encodeRegionLocalState({ state, region: someRegion({ range: span('b', 'm'), ...more }), mergeState: undefined }),
];
const bytesOf = (...pairs: Pair[]) => pairs.flat().reduce((sum, { length }) => sum + length, 0);
const facts = () => readStore(engine, async () => {});
const verify = async (onRows = async (_done: number, _rows: number) => {}) =>
  verifyStore({ engine, facts: await facts(), storeId: 1, formatKey: fromUtf8, onRows });
const findings = async () => (await verify()).findings.map(({ regionId: id, detail }) => `${id}: ${detail}`);

/** Makes a value unreadable, or the whole table around it. The scan for a single key stays possible. */
function corrupt(key: Uint8Array, what: 'value' | 'table', error: Error = new CorruptionError('broken', {})): void {
  const [scan, get] = [engine.scan.bind(engine), engine.get.bind(engine)];
  engine.scan = (options) =>
    rangeContains(options.range, key) && (options.keysOnly !== true || (what === 'table' && options.limit > 1))
      ? Promise.reject(error)
      : scan(options);
  engine.get = (wanted) => (Buffer.compare(wanted, key) === 0 ? Promise.reject(error) : get(wanted));
}

beforeEach(async () => {
  engine = await instantEngine();
  await store(described(), [applyStateKey(ID), encodeApplyState(initialApplyState(asRevision(tsAt(900))))]);
});

describe('reading', () => {
  test('describes a log with gaps, falling terms and bad entries', async () => {
    const entries: Pair[] = [
      logged(6),
      logged(7),
      logged(10, { term: 5 }),
      logged(11, { index: 3, term: 8 }),
      [logged(12)[0], JUNK],
      [logged(13)[0], EMPTY_BYTES],
    ];
    expect((await readRegion(engine, ID))?.log).toEqual({
      count: 0,
      bytes: 0,
      firstIndex: 0,
      lastIndex: 0,
      lastTerm: 0,
      gaps: [],
      termDrops: [],
    });
    await store(...entries);
    expect((await readEntries(engine, ID, 7, 10).next()).value).toMatchObject([{ index: 7 }, { index: 10 }]);
    corrupt(logged(13)[0], 'value');
    expect((await facts()).regions).toMatchObject([
      {
        log: {
          count: 6,
          bytes: bytesOf(...entries),
          firstIndex: 6,
          lastIndex: 13,
          lastTerm: 8,
          gaps: [{ from: 8, to: 9 }],
          termDrops: [10],
        },
        bad: [{ reason: 'it says that it is entry 3' }, { what: 'log entry 12 of region 2' }, { reason: 'broken' }],
      },
    ]);
    expect(await findings()).toContain('2: log entry 13 of region 2: broken');
    await expect(readEntries(engine, ID, 13, 13).next()).rejects.toThrow('log entry 13 cannot be read');
  });

  test('reports a corrupt block of the change history', async () => {
    const key = historyKey(utf8('b'), 1n, changeRest(10n, 0));
    await store([key, VALUE]);
    expect(await findings()).toEqual([]);
    corrupt(key, 'value');
    expect(await findings()).toEqual(['2: the change history: broken']);
  });

  test('keeps 16 examples of each problem', async () => {
    await store(...numbered(20, (i) => logged(6 + 2 * i, { index: 1, term: 50 - i })));
    const { log, bad } = (await readRegion(engine, ID))!;
    expect([log.gaps.length, log.termDrops.length, bad.length]).toEqual([16, 16, 16]);
  });

  test('finds every region that has any record', async () => {
    const vote = encodeRaftLocalState({ peerId: 1, term: 1, vote: 1, commit: 0, lastIndex: 0 });
    await store(
      [raftStateKey(regionId(1)), vote],
      [regionStateKey(regionId(3)), JUNK],
      [applyStateKey(regionId(4)), JUNK],
      [regionStateKey(regionId(5)), described({}, 'tombstone')[1]],
    );
    corrupt(applyStateKey(regionId(4)), 'value');
    patch(engine, { approximateSize: async (_, effort) => (effort === 'thorough' ? 11 : 10) });
    const { regions } = await facts();
    expect(regions.map(({ id, state, bad }) => `${id} ${state} ${bad.length}`)).toEqual([
      '1 uninitialized 0',
      '2 normal 0',
      '3 unreadable 1',
      '4 uninitialized 1',
      '5 tombstone 1',
    ]);
    expect(regions.map(({ approximateBytes }) => approximateBytes)).toEqual([
      0,
      11 * FAMILIES.filter(({ isCounted }) => isCounted).length,
      0,
      0,
      0,
    ]);
    expect(await readRegion(engine, regionId(6))).toBeUndefined();
  });

  test('counts the records of the store itself, and continues after bad ones', async () => {
    expect(await facts()).toMatchObject({ starts: 0, redirects: 0, bad: [] });
    const record = { region: someRegion(), chunks: 1, keys: 1, sizeBytes: 1 };
    const staged: Pair[] = [
      [stagingRecordKey(1), encodeStagingRecord(record)],
      [stagedChunkKey(1, 0), JUNK],
      [stagedChunkKey(1, 1), EMPTY_BYTES],
    ];
    const redirect = encodeRedirect({ type: 'noticed', wallMs: 1 });
    await store(
      ...staged,
      [storeStartsKey(), JUNK],
      [pendingCleanKey(1), JUNK],
      [redirectKey(ID, 0), redirect],
      [redirectKey(ID, 1), redirect],
      [redirectKey(regionId(3), 0), redirect],
    );
    corrupt(stagedChunkKey(1, 1), 'value');
    corrupt(redirectKey(ID, 1), 'value');
    expect(await facts()).toMatchObject({
      starts: 0,
      redirects: 3,
      cleaning: [],
      staged: [{ stagingId: 1, record: { chunks: 1 }, rows: 3, bytes: bytesOf(...staged) }],
      regions: [{ redirects: 2, bad: [{ reason: 'broken' }] }],
    });
    expect(await findings()).toEqual(
      [
        '0: the count of starts',
        '0: a record of staged snapshot 1',
        '0: a range that is being cleaned',
        '2: a redirect of region 2',
      ].map((text): unknown => expect.stringContaining(text)),
    );
  });

  test.each([
    ['log', logged(6)[0]],
    ['redirects', redirectKey(ID, 1)],
    ['staged snapshots', stagedChunkKey(1, 0)],
    ['rows', row('c')[0]],
  ])('reports a corrupt table among the %s as a finding', async (_, key) => {
    corrupt(key, 'table');
    expect(await findings()).toEqual([expect.stringContaining('broken')]);
    expect(await facts()).toMatchObject({ staged: [], redirects: 0, regions: [{ log: { count: 0 } }] });
  });

  test('reports a corrupt table among the region states as corruption, because any region may be missing', async () => {
    corrupt(regionStateKey(ID), 'table');
    await expect(facts()).rejects.toThrow(CorruptionError);
  });

  test.each(['c1000', 'c2029'])('passes every row around the corrupt %s, but no other error', async (key) => {
    await store(...numbered(1_030, (i) => row(`c${1_000 + i}`)));
    corrupt(row(key)[0], 'value');
    expect(await verify()).toMatchObject({ rows: 1_030, findings: [{ detail: `row ${key}: broken` }] });
    corrupt(row(key)[0], 'value', new Error('closed'));
    await expect(verify()).rejects.toThrow('closed');
  });

  test('counts locks, and not other key states', async () => {
    const unlocked = encodeKeyState({ ...NO_STATE, touchedTs: 1n });
    await store(
      [keyStateKey(utf8('a')), unlocked],
      ...['b', 'x', 'z'].map((key): Pair => [keyStateKey(utf8(key)), Uint8Array.of(...unlocked, 0)]),
    );
    expect(await countLocks(engine, [span('a', 'c'), span('x', 'y')])).toBe(2);
  });
});

describe('verifying', () => {
  const sound = () =>
    stub<RegionFacts>({
      id: 2,
      state: 'normal',
      bad: [],
      local: { region: someRegion() },
      raft: { peerId: 11, commit: 20, lastIndex: 20 },
      apply: { truncatedIndex: 10, truncatedTerm: 4, appliedIndex: 20, commitIndex: 15 },
      log: { count: 1, firstIndex: 11, lastIndex: 20, lastTerm: 6, gaps: [], termDrops: [] },
    });
  const fresh = { apply: initialApplyState(NO_REVISION), log: { count: 0 } };

  test.each<[Partly<RegionFacts>, ...string[]]>([
    [{}],
    [{ state: 'tombstone', apply: undefined }],
    [{ apply: undefined }, 'the apply state is missing'],
    [{ ...fresh, raft: undefined }],
    [{ ...fresh, raft: { lastIndex: 4 } }],
    [{ ...fresh, raft: { peerId: 99 } }],
    [{ ...fresh, raft: { lastIndex: 5 } }, 'the log ends at 5, but 20 is committed'],
    [{ apply: { commitIndex: 21 } }, 'the log ends at 20, but 21 is committed'],
    [{ apply: { truncatedIndex: 20 } }],
    [{ apply: { truncatedIndex: 19 } }],
    [
      { apply: { truncatedIndex: 21 } },
      'the log ends at 20, but 21 is committed',
      'the log begins after 21, but only 20 is applied',
    ],
    [{ apply: { appliedIndex: 21 } }, '21 is applied, but only 20 committed'],
    [{ log: { lastIndex: 21 } }, 'there are entries up to 21 after the last index 20'],
    [{ log: { lastIndex: 19 } }, 'entries 20 to 20 are missing'],
    [{ log: { firstIndex: 12 } }, 'entries 11 to 11 are missing'],
    [{ log: { lastIndex: 10 } }, 'entries 11 to 20 are missing'],
    [{ log: { count: 0 }, apply: { truncatedIndex: 19 } }, 'entries 20 to 20 are missing'],
    [
      {
        log: {
          gaps: [
            { from: 3, to: 10 },
            { from: 8, to: 11 },
          ],
        },
      },
      'entries 11 to 11 are missing',
    ],
    [{ log: { termDrops: [12] } }, 'the term of entry 12 is smaller than the one before it'],
  ])('checks the positions of a log (%#)', (changes, ...expected) => {
    expect(checkRegion(patch(sound(), changes), 1).map(({ detail }) => detail)).toEqual(expected);
  });

  test('takes the last position and the commit index from whichever record has them', () => {
    const changes: Partly<RegionFacts>[] = [
      {},
      { log: { lastIndex: 10 }, raft: undefined },
      { log: { lastIndex: 1 }, apply: undefined },
      { log: { lastIndex: 0 }, apply: undefined, raft: undefined },
    ];
    expect(
      changes
        .map((one) => patch(sound(), one))
        .map((one) => [lastPosition(one).term, lastPosition(one).index, commitOf(one)]),
    ).toEqual([
      [6, 20, 20],
      [4, 10, 15],
      [6, 1, 20],
      [0, 0, 0],
    ]);
  });

  test('reports a wide region with each one that it covers', () => {
    const regions = [span('a', 'b'), span('b', 'x'), span('c', 'd'), span('e', 'x'), span('f', 'g'), span('x', '')].map(
      (range, id) => patch(sound(), { local: { region: { id, range } } }),
    );
    expect(checkOverlaps(regions.toReversed())).toMatchObject(
      [2, 3, 4].map((id) => ({ regionId: id, more: { otherRegionId: 1 } })),
    );
  });

  test('decodes the command of every entry', async () => {
    await store(
      logged(6),
      logged(7, { data: JUNK }),
      logged(8, { type: EntryType.ConfChangeV2, data: JUNK }),
      logged(9, { type: EntryType.ConfChangeV2 }),
    );
    expect((await findings()).filter((text) => text.includes('command'))).toEqual([
      expect.stringContaining('entry 7'),
      expect.stringContaining('entry 8: the membership change'),
    ]);
  });

  test('sums and hashes the rows, but no garbage and no half-installed snapshot', async () => {
    await store(
      described({ versioning: { segments: [{ start: utf8('b'), sinceTs: 1n }], safePoint: 9n, outcomeSafePoint: 9n } }),
      row('c'),
      row('dd'),
    );
    const onRows = vi.fn(async () => {});
    const before = await verify(onRows);
    expect(before).toMatchObject({
      findings: [],
      rows: 2,
      rowBytes: 3 + 2 * VALUE.length,
      cleaningRows: 0,
      regions: [{ keys: 2, appliedIndex: 5 }],
    });
    expect(onRows).toHaveBeenCalledWith(0, 2);
    expect(onRows).toHaveBeenLastCalledWith(1, 2);
    await store([outcomeKey(utf8('c'), 8n), encodeOutcome(0n)]);
    expect(await verify()).toEqual(before);
    await store([outcomeKey(utf8('c'), 9n), encodeOutcome(0n)]);
    expect((await verify()).regions[0]?.hash).not.toBe(before.regions[0]?.hash);
    await store(described({}, 'applying'));
    expect(await verify()).toMatchObject({ regions: [{ hash: undefined }] });
  });

  test.each([
    [100, '0: no region'],
    [102, '0: 2 more rows cannot be read'],
  ])('lists at most 100 of %i bad rows', async (count, last) => {
    await store(...numbered(count - 1, (i) => row(`c${i}`, JUNK)), row('x', JUNK));
    const all = await findings();
    expect([all.filter((text) => text.includes(': row ')).length, all.at(-1)]).toEqual([
      100,
      expect.stringContaining(last),
    ]);
  });

  test('lists at most 100 ranges of orphans, without the rows that are being deleted', async () => {
    await store(
      row('a1'),
      row('a2'),
      ...numbered(101, (i): Pair[] => [
        row(`x${100 + i}`),
        row(`x${100 + i}a`),
        [pendingCleanKey(i + 1), encodeCleanTask({ range: span(`x${100 + i}a`, `x${100 + i}b`) })],
      ]).flat(),
    );
    const { findings: all, cleaningRows } = await verify();
    expect([cleaningRows, all.length, all[0], all[100]]).toMatchObject([
      101,
      101,
      { regionId: 0, more: { startKey: 'a1', endKey: 'a2\0', keys: 2 } },
      { regionId: 0, detail: expect.stringMatching(/^2 more rows/) },
    ]);
  });
});

describe('loading', () => {
  const given = (key: string, more: Partial<LoadRow> = {}): LoadRow => ({ key: utf8(key), value: utf8('1'), ...more });

  async function prepare(rows: LoadRow[], replaced = [span('x', '')], signal = new AbortController().signal) {
    const region = (await readRegion(engine, ID))!;
    const source = stub<LoadSource>({
      async *rows() {
        yield rows;
      },
    });
    return new StoreLoad(
      engine,
      source,
      span('', 'z'),
      [new LoadTarget(region, region.local!.region, replaced)],
      signal,
    );
  }

  test('skips what it must, and keeps the revision only of identical rows', async () => {
    await store(row('c'), row('d'), row('e'));
    const load = await prepare([
      ...['a', 'c', 'm', 'z'].map((key) => given(key)),
      given('d', { expireAtMs: 901 }),
      given('e', { value: utf8('22') }),
      given('f', { expireAtMs: 900 }),
    ]);
    await load.plan();
    await load.write();
    const revision = tsAt(900) + 1n;
    expect(load).toMatchObject({
      skipped: { expired: 1, unselected: 1, withoutReplica: 2 },
      targets: [{ rows: 3, bytes: 7, written: 2, removed: 0 }],
    });
    expect(['c', 'd', 'e'].map((key) => decodeDataValue(engine.getSync(row(key)[0])!))).toMatchObject([
      { revision: 0n },
      { revision, expireAtMs: 901 },
      { revision, expireAtMs: 0 },
    ]);
    expect((await readRegion(engine, ID))?.apply?.maxRevision).toBe(revision);
  });

  test('deletes and writes in bounded batches, one at a time', async () => {
    await store(...numbered(1_030, (i) => row(`c${i}`)));
    const value = new Uint8Array(2 * 1_024 * 1_024 - 1);
    const load = await prepare(
      [...numbered(1_024, (i) => given(`d${i}`)), given('e', { value }), given('f', { value }), given('g')],
      [span('', '')],
    );
    const events: unknown[] = [];
    engine.write = async ({ count }) => {
      events.push(count);
      await new Promise(setImmediate);
      events.push('durable');
    };
    await load.plan();
    await load.write();
    expect([load.targets[0]?.removed, events]).toEqual([
      1_030,
      // Each batch of values also deletes the record of the ranges without a TTL.
      [1_024, 6, 1_026, 3, 2].flatMap((count) => [count, 'durable']),
    ]);
  });

  test.each([[[]], [[span('', '')]]])('changes nothing after an abort (%#)', async (replaced) => {
    await store(row('c'));
    const load = await prepare([given('d')], replaced, AbortSignal.abort());
    await expect(load.plan()).rejects.toThrow('aborted');
    await expect(load.write()).rejects.toThrow('aborted');
    expect((await verify()).rows).toBe(1);
  });
});
