/** The decisions of one replica during a merge, with one condition changed at a time. */
import { describe, expect, test } from 'vitest';
import { regionId } from '../../../src/base/ids.ts';
import { MIB } from '../../../src/base/units.ts';
import { encodeRegionLocalState } from '../../../src/codec/raft-records.ts';
import { MERGE_PATH_MESSAGE } from '../../../src/meta/merge-path.ts';
import type { Region } from '../../../src/meta/region.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import type { StepRefusalCode } from '../../../src/meta/step-refusal.ts';
import { onCatchUpLogs, releaseTarget, type SourceProgress } from '../../../src/region/merge/catch-up.ts';
import { closeGap, holdsWrites } from '../../../src/region/merge/close-gap.ts';
import { onCommitMergeApplied, onMergeResult, proposeCommitMerge } from '../../../src/region/merge/commit.ts';
import { beforePrepare, prepareMergeRegion, rollbackMergeRegion } from '../../../src/region/merge/descriptors.ts';
import type { MergeResultKind } from '../../../src/region/merge/messages.ts';
import {
  onLeadChanged,
  onPrepareMergeCommitted,
  onSnapshotReplacedSource,
  onSnapshotSent,
} from '../../../src/region/merge/notices.ts';
import { checkPrepare, onPrepareMergeApplied, proposePrepareMerge } from '../../../src/region/merge/prepare.ts';
import { onRollbackMergeApplied, onWantRollbackMerge, voteForRollback } from '../../../src/region/merge/rollback.ts';
import { checkMerge, resumeMerge } from '../../../src/region/merge/schedule.ts';
import { Merge } from '../../../src/region/merge/state.ts';
import { validateTarget } from '../../../src/region/merge/validate-target.ts';
import { reportOf } from '../../../src/region/report/state.ts';
import { Aborted, sketchRegion, voter } from '../../support/store-harness.ts';
import { numbered, type Partly, patch, someRegion, span, stub } from '../../support/stubs.ts';
import type { ReplicaChange } from './quiet-replica.ts';
import {
  addRegions,
  followersAt,
  NOW_MS,
  peersAs,
  type Position,
  recordedReplica,
  type RecordedReplica,
} from './recorded-replica.ts';

const target = (version: number = 5, peer: number = 31, confVer: number = 3): Region =>
  sketchRegion({ id: 3, start: 'm', epoch: { confVer, version }, peers: [voter(peer, 1), voter(32, 2), voter(33, 3)] });
const left = (...changes: ReplicaChange[]): RecordedReplica =>
  recordedReplica({ region: { range: span('', 'm') } }, ...changes);
const source = (...changes: ReplicaChange[]): RecordedReplica =>
  left({ merge: { pending: { target: target(), minIndex: 8, commit: 10 } } }, ...changes);

describe('the verdict on the target', () => {
  test.each<[string, Region]>([
    ['go', target()],
    ['go', { ...target(), peers: [voter(31, 1)] }],
    ['wait', target(4)],
    ['impossible', target(6)],
    ['impossible', target(6, 31, 2)],
    ['wait', { ...target(), peers: [] }],
  ])('is %s by its replica (%#)', (type, local) => {
    const { replica } = source();
    addRegions(replica, local);
    expect(validateTarget(replica.ctx, target()).type).toBe(type);
  });

  function verdictOf(region: Region, state: 'normal' | 'tombstone' = 'tombstone'): string {
    const getSync = (): Uint8Array => encodeRegionLocalState({ state, region, mergeState: undefined });
    return validateTarget(source({ ctx: { engine: { getSync } } }).replica.ctx, target()).type;
  }

  test('follows its record if it has no replica', () => {
    expect(verdictOf({ ...target(6), peers: [voter(32, 2)] })).toBe('impossible');
    expect(verdictOf({ ...target(6), peers: [] })).toBe('wait');
    expect(verdictOf(target())).toBe('impossible');
    expect(verdictOf(target(), 'normal')).toBe('wait');
    expect(verdictOf(target(4, 30))).toBe('wait');
    expect(verdictOf(target(0, 39, 0))).toBe('impossible');
    expect(() => verdictOf(target(1, 39, 0))).toThrow(Aborted);
    expect(() => verdictOf(target(0, 39, 1))).toThrow(Aborted);
  });
});

