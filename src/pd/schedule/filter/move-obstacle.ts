/** Judges an optional move of a replica, for all schedulers that balance something. */
import type { StoreId } from '../../../base/ids.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { isHealthy, peerOn, type RegionInfo } from '../../cluster/region-info.ts';
import { isSilent } from '../checker/peer-condition.ts';
import { stayingStores } from '../checker/placement-choice.ts';
import { movedRoles, relocationCosts } from './relocation.ts';

/** Returns why balancing does not move a replica to a store that has none, as the predicate of a sentence about the region. */
export function moveObstacle(
  cluster: Cluster,
  info: RegionInfo,
  from: StoreId,
  to: StoreId,
  nowMs: number,
): string | undefined {
  const leaving = peerOn(info, from);
  if (leaving === undefined || !isHealthy(info) || info.merging || !cluster.isFullyReplicated(info)) {
    return 'is being repaired or merged';
  }
  // The leader of an idle region may not have noticed that a replica is gone.
  const silent = info.region.peers.find((peer) => isSilent(info, peer, { cluster, nowMs }));
  if (silent !== undefined) {
    return `has a replica on store ${silent.storeId}, which is unreachable`;
  }
  if (cluster.claims.protects(info, from) || cluster.claims.pausedReason(info) !== undefined) {
    return 'is paused, or placed by a Partition';
  }
  // The drain might have to copy the region back to the store that it would leave now.
  if (stayingStores(cluster, info, leaving).some(({ state }) => state === 'offline')) {
    return 'first has to leave a store that is being drained';
  }
  const cost = relocationCosts(cluster, info, movedRoles(info, from, to), nowMs).find(({ kind }) => kind !== 'busy');
  if (cost?.kind === 'isolation') {
    return 'would have its replicas in fewer failure domains';
  }
  return cost && (cost.kind === 'rule' ? 'is bound by a placement rule' : `has to wait: ${cost.refusal.message}`);
}
