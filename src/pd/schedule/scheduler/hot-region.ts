/** Spreads the work of hot regions. It moves leaders first, and replicas only if a store stays well above the mean. */
import type { StoreId } from '../../../base/ids.ts';
import type { RegionInfo } from '../../cluster/region-info.ts';
import type { Problem } from '../../cluster/statistics.ts';
import type { OperatorGroup } from '../operator/waiting-queue.ts';
import type { SchedulerContext } from './balance-leader.ts';
import { intakeBytes } from './balance-region.ts';
import { projectedLoads, type StoreLoad, workScore } from './load.ts';
import { type MoveKind, movedWork, Relief } from './relief.ts';

/** The busiest store may have nothing that can move, so this many are examined. */
const SOURCES_MAX = 8;
/** This many regions of each are examined. */
const CANDIDATES_MAX = 64;
/** A saturated store is reported when it has this many times the mean load. Its measured time ends at 100 %, which understates its load. */
const REPORTED_RATIO = 1.3;

type IsResting = (info: RegionInfo) => boolean;

/** Returns at most one move. `isResting` is true for a region that was moved a short time ago. */
export function scheduleHotRegion(context: SchedulerContext, isResting: IsResting): OperatorGroup | undefined {
  const { cluster, controller, window, nowMs } = context;
  const relief = new Relief(cluster, projectedLoads(cluster, controller), nowMs);
  // Reports are noisy after a split or a move, so a target is judged by its highest recent load, and a copy by the source's lowest.
  const targets = relief.stores.toReversed().map((load) => window.highest(load, workScore));
  let steadyTargets: readonly StoreLoad[] | undefined;
  for (const kind of ['lead', 'replica'] as const) {
    const sources = relief.stores
      .map((load) => (kind === 'lead' ? load : window.lowest(load, workScore)))
      .filter((load) => relief.needs(kind, load) && !context.keepsLeaders(load.storeId));
    const hasRoom = controller.hasRoomFor(kind === 'lead' ? 'leader' : 'region', 1);
    for (const source of hasRoom ? sources.slice(0, SOURCES_MAX) : []) {
      const open = relief.isSaturated(source)
        ? targets
        : (steadyTargets ??= targets.filter(({ storeId }) => !relief.expectsLoad(storeId)));
      for (const info of candidatesOn(context, relief, kind, source.storeId, isResting)) {
        const group = moveOff(context, relief, { info, kind, source }, open);
        if (group !== undefined) {
          return group;
        }
      }
    }
  }
  return undefined;
}

/** Returns the regions whose move would take the most work off the store. */
function candidatesOn(
  { cluster, controller, runs, nowMs }: SchedulerContext,
  relief: Relief,
  kind: MoveKind,
  store: StoreId,
  isResting: IsResting,
): RegionInfo[] {
  return [...cluster.tree.ofStore(store).working]
    .map((id) => cluster.tree.get(id) as RegionInfo)
    .filter((info) => relief.isHot(info) && (kind === 'replica' || info.leader?.storeId === store))
    .filter((info) => !isResting(info) && !runs.isMerging(info, nowMs) && !controller.runningOn(info.region.id))
    .map((info) => ({ info, work: movedWork(info, kind, store) }))
    .filter(({ work }) => work > 0)
    .sort((a, b) => b.work - a.work || a.info.region.id - b.info.region.id)
    .slice(0, CANDIDATES_MAX)
    .map(({ info }) => info);
}

function moveOff(
  context: SchedulerContext,
  relief: Relief,
  { info, kind, source }: { info: RegionInfo; kind: MoveKind; source: StoreLoad },
  targets: readonly StoreLoad[],
): OperatorGroup | undefined {
  const { controller, factory, moves, nowMs } = context;
  const from = source.storeId;
  const work = movedWork(info, kind, from);
  const hasRoom = (target: StoreLoad): boolean =>
    info.sizeBytes < intakeBytes(context, target) &&
    controller.isWithinLimit(target.storeId, 'add', info.sizeBytes) &&
    !moves.hasLeft('replica', info.region.id, target.storeId, nowMs);
  // Between two bursts, the store that they overload looks like the best target.
  const mayReturn = info.leader?.storeId !== from || relief.isSaturated(source);
  for (const target of targets) {
    const to = target.storeId;
    if (
      (mayReturn || !moves.hasLeft('lead', info.region.id, to, nowMs)) &&
      relief.fits(source, target, work) &&
      (kind === 'lead' || hasRoom(target)) &&
      relief.allows(info, kind, from, to)
    ) {
      const maker = { name: 'hot-region', kind: kind === 'lead' ? 'leader' : 'region', priority: 'low' } as const;
      const made =
        kind === 'lead'
          ? factory.transferLeader(info, to, maker)
          : factory.move(info, from, to, { ...maker, ...(info.leader?.storeId === from && { leader: to }) });
      if (made.type === 'ok' && made.value !== undefined) {
        return made.value;
      }
    }
  }
  return undefined;
}

/** Reports the saturated stores that have stayed far above the mean, which moves and splits have therefore not relieved. */
export function overloadWarnings({ cluster, controller, window, nowMs }: SchedulerContext): Problem[] {
  const relief = new Relief(cluster, projectedLoads(cluster, controller), nowMs);
  const ratioOf = (load: StoreLoad): number => relief.timeOf(load) / relief.meanFor('replica', load.storeId);
  return relief.stores
    .filter((load) => relief.isSaturated(load) && ratioOf(window.lowest(load, workScore)) > REPORTED_RATIO)
    .slice(0, SOURCES_MAX)
    .map((load) => ({
      code: 'StoreOverloaded',
      message: `store ${load.storeId} is saturated, and has ${ratioOf(load).toFixed(1)} times the mean load`,
      hint: 'find its hot regions with braid ctl region top, and see why they stay with braid ctl explain region ID',
      storeId: load.storeId,
    }));
}
