/**
 * Finds the runs of small regions that automatic merges combine, and the stores on which each run ends up. The patrol visits one
 * region at a time, so the plan of a run is kept while its merges make progress.
 */
import { type RegionId, regionId } from '../../../base/ids.ts';
import { MIB } from '../../../base/units.ts';
import { type MergeGroup, planGroup } from '../../../meta/merge-plan.ts';
import { type PlannedRegion, type RegionInfo, toPlanRegion } from '../../cluster/region-info.ts';
import { isUp } from '../../cluster/store-info.ts';
import { safetyOf } from '../filter/relocation.ts';
import { type Refusal, refuse } from '../verdict.ts';
import { type MergeCheckContext, canAnchor, checkMove, checkPeaks, isSmall, mayJoin } from './merge-checks.ts';
import { type Usage, addUsage, isQuiet, leavesRoom, usageOf } from './merge-usage.ts';

/** A run is planned again if none of its merges has been running for this long. */
const PLAN_MS = 10_000;
/** An aligned region may wait this long for its merge, because the patrol of a large cluster takes minutes to return. */
const ALIGNED_MS = 600_000;
/** This bounds the time for which planning blocks the event loop. */
const RUN_REGIONS_MAX = 4_096;
const MEMBERS_PER_CALL = 4;
/** Larger sources wait for `merge-rate`. Smaller ones are what deletes leave behind, and cost little. */
const PACED_BYTES = 16 * MIB;

interface Run {
  readonly group: MergeGroup<PlannedRegion>;
  untilMs: number;
  hasStarted: boolean;
  /** The position at which `nextMembers` continues. */
  cursor: number;
}

export class MergeRuns {
  readonly #runs = new Map<RegionId, Run>();
  /** A merge changes the version, which ends the protection of an aligned region. */
  readonly #aligned = new Map<RegionId, { readonly version: number; readonly untilMs: number }>();
  #sweepAtMs = 0;
  #pacedUntilMs = 0;

