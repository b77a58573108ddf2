/** Load of the stores as it will be when the running operators are done. */
import type { RegionId, StoreId } from '../../../base/ids.ts';
import type { KeyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import { dataWeights, settingsOf } from '../../cluster/store-info.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { workOf } from '../../cluster/work.ts';
import type { OperatorController } from '../operator/controller.ts';
import type { Operator } from '../operator/operator.ts';

export interface StoreLoad {
  readonly storeId: StoreId;
  leaders: number;
  regions: number;
  sizeBytes: number;
  /** See `cluster/work.ts`. */
  work: number;
  readonly leaderWeight: number;
  readonly regionWeight: number;
}

/** Leaders relative to the store's share. */
export const leaderScore = (load: StoreLoad): number => load.leaders / load.leaderWeight;

export const workScore = (load: StoreLoad): number => load.work;

/** Every replica costs something, however small its data: a store full of empty regions is loaded, too. */
export const REPLICA_COST_BYTES: number = 1 * MIB;

/** Data relative to the store's share, bytes. */
export const regionScore = (load: StoreLoad): number =>
  (load.sizeBytes + load.regions * REPLICA_COST_BYTES) / load.regionWeight;

/** @param within if it is given, the counts of replicas and leaders are those of this range */
export function projectedLoads(cluster: Cluster, controller: OperatorController, within?: KeyRange): StoreLoad[] {
  const loads = new Map<StoreId, StoreLoad>();
  const weightOf = dataWeights(cluster.stores());
  const inside = within && new Set(cluster.tree.overlaps(within).map(({ region }) => region.id));
  const count = (ids: ReadonlySet<RegionId>): number => (inside?.intersection(ids) ?? ids).size;
  for (const info of cluster.stores()) {
    const { record } = info;
    const { leaderWeight } = settingsOf(info);
    const sets = cluster.tree.ofStore(record.store.id);
    loads.set(record.store.id, {
      storeId: record.store.id,
      leaders: count(sets.leaders),
      regions: count(sets.peers),
      sizeBytes: cluster.tree.liveBytesOn(record.store.id),
      work: cluster.tree.workOn(record.store.id),
      leaderWeight,
      regionWeight: weightOf(info),
    });
  }
  for (const operator of controller.running()) {
    if (inside?.has(operator.regionId) !== false) {
      addInfluence(operator, cluster, loads);
    }
  }
  return [...loads.values()];
}

/** Counts only what the map does not show yet. A learner is in the map during its whole copy, long before its step is done. */
function addInfluence(operator: Operator, cluster: Cluster, loads: ReadonlyMap<StoreId, StoreLoad>): void {
  const info = cluster.tree.get(operator.regionId);
  const work = info === undefined ? { leader: 0, follower: 0 } : workOf(info);
  let leader = info?.leader?.storeId;
  for (const step of operator.steps.slice(operator.currentIndex)) {
    if (step.type === 'add-learner' || step.type === 'remove-peer') {
      const load = loads.get(step.storeId);
      const isShown = step.type === 'add-learner' && info?.region.peers.some(({ id }) => id === step.peerId) === true;
      if (load !== undefined && !isShown) {
        const sign = step.type === 'add-learner' ? 1 : -1;
        load.regions += sign;
        load.work += sign * work.follower;
        load.sizeBytes += sign * operator.sizeBytes;
      }
    } else if (step.type === 'transfer-leader') {
      const [from, to] = [leader === undefined ? undefined : loads.get(leader), loads.get(step.toStore)];
      if (from !== undefined) {
        from.leaders--;
        from.work -= work.leader - work.follower;
      }
      if (to !== undefined) {
        to.leaders++;
        to.work += work.leader - work.follower;
      }
      leader = step.toStore;
    }
  }
}
