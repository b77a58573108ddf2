/** Looks again at the requests that a replica holds back. */
import { awaitsElection, type HeldRequest } from './held-requests.ts';
import { refusedRead } from './maintenance/gate.ts';
import { addRead } from './read/read.ts';
import type { Replica } from './replica.ts';
import { addWrite } from './write/propose.ts';
import { holdsWrites } from './merge/close-gap.ts';

/** Those whose obstacle is gone are handled, those that waited long enough refused. */
export function retryHeld(replica: Replica): void {
  if (replica.held.count === 0) {
    return;
  }
  const nowMs = replica.ctx.clock.monoMs();
  for (const item of replica.held.takeAll()) {
    const blocked = isBlocked(replica, item);
    if (blocked && nowMs < item.untilMs && replica.isActive) {
      replica.held.add(item);
    } else if (item.request.type === 'write') {
      addWrite(replica, item.request.request, true);
    } else {
      addRead(replica, item.request.request, true);
    }
  }
}

function isBlocked(replica: Replica, { kind, request }: HeldRequest): boolean {
  switch (kind) {
    case 'merging':
      return holdsWrites(replica.merge, replica.ctx.clock);
    case 'no-leader':
      return !replica.isLeader && replica.lead === 0;
    case 'election':
      return !replica.isLeader && awaitsElection(request, replica.leaderPeer());
    case 'earlier-terms':
      return replica.isLeader && !replica.node.appliedInTerm();
    case 'resting':
      return refusedRead(replica.region) !== undefined;
  }
}