  /** Returns the group of a region. A large region is never moved for a merge, so it is its own anchor. */
  groupOf(context: MergeCheckContext, info: RegionInfo): MergeGroup<PlannedRegion> {
    return isSmall(context, info)
      ? (this.#runOf(info, context.nowMs)?.group ?? this.#plan(context, info))
      : planGroup([toPlanRegion(info, true)]);
  }

  noteMerge(source: RegionId, nowMs: number): void {
    const run = this.#runs.get(source);
    if (run !== undefined && nowMs < run.untilMs) {
      run.untilMs = nowMs + PLAN_MS;
      run.hasStarted = true;
    }
  }

  /** Call this when the checker has started to merge or to align a source. */
  pace({ cluster, nowMs }: MergeCheckContext, sizeBytes: number): void {
    if (sizeBytes > PACED_BYTES) {
      const stores = cluster.stores().filter(isUp).length;
      this.#pacedUntilMs = nowMs + (1_000 * sizeBytes) / (cluster.config.mergeRateBytes * Math.max(1, stores));
    }
  }

  paceRefusal({ sizeBytes }: RegionInfo, nowMs: number): Refusal | undefined {
    return sizeBytes > PACED_BYTES && nowMs < this.#pacedUntilMs
      ? refuse('MergeLimit', 'large regions merge at a limited rate', 'wait, or raise the setting merge-rate')
      : undefined;
  }

  /** Returns a few members of the region's run, other ones at each call. Some of them may have merged. */
  nextMembers(id: RegionId): RegionId[] {
    const run = this.#runs.get(id);
    if (run === undefined) {
      return [];
    }
    const { regions } = run.group;
    const members = regions.slice(run.cursor, run.cursor + MEMBERS_PER_CALL);
    run.cursor = (run.cursor + members.length) % regions.length;
    return members.map((member) => regionId(member.id));
  }

  noteAlignment({ region }: RegionInfo, nowMs: number): void {
    this.#aligned.set(region.id, { version: region.epoch.version, untilMs: nowMs + ALIGNED_MS });
  }

  /** Takes over a group of a requested merge, so that the checker and the balancers do not work against it. */
  adopt(group: MergeGroup<PlannedRegion>, nowMs: number): void {
    const run: Run = { group, untilMs: nowMs + PLAN_MS, hasStarted: true, cursor: 0 };
    group.regions.forEach(({ id }) => this.#runs.set(regionId(id), run));
  }

  /** Whether the region's run is being merged. Balancing it now would copy its data twice. */
  isMerging(info: RegionInfo, nowMs: number): boolean {
    const aligned = this.#aligned.get(info.region.id);
    return (
      (aligned?.version === info.region.epoch.version && nowMs < aligned.untilMs) ||
      this.#runOf(info, nowMs)?.hasStarted === true
    );
  }

  dropExpired(nowMs: number): void {
    if (nowMs < this.#sweepAtMs) {
      return;
    }
    this.#sweepAtMs = nowMs + PLAN_MS;
    for (const entries of [this.#runs, this.#aligned]) {
      for (const [id, { untilMs }] of entries) {
        if (untilMs <= nowMs) {
          entries.delete(id);
        }
      }
    }
  }

  #runOf({ region }: RegionInfo, nowMs: number): Run | undefined {
    const run = this.#runs.get(region.id);
    return run !== undefined && nowMs < run.untilMs ? run : undefined;
  }

  #plan(context: MergeCheckContext, start: RegionInfo): MergeGroup<PlannedRegion> {
    const { cluster, nowMs } = context;
    const members = [start];
    const largeNeighbors: RegionInfo[] = [];
    let total: Usage = usageOf(start, nowMs);
    const fits = (info: RegionInfo): boolean => {
      const usage = usageOf(info, nowMs);
      const sum = addUsage(total, usage);
      const hasPeak = (end?: RegionInfo): boolean =>
        checkPeaks(context, end as RegionInfo, info, sum.bytes) !== undefined;
      return (
        leavesRoom(cluster, total, usage) && isQuiet(cluster.config, sum) && ![members[0], members.at(-1)].some(hasPeak)
      );
    };
    for (const side of ['previous', 'next'] as const) {
      for (let last = start; members.length < RUN_REGIONS_MAX;) {
        const info = cluster.tree.neighbours(last)[side];
        if (info === undefined || !mayJoin(context, last, info) || !fits(info)) {
          break;
        }
        if (!isSmall(context, info)) {
          largeNeighbors.push(info);
          break;
        }
        if (this.#runOf(info, nowMs) !== undefined) {
          break;
        }
        members[side === 'next' ? 'push' : 'unshift'](info);
        total = addUsage(total, usageOf(info, nowMs));
        last = info;
      }
    }
    const groups = planRun(context, members, largeNeighbors.filter(fits));
    // A single region stays free to join the next plan of a neighbor.
    for (const group of members.length > 1 ? groups : []) {
      const run: Run = { group, untilMs: nowMs + PLAN_MS, hasStarted: false, cursor: 0 };
      group.regions.filter(({ info }) => isSmall(context, info)).forEach(({ id }) => this.#runs.set(regionId(id), run));
    }
    return groups.find(({ regions }) => regions.some(({ info }) => info === start)) as MergeGroup<PlannedRegion>;
  }
}

/** Members that may not go to the anchor's stores divide the run, and each part gets its own plan. */
function planRun(
  context: MergeCheckContext,
  members: readonly RegionInfo[],
  largeNeighbors: readonly RegionInfo[],
): MergeGroup<PlannedRegion>[] {
  const planned = (info: RegionInfo, isAnchor: boolean): PlannedRegion =>
    isAnchor ? toPlanRegion(info, true, safetyOf(context.cluster, info)) : toPlanRegion(info, false);
  // A member with an operator is between two sets of stores. It is checked when its own merge starts.
  const mayMove = (info: RegionInfo, anchor: RegionInfo): boolean =>
    context.controller.runningOn(info.region.id) !== undefined || checkMove(context, info, anchor) === undefined;
  // A run that fits into a large neighbor goes directly to that neighbor's stores.
  const [intoNeighbor] = largeNeighbors
    .filter((large) => canAnchor(context, large) && members.every((info) => mayMove(info, large)))
    .map((large) => planGroup([...members, large].map((info) => planned(info, info === large))))
    .sort((a, b) => (b.anchor?.safety ?? 0) - (a.anchor?.safety ?? 0) || a.bytesToCopy - b.bytesToCopy);
  if (intoNeighbor !== undefined) {
    return [intoNeighbor];
  }
  // An empty region is no anchor, because its merge copies nothing.
  const group = planGroup(members.map((info) => planned(info, info.sizeBytes > 1 && canAnchor(context, info))));
  const { anchor } = group;
  const moves = members.map((info) => anchor === undefined || mayMove(info, anchor.info));
  const starts = moves.flatMap((may, i) => (may === moves[i - 1] ? [] : i));
  return starts.length === 1
    ? [group]
    : starts.flatMap((start, i) => planRun(context, members.slice(start, starts[i + 1]), []));
}
