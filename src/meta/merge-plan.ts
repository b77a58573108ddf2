/**
 * Plans how consecutive regions become as few as possible. Two regions can merge only on the same stores, so a merge first copies
 * the source to the stores of the target. Each group of regions therefore has an anchor, and data moves only to the anchor's stores.
 * A region need not wait until a neighbor is there: it can be aligned with the anchor first, and merge later.
 *
 * A plan is not stored. Every copy makes the anchor's stores a still better choice, so a caller can plan again at any time.
 */
import { sumOf } from '../base/sum.ts';

export interface PlanRegion {
  readonly id: number;
  /** At most 1 for an empty region. */
  readonly bytes: number;
  readonly keys: number;
  /** The stores of its replicas. */
  readonly stores: readonly number[];
  /** Whether other regions may move to its stores: all of them are usable, and it has the replicas that it should have. */
  readonly canAnchor: boolean;
  /** The anchor is one of the regions with the highest value, even if another one needs fewer copies. The default is 0. */
  readonly safety?: number;
  /** Whether the boundary to the next region may be removed. */
  readonly joinsNext: boolean;
}

/** The largest region that a group may become. */
export interface MergeLimits {
  readonly bytes: number;
  readonly keys: number;
}

/** Consecutive regions that become one. */
export interface MergeGroup<R extends PlanRegion = PlanRegion> {
  readonly regions: readonly R[];
  /** The region on whose stores the result will be. Undefined if none can be the anchor; then no data moves. */
  readonly anchor: R | undefined;
  /** The sum over all new replicas. */
  readonly bytesToCopy: number;
}

export interface PlannedMerge<R extends PlanRegion = PlanRegion> {
  readonly source: R;
  readonly target: R;
}

export const isEmpty = (region: PlanRegion): boolean => region.bytes <= 1;

export const haveSameStores = (a: PlanRegion, b: PlanRegion): boolean =>
  a.stores.length === b.stores.length && a.stores.every((store) => b.stores.includes(store));

/** Returns the bytes that are copied to bring the source to the stores of the target. */
export const bytesToAlign = (source: PlanRegion, target: PlanRegion): number =>
  isEmpty(source) ? 0 : source.bytes * target.stores.filter((store) => !source.stores.includes(store)).length;

/**
 * Divides regions, given in key order, into the fewest groups. A region that stays as it is forms a group of one.
 * @param roomy lower limits that leave room to grow. A region above them still absorbs empty ones.
 */
export function planMerges<R extends PlanRegion>(
  regions: readonly R[],
  limits: MergeLimits,
  roomy: MergeLimits = limits,
): MergeGroup<R>[] {
  const runs: R[][] = [];
  let bytes = 0;
  let keys = 0;
  for (const region of regions) {
    const run = runs.at(-1);
    // A run of empty regions has one byte for each.
    const max = isEmpty(region) || bytes === run?.length ? limits : roomy;
    bytes += region.bytes;
    keys += region.keys;
    if (run?.at(-1)?.joinsNext === true && bytes <= max.bytes && keys <= max.keys) {
      run.push(region);
    } else {
      runs.push([region]);
      ({ bytes, keys } = region);
    }
  }
  return runs.map(planGroup);
}

/** Of the safest anchors, chooses the one whose stores lack the fewest bytes. Ties go to the larger region, then to the first. */
export function planGroup<R extends PlanRegion>(regions: readonly R[]): MergeGroup<R> {
  // An empty region weighs one byte, so that a group without data moves the fewest replicas.
  const weightOf = (region: R): number => Math.max(1, region.bytes);
  const total = sumOf(regions, weightOf);
  const lacking = new Map<number, number>();
  for (const region of regions) {
    for (const store of region.stores) {
      lacking.set(store, (lacking.get(store) ?? total) - weightOf(region));
    }
  }
  let best: { readonly region: R; readonly cost: number } | undefined;
  const candidates = regions.filter(({ canAnchor }) => canAnchor);
  const safest = candidates.reduce((max, { safety = 0 }) => Math.max(max, safety), 0);
  for (const region of candidates.filter(({ safety = 0 }) => safety === safest)) {
    const cost = sumOf(region.stores, (store) => lacking.get(store) ?? total);
    if (best === undefined || cost < best.cost || (cost === best.cost && region.bytes > best.region.bytes)) {
      best = { region, cost };
    }
  }
  const anchor = best?.region;
  const bytesToCopy = anchor === undefined ? 0 : sumOf(regions, (region) => bytesToAlign(region, anchor));
  return { regions, anchor, bytesToCopy };
}

/** Whether a merge of two neighbors in the group copies data only to the anchor's stores, and moves nothing away from them. */
export function followsPlan({ anchor }: MergeGroup, { source, target }: PlannedMerge): boolean {
  if (haveSameStores(source, target)) {
    return true;
  }
  if (anchor === undefined || haveSameStores(source, anchor)) {
    return false;
  }
  // Empty regions merge wherever they are, so that all stores share the work.
  return haveSameStores(target, anchor) || (isEmpty(source) && target.canAnchor);
}

/**
 * Returns merges of the group that can run simultaneously: no region is in two of them. Plan again when some have finished.
 * @param canStart excludes merges, such as those of a region that has an operator
 */
export function nextMerges<R extends PlanRegion>(
  group: MergeGroup<R>,
  canStart: (merge: PlannedMerge<R>) => boolean = () => true,
): PlannedMerge<R>[] {
  const merges: PlannedMerge<R>[] = [];
  let left: R | undefined;
  for (const right of group.regions) {
    const merge = left && directionsOf(left, right).find((each) => followsPlan(group, each) && canStart(each));
    if (merge !== undefined) {
      merges.push(merge);
    }
    left = merge === undefined ? right : undefined;
  }
  return merges;
}

/** Whether the region has data that must move to the anchor's stores. */
export const needsAlignment = ({ anchor }: MergeGroup, region: PlanRegion): boolean =>
  anchor !== undefined && !isEmpty(region) && !haveSameStores(region, anchor);

/** Returns the regions that need an alignment. The first `count` are far apart, so that each has many neighbors to absorb. */
export function nextAlignments<R extends PlanRegion>(group: MergeGroup<R>, count: number): R[] {
  const regions = group.regions.filter((region) => needsAlignment(group, region));
  const stride = Math.ceil(regions.length / count);
  const isFirst = (i: number): boolean => i % stride === Math.floor(stride / 2);
  return [...regions.filter((_, i) => isFirst(i)), ...regions.filter((_, i) => !isFirst(i))];
}

/** The smaller region is the preferred source, because a source pauses its requests during the merge. */
function directionsOf<R extends PlanRegion>(left: R, right: R): PlannedMerge<R>[] {
  const [smaller, larger] = right.bytes < left.bytes ? [right, left] : [left, right];
  return [
    { source: smaller, target: larger },
    { source: larger, target: smaller },
  ];
}
