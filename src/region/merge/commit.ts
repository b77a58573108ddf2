/**
 * CommitMerge on the target: proposed when a source on this store offers it, and what follows when it is applied. Then the end
 * of the source, however its merge ended.
 */
import { assert } from '../../base/assert.ts';
import type { RegionId } from '../../base/ids.ts';
import { rangeCovers } from '../../base/key-range.ts';
import type { AdminCommand } from '../../codec/command.ts';
import { epochsEqual, findPeerOnStore, type Peer, type Region, type RegionEpoch } from '../../meta/region.ts';
import { startDestroy } from '../ending/life-cycle.ts';
import { leaveToTarget } from '../ending/notices.ts';
import { checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import type { Replica } from '../replica.ts';
import { askForReport, noteObstacle } from '../report/heartbeat.ts';
import { refusalOf } from '../refusal.ts';
import { beforePrepare } from './descriptors.ts';
import { checkJoinable } from './joinable.ts';
import type { MergeResultKind } from './messages.ts';
import { recordPath } from './path.ts';
import { mergeOf } from './state.ts';
import { restoreFence } from '../consistency/fence.ts';
import { noteUse } from '../txn/use.ts';
import { mergeFreshness } from '../freshness/freshness.ts';

/**
 * A source peer on this store offers its merge. What stands in the way is told the placement service only: the source
 * tries again at its next look, and finds a changed epoch by itself. Duplicates are harmless: the first to apply
 * changes the version, the others fail their epoch check.
 */
export function proposeCommitMerge(
  replica: Replica,
  expectedEpoch: RegionEpoch,
  targetPeerId: number,
  command: Extract<AdminCommand, { type: 'commit-merge' }>,
): void {
  if (replica.peer.id !== targetPeerId || !replica.isLeader || !epochsEqual(replica.region.epoch, expectedEpoch)) {
    return;
  }
  const joinable = checkJoinable(command.source, replica.region);
  if (joinable !== undefined) {
    replica.log.warn({ source: command.source.id, code: joinable.code }, 'CommitMerge refused');
    noteObstacle(replica, 'commit-merge', joinable);
    return;
  }
  const refusal = checkAdmin(replica, 'commit-merge');
  if (refusal !== undefined) {
    const reason = refusalOf(refusal);
    replica.log.debug({ source: command.source.id, code: reason.code }, 'CommitMerge cannot be proposed now');
    noteObstacle(replica, 'commit-merge', reason);
    return;
  }
  const proposal = proposeAdmin(replica, command, () => {});
  if (proposal.type === 'refused') {
    noteObstacle(replica, 'commit-merge', refusalOf(proposal));
  } else {
    replica.log.info(
      { source: command.source.id, carried: command.entries.length, index: proposal.index },
      'proposed CommitMerge',
    );
  }
}

/** CommitMerge is applied and durable: this region now owns the source's range. One critical section on the store map. */
export function onCommitMergeApplied(replica: Replica, region: Region, source: Region): void {
  const { ctx } = replica;
  const { meta } = ctx;
  const localSource = meta.regions.get(source.id);
  assert(localSource !== undefined, 'the merged source is not in the region map', { source: source.id });
  assert(
    rangeCovers(region.range, localSource.range) && rangeCovers(region.range, replica.region.range),
    'the merged region does not cover its source and its target',
    { region: region.id, source: source.id },
  );
  meta.removeRange(localSource);
  meta.removeRange(replica.region);
  meta.regions.delete(source.id);
  for (const before of [replica.region, source, beforePrepare(source)]) {
    meta.redirects.changed(before, replica.regionId, ctx.clock.monoMs());
  }
  replica.region = region;
  meta.regions.set(replica.regionId, region);
  meta.insertRange(region);
  meta.mergedAway.set(source.id, replica.regionId);
  replica.size.forget();
  mergeFreshness(replica, ctx.router.replicaOf(source.id)?.freshness);
  if (region.versioning !== undefined) {
    noteUse(replica);
    ctx.workers.collectVersions(region.range);
  }
  restoreFence(replica);
  askForReport(replica);
  replica.log.info({ source: source.id, version: region.epoch.version }, 'merged the source');
  const sent = ctx.router.toReplica(source.id, {
    type: 'merge-result',
    targetRegionId: replica.regionId,
    targetPeer: replica.peer,
    kind: 'target-log',
  });
  assert(sent, 'the merged source has no replica', { source: source.id });
}

/** The target tells this source how its merge ended on this store. */
export function onMergeResult(
  replica: Replica,
  targetRegionId: RegionId,
  targetPeer: Peer,
  kind: MergeResultKind,
): void {
  const merge = mergeOf(replica);
  const { pending } = merge;
  if (kind !== 'stale' && pending !== undefined) {
    if (pending.target.id !== targetRegionId && kind !== 'target-log') {
      // This replica missed that its merge was rolled back and that its region was merged elsewhere later: the snapshot
      // of that later target takes it along.
      merge.pending = undefined;
    } else {
      const listed = findPeerOnStore(pending.target, targetPeer.storeId);
      assert(
        pending.target.id === targetRegionId && listed !== undefined && listed.id <= targetPeer.id,
        'a merge result from a target this source does not merge into',
        { region: replica.regionId, target: targetRegionId },
      );
    }
  }
  switch (kind) {
    case 'target-log':
    case 'target-snapshot-step2':
      assert(replica.isInitialized, 'an uninitialized source was merged', { region: replica.regionId });
      assert(replica.snapshots.installing.type === 'none', 'a source was merged while it installs a snapshot', {
        region: replica.regionId,
      });
      if (replica.fence !== undefined) {
        // The fence may have been raised too late for the batch of the merge.
        replica.ctx.router.toReplica(targetRegionId, { type: 'inherit-fence', reason: replica.fence.reason });
      }
      if (kind === 'target-log') {
        recordPath(replica, targetRegionId, merge.backlog === undefined ? 'immediate' : 'catch-up');
      } else {
        recordPath(replica, targetRegionId, 'snapshot');
      }
      startDestroy(
        replica,
        true,
        `merged into region ${targetRegionId}${kind === 'target-log' ? '' : ' by its snapshot'}`,
      );
      return;
    case 'target-snapshot-step1':
      assert(replica.snapshots.installing.type === 'none', 'a source was merged while it installs a snapshot', {
        region: replica.regionId,
      });
      if (!replica.isActive) {
        return;
      }
      leaveToTarget(replica);
      if (!replica.ctx.router.toApply(replica.regionId, { type: 'destroy', mergeFromSnapshot: true })) {
        onSourceApplyStopped(replica);
      }
      return;
    case 'stale':
      if (replica.isActive || replica.ending.life.type === 'merging-away') {
        startDestroy(replica, false, `region ${targetRegionId} holds newer data of this range`);
      }
  }
}

/** The applier of a source that goes with its target's snapshot has stopped: the target may persist the snapshot. */
export function onSourceApplyStopped(replica: Replica): void {
  const target = replica.ctx.meta.arrivals.stopped(replica.regionId);
  if (target !== undefined) {
    replica.ctx.router.wake(target);
  }
}
