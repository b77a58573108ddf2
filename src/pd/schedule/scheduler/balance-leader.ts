/** Moves leaders from the store that leads most regions to the ones that lead fewest. */
import type { StoreId } from '../../../base/ids.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { isHealthy, isPending, peerOn } from '../../cluster/region-info.ts';
import type { MergeRuns } from '../checker/merge-runs.ts';
import { checkOptionalLeaderTarget } from '../filter/store-filter.ts';
import type { OperatorController } from '../operator/controller.ts';
import type { OperatorFactory } from '../operator/create.ts';
import type { OperatorGroup } from '../operator/waiting-queue.ts';
import { type StoreLoad, leaderScore, projectedLoads } from './load.ts';
import type { LoadWindow } from './load-window.ts';
import type { RecentMoves } from './recent-moves.ts';
import { Relief } from './relief.ts';
import type { SearchCursors } from './search-cursors.ts';

export interface SchedulerContext {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly factory: OperatorFactory;
  readonly nowMs: number;
  /** Whether a store is to keep what it leads, because leaders were granted to it. */
  readonly keepsLeaders: (store: StoreId) => boolean;
  /** What stores had during the last while. */
  readonly window: LoadWindow;
  readonly moves: RecentMoves;
  readonly cursors: SearchCursors;
  readonly runs: MergeRuns;
}

/** Regions looked at per pair of stores. */
const CANDIDATES_MAX = 64;

/** At most one transfer; undefined when leaders are spread well enough, are being moved to and fro, or nothing fits. */
export function scheduleLeaderBalance(context: SchedulerContext): OperatorGroup | undefined {
  if (!context.controller.hasRoomFor('leader', 1)) {
    return undefined;
  }
  const loads = projectedLoads(context.cluster, context.controller).filter((load) =>
    context.cluster.isUsable(load.storeId, context.nowMs),
  );
  const { sources, targets } = context.window.sides(loads, leaderScore);
  const relief = new Relief(context.cluster, loads, context.nowMs);
  for (const source of sources) {
    if (context.keepsLeaders(source.storeId)) {
      continue;
    }
    for (const target of targets) {
      if (!isWorthIt(source, target, context.cluster.config.leaderTolerance)) {
        continue;
      }
      // A new store that leads all of its few replicas would be searched for in vain, once for every other store.
      const group =
        target.regions > target.leaders ? moveOneLeader(context, relief, source.storeId, target.storeId) : undefined;
      if (group !== undefined) {
        return group;
      }
    }
  }
  return undefined;
}

/** After the move the source must still lead more than the target, or the next round would move it back. */
const isWorthIt = (source: StoreLoad, target: StoreLoad, tolerance: number): boolean =>
  (source.leaders - tolerance) / source.leaderWeight > (target.leaders + tolerance) / target.leaderWeight;

function moveOneLeader(
  context: SchedulerContext,
  relief: Relief,
  from: StoreId,
  to: StoreId,
): OperatorGroup | undefined {
  const { cluster, controller, factory } = context;
  if (checkOptionalLeaderTarget(cluster, to, context.nowMs) !== undefined) {
    return undefined;
  }
  const candidates = cluster.tree.ofStore(to).peers;
  let seen = 0;
  for (const id of context.cursors.resume(`balance-leader ${from} ${to}`, cluster.tree.ofStore(from).leaders)) {
    if (++seen > CANDIDATES_MAX) {
      return undefined;
    }
    const info = candidates.has(id) ? cluster.tree.get(id) : undefined;
    if (info === undefined || !isHealthy(info) || info.merging || controller.runningOn(id) !== undefined) {
      continue;
    }
    if (
      cluster.claims.pinnedReason(info) !== undefined ||
      cluster.claims.pausedReason(info) !== undefined ||
      context.runs.isMerging(info, context.nowMs) ||
      context.moves.hasLeft('lead', id, to, context.nowMs) ||
      relief.isPlacedForLoad(info, context.moves) ||
      relief.isUpsetBy(info, 'lead', from, to) ||
      !cluster.rulesWantLeadOn(info, to)
    ) {
      continue;
    }
    const peer = peerOn(info, to);
    if (peer?.role !== 'voter' || isPending(info, peer)) {
      continue;
    }
    const made = factory.transferLeader(info, to, { name: 'balance-leader', kind: 'leader', priority: 'low' });
    if (made.type === 'ok' && made.value !== undefined) {
      return made.value;
    }
  }
  return undefined;
}