describe('a gap before PrepareMerge', () => {
  test.each<[StepRefusalCode, Position, number, [isRetried: boolean, keepsLog: boolean, holds: boolean]]>([
    ['PeerDown', { match: 8 }, 0, [false, false, false]],
    ['LogGapTooLarge', {}, 499, [true, false, false]],
    ['LogGapTooLarge', {}, 500, [false, false, false]],
    ['LogGapTooLarge', { match: 8 }, 2_999, [true, true, false]],
    ['LogGapTooLarge', { committed: 6 }, 2_999, [true, true, false]],
    ['LogGapTooLarge', { match: 8 }, 3_000, [false, false, false]],
    ['EntriesTooLarge', { match: 7 }, 0, [true, true, false]],
    ['EntriesTooLarge', { match: 8 }, 0, [true, true, true]],
  ])('is awaited while it closes: %s, %j after %i ms', (code, position, agoMs, [isRetried, keepsLog, holds]) => {
    const { replica, request } = left(followersAt({ match: 6, committed: 5, ...position }, {}));
    const lag = { atMs: NOW_MS - agoMs, matched: 6, committed: 5, lastIndex: 8 };
    expect(closeGap(replica, request({ lag }), code)).toBe(isRetried);
    expect(replica.merge.keepsLogUntilMs).toBe(keepsLog ? NOW_MS + 10_000 : 0);
    expect([199, 200].map((ms) => holdsWrites(replica.merge, { monoMs: () => NOW_MS + ms }))).toEqual([holds, false]);
  });

  const gapOf = (bytes: number): ReplicaChange => ({
    storage: { logSize: { behind: (index: number) => (index === 10 ? bytes : 0) } },
  });
  const silent = (...ids: number[]): ReplicaChange => ({
    contacts: { silentMs: (id: number) => (ids.includes(id) ? 60_900 : 0) },
  });

  test.each<[string, ReplicaChange]>([
    ['"ok"', gapOf(16 * MIB)],
    ['EntriesTooLarge', gapOf(16 * MIB + 1)],
    ['"ok"', followersAt({ match: 7, committed: 6 })],
    ['peer 12 of region 2 on store 2 is at 6', followersAt({ match: 6 }, { match: 6 })],
    ['LogGapTooLarge', followersAt({ committed: 5 })],
    ['"ok"', silent(11)],
    ['on store 2 has been unreachable for 60 s', silent(12, 13)],
    ['on store 3 has been unreachable', silent(13)],
  ])('is checked again: %s (%#)', (text, state) => {
    const { replica } = left(gapOf(0), { ctx: { config: { mergeMaxLogGap: 1, maxPeerDownMs: 60_000 } } }, state);
    addRegions(replica, target());
    expect(JSON.stringify(checkPrepare(replica, target(), stub({ matched: 6, committed: 5 })))).toContain(text);
  });
});

