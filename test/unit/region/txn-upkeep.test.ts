/** The work around the records of a versioned region: collecting garbage, deleting ranges, and changing the descriptor. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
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
import type { Engine, WriteBatch } from '../../../src/env/engine.ts';
import type { Region } from '../../../src/meta/region.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import type { Versioning } from '../../../src/meta/versioning.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { VersionCollector } from '../../../src/region/txn/collect.ts';
import { execSetSafePoints, execSetVersioning } from '../../../src/region/txn/versioning.ts';
import { LockSearch, RangeDeletion } from '../../../src/region/write/delete-range.ts';
import type { StoredPage } from '../../../src/storage/pages.ts';
import { regionStates } from '../../../src/storage/region-records.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { numbered, someRegion, span, stub } from '../../support/stubs.ts';
import { VirtualClock } from '../client/virtual-clock.ts';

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

  /** The key `a` has outcomes from timestamp 10 on, and `x` has one at 10. */
  async function open(inMemory: Region | undefined, region: Region, state: PeerState = 'normal', count = 2) {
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
    const write = (batch: WriteBatch, done: () => void) => engine.write(batch).then(done);
    Object.assign(engine, { garbage: { measured } });
    const collector = new VersionCollector(
      stub<StoreContext>({ engine, clock, write, meta: { regionOfKey }, router: { toReplica } }),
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

  test('searches page by page until it finds locks', () => {
    const search = new LockSearch(engine, ALL);
    const take = (key: string, more: boolean, state = NO_STATE) =>
      search.takePage({ covered: ALL, more, entries: [[keyStateKey(utf8(key)), encodeKeyState(state)]] });
    expect([
      take('a', true),
      take('b', false),
      take('c', true, { ...NO_STATE, lock }),
      search.found.map(({ key }) => fromUtf8(key)),
    ]).toEqual([true, false, false, ['c']]);
  });

  test.each([
    [1n, 9n, false, 21n],
    [1n, 30n, true, 30n],
    [0n, 30n, false, 15n],
  ])('keeps the old value after the last commit of its key (%#)', async (sinceTs, fetchedTs, isShared, changedTs) => {
    const [key, buffer] = [utf8('a'), new WriteBuffer(engine)];
    await inBatch(engine, (batch) =>
      batch.put(keyStateKey(key), encodeKeyState({ ...NO_STATE, changedTs: 15n, touchedTs: 20n })),
    );
    await inBatch(engine, (batch) => batch.put(dataKey(key), utf8('old')));
    const deletion = new RangeDeletion(engine, [ALL], stub({}), { versioning: versioningAt(0n, sinceTs), fetchedTs });
    const { page } = await new Promise<{ page: StoredPage }>((resolve) => {
      const router = { toApply: (_: number, task: { page: StoredPage }) => resolve(task) };
      const config = { cleanBatchKeys: isShared ? 1000 : 1 };
      deletion.askForPage(stub({ router, config, failpoints: { hit: () => undefined } }), someRegion().id);
    });
    await inBatch(engine, (batch) => {
      if (!deletion.takePage(engine, page, { batch, writes: buffer })) {
        buffer.drainTo(batch);
      }
    });
    expect([
      decodeKeyState(buffer.readRecord(keyStateKey(key))).changedTs,
      buffer.touches([key]),
      engine.getSync(oldValueKey(key, changedTs)) !== undefined,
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
