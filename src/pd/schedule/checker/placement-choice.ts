/** Which store should get, or lose, a replica: isolation along the location labels first, then load. */
import type { StoreId } from '../../../base/ids.ts';
import type { Peer, Store } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, peerOn } from '../../cluster/region-info.ts';
import { type StoreInfo, dataWeights, isLowOnSpace, isolationScore } from '../../cluster/store-info.ts';
import {
  type Cost,
  type Purpose,
  accepts,
  isolationOf,
  keepsRules,
  movedRoles,
  relocationCosts,
} from '../filter/relocation.ts';
import { compareRanks } from '../operator/builder.ts';
import type { SlotTarget } from '../placement/fit.ts';
import { type Result, ok, refuse, refused } from '../verdict.ts';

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
  wanted: SlotTarget = {
    accepts: ({ id }) => keepsRules(cluster, info, movedRoles(info, leaving?.storeId, id)),
    locationLabels: cluster.config.locationLabels,
  },
  purpose: Purpose = 'repair',
): Result<StoreId> {
  const staying = stayingStores(cluster, info, leaving);
  const lessLoaded = byLoad(cluster);
  const candidates = cluster
    .stores()
    .filter(({ record: { store } }) => peerOn(info, store.id) === undefined && wanted.accepts(store))
    .map((store) => ({ store, score: isolationScore(store.record.store, staying, wanted.locationLabels) }))
    .sort((a, b) => b.score - a.score || lessLoaded(a.store, b.store));
  const best: { readonly id: StoreId; readonly score: number; readonly costs: readonly Cost[] }[] = [];
  let lowOnSpace: StoreId | undefined;
  for (const { store, score } of candidates) {
    if (score < (best[0]?.score ?? score)) {
      break;
    }
    const { id } = store.record.store;
    const costs = relocationCosts(cluster, info, movedRoles(info, leaving?.storeId, id), nowMs);
    const obstacle = costs.find(({ kind }) => kind !== 'busy' && !accepts(purpose, kind));
    if (obstacle !== undefined) {
      lowOnSpace = obstacle.kind === 'full' ? id : lowOnSpace;
    } else if (costs.length === 0 && canTake(id)) {
      return ok(id);
    } else {
      best.push({ id, score, costs });
    }
  }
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
  const open = best.filter(({ costs }) => costs.every(({ kind }) => kind !== 'busy'));
  const sound = open.filter(({ costs }) => costs.every(({ kind }) => kind !== 'tight' && kind !== 'flapping'));
  const preferred = sound.length > 0 ? sound : open;
  // Without tokens anywhere the first is named: admission says then what it waits for.
  const chosen = preferred.find(({ id }) => canTake(id)) ?? preferred[0];
  return chosen === undefined ? refused((first.costs.at(-1) as Cost).refusal) : ok(chosen.id);
}

/** The peer whose loss hurts least: the worst separated one, on the fullest store. The leader is spared if possible. */
export function chooseSurplus(cluster: Cluster, info: RegionInfo): Peer | undefined {
  const voters = info.region.peers.filter(
    (peer) => peer.role === 'voter' && !cluster.claims.protects(info, peer.storeId),
  );
  const fullnessOf = fullness(cluster);
  const rank = (peer: Peer): readonly number[] => [
    -isolationOf(cluster, info, movedRoles(info, peer.storeId, undefined)),
    peer.id === info.leader?.id ? 1 : 0,
    -fullnessOf(peer.storeId),
    -peer.id,
  ];
  return voters.sort((a, b) => compareRanks(rank(a), rank(b)))[0];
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
  const others = stayingStores(cluster, info, worst.peer);
  const { locationLabels } = cluster.config;
  const isBetter = (store: Store): boolean => isolationScore(store, others, locationLabels) > worst.score;
  const target = chooseTarget(
    cluster,
    info,
    worst.peer,
    nowMs,
    canTake,
    { accepts: isBetter, locationLabels },
    'optional',
  );
  return target.type === 'ok' ? { from: worst.peer.storeId, to: target.value } : undefined;
}

function scoreOf(cluster: Cluster, info: RegionInfo, peer: Peer): number {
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