describe('a source', () => {
  const READABLE: ReplicaChange = {
    node: { slice: (low: number, high: number) => numbered(high - low, (i) => ({ index: low + i })) },
  };

  test.each([
    [true, 10, []],
    [true, 9, [10]],
    [true, 5, [8, 9, 10]],
    [false, 10, [8, 9, 10]],
  ])('offers the entries that a replica may lack (%#)', (isLeader, match, indexes) => {
    const { replica, calls } = source(READABLE, { isLeader }, followersAt({ match }, {}));
    addRegions(replica, target());
    checkMerge(replica);
    expect(calls('toReplica')).toMatchObject([
      [3, { targetPeerId: 31, command: { entries: indexes.map((index) => ({ index })) } }],
    ]);
  });

  test.each<[Region, ReplicaChange, string | undefined]>([
    [target(4), {}, 'TargetBehind'],
    [target(6), {}, 'TargetChanged'],
    [target(), { region: { range: span('', 'c') } }, 'TargetChanged'],
    [target(), { isActive: false }, undefined],
    [target(), { snapshots: { installing: { type: 'accepted' } } }, undefined],
  ])('offers nothing, and votes for a rollback only if the reason is permanent (%#)', (local, state, code) => {
    const { replica, calls } = source(state);
    addRegions(replica, local);
    checkMerge(replica);
    expect([calls('toReplica'), reportOf(replica).refusal?.code]).toEqual([[], code]);
    expect(replica.merge.rollbackVotes).toEqual(code === 'TargetChanged' ? [11] : []);
  });

  test('has one timer, no lease, and no trace of the merge after a rollback', () => {
    const { replica, calls } = left();
    const cleared = () => calls('clearTimer').filter(([timer]) => timer !== undefined);
    const counts = (): number[] => [calls('setTimer').length, cleared().length];
    onPrepareMergeCommitted(replica, 10);
    expect([replica.merge.committedPrepareIndex, calls('suspect')]).toEqual([10, [[0]]]);
    onPrepareMergeApplied(replica, replica.region, stub({ target: target(), commit: 10 }));
    expect([calls('expire').length, replica.report.isDue, counts()]).toEqual([1, true, [1, 0]]);
    resumeMerge(replica);
    checkMerge(replica);
    expect(counts()).toEqual([2, 1]);
    voteForRollback(replica);
    patch(replica, { report: { isDue: false } });
    onRollbackMergeApplied(replica, rollbackMergeRegion(replica.region));
    expect(replica.merge).toEqual(new Merge(undefined));
    expect([replica.report.isDue, counts(), replica.ctx.meta.counters.merges.rollback]).toEqual([true, [2, 2], 1]);
  });

  test.each<[number[], number, ReplicaChange, number]>([
    [[12, 13], 10, {}, 1],
    [[12, 12], 10, {}, 0],
    [[12, 14, 19], 10, {}, 0],
    [[12, 13], 9, {}, 0],
    [[12, 13], 10, { isLeader: false }, 0],
    [[12, 13], 10, { node: { leadTransferee: 12 } }, 0],
  ])('rolls back on the votes of a quorum for this attempt (%#)', (ids, commit, state, count) => {
    const { replica, calls } = source({ region: { peers: peersAs('voter', 'voter', 'voter', 'learner') } }, state);
    ids.forEach((id) => onWantRollbackMerge(replica, id, commit));
    expect(calls('propose')).toHaveLength(count);
    expect(calls('info')).toEqual(numbered(count, () => [{ commit, index: 11 }, 'proposed RollbackMerge']));
    expect(replica.merge.rollbackVotes).not.toContain(14);
  });

  test.each([
    ['voter', 1],
    ['learner', 0],
  ] as const)('that follows as a %s sends %i votes', (role, count) => {
    const { replica, calls } = source({ isLeader: false, peer: { role } });
    voteForRollback(replica);
    expect(calls('send')).toHaveLength(count);
  });

  test.each([
    ['frozen', source, 1],
    ['normal', left, 0],
  ])('reports a rollback only if it is frozen when a snapshot replaces it: %s', (_, make, count) => {
    const { replica } = make();
    onSnapshotReplacedSource(replica);
    expect([replica.ctx.meta.counters.merges.rollback, replica.merge.pending]).toEqual([count, undefined]);
  });

  test.each([onLeadChanged, onSnapshotReplacedSource])('forgets its votes in %o', (notice) => {
    const { replica } = source({ merge: { rollbackVotes: [12] } });
    notice(replica);
    expect(replica.merge.rollbackVotes).toEqual([]);
  });

  test('remembers the highest index from which a follower may have started', () => {
    const { replica } = left();
    onLeadChanged(replica);
    for (const [index, highest] of [
      [9, 10],
      [12, 12],
      [11, 12],
    ] as const) {
      onSnapshotSent(replica, index);
      expect(replica.merge.lastSentSnapshotIndex).toBe(highest);
    }
  });

  test.each([
    [8, 0],
    [12, 2],
  ])('that catches up to %i reports its backlog, of which %i entries were missing', (commit, missing) => {
    const { replica, calls } = left({
      appliedIndex: 7,
      node: { appendCommitted: () => {} },
      ctx: { meta: { counters: { mergeCatchUpEntries: 100 } } },
    });
    onCatchUpLogs(replica, stub({ source: replica.region, targetId: 3, commit }));
    onPrepareMergeApplied(replica, replica.region, stub({ target: target(), commit }));
    expect(replica.report.isDue).toBe(true);
    expect([calls('toApply'), replica.merge.catchUp]).toMatchObject([[[2, { type: 'release-target' }]], undefined]);
    onMergeResult(replica, regionId(3), voter(31, 1), 'target-log');
    expect(calls('info')).toContainEqual([
      { source: 2, target: 3, path: 'catch-up', entries: commit - 7, missing },
      MERGE_PATH_MESSAGE,
    ]);
    expect(replica.ctx.meta.counters.mergeCatchUpEntries).toBe(93 + commit);
  });

  test.each<[MergeResultKind, number, ReplicaChange, object, boolean]>([
    ['target-log', 3, {}, { keepData: true }, true],
    ['target-snapshot-step2', 3, {}, { keepData: true }, true],
    ['target-snapshot-step1', 3, {}, { type: 'merging-away' }, true],
    ['target-snapshot-step1', 4, {}, { type: 'merging-away' }, false],
    ['target-snapshot-step1', 3, { isActive: false, ending: { life: { type: 'dead' } } }, { type: 'dead' }, true],
    ['stale', 4, {}, { keepData: false }, true],
    ['stale', 3, { isActive: false, ending: { life: { type: 'merging-away' } } }, { keepData: false }, true],
  ])('ends by the result %s of region %i (%#)', (kind, id, state, life, isPending) => {
    const { replica } = source(state);
    onMergeResult(replica, regionId(id), voter(31, 1), kind);
    expect([replica.ending.life, replica.merge.pending !== undefined]).toMatchObject([life, isPending]);
  });

  test('accepts only its own target, and passes its fence on', () => {
    const { replica, calls } = source({ fence: { reason: 'divergent' } });
    expect(() => onMergeResult(replica, regionId(4), voter(31, 1), 'target-log')).toThrow('does not merge into');
    onMergeResult(replica, regionId(3), voter(31, 1), 'target-log');
    expect(calls('toReplica')).toEqual([[3, { type: 'inherit-fence', reason: 'divergent' }]]);
  });

  test('without an applier wakes the snapshot that waits for it', () => {
    const { replica, calls } = source({ ctx: { router: { toApply: () => false } } });
    replica.ctx.meta.arrivals.dieWith(regionId(3), regionId(2), true);
    onMergeResult(replica, regionId(3), voter(31, 1), 'target-snapshot-step1');
    expect(calls('wake')).toEqual([[3]]);
  });
});

