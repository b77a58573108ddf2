/**
 * Spreads traffic: moves the lead of a busy region from the store whose leaders carry most bytes to the one that
 * carries least, if that makes the busiest store less busy. The simple form of tikv/pd's hot-region scheduler: leaders
 * only, one dimension (bytes read and written per second, as leaders report them).
 */
import { type RegionInfo, isHealthy, isPending, peerOn, trafficOf } from '../../cluster/region-info.ts';
import { checkOptionalLeaderTarget } from '../filter/store-filter.ts';
import type { OperatorGroup } from '../operator/waiting-queue.ts';
import type { SchedulerContext } from './balance-leader.ts';

/** At most one transfer. `isResting` answers for regions that were moved a short time ago. */
export function scheduleHotRegion(
  context: SchedulerContext,
  isResting: (info: RegionInfo) => boolean,
): OperatorGroup | undefined {
  const { cluster, controller, factory, nowMs } = context;
  const minBytesPerSecond = cluster.schedulers.value('hot-region', 'min-rate');
  const ratioMin = cluster.schedulers.value('hot-region', 'ratio');
  if (!controller.hasRoomFor('leader', 1)) {
    return undefined;
  }
  const loads = cluster
    .stores()
    .filter(({ record }) => cluster.isUsable(record.store.id, nowMs))
    .map(({ record }) => ({ id: record.store.id, traffic: cluster.tree.workOn(record.store.id) }))
    .sort((a, b) => b.traffic - a.traffic || a.id - b.id);
  // The busiest store may have nothing that can move, so the others are examined too.
  const hot = loads
    .filter(({ id, traffic }) => traffic >= minBytesPerSecond && !context.keepsLeaders(id))
    .flatMap((source) =>
      [...cluster.tree.ofStore(source.id).leaders]
        .map((id) => cluster.tree.get(id))
        .filter((info): info is RegionInfo => info !== undefined && trafficOf(info) >= minBytesPerSecond)
        .sort((a, b) => trafficOf(b) - trafficOf(a) || a.region.id - b.region.id)
        .map((info) => ({ source, info })),
    );
  for (const { source, info } of hot) {
    if (!isHealthy(info) || info.merging || isResting(info) || controller.runningOn(info.region.id) !== undefined) {
      continue;
    }
    if (cluster.claims.pinnedReason(info) !== undefined || cluster.claims.pausedReason(info) !== undefined) {
      continue;
    }
    for (const target of [...loads].reverse()) {
      const peer = peerOn(info, target.id);
      if (source.traffic < (target.traffic + trafficOf(info)) * ratioMin) {
        break;
      }
      if (
        peer?.role !== 'voter' ||
        isPending(info, peer) ||
        !cluster.rulesWantLeadOn(info, target.id) ||
        checkOptionalLeaderTarget(cluster, target.id, nowMs) !== undefined
      ) {
        continue;
      }
      const made = factory.transferLeader(info, target.id, { name: 'hot-region', kind: 'leader', priority: 'low' });
      if (made.type === 'ok' && made.value !== undefined) {
        return made.value;
      }
    }
  }
  return undefined;
}
