/** What the peer FSM does with a request that admission has stopped: it lets the request wait, or refuses it. */
import type { RegionError } from '../codec/region-error.ts';
import { DEADLINE_EXCEEDED, type Obstacle } from './admission.ts';
import { isBiased } from './bias.ts';
import { DATA_CHECKS } from './epoch.ts';
import { awaitsElection, type HeldRequest, hold } from './held-requests.ts';
import { refusedRead, refusedWrite } from './maintenance/gate.ts';
import { epochNotMatchOf, serverIsBusy } from './refusal.ts';
import type { Replica } from './replica.ts';
import { keysOfOp, opsBytes } from './write/operations.ts';

type DataRequest = HeldRequest['request'];

/** Lets the simulator refuse requests at random, to test how clients retry. */
export const injectedObstacle = (
  replica: Replica,
  failpoint: 'bias::refuse-read' | 'bias::refuse-write',
): Obstacle | undefined =>
  isBiased(replica.ctx.failpoints, failpoint, replica.regionId)
    ? { error: serverIsBusy('refused by a failpoint') }
    : undefined;

/** @param wasHeld the request has already waited once, and is not held a second time */
export function waitOrRefuse(replica: Replica, msg: DataRequest, obstacle: Obstacle, wasHeld: boolean): void {
  const refuse = (error: RegionError): void => msg.request.respond({ type: 'refused', error });
  const { error } = obstacle;
  const waitsFor = error.type === 'not-leader' && awaitsElection(msg, error.leader) ? 'election' : obstacle.waitsFor;
  if (obstacle === DEADLINE_EXCEEDED) {
    // A request that expires while it is held is told what it was waiting for.
    refuse((wasHeld ? maintenanceOf(replica, msg) : undefined) ?? error);
  } else if (error.type === 'epoch-not-match' && waitsFor === undefined) {
    refuse(epochNotMatchOf(replica, msg.request.header.epoch.version, firstKeyOf(msg)));
  } else if (waitsFor === 'admin-command') {
    replica.epochChecker?.wait(DATA_CHECKS, replica.node.term, (outcome) =>
      refuse(outcome === 'applied' ? epochNotMatchOf(replica) : error),
    );
  } else if (
    waitsFor === undefined ||
    wasHeld ||
    !hold(replica, waitsFor, msg, msg.request.header, heldBytes(msg, obstacle))
  ) {
    replica.ctx.meta.counters.maintenance.noteRefused(error);
    refuse(error);
  }
}

function firstKeyOf({ type, request }: DataRequest): Uint8Array | undefined {
  if (type === 'read') {
    return request.keys[0];
  }
  const [op] = request.ops;
  return op?.type === 'delete-range' ? op.range.start : op && keysOfOp(op)[0];
}

const maintenanceOf = ({ region }: Replica, msg: DataRequest): RegionError | undefined =>
  msg.type === 'write' ? refusedWrite(region, msg.request.ops) : refusedRead(region, msg.request.isHistory);

/** Only a pause can last long enough for the size of the waiting writes to matter. */
const heldBytes = (msg: DataRequest, { waitsFor }: Obstacle): number =>
  msg.type === 'write' && waitsFor === 'resting' ? opsBytes(msg.request.ops) : 0;
