/** Decides whether a read may be served. The peer FSM and the fast path both call this function for every read. */
import { rangeContains } from '../../base/key-range.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { Obstacle } from '../admission.ts';
import { hasGrace, refusedRead } from '../maintenance/gate.ts';
import type { ReadRequest } from '../messages.ts';
import { keyNotInRegion, readIndexNotReady } from '../refusal.ts';
import type { Replica } from '../replica.ts';

/** Returns the error for a read in a paused or unavailable region. A scan that began before a pause may continue for a while. */
export function maintenanceError({ region, ctx }: Replica, request: ReadRequest): RegionError | undefined {
  const error = request.ignoresMaintenance === true ? undefined : refusedRead(region, request.isHistory);
  return error === undefined || hasGrace(region, request.openedAt, ctx.cluster.nowMs()) ? undefined : error;
}

/** Call this after `headerObstacle` has found nothing. */
export function readObstacle(replica: Replica, request: ReadRequest): Obstacle | undefined {
  const { region } = replica;
  for (const key of request.keys) {
    if (!rangeContains(region.range, key)) {
      return { error: keyNotInRegion(key, region) };
    }
  }
  const error = maintenanceError(replica, request);
  if (error !== undefined) {
    return { error, waitsFor: 'resting' };
  }
  return replica.isMerging
    ? { error: readIndexNotReady(region.id, 'the region is merging'), waitsFor: 'merging' }
    : undefined;
}
