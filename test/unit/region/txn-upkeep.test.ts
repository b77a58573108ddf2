/** The work around the records of a versioned region: collecting garbage, deleting ranges, and changing the descriptor. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import { encodeRegionLocalState } from '../../../src/codec/raft-records.ts';
import type { PeerState } from '../../../src/codec/store-record.ts';
import { decodeKeyState, encodeKeyState, NO_STATE } from '../../../src/codec/txn-records.ts';
import {
  dataKey,
  keyStateKey,
  oldValueKey,
  outcomeKey,
  outcomeRange,
  regionStateKey,
} from '../../../src/engine/keyspace.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { Engine, WriteBatch } from '../../../src/env/engine.ts';
import type { Region } from '../../../src/meta/region.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import type { Versioning } from '../../../src/meta/versioning.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { VersionCollector } from '../../../src/region/txn/collect.ts';
import { execSetSafePoints, execSetVersioning } from '../../../src/region/txn/versioning.ts';
import { regionStates } from '../../../src/storage/region-records.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { numbered, someRegion, span, stub } from '../../support/stubs.ts';
import { VirtualClock } from '../client/virtual-clock.ts';
import { commandEntry, delRange, plain, sketchRegion, StoreHarness } from '../../support/store-harness.ts';

const ALL = span('', '');
const versioningAt = (safePoint: bigint, sinceTs = 1n): Versioning => ({
  segments: [{ start: EMPTY_BYTES, sinceTs }],
  safePoint,
  outcomeSafePoint: safePoint,
});
const regionAt = (safePoint: bigint, more: Partial<Region> = {}) =>
  someRegion({ versioning: versioningAt(safePoint), ...more });
let engine: Engine;
beforeEach(async () => {
  engine = await instantEngine();
});

describe('the collector', () => {
  const VALUE = Uint8Array.of(1);
  const BYTES = outcomeKey(utf8('a'), 1n).length + VALUE.length;

  /** The duration of a write, and the rounds of the store during it. */
  type Load = { writeMs: number; rounds: number; fullStores?: number[] };

  /** The key `a` has outcomes from timestamp 10 on, and `x` has one at 10. */
  async function open(
    inMemory: Region | undefined,
    region: Region,
    state: PeerState = 'normal',
    count = 2,
    load?: Load,
  ) {
    await inBatch(engine, (batch) => {
      batch.put(
        regionStateKey(region.id),
        encodeRegionLocalState({
          state,
          region,
          mergeState:
            state === 'merging' ? { minIndex: 1, target: region, commit: 2, maxRevision: NO_REVISION } : undefined,
        }),
      );
      numbered(count, (i) => batch.put(outcomeKey(utf8('a'), BigInt(10 + i)), VALUE));
      batch.put(outcomeKey(utf8('x'), 10n), VALUE);
    });
    const [clock, measured, toReplica, regionOfKey] = [new VirtualClock(), vi.fn(), vi.fn(), vi.fn(() => inMemory)];
    const round = { count: 0 };
    const write = async (batch: WriteBatch, done: () => void) => {
      await Promise.all([engine.write(batch), load && sleep(clock, load.writeMs, 'write')]);
      round.count += load?.rounds ?? 0;
      done();
    };
    const meta = { regionOfKey, counters: { stages: { round } } };
    const cluster = { fullStores: load?.fullStores ?? [] };
    Object.assign(engine, { garbage: { measured } });
    const collector = new VersionCollector(
      stub<StoreContext>({ engine, clock, write, meta, cluster, router: { toReplica } }),
    );
    collector.add(ALL);
    await drainMicrotasks();
    return { clock, collector, measured, toReplica, regionOfKey };
  }

  test.each<[Region | undefined, Region, PeerState, number]>([
    [regionAt(11n), regionAt(11n), 'normal', 2],
    [regionAt(10n), regionAt(11n), 'normal', 0],
    [regionAt(11n), regionAt(10n), 'normal', 0],
    [regionAt(11n), regionAt(11n, { range: span('', 'm') }), 'normal', 1],
    [regionAt(11n), regionAt(11n), 'merging', 2],
    [regionAt(11n), regionAt(11n), 'applying', 0],
    [regionAt(11n, { maintenance: stub({ mode: 'unavailable' }) }), regionAt(11n), 'normal', 0],
    [undefined, regionAt(11n), 'normal', 0],
  ])('deletes only what is garbage by both descriptors (%#)', async (inMemory, stored, state, deleted) => {
    const { measured, toReplica } = await open(inMemory, stored, state);
    expect((await engine.scan({ range: outcomeRange(ALL), limit: 9 })).entries).toHaveLength(3 - deleted);
    expect([...measured.mock.calls, ...toReplica.mock.calls]).toMatchObject(
      deleted === 0
        ? []
        : [
            [{}, (3 - deleted) * BYTES],
            [2, { collectedBytes: deleted * BYTES }],
          ],
    );
  });

  test.each<[string, Load, number]>([
    ['pauses on a busy store', { writeMs: 10, rounds: 5 }, 80],
    ['does not pause on an idle store', { writeMs: 10, rounds: 0 }, 20],
    ['does not pause while a disk is full', { writeMs: 10, rounds: 5, fullStores: [1] }, 20],
    ['stops pausing when it is late', { writeMs: 100_000, rounds: 50_000 }, 200_200],
  ])('%s', async (_, load, totalMs) => {
    const { clock, toReplica } = await open(regionAt(9_999n), regionAt(9_999n), 'normal', 1_030, load);
    await clock.advance(totalMs - 1);
    expect(toReplica).not.toHaveBeenCalled();
    await clock.advance(1);
    expect(toReplica.mock.calls).toMatchObject([[2, { collectedBytes: 1_031 * BYTES }]]);
  });

  test.each([
    [false, 4],
    [true, 1],
  ])('pauses between pages, and skips ranges that are already waiting (stopped: %s)', async (stops, pages) => {
    const { clock, collector, regionOfKey } = await open(regionAt(5n), regionAt(5n), 'normal', 1_030);
    [span('y', ''), ALL, span('a', 'b')].forEach((range) => collector.add(range));
    expect(regionOfKey).toHaveBeenCalledOnce();
    await Promise.all([stops ? collector.stop() : Promise.resolve(), clock.advance(0)]);
    expect(regionOfKey).toHaveBeenCalledTimes(pages);
  });
});

