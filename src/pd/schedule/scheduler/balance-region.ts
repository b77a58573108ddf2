/** Moves replicas off stores that are low on space, and from stores above their share of the data to those below. Isolation never suffers. */
import type { StoreId } from '../../../base/ids.ts';
import { formatBytes, GIB } from '../../../base/units.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { peerOn, type RegionInfo } from '../../cluster/region-info.ts';
import { type StoreInfo, isPaused, spareBytes } from '../../cluster/store-info.ts';
import { moveObstacle } from '../filter/move-obstacle.ts';
import { checkPeerTarget, checkRoom, checkStable } from '../filter/store-filter.ts';
import type { LimitDirection } from '../operator/store-limit.ts';
import type { OperatorGroup } from '../operator/waiting-queue.ts';
import type { SchedulerContext } from './balance-leader.ts';
import { REPLICA_COST_BYTES, type StoreLoad, projectedLoads, regionScore } from './load.ts';
import { Relief } from './relief.ts';

/** Regions looked at per pair of stores. */
const CANDIDATES_MAX = 64;
/** Balancing fills a store only up to this margin below the low-space ratio, so that the data does not have to leave again. */
const MARGIN_SHARE = 0.05;
const MARGIN_BYTES_MAX: number = 4 * GIB;

const bySize = (a: StoreLoad, b: StoreLoad): number => regionScore(a) - regionScore(b) || a.storeId - b.storeId;

const usableLoads = ({ cluster, controller, nowMs }: SchedulerContext): StoreLoad[] =>
  projectedLoads(cluster, controller).filter(
    ({ storeId }) => cluster.isUsable(storeId, nowMs) && !isPaused(cluster.store(storeId)),
  );

/** Says whether a region may move from the fullest of its stores to the emptiest other one. */
export function explainRegionBalance(context: SchedulerContext, info: RegionInfo): string {
  const { cluster, nowMs } = context;
  const loads = usableLoads(context).sort(bySize);
  const source = loads.findLast(({ storeId }) => peerOn(info, storeId) !== undefined);
  const target = loads.find(({ storeId }) => peerOn(info, storeId) === undefined);
  if (source === undefined || target === undefined) {
    return 'there is no usable store that a replica could move to';
  }
  const [from, to] = [source.storeId, target.storeId];
  const isFull = mustShed(context, source);
  const tolerance = toleranceBytes(cluster, loads);
  const reason =
    !isFull && regionScore(source) - regionScore(target) <= tolerance
      ? `stays, because the first score exceeds the second by no more than the tolerance of ${formatBytes(tolerance)}`
      : !isFull && info.sizeBytes > equalizingBytes(source, target)
        ? 'is so large that its move would only reverse the difference'
        : info.sizeBytes > intakeBytes(context, target)
          ? `cannot go there now: see "braid ctl explain store ${to}"`
          : stayReason(context, info, from, to, isFull ? undefined : new Relief(cluster, loads, nowMs));
  const scores = `store ${from} has the score ${formatBytes(regionScore(source))}, and store ${to} ${formatBytes(regionScore(target))}`;
  return `${scores}; the region ${reason ?? 'may move there when the difference has lasted and the limits allow it'}`;
}

/** At most one move; undefined when data is spread well enough, is being moved to and fro, or nothing fits. */
export function scheduleRegionBalance(context: SchedulerContext): OperatorGroup | undefined {
  const { cluster, controller } = context;
  if (!controller.hasRoomFor('region', 1)) {
    return undefined;
  }
  const loads = usableLoads(context);
  const { sources, targets } = context.window.sides(loads, regionScore);
  const budgets = new Map(loads.map((load) => [load.storeId, intakeBytes(context, load)]));
  const move = (
    source: StoreLoad,
    { storeId }: StoreLoad,
    bytesMax: number,
    relief?: Relief,
  ): OperatorGroup | undefined =>
    moveOneReplica(context, source.storeId, storeId, Math.min(bytesMax, budgets.get(storeId) ?? 0), relief);
  // The fullest store goes first, so that one store does not use up the space that all of them need.
  for (const source of loads.filter((load) => mustShed(context, load)).sort((a, b) => bySize(b, a))) {
    for (const target of targets) {
      const group = move(source, target, Infinity);
      if (group !== undefined) {
        return group;
      }
    }
  }
  const tolerance = toleranceBytes(cluster, loads);
  const relief = new Relief(cluster, loads, context.nowMs);
  const readyTargets = withinLimit(context, targets, 'add');
  for (const source of withinLimit(context, sources, 'remove')) {
    const limit = regionScore(source) - tolerance;
    for (const target of readyTargets.filter((load) => regionScore(load) < limit)) {
      const group = move(source, target, equalizingBytes(source, target), relief);
      if (group !== undefined) {
        return group;
      }
    }
  }
  return undefined;
}

/**
 * A store that has reached its limit of moves must not hold up the others. Only stores on its side of the average take its place,
 * because any other would have to undo the move.
 */