describe('a target', () => {
  const right = target();

  test.each<[ReplicaChange, number, string?]>([
    [{}, 1],
    [{ peer: { id: 19 } }, 0],
    [{ isLeader: false }, 0],
    [{ region: { epoch: { version: 6 } } }, 0],
    [{ region: { range: span('', 'c') } }, 0, 'NotNeighbours'],
    [{ node: { leadTransferee: 12 } }, 0, 'LeaderTransferring'],
    [{ node: { propose: () => ({ type: 'refused' }) } }, 0, 'ProposalDropped'],
  ])('proposes CommitMerge only as it was planned, and reports obstacles (%#)', (state, count, code) => {
    const { replica, calls } = left(state);
    proposeCommitMerge(replica, someRegion().epoch, 11, {
      type: 'commit-merge',
      source: right,
      commit: 10,
      entries: [],
      sourceMaxRevision: NO_REVISION,
    });
    expect([calls('propose').length, reportOf(replica).refusal?.code]).toEqual([count, code]);
    expect(calls('info')).toMatchObject(numbered(count, () => [{ source: 3, index: 11 }, 'proposed CommitMerge']));
  });

  test.each([false, true])('takes over the range and the freshness of its source (versioned: %s)', (isVersioned) => {
    const { replica, calls } = left({
      freshness: { asOfMs: 9 },
      ctx: { router: { replicaOf: () => ({ freshness: { asOfMs: 4 } }) } },
    });
    const { meta } = replica.ctx;
    const merged = someRegion(isVersioned ? stub({ versioning: {} }) : {});
    addRegions(replica, replica.region, right);
    onCommitMergeApplied(replica, merged, right);
    expect([[...meta.regions.values()], meta.mergedInto(right.id)]).toEqual([[merged], merged]);
    expect([replica.freshness?.asOfMs, replica.report.isDue, calls('forget').length]).toEqual([4, true, 1]);
    expect([calls('collectVersions').length, replica.txn?.usedAtMs]).toEqual(
      isVersioned ? [1, NOW_MS] : [0, undefined],
    );
  });
});

