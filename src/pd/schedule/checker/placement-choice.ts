/** Which store should get, or lose, a replica: isolation along the location labels first, then load. */
import type { StoreId } from '../../../base/ids.ts';
import type { Peer, Store } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import type { RegionInfo } from '../../cluster/region-info.ts';
import { type StoreInfo, dataWeights, isLowOnSpace, isolationScore, spareBytes } from '../../cluster/store-info.ts';
import { checkPeerTarget, checkRoom } from '../filter/store-filter.ts';
import { checkCanCatchUp } from '../operator/copy-progress.ts';
import type { SlotTarget } from '../placement/fit.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../verdict.ts';

/**
 * The store for one more replica of a region; `leaving` is the peer it replaces, if any, and `wanted` what a placement
 * rule asks of the store: of the stores that separate the
 * replicas best the least loaded one with room. `canTake` answers for the limits of operators. If all of them are only
 * busy for the moment they are waited for: settling for a worse place would have to be undone.
 */
export function chooseTarget(
  cluster: Cluster,
  info: RegionInfo,
  leaving: Peer | undefined,
  nowMs: number,
  canTake: (store: StoreId) => boolean,
  wanted: SlotTarget = { accepts: () => true, locationLabels: cluster.config.locationLabels },
): Result<StoreId> {
  const staying = stayingStores(cluster, info, leaving);
  const { locationLabels } = wanted;
  let bestScore = -1;
  let lowOnSpace: StoreId | undefined;
  let best: StoreInfo[] = [];
  for (const candidate of cluster.stores()) {
    const { store } = candidate.record;
    if (
      checkPeerTarget(cluster, store.id, nowMs) !== undefined ||
      checkCanCatchUp(info, store.id) !== undefined ||
      info.region.peers.some((peer) => peer.storeId === store.id) ||
      !wanted.accepts(store)
    ) {
      continue;
    }
    if (isLowOnSpace(candidate, cluster.config) || cannotHold(candidate, info)) {
      lowOnSpace = store.id;
      continue;
    }
    const score = isolationScore(store, staying, locationLabels);
    if (score > bestScore) {
      bestScore = score;
      best = [];
    }
    if (score === bestScore) {
      best.push(candidate);
    }
  }
  best.sort(byLoad(cluster));
  const [first] = best;
  if (first === undefined) {
    return refused(
      refuse(
        'NoTargetStore',
        `no store can take another replica of region ${info.region.id}${lowOnSpace === undefined ? '' : `: store ${lowOnSpace} is low on space`}`,
        lowOnSpace === undefined ? 'add a store, or restart an unreachable one' : 'add a store or free space',
        { region_id: info.region.id, ...(lowOnSpace === undefined ? {} : { store_id: lowOnSpace }) },
      ),
    );
  }
  const open = best.filter(({ record }) => checkRoom(cluster, record.store.id) === undefined);
  // A missing replica is worse than a store that is low on space, so a region that leaves no store enough space is still placed.
  const fitting = open.filter(
    (store) => spareBytes(store, cluster.config) - cluster.incomingBytes.of(store.record.store.id) >= info.sizeBytes,
  );
  const preferred = fitting.length > 0 ? fitting : open;
  const chosen = preferred.find(({ record }) => canTake(record.store.id)) ?? preferred[0];
  // Without tokens anywhere the first is named: admission says then what it waits for.
  return chosen === undefined
    ? refused(checkRoom(cluster, first.record.store.id) as Refusal)
    : ok(chosen.record.store.id);
}

/** Such a store would receive the region until its disk is full, and take no other replica meanwhile. */
const cannotHold = ({ stats }: StoreInfo, { sizeBytes }: RegionInfo): boolean =>
  stats !== undefined && stats.capacityBytes > 0 && stats.availableBytes < sizeBytes;

/** The peer whose loss hurts least: the worst separated one, on the fullest store. The leader is spared if possible. */
export function chooseSurplus(cluster: Cluster, info: RegionInfo): Peer | undefined {
  const voters = info.region.peers.filter(
    (peer) => peer.role === 'voter' && !cluster.claims.protects(info, peer.storeId),
  );
  const fullnessOf = fullness(cluster);
  const rank = (peer: Peer): readonly [number, number, number, number] => {
    const store = cluster.store(peer.storeId)?.record.store;
    const others = stayingStores(cluster, info, peer);
    return [
      store === undefined ? -1 : isolationScore(store, others, cluster.config.locationLabels),
      peer.id === info.leader?.id ? 1 : 0,
      -fullnessOf(peer.storeId),
      -peer.id,
    ];
  };
  return [...voters].sort((a, b) => {
    const [x, y] = [rank(a), rank(b)];
    return x[0] - y[0] || x[1] - y[1] || x[2] - y[2] || x[3] - y[3];
  })[0];
}

/** A move that separates the replicas better, if there is one. */
export function findBetterPlace(
  cluster: Cluster,
  info: RegionInfo,
  nowMs: number,
  canTake: (store: StoreId) => boolean,
): { readonly from: StoreId; readonly to: StoreId } | undefined {
  if (cluster.config.locationLabels.length === 0) {
    return undefined;
  }
  const worst = info.region.peers
    .filter((peer) => !cluster.claims.protects(info, peer.storeId))
    .map((peer) => ({ peer, score: scoreOf(cluster, info, peer) }))
    .sort((a, b) => a.score - b.score || b.peer.id - a.peer.id)[0];
  // Nothing is better than being as far from every other replica as stores can be: most regions end here.
  if (worst === undefined || worst.score >= (info.region.peers.length - 1) * cluster.bestIsolation) {
    return undefined;
  }
  const target = chooseTarget(cluster, info, worst.peer, nowMs, canTake);
  if (target.type === 'refused') {
    return undefined;
  }
  const store = cluster.store(target.value)?.record.store;
  const others = stayingStores(cluster, info, worst.peer);
  return store !== undefined && isolationScore(store, others, cluster.config.locationLabels) > worst.score
    ? { from: worst.peer.storeId, to: target.value }
    : undefined;
}

export function scoreOf(cluster: Cluster, info: RegionInfo, peer: Peer): number {
  const store = cluster.store(peer.storeId)?.record.store;
  return store === undefined
    ? 0
    : isolationScore(store, stayingStores(cluster, info, peer), cluster.config.locationLabels);
}

/** Stores that hold the region's other peers. */
export function stayingStores(cluster: Cluster, info: RegionInfo, leaving: Peer | undefined): Store[] {
  return info.region.peers
    .filter((peer) => peer.id !== leaving?.id)
    .map((peer) => cluster.store(peer.storeId)?.record.store)
    .filter((store): store is Store => store !== undefined);
}

/** Returns a function for the data of a store relative to its share. A store that is low on space is the fullest. */
function fullness(cluster: Cluster): (id: StoreId) => number {
  const weightOf = dataWeights(cluster.stores());
  return (id) => {
    const info = cluster.store(id);
    return info === undefined || isLowOnSpace(info, cluster.config)
      ? Number.MAX_VALUE
      : cluster.tree.sizeOfStoreBytes(id) / weightOf(info);
  };
}

/** Orders stores by their fullness, then by their number of regions, and then by id. */
function byLoad(cluster: Cluster): (a: StoreInfo, b: StoreInfo) => number {
  const fullnessOf = fullness(cluster);
  return (first, second) => {
    const [a, b] = [first.record.store.id, second.record.store.id];
    return (
      fullnessOf(a) - fullnessOf(b) || cluster.tree.ofStore(a).peers.size - cluster.tree.ofStore(b).peers.size || a - b
    );
  };
}
