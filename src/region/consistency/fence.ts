/**
 * A fenced replica: its data differ from what the others hold, or nobody can say whose data are right. It serves
 * nothing, never becomes leader, gives no snapshots and takes no part in splits and merges, but goes on voting and
 * taking entries, so that the region keeps its quorum until the placement service has replaced the replica. The fence
 * is on disk before anybody relies on it and ends with the replica, or with a whole new copy of the data.
 */
import type { Fence } from '../../codec/store-record.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { fences } from '../../storage/region-records.ts';
import { isReloaded } from '../maintenance/gate.ts';
import { evacuate } from '../membership/transfer-leader.ts';
import { messageOnly, notLeader } from '../refusal.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import { consistencyOf } from './state.ts';
import { readFence } from './fence-record.ts';

export function fence(replica: Replica, index: number, reason: Fence['reason']): void {
  // A reload may settle what was unclear.
  const isSettled = replica.fence?.reason === 'unclear' && reason === 'divergent' && isReloaded(replica.region);
  if (replica.fence !== undefined && !isSettled) {
    return;
  }
  const { ctx } = replica;
  raiseFence(replica, { peerId: replica.peer.id, index, reason, wallMs: Math.floor(ctx.clock.wallMs()) });
  replica.log.error({ index, reason }, 'this replica is fenced: its data differs from the other replicas');
  const batch = ctx.engine.createBatch();
  // A crash before this is durable: the next check finds the same.
  fences.put(batch, replica.regionId, replica.fence as unknown as Fence);
  ctx.write(batch, () => {});
  leaveLead(replica);
}

function raiseFence(replica: Replica, found: Fence): void {
  consistencyOf(replica).fence = found;
  replica.node.barred = true;
  replica.lease.expire();
  askForReport(replica);
}

/** What a restart, a split or a merge has left on disk. */
export function restoreFence(replica: Replica): void {
  const found = readFence(replica.ctx, replica.region, replica.peer.id);
  if (found !== undefined) {
    raiseFence(replica, found);
  }
}

/** The replica has a whole new copy of the data, or a reload has found them right. */
export function liftFence(replica: Replica): void {
  if (replica.fence === undefined) {
    return;
  }
  consistencyOf(replica).fence = undefined;
  replica.node.barred = false;
  const { ctx } = replica;
  const batch = ctx.engine.createBatch();
  // A crash before this is durable leaves the fence: the replica is replaced although it need not be.
  fences.delete(batch, replica.regionId);
  ctx.write(batch, () => {});
  replica.log.info({}, 'the fence was lifted: the data is correct again');
}

/** A leader whose data are wrong hands over to one whose are not. Call it again until somebody took over. */
export function leaveLead(replica: Replica): void {
  if (replica.isLeader && replica.fence?.reason === 'divergent') {
    evacuate(replica, replica.consistency.divergent);
  }
}

/** What a request for a fenced replica is answered. */
export function fencedError(replica: Replica): RegionError {
  return replica.isLeader && replica.fence?.reason === 'divergent'
    ? notLeader(replica.regionId, undefined)
    : messageOnly(
        `the replica of region ${replica.regionId} on this store is fenced: its data differs from the others`,
      );
}