test.each<[string, ReplicaChange]>([
  ['NotLeader', { mayPropose: false }],
  ['PeerNeedsSnapshot', followersAt({ state: 'snapshot' })],
  ['ProposalDropped', { node: { propose: () => ({ type: 'refused' }) } }],
])('a request to merge is answered with %s', (code, state) => {
  const { replica, request, answers } = left({ storage: { logSize: { behind: () => 0 } } }, state);
  addRegions(replica, target());
  proposePrepareMerge(replica, request(), target());
  expect(answers).toEqual([code]);
});

test.each([
  ['target-log', 'immediate'],
  ['target-snapshot-step2', 'snapshot'],
] as const)('a source without a backlog counts the result %s as %s', (kind, path) => {
  const { replica, calls } = source();
  onMergeResult(replica, regionId(3), voter(31, 1), kind);
  expect(replica.ctx.meta.counters.merges[path]).toBe(1);
  expect(calls('info')).toMatchObject([
    [{ path, entries: 0, missing: 0 }, MERGE_PATH_MESSAGE],
    [{ reason: `merged into region 3${path === 'snapshot' ? ' by its snapshot' : ''}` }, expect.any(String)],
  ]);
});

test.each<Partly<SourceProgress>>([{ isMerging: false }, { appliedIndex: 9 }, { regionId: 4 }])(
  'a source with %j stops the store instead of releasing its target',
  (state) => {
    const { ctx, region } = source().replica;
    expect(() =>
      releaseTarget(
        ctx,
        stub({ regionId: 2, isMerging: true, appliedIndex: 10, ...state }),
        stub({ source: region, commit: 10 }),
        () => {},
      ),
    ).toThrow(Aborted);
  },
);

test('the descriptor before PrepareMerge can be restored', () => {
  expect(beforePrepare(prepareMergeRegion(target()))).toEqual(target());
});

test('the leader logs the PrepareMerge that it proposes', () => {
  const { replica, request, calls } = left({ storage: { logSize: { behind: () => 0 } } });
  addRegions(replica, target());
  proposePrepareMerge(replica, request(), target());
  expect(calls('info')).toEqual([[{ target: 3, minIndex: 11, index: 11 }, 'proposed PrepareMerge']]);
});

test('the timer of a source asks for the next check of the target', () => {
  const { replica, calls } = source();
  resumeMerge(replica);
  const [delayMs, fire] = calls('setTimer')[0] as [number, () => void];
  fire();
  expect([delayMs, replica.merge.checkTimer]).toEqual([replica.ctx.config.mergeCheckMs, undefined]);
  expect(calls('toReplica')).toEqual([[2, { type: 'check-merge' }]]);
});