function withinLimit(
  { cluster, controller }: SchedulerContext,
  loads: readonly StoreLoad[],
  direction: LimitDirection,
): readonly StoreLoad[] {
  const sizeBytes = usualSizeBytes(cluster, loads) - REPLICA_COST_BYTES;
  const ready = loads.filter(({ storeId }) => controller.isWithinLimit(storeId, direction, sizeBytes));
  if (ready.length === loads.length) {
    return loads;
  }
  const weights = loads.reduce((sum, load) => sum + load.regionWeight, 0);
  const average = loads.reduce((sum, load) => sum + regionScore(load) * load.regionWeight, 0) / weights;
  return ready.filter((load) => (direction === 'add' ? regionScore(load) < average : regionScore(load) > average));
}

/** A few huge regions would raise the plain average so much that the others are no longer balanced. */
function usualSizeBytes(cluster: Cluster, loads: readonly StoreLoad[]): number {
  const regions = loads.reduce((sum, load) => sum + load.regions, 0);
  const size = loads.reduce((sum, load) => sum + load.sizeBytes, 0);
  return regions === 0 ? 0 : Math.min(size / regions, cluster.regionMax.bytes) + REPLICA_COST_BYTES;
}

const toleranceBytes = (cluster: Cluster, loads: readonly StoreLoad[]): number =>
  usualSizeBytes(cluster, loads) * cluster.config.regionToleranceRatio;

/** A larger region would leave the source emptier than the target, and the next round would move something back. */
const equalizingBytes = (source: StoreLoad, target: StoreLoad): number =>
  (regionScore(source) - regionScore(target)) / (1 / source.regionWeight + 1 / target.regionWeight) -
  REPLICA_COST_BYTES;

/** Free space follows a move with a delay, so replicas that are leaving or have just left count as freed. */
function mustShed({ cluster, window }: SchedulerContext, load: StoreLoad): boolean {
  const before = Math.max(window.highest(load, regionScore).sizeBytes, cluster.tree.liveBytesOn(load.storeId));
  const info = cluster.store(load.storeId) as StoreInfo;
  return spareBytes(info, cluster.config) + Math.max(info.stats?.reclaimableBytes ?? 0, before - load.sizeBytes) < 0;
}

/** Returns how much balancing may add to a store according to its last heartbeat. */
export const balancingSpaceBytes = (cluster: Cluster, info: StoreInfo): number =>
  spareBytes(info, cluster.config) - Math.min(MARGIN_SHARE * (info.stats?.capacityBytes ?? 0), MARGIN_BYTES_MAX);

/** Returns how much a store can take now. Replicas that are arriving or have just arrived may be missing from its heartbeat. */
export function intakeBytes({ cluster, window, nowMs }: SchedulerContext, load: StoreLoad): number {
  const { storeId } = load;
  if (
    (checkPeerTarget(cluster, storeId, nowMs) ?? checkRoom(cluster, storeId) ?? checkStable(cluster, storeId)) !==
    undefined
  ) {
    return 0;
  }
  const before = Math.min(window.lowest(load, regionScore).sizeBytes, cluster.tree.liveBytesOn(storeId));
  const missingBytes = Math.max(cluster.incomingBytes.of(storeId), load.sizeBytes - before);
  return balancingSpaceBytes(cluster, cluster.store(storeId) as StoreInfo) - missingBytes;
}

/** Returns the predicate of a sentence about the region. */
function stayReason(
  context: SchedulerContext,
  info: RegionInfo,
  from: StoreId,
  to: StoreId,
  relief: Relief | undefined,
): string | undefined {
  const { cluster, runs, moves, nowMs } = context;
  const { id } = info.region;
  if (runs.isMerging(info, nowMs) || moves.hasLeft('replica', id, to, nowMs)) {
    return 'is about to merge, or has recently left that store';
  }
  return relief !== undefined && (relief.isPlacedForLoad(info, moves) || relief.isUpsetBy(info, 'replica', from, to))
    ? 'stays, because its move would make the load uneven'
    : moveObstacle(cluster, info, from, to, nowMs);
}

/** @param relief it is omitted if space matters more than load */
function moveOneReplica(
  context: SchedulerContext,
  from: StoreId,
  to: StoreId,
  sizeBytesMax: number,
  relief: Relief | undefined,
): OperatorGroup | undefined {
  const { cluster, controller, factory, cursors } = context;
  if (sizeBytesMax <= 0) {
    return undefined;
  }
  const present = cluster.tree.ofStore(to).peers;
  let seen = 0;
  for (const id of cursors.resume(`balance-region ${from} ${to}`, cluster.tree.ofStore(from).peers)) {
    const info = present.has(id) ? undefined : cluster.tree.get(id);
    if (info === undefined || controller.runningOn(id) !== undefined) {
      continue;
    }
    if (++seen > CANDIDATES_MAX) {
      return undefined;
    }
    if (info.sizeBytes > sizeBytesMax || stayReason(context, info, from, to, relief) !== undefined) {
      continue;
    }
    // The work of a hot leader must go where it was expected to.
    const leader = relief?.isHot(info) === true && info.leader?.storeId === from ? to : undefined;
    const made = factory.move(info, from, to, { name: 'balance-region', kind: 'region', priority: 'low', leader });
    if (made.type === 'ok' && made.value !== undefined) {
      return made.value;
    }
  }
  return undefined;
}
