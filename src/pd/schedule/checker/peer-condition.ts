/** The condition of a replica decides which one a region gives up first, before isolation and load do. */
import type { Peer } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, isDown, votersOf } from '../../cluster/region-info.ts';
import { isPaused } from '../../cluster/store-info.ts';
import { type Refusal, refuse } from '../verdict.ts';

interface Context {
  readonly cluster: Cluster;
  readonly nowMs: number;
}

/** Whether the replica must be replaced: its store is down, draining, removed or unknown. A paused store will return. */
export function isLost(info: RegionInfo, peer: Peer, { cluster, nowMs }: Context): boolean {
  const store = cluster.store(peer.storeId);
  if (isPaused(store)) {
    return false;
  }
  if (store === undefined || cluster.liveness(peer.storeId, nowMs) === 'down') {
    return true;
  }
  const { state } = store.record.store;
  return state !== 'up' && !(state === 'offline' && cluster.claims.isHandingOver(info, peer.storeId));
}

/** Whether PD, the other stores or the region's leader have lost contact with the replica. */
export function isSilent(info: RegionInfo, peer: Peer, { cluster, nowMs }: Context): boolean {
  return cluster.liveness(peer.storeId, nowMs) !== 'up' || isDown(info, peer);
}

/** The replica with the highest value is removed first. A draining replica still votes, so a silent one precedes it. */
export const removalPriority = (info: RegionInfo, peer: Peer, context: Context): number =>
  (isSilent(info, peer, context) ? 2 : 0) + (isLost(info, peer, context) ? 1 : 0);

/**
 * Administrators often lower the number of replicas right after a failure, when the dead stores still count as connected. A region
 * therefore keeps its surplus voters until each of their stores has either reported since the rules changed or become silent.
 */
export function checkVotersKnown(info: RegionInfo, context: Context): Refusal | undefined {
  const { cluster } = context;
  const voters = votersOf(info.region);
  if (voters.length <= cluster.wantedVotersOf(info)) {
    return undefined;
  }
  const unknown = voters.find((peer) => !cluster.hasReportedSinceRules(peer.storeId) && !isSilent(info, peer, context));
  return unknown === undefined
    ? undefined
    : refuse(
        'StoreBusy',
        `store ${unknown.storeId} has not reported since the placement rules or the number of replicas changed`,
        'wait until it reports or is disconnected',
        { region_id: info.region.id, store_id: unknown.storeId },
      );
}
