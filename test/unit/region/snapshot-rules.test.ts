/** When a leader offers a snapshot and keeps its log for it, and when a follower accepts one. */
import { describe, expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { logIndex, regionId } from '../../../src/base/ids.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import { encodeSnapshotDescriptor } from '../../../src/codec/snapshot-record.ts';
import { raftLogKey, raftStateKey } from '../../../src/engine/keyspace.ts';
import type { WriteBatch } from '../../../src/env/engine.ts';
import type { Region } from '../../../src/meta/region.ts';
import { describeCopy } from '../../../src/meta/replica-copy.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import type { Entry, Snapshot } from '../../../src/raft/types.ts';
import type { SnapshotSource } from '../../../src/region/context.ts';
import { startDestroy } from '../../../src/region/ending/life-cycle.ts';
import { confStateOf } from '../../../src/region/log/storage.ts';
import type { StoreMeta } from '../../../src/region/region-map.ts';
import type { Replica } from '../../../src/region/replica.ts';
import { acceptSnapshot, onSnapshotInstalled, onSnapshotPersisted } from '../../../src/region/snapshot/accept.ts';
import { copiesAndRefusal, isCatchingUp, reviewCopies, startCopy } from '../../../src/region/snapshot/catch-up.ts';
import { dropAccepted } from '../../../src/region/snapshot/notices.ts';
import {
  onSnapshotGenerated,
  onTransferEnded,
  requestWanted,
  sendSnapshot,
} from '../../../src/region/snapshot/offer.ts';
import { rangeObstacle } from '../../../src/region/snapshot/precheck.ts';
import { snapshotFor } from '../../../src/region/snapshot/ready.ts';
import { isSnapshotInTheWay, replaceBySnapshot } from '../../../src/region/snapshot/replace.ts';
import { redirects } from '../../../src/storage/region-records.ts';
import { sketchRegion, StoreHarness, voter } from '../../support/store-harness.ts';
import { numbered, patch, someRegion, span, stub } from '../../support/stubs.ts';
import type { ReplicaChange } from './quiet-replica.ts';
import { addRegions, followersAt, peersAs, recordedReplica, type RecordedReplica } from './recorded-replica.ts';

const snapshotOf = (region: Region = someRegion()): Snapshot => ({
  data: encodeSnapshotDescriptor({ snapshotId: 1, region, maxRevision: NO_REVISION }),
  metadata: { index: 8, term: 6, confState: confStateOf(region) },
});

describe('a leader', () => {
  const ready = (region?: Region): ReplicaChange => ({
    snapshots: { generating: { type: 'ready', snapshot: snapshotOf(region) } },
  });

  test.each<[ReplicaChange, boolean, string]>([
    [{ storage: { applyState: { truncatedIndex: 8 } } }, true, 'none'],
    [{ storage: { applyState: { truncatedIndex: 9 } } }, false, 'wanted'],
    [{ fence: {} }, false, 'none'],
    [{ region: { peers: peersAs('voter') } }, false, 'wanted'],
    [ready(someRegion({ peers: peersAs('voter') })), false, 'wanted'],
    [ready(someRegion({ peers: peersAs('voter', 'learner') })), true, 'none'],
  ])('uses or closes the snapshot that is ready (%#)', (state, isUsed, next) => {
    const { replica, calls } = recordedReplica(ready(), state);
    expect(snapshotFor(replica, 12) !== null).toBe(isUsed);
    expect([calls('dropOf').length, replica.snapshots.generating.type]).toEqual([Number(!isUsed), next]);
  });

  test.each<[ReplicaChange, string]>([
    [{}, 'waiting'],
    [{ isActive: false }, 'none'],
    [{ merge: { pending: {} } }, 'none'],
    [{ ctx: { router: { toApply: () => false } } }, 'none'],
    [{ region: { maintenance: { mode: 'unavailable' } } }, 'none'],
    [{ region: { maintenance: { mode: 'unavailable' } }, upkeep: { stalledAt: 10 } }, 'waiting'],
  ])('asks once for a snapshot if it may copy its data (%#)', (state, next) => {
    const { replica, calls } = recordedReplica(state);
    for (const to of [12, 13]) {
      snapshotFor(replica, to);
      requestWanted(replica);
    }
    expect([replica.snapshots.generating.type, calls('toApply').length]).toEqual([next, Number(next === 'waiting')]);
  });

  test.each<[number, Snapshot | undefined, ReplicaChange, [next: string, pings: number, drops: number]]>([
    [2, snapshotOf(), {}, ['ready', 1, 0]],
    [2, snapshotOf(), { isLeader: false }, ['ready', 0, 0]],
    [2, snapshotOf(), { isActive: false }, ['ready', 0, 0]],
    [2, undefined, {}, ['none', 1, 0]],
    [1, snapshotOf(), {}, ['waiting', 0, 1]],
    [1, undefined, {}, ['waiting', 0, 0]],
  ])('takes only the answer to its latest request (%#)', (id, snapshot, state, expected) => {
    const { replica, calls } = recordedReplica({ snapshots: { generating: { type: 'waiting', requestId: 2 } } }, state);
    onSnapshotGenerated(replica, id, snapshot);
    expect([replica.snapshots.generating.type, calls('ping').length, calls('dropOf').length]).toEqual(expected);
  });

  function sending(...changes: ReplicaChange[]): RecordedReplica {
    const recorded = recordedReplica(followersAt({ pendingSnapshot: 8 }, {}), ...changes);
    [12, 13].forEach((to) => sendSnapshot(recorded.replica, stub({ to, snapshot: snapshotOf() })));
    return recorded;
  }
  const awaited = ({ snapshots }: Replica): number[] | undefined =>
    snapshots.copies && [...snapshots.copies.values()].map(({ peerId }) => peerId);

  test.each<[ReplicaChange, boolean]>([
    [{ node: { firstIndex: 9 } }, false],
    [{ node: { firstIndex: 10 } }, true],
    [{ isActive: false }, true],
    [{ isLeader: false }, true],
    [followersAt({ pendingSnapshot: 9 }, { pendingSnapshot: 8 }), true],
  ])('knows when a transfer is outdated (%#)', (state, isOutdated) => {
    const { replica, calls } = sending(state);
    const sent = calls('sendSnapshot')[0]?.[1] as SnapshotSource;
    expect([sent.isOutdated?.(), replica.merge.lastSentSnapshotIndex]).toEqual([isOutdated, 8]);
  });

  test.each([
    [200, false],
    [201, true],
  ])('marks the transfer of %i bytes as long: %s', (bytes, isLong) => {
    const { calls } = sending({ size: { storedBytes: bytes }, ctx: { config: { regionMaxSizeBytes: 100 } } });
    expect(calls('sendSnapshot')[0]?.[1]).toMatchObject({ isLong });
  });

  test('pauses twice as long after the next copy to the same store is abandoned', () => {
    const { replica } = recordedReplica();
    const remembered = [0, 1].map(() => {
      const copy = startCopy(replica, voter(12, 2), 8);
      copy.abandon(0);
      return [119_999, 120_000, 239_999, 240_000].map((nowMs) => copy.isRemembered(nowMs));
    });
    expect(remembered).toEqual([
      [true, false, false, false],
      [true, true, true, false],
    ]);
  });

  test('remembers why a store has refused, until that is old', () => {
    const { replica, calls } = sending();
    (calls('sendSnapshot')[0]![1] as SnapshotSource).onRefused?.('it is still deleting');
    onTransferEnded(replica, 12, 8, false);
    expect(copiesAndRefusal(replica, [voter(12, 2)]).map((copy) => describeCopy(copy))).toEqual([
      'store 2 refuses the snapshot for now: it is still deleting',
    ]);
    const laterMs = replica.ctx.clock.monoMs() + 3 * replica.ctx.config.maintenanceTickMs;
    patch(replica, { ctx: { clock: { monoMs: () => laterMs } } });
    expect(copiesAndRefusal(replica, [voter(12, 2)]).flatMap(({ refusal }) => refusal ?? [])).toEqual([]);
  });

  test('reports a failure if the frozen data has expired', () => {
    const { calls } = sending({ ctx: { snapshots: { take: () => undefined } } });
    expect(calls('toReplica')).toMatchObject([12, 13].map((toPeer) => [2, { toPeer, ok: false }]));
  });

  test.each([
    [8, true, [12, 13]],
    [8, false, [13]],
    [7, false, [12, 13]],
  ])('awaits the installation of snapshot %i unless its transfer has failed (%#)', (index, isSent, ids) => {
    const { replica, calls } = sending({ node: { lastIndex: 8 } });
    onTransferEnded(replica, 12, index, isSent);
    expect([calls('reportSnapshot'), calls('propose'), awaited(replica)]).toEqual([[[12, isSent]], [], ids]);
  });

  test.each([
    [12, 8, 0, true],
    [12, 9, 100, false],
    [12, 9, 101, true],
    [14, 0, 101, false],
  ])('peer %i at %i that lacks %i bytes is catching up: %s', (id, match, bytes, expected) => {
    const { replica } = sending({
      storage: { logSize: { exceeds: (_: number, limit: number) => bytes > limit } },
      ctx: { config: { maxInflightBytes: 100 } },
    });
    expect(isCatchingUp(replica, id, match)).toBe(expected);
  });

  test.each<[number[], number, ReplicaChange, number, number[] | undefined]>([
    [[0, 9], 10, {}, 8, [12, 13]],
    [[10, 9], 10, {}, 9, [13]],
    [[8, 9], 0, {}, 8, [12]],
    [[9, 9], 0, {}, Infinity, undefined],
    [[0, 9], 10, { node: { firstIndex: 10 } }, 9, [13]],
    [[0, 9], 10, { contacts: { silentMs: (id: number) => (id === 12 ? 10_000 : 9_999) } }, 9, [12, 13]],
  ])('keeps the log for the slowest follower that can use it (%#)', (matches, coveredFrom, state, needed, ids) => {
    const { replica } = sending(followersAt(...matches.map((match) => ({ match }))), state, {
      storage: { logSize: { behind: () => 0 } },
    });
    const followers = reviewCopies(replica, (index) => index >= coveredFrom);
    expect([Math.min(...followers.map(({ neededAfter }) => neededAfter)), awaited(replica)]).toEqual([needed, ids]);
  });
});

describe('a follower', () => {
  const merged = someRegion({ epoch: { confVer: 3, version: 9 } });
  const SOURCES = [sketchRegion({ id: 3, start: 'm', end: 't' }), sketchRegion({ id: 4, start: 't' })];
  const accept = (replica: Replica): boolean =>
    acceptSnapshot(
      replica,
      stub({ body: { type: 'raft', message: { snapshot: snapshotOf(merged) } } }),
      stub({ stagingId: 7 }),
    );

  /** It has missed the merges of two sources. */
  function follower(state: ReplicaChange = {}, heard: Region = someRegion()): RecordedReplica {
    const step = (): object => {
      patch(recorded.replica, { node: { pendingSnapshotIndex: 8 } });
      return { type: 'ok' };
    };
    const recorded: RecordedReplica = recordedReplica(
      { isLeader: false, region: { range: span('', 'm') }, node: { step } },
      state,
    );
    addRegions(recorded.replica, recorded.replica.region, ...SOURCES);
    SOURCES.forEach(({ id }) => recorded.replica.ctx.meta.heardMerges.hear(id, heard));
    return recorded;
  }

  test.each<[string, ReplicaChange, ((meta: StoreMeta) => unknown)?]>([
    ['is busy', { isActive: false }],
    ['is busy', { snapshots: { installing: { type: 'installing' } } }],
    ['not a member', { peer: { id: 19 } }],
    ['replaced by a split', { isInitialized: false }, ({ regions }) => regions.set(merged.id, merged)],
    ['replaced by a split', { isInitialized: false }, ({ regions }) => regions.delete(merged.id)],
    ['a split is creating', { isInitialized: false, ctx: { claims: { of: () => ({ isSplitting: true }) } } }],
    ['waiting for its sources', {}, ({ arrivals }) => arrivals.dieWith(merged.id, regionId(9), true)],
    ['a snapshot of region 9', {}, ({ arrivals }) => arrivals.accept(sketchRegion({ id: 9 }))],
    ['being cleaned', { ctx: { workers: { isCleaning: () => true } } }],
    ['3 is installing', { ctx: { workers: { isInstalling: (id: number) => id === 3 } } }],
    ['3 is leaving', {}, ({ arrivals }) => arrivals.dieWith(regionId(9), regionId(3), false)],
    ['occupies', { snapshots: { generating: { type: 'waiting' } } }],
    ['occupies', { appliedIndex: 9 }],
    ['occupies', { node: { committed: 11 } }],
    ['did not need', { node: { pendingSnapshotIndex: 8 } }],
  ])('drops a snapshot: %s (%#)', (reason, state, prepare) => {
    const { replica, calls } = follower(state);
    prepare?.(replica.ctx.meta);
    expect([accept(replica), calls('discardStaged'), calls('toReplica')]).toEqual([false, [[7]], []]);
    expect(JSON.stringify(calls('info'))).toContain(reason);
  });

  test.each([
    (replica: Replica) => !accept(replica),
    ({ ctx }: Replica) => rangeObstacle(ctx, merged, 11) !== undefined,
  ])('keeps sources that merged after the snapshot, and tells the older ones (%#)', (isRefused) => {
    const { replica, calls } = follower({}, merged);
    addRegions(replica, sketchRegion({ id: 4, start: 't', epoch: merged.epoch }));
    expect([isRefused(replica), calls('toReplica')]).toEqual([true, [[3, { type: 'region-overlapped' }]]]);
  });

  test.each([
    [5, 13, 101, { term: 6, from: 13 }],
    [5, 13, 100, { term: 5, from: 12 }],
    [5, 0, 101, { term: 5, from: 12 }],
    [5, 11, 101, { term: 5, from: 12 }],
    [7, 13, 101, { term: 7, from: 12 }],
  ])(
    'in term 6, takes a snapshot of term %i under the leader %i, with %i bytes, as %j',
    (term, lead, sizeBytes, seen) => {
      const step = vi.fn(() => ({ type: 'ok' }));
      const { replica } = follower({ node: { step, lead }, ctx: { config: { regionMaxSizeBytes: 100 } } });
      const message = { term, from: 12, to: 11, snapshot: snapshotOf(merged) };
      acceptSnapshot(replica, stub({ body: { type: 'raft', message } }), stub({ sizeBytes }));
      expect(step.mock.calls).toMatchObject([[seen]]);
    },
  );

  test('refuses a transfer into a range that is not free', () => {
    const { ctx } = follower().replica;
    ctx.meta.arrivals.accept(merged);
    expect(rangeObstacle(ctx, merged, 11)).toBeUndefined();
    patch(ctx, { workers: { isCleaning: () => true } });
    expect(rangeObstacle(ctx, merged, 11)).toContain('still deleting');
    ctx.meta.arrivals.accept(sketchRegion({ id: 9, start: 'x' }));
    expect(rangeObstacle(ctx, merged, 11)).toContain('region 9');
    expect(ctx.meta.arrivals.occupant(span('', 'x'), merged.id)).toBeUndefined();
  });

  test.each([true, false])('waits for every source, and then replaces them (initialized: %s)', (isInitialized) => {
    const { replica, calls } = follower({ isInitialized });
    const { meta } = replica.ctx;
    expect([accept(replica), calls('forSnapshot').length]).toEqual([true, Number(!isInitialized)]);
    expect(meta.arrivals.sizes()).toEqual({ snapshots: 1, awaited: 1, dying: 2 });
    for (const { id } of SOURCES) {
      expect([isSnapshotInTheWay(replica), meta.arrivals.stopped(id)]).toEqual([true, 2]);
    }
    expect(isSnapshotInTheWay(replica)).toBe(false);
    patch(replica, {
      snapshots: { installing: { type: 'persisting', oldRegion: replica.region, former: [], cleanTasks: [5, 6] } },
    });
    onSnapshotPersisted(replica);
    expect(SOURCES.map(({ id }) => meta.mergedInto(id)?.epoch)).toEqual([merged.epoch, merged.epoch]);
    expect([meta.regions.size, calls('startCleaning'), calls('release')]).toEqual([1, [[5], [6]], [[2]]]);
    expect(meta.arrivals.sizes()).toEqual({ snapshots: 0, awaited: 0, dying: 0 });
    patch(replica, { isInitialized: true });
    startDestroy(replica, false, 'removed during the installation');
    onSnapshotInstalled(replica, 300, 3);
    expect([calls('set'), calls('noteSnapshot').length, replica.ending.life.type]).toEqual([[[300, 3]], 1, 'removing']);
  });

  test('lets the sources of an earlier replica remove themselves, and can give its snapshot up', () => {
    const { replica, calls } = follower({}, someRegion({ peers: [voter(5, 1)] }));
    const { arrivals } = replica.ctx.meta;
    accept(replica);
    expect(calls('toReplica')).toMatchObject(SOURCES.map(({ id }) => [id, { kind: 'stale' }]));
    expect(arrivals.ended(regionId(9))).toBeUndefined();
    for (const { id } of SOURCES) {
      expect(arrivals.ended(id)).toEqual({ wasBound: false, waiting: [2] });
    }
    dropAccepted(replica);
    expect([calls('discardStaged'), replica.snapshots.installing.type]).toEqual([[[7]], 'none']);
    expect(arrivals.sizes()).toEqual({ snapshots: 0, awaited: 0, dying: 0 });
  });

  test.each<ReplicaChange>([
    { appliedIndex: 9 },
    { snapshots: { generating: { type: 'waiting' } } },
    { driver: { isIdle: false } },
  ])('finishes its own work before it stores a snapshot: %j', (state) => {
    const { replica } = recordedReplica({ snapshots: { installing: { type: 'accepted' } } }, state);
    expect(isSnapshotInTheWay(replica)).toBe(true);
  });
});

test.each([
  { version: 5, peers: 3, isMerging: false, former: [3, 2, 3], cleaned: ['a', 'x'] },
  { version: 4, peers: 1, isMerging: false, former: [4, 3, 2, 3], cleaned: ['a', 'x'] },
  { version: 4, peers: 3, isMerging: true, former: [4, 3, 3, 2, 3], cleaned: ['a', 'x'] },
  { version: 0, peers: 0, isMerging: false, former: [3, 2, 3], cleaned: ['x'] },
])('one batch replaces a replica and its sources: %j', async ({ version, peers, isMerging, former, cleaned }) => {
  const s = await StoreHarness.open();
  const [region, epoch] = [someRegion({ range: span('b', 'x') }), { confVer: 3, version: 3 }];
  const [prepared, lagging] = [
    sketchRegion({ id: 3, start: 'm', end: 't', epoch }),
    sketchRegion({ id: 4, start: 't', epoch }),
  ];
  await s.seed(prepared, {
    state: {
      state: 'merging',
      region: prepared,
      mergeState: { minIndex: 6, commit: 7, target: region, maxRevision: NO_REVISION },
    },
  });
  await s.seed(lagging);
  const batch = s.engine.createBatch();
  for (const { id } of [prepared, lagging]) {
    s.meta.heardMerges.hear(id, region);
    s.meta.arrivals.dieWith(region.id, id, true);
    s.meta.arrivals.stopped(id);
    batch.put(raftStateKey(id), utf8('state'));
  }
  const logKeys = [6, 10].map((index) => raftLogKey(region.id, logIndex(index)));
  logKeys.forEach((key) => batch.put(key, utf8('entry')));
  const [resetTo, putRaftState, append, complete, logTruncated] = [vi.fn(), vi.fn(), vi.fn(), vi.fn(), vi.fn()];
  const { replica } = recordedReplica({
    region: { range: span('a', 'm'), epoch: { version }, peers: region.peers.slice(0, peers) },
    merge: { pending: isMerging ? {} : undefined },
    freshness: { asOfMs: 9 },
    snapshots: { installing: { type: 'accepted', region } },
    storage: { resetTo, putRaftState, append, raftState: { term: 6, vote: 12 } },
    proposals: { takeUpTo: () => [{ complete }, { complete }] },
    appliedIndex: 7,
    progress: { handedTo: 7, restartBehind: () => {} },
    ctx: {
      meta: s.meta,
      engine: { ...s.engine, garbage: { logTruncated } },
      workers: {
        recordInstall: () => {},
        addCleanTask: (_batch: WriteBatch, range: KeyRange) => fromUtf8(range.start),
      },
    },
  });
  replaceBySnapshot(
    replica,
    batch,
    snapshotOf(region),
    null,
    numbered(peers, () => stub<Entry>({})),
  );
  await s.wait(s.engine.write(batch));

  expect(replica.snapshots.installing).toMatchObject({
    former: former.map((each) => ({ epoch: { version: each } })),
    cleanTasks: cleaned,
  });
  expect([2, 3, 4].map((id) => s.stateOf(id))).toMatchObject([
    { state: 'applying' },
    { state: 'tombstone', mergeState: { minIndex: 6, commit: 7 } },
    { state: 'tombstone', mergeState: { minIndex: 0, commit: 0 } },
  ]);
  expect([2, 3, 4].map((id) => s.applyStateOf(id) !== undefined)).toEqual([true, false, false]);
  expect(
    [...logKeys, raftStateKey(prepared.id), raftStateKey(lagging.id)].filter((key) => s.engine.getSync(key)),
  ).toEqual([]);
  expect(redirects.read(s.engine, [prepared.id, 2])).toMatchObject({ newRegionId: 2 });
  expect([resetTo.mock.lastCall?.[2], replica.freshness?.asOfMs]).toEqual([
    { term: 6, vote: 12, commit: 8 },
    -Infinity,
  ]);
  expect([putRaftState, logTruncated, complete, append].map(({ mock }) => mock.calls.length)).toEqual([
    1,
    1,
    2,
    Math.min(peers, 1),
  ]);
});

test.each([{ type: 'gc' }, { type: 'raft', message: { snapshot: null } }] as const)(
  'staged data is discarded if its message is %j',
  (body) => {
    const { replica, calls } = recordedReplica();
    expect(acceptSnapshot(replica, stub({ body }), stub({ stagingId: 7 }))).toBe(false);
    expect(calls('discardStaged')).toEqual([[7]]);
  },
);
