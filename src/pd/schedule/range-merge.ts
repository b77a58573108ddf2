/**
 * Plans the merge of a key range that an administrator has requested. PD keeps no state of it: each request plans from the regions
 * as they are, so the client only repeats its request, also after an interruption or under a new PD leader.
 */
import { type RegionId, regionId } from '../../base/ids.ts';
import { compareEnds, type KeyRange } from '../../base/key-range.ts';
import { formatBytes, formatNumberOf } from '../../base/units.ts';
import { type MergeGroup, type MergeLimits, nextMerges, planMerges, type PlanRegion } from '../../meta/merge-plan.ts';
import { type RegionInfo, toPlanRegion } from '../cluster/region-info.ts';
import { canReceive, firstRefusal, type MergeCheckContext, mergeChecks, keptApart } from './checker/merge-checks.ts';
import { unsplitLimits } from './checker/merge-usage.ts';
import { type Refusal, refuse } from './verdict.ts';

/** One request plans this many regions, which bounds the time for which it blocks the event loop. */
const PAGE_REGIONS = 4_096;

interface Member extends PlanRegion {
  readonly info: RegionInfo;
  /** Why the boundary to the next region must stay. */
  readonly barrier: Refusal | undefined;
}

export interface RangePlan {
  readonly groups: readonly MergeGroup<Member>[];
  /** The boundaries that stay, with their reasons. */
  readonly kept: readonly { readonly key: Uint8Array; readonly reason: Refusal }[];
  /** Where the next page starts. Its first region is the last one of this page. */
  readonly nextStart: Uint8Array | undefined;
}

/** Plans to remove the boundaries inside the range, so the first and the last region may reach beyond it. */
export function planRange(context: MergeCheckContext, range: KeyRange): RangePlan {
  const { cluster } = context;
  const infos = [...cluster.tree.scan(range, PAGE_REGIONS)];
  const members = infos.map((info, i): Member => {
    const next = infos[i + 1];
    const barrier = next && keptApart(context, info, next);
    return { ...toPlanRegion(info, canReceive(context, info)), joinsNext: barrier === undefined, info, barrier };
  });
  const stores = [...new Set(infos.flatMap(({ region }) => region.peers.map(({ storeId }) => storeId)))];
  const limitsAfter = (merges: number): MergeLimits => {
    const { bytes, keys } = unsplitLimits(cluster, stores, merges);
    return { bytes: Math.min(bytes, cluster.config.mergedSizeMaxBytes), keys };
  };
  // A store with few regions may split at a smaller size.
  const limits = limitsAfter(members.length - planMerges(members, limitsAfter(0)).length);
  const groups = planMerges(members, limits);
  const tooLarge = refuse(
    'WouldSplitAgain',
    `a region would exceed ${formatBytes(limits.bytes)} or ${formatNumberOf(limits.keys, 'key')}`,
    'nothing to do: the regions are large enough',
  );
  const kept = groups
    .slice(0, -1)
    .flatMap(({ regions }) => regions.slice(-1))
    .map(({ info, barrier }) => ({ key: info.region.range.end, reason: barrier ?? tooLarge }));
  const last = infos[PAGE_REGIONS - 1]?.region.range;
  return { groups, kept, nextStart: last && compareEnds(last.end, range.end) < 0 ? last.start : undefined };
}

export interface RangeRound {
  /** The merges that can start now. */
  readonly merges: readonly (readonly [source: RegionId, target: RegionId])[];
  /** Why some other merge of the plan cannot start. */
  readonly obstacle: Refusal | undefined;
}

/** Chooses the next merges, within the limit of each store. */
export function nextRound(context: MergeCheckContext, { groups }: RangePlan): RangeRound {
  const { cluster } = context;
  const counts = new Map<number, number>();
  let obstacle: Refusal | undefined;
  const merges = groups.flatMap((group) => {
    // The group is only a guess while the size of a region is unknown.
    const unreported = group.regions.find(({ info }) => info.reportedAtMs === undefined);
    if (unreported !== undefined) {
      obstacle ??= refuse('NoLeader', `region ${unreported.id} has no known leader`, 'check its stores');
      return [];
    }
    const unmeasured = group.regions.find(({ bytes }) => bytes === 0);
    if (unmeasured !== undefined) {
      obstacle ??= refuse(
        'TooLarge',
        `region ${unmeasured.id} has an unknown size`,
        'wait until its leader has measured it',
      );
      return [];
    }
    return nextMerges(group, ({ source, target }) => {
      const stores = [...new Set([...source.stores, ...target.stores])];
      if (stores.some((store) => (counts.get(store) ?? 0) >= cluster.config.storeMergeLimit)) {
        return false;
      }
      const refusal =
        repairOf(context, source) ??
        repairOf(context, target) ??
        firstRefusal(mergeChecks(context, regionId(source.id), regionId(target.id), false));
      obstacle ??= refusal;
      if (refusal === undefined) {
        stores.forEach((store) => counts.set(store, (counts.get(store) ?? 0) + 1));
      }
      return refusal === undefined;
    });
  });
  return { merges: merges.map(({ source, target }) => [regionId(source.id), regionId(target.id)]), obstacle };
}

/** A single requested merge replaces a repair, but thousands of them must not. */
function repairOf({ controller }: MergeCheckContext, { info }: Member): Refusal | undefined {
  return controller.runningOn(info.region.id)?.kinds.includes('replica') === true
    ? refuse('OperatorExists', `region ${info.region.id} is being repaired`, 'wait until the repair has finished')
    : undefined;
}
