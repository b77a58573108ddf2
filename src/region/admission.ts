/**
 * The admission checks that reads and writes have in common. `write/admit.ts` and `read/admit.ts` have the others. All of
 * them are pure functions: the peer FSM turns an obstacle into a refusal or a wait, and the fast path hands the request over.
 */
import type { RegionError } from '../codec/region-error.ts';
import { fencedError } from './consistency/fence.ts';
import type { HeldRequest } from './held-requests.ts';
import type { RequestHeader } from './messages.ts';
import {
  epochNotMatchOf,
  messageOnly,
  mismatchPeerId,
  notLeader,
  regionNotFound,
  regionNotInitialized,
  staleCommand,
} from './refusal.ts';
import type { Replica } from './replica.ts';

/** A reason why a request cannot be served now. */
export interface Obstacle {
  /** The answer to the request, unless it waits. */
  readonly error: RegionError;
  /** What the request may wait for. An obstacle without it refuses the request immediately. */
  readonly waitsFor?: HeldRequest['kind'] | 'admin-command';
}

export const DEADLINE_EXCEEDED: Obstacle = { error: messageOnly('deadline is exceeded') };

/** Checks that the request is addressed to this replica in its current state, and has not expired. Clients rely on the order. */
export function headerObstacle(
  replica: Replica,
  header: RequestHeader,
  needsLeader: boolean,
  nowMonoMs: number,
): Obstacle | undefined {
  if (!replica.isActive) {
    return { error: regionNotFound(replica.regionId) };
  }
  if (header.peerId !== replica.peer.id) {
    return { error: mismatchPeerId(header.peerId, replica.peer.id) };
  }
  if (needsLeader && !replica.mayPropose) {
    const leader = replica.leaderPeer();
    const error = notLeader(replica.regionId, leader);
    return leader === undefined ? { error, waitsFor: 'no-leader' } : { error };
  }
  if (!replica.isInitialized) {
    return { error: regionNotInitialized(replica.regionId) };
  }
  if (replica.snapshots.installing.type !== 'none') {
    return { error: messageOnly(`region ${replica.regionId} is installing a snapshot`) };
  }
  if (replica.fence !== undefined) {
    return { error: fencedError(replica) };
  }
  if (header.term !== 0 && header.term + 1 < replica.node.term) {
    return { error: staleCommand() };
  }
  if (header.epoch.version !== replica.region.epoch.version) {
    return { error: epochNotMatchOf(replica) };
  }
  return nowMonoMs >= header.deadlineMonoMs ? DEADLINE_EXCEEDED : undefined;
}
