/** What other subjects tell a region's merge: its log, its leadership, its snapshots and its end go on without it. */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { Replica } from '../replica.ts';
import { recordPath } from './path.ts';
import { mergeOf } from './state.ts';

/**
 * Once followers know that PrepareMerge is committed the target may take writes for this range elsewhere: no read may be
 * served here from the lease any more, and no earlier message may renew it.
 */
export function onPrepareMergeCommitted(replica: Replica, index: number): void {
  mergeOf(replica).committedPrepareIndex = index;
  replica.lease.suspect(replica.ctx.leaseClock.nowMs());
}

/** Votes are given to one leader, and what the previous one sent is unknown: no follower is trusted to hold older entries. */
export function onLeadChanged(replica: Replica): void {
  const merge = mergeOf(replica);
  merge.lastSentSnapshotIndex = replica.node.lastIndex;
  merge.rollbackVotes = NO_ITEMS;
}

/** A follower may start from this snapshot, without the entries before it. */
export function onSnapshotSent(replica: Replica, index: number): void {
  const merge = mergeOf(replica);
  merge.lastSentSnapshotIndex = Math.max(merge.lastSentSnapshotIndex, index);
}

/** A snapshot of the source itself: the others rolled its merge back and went on. */
export function onSnapshotReplacedSource(replica: Replica): void {
  const merge = mergeOf(replica);
  if (merge.pending !== undefined) {
    recordPath(replica, merge.pending.target.id, 'rollback');
    merge.pending = undefined;
    merge.rollbackVotes = NO_ITEMS;
  }
}

/** The replica is gone. */
export function stopCheckingMerge(replica: Replica): void {
  const merge = mergeOf(replica);
  replica.ctx.clock.clearTimer(merge.checkTimer);
  merge.checkTimer = undefined;
}
