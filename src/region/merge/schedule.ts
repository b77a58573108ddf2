/**
 * Every replica of a merging source, leader or not, looks at the target on its own store again and again: it offers
 * CommitMerge to it, waits, or finds out that the merge has become impossible.
 *
 * Nothing is sent to other stores. The replica that shares a store with the target's leader succeeds, the offers of the
 * others are ignored: both regions are on the same stores, so there always is one.
 */
import { assert } from '../../base/assert.ts';
import type { Entry } from '../../raft/types.ts';
import { findPeerOnStore, type Region } from '../../meta/region.ts';
import type { Replica } from '../replica.ts';
import { noteObstacle } from '../report/heartbeat.ts';
import { checkJoinable } from './joinable.ts';
import { minProgress } from './min-progress.ts';
import { voteForRollback } from './rollback.ts';
import { mergeOf } from './state.ts';
import { validateTarget, type TargetVerdict } from './validate-target.ts';

/** Runs one look and arranges the next; the timer dies with the merge. */
export function checkMerge(replica: Replica): void {
  const { ctx } = replica;
  const merge = mergeOf(replica);
  if (!replica.isActive || merge.pending === undefined) {
    return;
  }
  ctx.clock.clearTimer(merge.checkTimer);
  merge.checkTimer = ctx.clock.setTimer(
    ctx.config.mergeCheckMs,
    () => {
      merge.checkTimer = undefined;
      ctx.router.toReplica(replica.regionId, { type: 'check-merge' });
    },
    'check-merge',
  );
  if (replica.snapshots.installing.type !== 'none') {
    // The others rolled this merge back and went on: what they sent replaces it, and the log of the merge is gone.
    return;
  }
  const { target } = merge.pending;
  // Both descriptors are frozen, so whoever leads the target finds the same, and nobody can have proposed CommitMerge.
  const misfit = checkJoinable(replica.region, target);
  const verdict: TargetVerdict =
    misfit === undefined ? validateTarget(ctx, target) : { type: 'impossible', reason: misfit.message };
  switch (verdict.type) {
    case 'wait':
      replica.log.debug({ reason: verdict.reason }, 'merge is waiting');
      noteObstacle(replica, 'merge', { code: 'TargetBehind', message: verdict.reason });
      return;
    case 'impossible':
      replica.log.info({ reason: verdict.reason }, 'merge can no longer succeed');
      noteObstacle(replica, 'merge', { code: 'TargetChanged', message: verdict.reason });
      voteForRollback(replica);
      return;
    case 'go':
      handToTarget(replica, verdict.local);
  }
}

/** After a restart the merge is known from the disk, and nobody looks at its target yet. */
export function resumeMerge(replica: Replica): void {
  const { pending, checkTimer } = replica.merge;
  if (replica.snapshots.installing.type === 'none' && pending !== undefined && checkTimer === undefined) {
    checkMerge(replica);
  }
}

function handToTarget(replica: Replica, target: Region): void {
  const { ctx } = replica;
  const { pending } = replica.merge;
  assert(pending !== undefined, 'no merge to hand over');
  if (ctx.failpoints.hit('merge::before-commit', replica.regionId) !== undefined) {
    return;
  }
  const targetPeer = findPeerOnStore(target, replica.peer.storeId);
  if (targetPeer === undefined) {
    return;
  }
  const entries = carriedEntries(replica, pending.minIndex, pending.commit);
  ctx.router.toReplica(target.id, {
    type: 'propose-commit-merge',
    expectedEpoch: pending.target.epoch,
    targetPeerId: targetPeer.id,
    command: {
      type: 'commit-merge',
      source: replica.region,
      commit: pending.commit,
      entries,
      sourceMaxRevision: pending.maxRevision,
    },
  });
}

/** All entries some replica may lack; a leader knows how far its followers are, others carry everything from minIndex on. */
function carriedEntries(replica: Replica, minIndex: number, commit: number): readonly Entry[] {
  const low = replica.isLeader ? Math.max(minProgress(replica).matched + 1, minIndex) : minIndex;
  if (low > commit) {
    return [];
  }
  const entries = replica.node.slice(low, commit + 1, Number.MAX_SAFE_INTEGER);
  assert(
    entries.length === commit + 1 - low && entries[0]?.index === low,
    'entries of the merge gap are not readable any more',
    { region: replica.regionId, low, commit, got: entries.length },
  );
  return entries;
}
