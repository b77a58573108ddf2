/**
 * Moves leaders away from stores that administrators have set to lead nothing, that are paused, or that are impaired. Regions
 * with down or pending peers are not spared: their leader goes to a voter that is neither.
 */
import type { StoreId } from '../../../base/ids.ts';
import { LeaderRank } from '../../../meta/store-health.ts';
import { leaderRank } from '../../cluster/health-orders.ts';
import { type RegionInfo, isDown, isPending } from '../../cluster/region-info.ts';
import { type StoreInfo, isPaused, settingsOf } from '../../cluster/store-info.ts';
import { checkLeaderTarget } from '../filter/store-filter.ts';
import type { Maker } from '../operator/create.ts';
import type { OperatorGroup } from '../operator/waiting-queue.ts';
import type { SchedulerContext } from './balance-leader.ts';
import { projectedLoads } from './load.ts';

/** Transfers from resting stores in one round; somebody waits for them, and each takes a moment only. */
const URGENT_MAX = 64;

/** Transfers of one round; empty when nothing leads where nothing may. */
export function scheduleLeaderEviction(context: SchedulerContext): OperatorGroup[] {
  const { cluster } = context;
  const evicted = cluster.stores().filter((info) => settingsOf(info).leadersEvicted && !isPaused(info));
  return transfersFrom(context, evicted, cluster.schedulers.value('evict-leader', 'batch'), false);
}

/** Transfers away from slow and flapping stores. They go only to healthier stores, and only where rules and Partitions allow it. */
export function leaveImpairedStores(context: SchedulerContext): OperatorGroup[] {
  const { cluster } = context;
  const isEvicted = (store: StoreId): boolean => cluster.health.get(store)?.isEvicted === true;
  const impaired = cluster.stores().filter((info) => isEvicted(info.record.store.id) && !isPaused(info));
  const mayMove = (region: RegionInfo, from: StoreId, to: StoreId): boolean =>
    !isEvicted(to) && cluster.health.get(to)?.rank !== LeaderRank.unfit && !cluster.claims.protects(region, from);
  return transfersFrom(context, impaired, URGENT_MAX, false, mayMove);
}

/** Transfers away from stores that are about to be restarted: whatever schedulers may do, and whatever rules prefer. */
export const leavePausedStores = (context: SchedulerContext): OperatorGroup[] =>
  transfersFrom(context, context.cluster.stores().filter(isPaused), URGENT_MAX, true);

/** @param transfersMax of all stores together */
function transfersFrom(
  context: SchedulerContext,
  stores: readonly StoreInfo[],
  transfersMax: number,
  isUrgent: boolean,
  mayMove: (region: RegionInfo, from: StoreId, to: StoreId) => boolean = () => true,
): OperatorGroup[] {
  const { cluster, controller, factory } = context;
  const maker: Maker = { name: 'evict-leader', kind: 'leader', priority: 'high' };
  const groups: OperatorGroup[] = [];
  if (stores.length === 0) {
    return groups;
  }
  // As they will be: otherwise all leaders of a round would go to one store, and half of them on from there.
  const leaders = new Map(projectedLoads(cluster, controller).map((load) => [load.storeId, load.leaders]));
  for (const info of stores) {
    for (const id of cluster.tree.ofStore(info.record.store.id).leaders) {
      if (groups.length >= transfersMax) {
        return groups;
      }
      const region = cluster.tree.get(id);
      if (region === undefined || region.merging || cluster.claims.pausedReason(region) !== undefined) {
        continue;
      }
      const to = successor(context, region, leaders);
      if (to === undefined || !mayMove(region, info.record.store.id, to)) {
        continue;
      }
      if (controller.runningOn(id) === undefined) {
        const made = factory.transferLeader(region, to, maker, isUrgent);
        if (made.type === 'ok' && made.value !== undefined) {
          groups.push(made.value);
          leaders.set(to, (leaders.get(to) ?? 0) + 1);
        }
      } else if (isUrgent || cluster.rulesLetLead(region, to)) {
        controller.transferDuringCopy(region, to);
      }
    }
  }
  return groups;
}

/** The store that leads fewest regions among those whose voter could lead this one at once. */
function successor(
  { cluster, controller, nowMs }: SchedulerContext,
  region: RegionInfo,
  leaders: ReadonlyMap<StoreId, number>,
): StoreId | undefined {
  // An operator fails if it has to remove the leader's replica, so that store comes last within its rank.
  const steps = controller.runningOn(region.region.id)?.steps ?? [];
  const isLeaving = (store: StoreId): boolean =>
    steps.some((one) => one.type === 'remove-peer' && one.storeId === store);
  const rank = (store: StoreId): number =>
    2 * leaderRank(cluster, cluster.rulesOf(region), store) + Number(isLeaving(store));
  return region.region.peers
    .filter(
      (peer) =>
        peer.role === 'voter' &&
        peer.id !== region.leader?.id &&
        !isDown(region, peer) &&
        !isPending(region, peer) &&
        checkLeaderTarget(cluster, peer.storeId, nowMs) === undefined,
    )
    .map((peer) => peer.storeId)
    .sort((a, b) => rank(a) - rank(b) || (leaders.get(a) ?? 0) - (leaders.get(b) ?? 0) || a - b)[0];
}
