/** Converts the work of `work.ts` into CPU time, by dividing what each store has measured among its replicas. */
import type { StoreId } from '../../base/ids.ts';
import { sumOf } from '../../base/sum.ts';
import type { Cluster } from './cluster.ts';
import type { RegionInfo } from './region-info.ts';
import { type Cost, type Rates, workOf } from './work.ts';

/** A store that is this busy cannot serve more. */
export const SATURATED_PERCENT = 90;

/** Returns the share of its time in which a store works. That is its share of a core, unless it is given less than one. */
export function busyPercentOf(cluster: Cluster, store: StoreId): number {
  const health = cluster.store(store)?.stats?.health;
  return health?.busyPercent ?? health?.cpuPercent ?? 0;
}

/**
 * Returns what a region costs its leader and its average follower, in percent of their time.
 * @param rates a part of the region's requests, or all of them
 */
export function costOf(cluster: Cluster, info: RegionInfo, rates: Rates = info): Cost {
  const work = workOf(rates);
  const percentOn = (store: StoreId, amount: number): number =>
    amount === 0 ? 0 : (busyPercentOf(cluster, store) * amount) / Math.max(amount, cluster.tree.workOn(store));
  const followers = info.region.peers.filter(({ id }) => id !== info.leader?.id);
  return {
    leader: info.leader === undefined ? 0 : percentOn(info.leader.storeId, work.leader),
    follower: sumOf(followers, ({ storeId }) => percentOn(storeId, work.follower)) / Math.max(1, followers.length),
  };
}
