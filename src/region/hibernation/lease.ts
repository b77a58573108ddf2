/**
 * The lease of a hibernating leader. A follower's promise is as good as its answer to a Raft heartbeat that was sent together
 * with the store's heartbeat: in both cases it neither votes nor campaigns for the time that the message asked for.
 * So the rules of `raft/lease.ts` apply unchanged, including those for a leadership transfer and a merge.
 */
import type { Replica } from '../replica.ts';
import { hasVoterQuorum } from '../voter-quorum.ts';

/** Returns whether the promises of a majority cover this moment. */
export function hasStoreLease({ hibernation, ctx, lease, node, region, peer }: Replica, leaseNowMs: number): boolean {
  // A leader hibernates only while its range and its members are not changing, so the descriptor names the true voters.
  if (!hibernation.isHibernating) {
    return false;
  }
  const { term } = node;
  return hasVoterQuorum(region, ({ id, storeId }) => {
    const fromMs = id === peer.id ? leaseNowMs : ctx.liveness.receivedFrom(storeId)?.confirmedAtMs(region.id, term);
    return fromMs !== undefined && lease.wouldCover(fromMs, term, leaseNowMs, ctx.liveness.storeLeaseLength);
  });
}