describe('a range deletion', () => {
  const lock = {
    type: 'put',
    startTs: 1n,
    primary: EMPTY_BYTES,
    ttlMs: 1,
    minCommitTs: 0n,
    txnSize: 1,
    isAsync: false,
    secondaries: [],
    value: EMPTY_BYTES,
    valueTtlMs: 0,
  } as const;

  /** Deletes all keys of a versioned region that has these records. */
  async function deleteAll(records: [Uint8Array, Uint8Array][], sinceTs = 1n, fetchedTs = 9n, cleanBatchKeys = 1) {
    const s = await StoreHarness.open({ cleanBatchKeys });
    const region = { ...sketchRegion({ id: 1 }), versioning: versioningAt(0n, sinceTs) };
    await s.seed(region);
    await s.wait(inBatch(s.engine, (batch) => records.forEach((record) => batch.put(...record))));
    const { pipeline } = s.start(1).applier;
    const { writes } = pipeline;
    const stamp = { nowMs: 1, requests: [1], timestamps: [fetchedTs] };
    const outcomes = s.apply(1, [
      commandEntry(6, { type: 'write', epoch: region.epoch, ops: [delRange('', '')], stamp }, 6),
    ]);
    await s.run();
    return { stored: s.engine, outcomes, writes };
  }

  test('searches page by page until it finds locks', async () => {
    const { outcomes } = await deleteAll(
      numbered(2_100, (i) => [
        keyStateKey(utf8(`${10_000 + i}`)),
        encodeKeyState([1_100, 1_200, 2_090].includes(i) ? { ...NO_STATE, lock } : NO_STATE),
      ]),
    );
    expect(plain(outcomes)).toMatchObject([
      { results: [{ type: 'locked', locks: plain([{ key: utf8('11100') }, { key: utf8('11200') }]) }] },
    ]);
  });

  test.each([
    [1n, 9n, false, 21n],
    [1n, 30n, true, 30n],
    [0n, 30n, false, 15n],
  ])('keeps the old value after the last commit of its key (%#)', async (sinceTs, fetchedTs, isShared, changedTs) => {
    const key = utf8('a');
    const records: [Uint8Array, Uint8Array][] = [
      [keyStateKey(key), encodeKeyState({ ...NO_STATE, changedTs: 15n, touchedTs: 20n })],
      [dataKey(key), utf8('old')],
    ];
    const { stored, writes } = await deleteAll(records, sinceTs, fetchedTs, isShared ? 1000 : 1);
    expect([
      decodeKeyState(stored.getSync(keyStateKey(key))).changedTs,
      writes.touches([key]),
      stored.getSync(oldValueKey(key, changedTs)) !== undefined,
    ]).toEqual([changedTs, isShared, sinceTs > 0n]);
  });
});

test('a start keeps the timestamps that segments have, and safe points never go back', async () => {
  const region = someRegion({
    versioning: {
      ...versioningAt(5n),
      segments: [
        { start: EMPTY_BYTES, sinceTs: 7n },
        { start: utf8('m'), sinceTs: 0n },
      ],
    },
  });
  const safePoints = { safePoint: 6n, outcomeSafePoint: 4n };
  const stored = () => regionStates.read(engine, region.id)?.region;
  await inBatch(engine, (batch) =>
    execSetSafePoints(stub({ region: someRegion(), batch }), { type: 'set-safe-points', safePoints }),
  );
  expect(stored()).toBeUndefined();
  await inBatch(engine, (batch) =>
    execSetVersioning(stub({ region, batch }), {
      type: 'set-versioning',
      change: { type: 'start', sinceTs: 9n, safePoints },
    }),
  );
  expect(stored()).toMatchObject({
    epoch: { version: 6 },
    versioning: { safePoint: 6n, outcomeSafePoint: 5n, segments: [{ sinceTs: 7n }, { sinceTs: 9n }] },
  });
});
