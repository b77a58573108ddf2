/**
 * A leader changes its voters only if a majority of the resulting voters has answered a heartbeat that was sent after the request.
 * The time of a replica's last message proves nothing: its store may have died since, and the message may have been delayed.
 */
import { findPeer, isVoterRole, type Peer, type Region } from '../../meta/region.ts';
import { retryDelayMs } from '../log/await-lag.ts';
import type { AdminRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { hasVoterQuorum } from '../voter-quorum.ts';

const WAIT_ELECTION_TIMEOUTS = 2;

/** A change of learners, or the end of a joint configuration, cannot commit without a majority of its result anyway. */
function keepsVoters(before: Region, after: Region): boolean {
  const [old, next] = [before, after].map(({ peers }) =>
    peers.filter(({ role }) => role === 'voter' || role === 'incoming-voter').map(({ id }) => id),
  );
  return old?.join() === next?.join();
}

/** Returns true if the change may be proposed now. Otherwise the request has been refused, or will be handled again shortly. */
export function confirmQuorum(replica: Replica, request: AdminRequest, after: Region): boolean {
  const { ctx, node, region, regionId } = replica;
  if (keepsVoters(region, after)) {
    return true;
  }
  const nowMs = ctx.clock.monoMs();
  const poll =
    request.poll?.term === node.term ? request.poll : { term: node.term, round: node.pollMembers(), atMs: nowMs };
  // A replica that this change creates cannot answer yet. PD always adds it as a learner first.
  const answers = ({ id }: Peer): boolean => findPeer(region, id) === undefined || node.hasAnswered(id, poll.round);
  if (hasVoterQuorum(after, answers)) {
    return true;
  }
  const { tickMs, electionTicks } = ctx.config;
  const waitedMs = nowMs - poll.atMs;
  if (waitedMs >= WAIT_ELECTION_TIMEOUTS * electionTicks * tickMs) {
    const stores = after.peers.filter((peer) => isVoterRole(peer.role) && !answers(peer)).map(({ storeId }) => storeId);
    const message = `region ${regionId} would have no majority after the change, because its voters on store ${stores.join(', ')} do not answer`;
    request.respond({ type: 'rejected', refusal: { code: 'WouldLoseQuorum', message } });
    return false;
  }
  if (waitedMs >= tickMs) {
    // A heartbeat may have been lost. The answer to a later round counts too.
    node.pollMembers();
  }
  const again = (): void => void ctx.router.toReplica(regionId, { type: 'admin', request: { ...request, poll } });
  ctx.clock.setTimer(retryDelayMs(replica, waitedMs), again, 'confirm-quorum');
  return false;
}
