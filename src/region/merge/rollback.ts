/**
 * RollbackMerge: the source becomes normal again, but only when a quorum of its voters has seen for good that the merge
 * cannot succeed. One store's opinion is not enough: it may be the one store that jumped over CommitMerge through a
 * snapshot.
 *
 * ```text
 * replica that sees it ── want-rollback-merge (index of PrepareMerge) ──▶ leader: a quorum? RollbackMerge ──▶ all replicas
 * ```
 */
import { assert } from '../../base/assert.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { isVoterRole, type Region } from '../../meta/region.ts';
import { checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import { hasVoterQuorum } from '../voter-quorum.ts';
import { beforePrepare } from './descriptors.ts';
import { stopCheckingMerge } from './notices.ts';
import { recordPath } from './path.ts';
import { mergeOf } from './state.ts';

/** This peer has seen a permanent reason. */
export function voteForRollback(replica: Replica): void {
  const { pending } = replica.merge;
  if (pending === undefined || !isVoterRole(replica.peer.role)) {
    return;
  }
  if (replica.isLeader) {
    countVote(replica, replica.peer.id);
    return;
  }
  const leader = replica.leaderPeer();
  if (leader !== undefined) {
    replica.send(leader, { type: 'want-rollback-merge', commit: pending.commit });
  }
}

/** A follower's vote; counted only for exactly the current attempt. */
export function onWantRollbackMerge(replica: Replica, from: number, commit: number): void {
  if (!replica.isLeader || replica.merge.pending?.commit !== commit) {
    return;
  }
  const voter = replica.region.peers.find((p) => p.id === from);
  if (voter === undefined || !isVoterRole(voter.role)) {
    return;
  }
  countVote(replica, from);
}

function countVote(replica: Replica, voter: number): void {
  const merge = mergeOf(replica);
  merge.rollbackVotes = [...new Set([...merge.rollbackVotes, voter])];
  maybeRollback(replica);
}

function maybeRollback(replica: Replica): void {
  const { pending, rollbackVotes } = replica.merge;
  if (pending === undefined || !hasVoterQuorum(replica.region, ({ id }) => rollbackVotes.includes(id))) {
    return;
  }
  if (checkAdmin(replica, 'rollback-merge') !== undefined) {
    return;
  }
  const proposal = proposeAdmin(replica, { type: 'rollback-merge', commit: pending.commit }, () => {});
  if (proposal.type === 'proposed') {
    replica.log.info({ commit: pending.commit, index: proposal.index }, 'proposed RollbackMerge');
  }
}

/** RollbackMerge is applied. */
export function onRollbackMergeApplied(replica: Replica, region: Region): void {
  const { pending, catchUp } = replica.merge;
  // The target may already wait for a later attempt, but never for this one.
  assert(pending === undefined || catchUp?.commit !== pending.commit, 'a committed merge was rolled back', {
    region: region.id,
  });
  for (const before of [replica.region, beforePrepare(replica.region)]) {
    replica.ctx.meta.redirects.changed(before, replica.regionId, replica.ctx.clock.monoMs());
  }
  replica.region = region;
  replica.ctx.meta.regions.set(replica.regionId, region);
  const merge = mergeOf(replica);
  if (merge.pending !== undefined) {
    recordPath(replica, merge.pending.target.id, 'rollback');
  }
  merge.pending = undefined;
  merge.rollbackVotes = NO_ITEMS;
  merge.committedPrepareIndex = 0;
  stopCheckingMerge(replica);
  askForReport(replica);
  replica.log.info({}, 'merge rolled back');
}
