/**
 * Plans the merge of a key range that an administrator has requested. PD keeps no state of it: each request plans from the regions
 * as they are, so the client only repeats its request, also after an interruption or under a new PD leader.
 */
import { type RegionId, type StoreId, regionId, storeId } from '../../base/ids.ts';
import { compareEnds, type KeyRange } from '../../base/key-range.ts';
import { formatBytes, formatNumberOf } from '../../base/units.ts';
import {
  haveSameStores,
  type MergeGroup,
  type MergeLimits,
  nextAlignments,
  nextMerges,
  planMerges,
} from '../../meta/merge-plan.ts';
import { SPLIT_SIZE_SHARE } from '../../meta/region-size.ts';
import { liveBytesOf, type PlannedRegion, type RegionInfo, peerOn, toPlanRegion } from '../cluster/region-info.ts';
import type { PlacementConfig } from '../defaults.ts';
import {
  canAnchor,
  checkVersioning,
  firstRefusal,
  mayAlign,
  type MergeCheckContext,
  mergeChecks,
  boundaryObstacle,
} from './checker/merge-checks.ts';
import { unsplitLimits } from './checker/merge-usage.ts';
import { isolationOf, relocationWarnings, rolesOf, safetyOf } from './filter/relocation.ts';
import { checkRoom, checkUsable } from './filter/store-filter.ts';
import { type Refusal, refuse } from './verdict.ts';

/** One request plans this many regions, which bounds the time for which it blocks the event loop. */
const PAGE_REGIONS = 4_096;

interface Member extends PlannedRegion {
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
export function planRange(context: MergeCheckContext, range: KeyRange, keepsPlain = false): RangePlan {
  const { cluster } = context;
  const infos = [...cluster.tree.scan(range, PAGE_REGIONS)];
  const anchors = anchorsAmong(context, infos);
  const members = infos.map((info, i): Member => {
    const next = infos[i + 1];
    const barrier =
      next && (boundaryObstacle(context, info, next) ?? (keepsPlain ? checkVersioning(info, next) : undefined));
    const region = toPlanRegion(info, anchors.has(info), safetyOf(cluster, info));
    return { ...region, bytes: liveBytesOf(info), joinsNext: barrier === undefined, barrier };
  });
  const stores = [...new Set(infos.flatMap(({ region }) => region.peers.map((peer) => peer.storeId)))];
  const limitsAfter = (merges: number, share: number): MergeLimits => {
    if (context.affinitySizeMaxBytes !== undefined) {
      return { bytes: context.affinitySizeMaxBytes, keys: Infinity };
    }
    const { bytes, keys } = unsplitLimits(cluster, stores, merges);
    return { bytes: Math.min(share * bytes, cluster.config.mergedSizeMaxBytes), keys: Math.floor(share * keys) };
  };
  // A store with few regions may split at a smaller size.
  const merges = members.length - planMerges(members, limitsAfter(0, 1)).length;
  const limits = limitsAfter(merges, SPLIT_SIZE_SHARE);
  const groups = planMerges(members, limitsAfter(merges, 1), limits);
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

const checkSpace = ({ cluster }: MergeCheckContext, { region }: RegionInfo): Refusal | undefined =>
  region.peers.map(({ storeId: id }) => checkRoom(cluster, id)).find((refusal) => refusal?.code === 'StoreLowOnSpace');

/** A store that is low on space receives regions only if that saves their isolation, and if they take at most half of its free space. */
function anchorsAmong(context: MergeCheckContext, infos: readonly RegionInfo[]): Set<RegionInfo> {
  const { cluster } = context;
  const usable = infos.filter((info) => canAnchor(context, info));
  const roomy = new Set(usable.filter((info) => checkSpace(context, info) === undefined));
  if (roomy.size === 0 || roomy.size === usable.length) {
    return roomy;
  }
  const best = Math.max(...[...roomy].map((info) => isolationOf(cluster, info)));
  const lackingBytes = (id: StoreId): number =>
    infos.reduce((sum, info) => sum + (peerOn(info, id) === undefined ? info.sizeBytes : 0), 0);
  const tooFull = cluster
    .stores()
    .filter(
      ({ record, stats }) =>
        stats && (stats.isFull === true || 2 * lackingBytes(record.store.id) > stats.availableBytes),
    );
  const isWorthIt = (info: RegionInfo): boolean =>
    isolationOf(cluster, info) > best && tooFull.every(({ record }) => peerOn(info, record.store.id) === undefined);
  return new Set([...roomy, ...usable.filter(isWorthIt)]);
}

/** Describes what it costs to bring the regions to the stores of their anchors. */
export function rangeWarnings({ cluster, nowMs }: MergeCheckContext, groups: RangePlan['groups']): string[] {
  const moves = groups.flatMap(({ anchor, regions }) =>
    anchor === undefined ? [] : regions.map(({ info }) => [info, rolesOf(anchor.info)] as const),
  );
  return relocationWarnings(cluster, moves, nowMs);
}

/** Returns the number of plain regions that the merge of this group makes versioned. */
export function newlyVersioned({ regions }: MergeGroup<Member>): number {
  const plain = regions.filter(({ info }) => info.versionedFor === undefined).length;
  return plain === regions.length ? 0 : plain;
}

/** Returns why some merge of these groups would wait for a store, whether in the next round or in a later one. */
export function storeObstacle(context: MergeCheckContext, groups: RangePlan['groups']): Refusal | undefined {
  const used = new Set(groups.flatMap(({ regions }) => regions.flatMap(({ stores }) => stores)));
  return [
    ...[...used].map((store) => checkUsable(context.cluster, storeId(store), context.nowMs)),
    ...groups.map((group) => checkMeasured(group) ?? checkAnchorSpace(context, group)),
  ].find((refusal) => refusal !== undefined && refusal.code !== 'StoreRemoving');
}

/** Without an anchor, only regions on the same stores can merge. */
function checkAnchorSpace(context: MergeCheckContext, { anchor, regions }: MergeGroup<Member>): Refusal | undefined {
  if (anchor !== undefined || regions.every((region) => haveSameStores(region, regions[0] ?? region))) {
    return undefined;
  }
  return regions.map(({ info }) => checkSpace(context, info)).find((refusal) => refusal !== undefined);
}

export interface RangeRound {
  /** The merges that can start now. */
  readonly merges: readonly (readonly [source: RegionId, target: RegionId])[];
  /** The regions that can move to the stores of their anchors meanwhile. */
  readonly alignments: readonly (readonly [region: RegionInfo, anchor: RegionInfo])[];
  /** Why some other merge of the plan cannot start. */
  readonly obstacle: Refusal | undefined;
}

/** The merges and alignments of one round, within the limits of each store and of the cluster. */
class Slots {
  readonly #config: PlacementConfig;
  readonly #counts = new Map<number, number>();
  #left: number;

  constructor(config: PlacementConfig) {
    this.#config = config;
    // A merge counts as two operators. A limit of 0 stops only automatic merges.
    this.#left = config.mergeScheduleLimit === 0 ? Infinity : Math.max(1, Math.floor(config.mergeScheduleLimit / 2));
  }

  /** Takes a slot on the stores of both regions, if there is one and the work is allowed. */
  take(source: Member, target: Member, isAllowed: () => boolean): boolean {
    const stores = [...new Set([...source.stores, ...target.stores])];
    const countOf = (store: number): number => this.#counts.get(store) ?? 0;
    if (this.#left === 0 || stores.some((store) => countOf(store) >= this.#config.storeMergeLimit) || !isAllowed()) {
      return false;
    }
    this.#left--;
    stores.forEach((store) => this.#counts.set(store, countOf(store) + 1));
    return true;
  }
}

/** Chooses the next merges. Alignments get the slots that remain, because a client gives up if no merge succeeds for long. */
export function nextRound(context: MergeCheckContext, plan: RangePlan): RangeRound {
  const { config } = context.cluster;
  const slots = new Slots(config);
  const isAutomatic = context.affinitySizeMaxBytes !== undefined;
  let obstacle: Refusal | undefined;
  const passes = (refusal: Refusal | undefined): boolean => {
    obstacle ??= refusal;
    return refusal === undefined;
  };
  const groups = plan.groups.filter((group) => passes(checkMeasured(group)));
  const merges = groups.flatMap((group) =>
    nextMerges(group, ({ source, target }) =>
      slots.take(source, target, () =>
        passes(
          repairOf(context, source) ??
            repairOf(context, target) ??
            firstRefusal(mergeChecks(context, regionId(source.id), regionId(target.id), isAutomatic)),
        ),
      ),
    ),
  );
  const merging = new Set(merges.flatMap(({ source, target }) => [source, target]));
  const alignments = groups.flatMap((group) => {
    const { anchor, regions } = group;
    if (anchor === undefined) {
      return [];
    }
    const isAllowed = (member: Member): boolean => {
      const neighbor = (regions[regions.indexOf(member) - 1] ?? regions[1] ?? anchor).info;
      return (
        repairOf(context, member) === undefined &&
        mayAlign(context, { info: member.info, neighbor, anchor: anchor.info }, isAutomatic)
      );
    };
    return nextAlignments(group, config.storeMergeLimit)
      .filter((member) => !merging.has(member) && slots.take(member, anchor, () => isAllowed(member)))
      .map(({ info }) => [info, anchor.info] as const);
  });
  return {
    merges: merges.map(({ source, target }) => [regionId(source.id), regionId(target.id)]),
    alignments,
    obstacle,
  };
}

/** The group is only a guess while the size of a region is unknown. */
function checkMeasured({ regions }: MergeGroup<Member>): Refusal | undefined {
  const unreported = regions.find(({ info }) => info.reportedAtMs === undefined);
  if (unreported !== undefined) {
    return refuse('NoLeader', `region ${unreported.id} has no known leader`, 'check its stores');
  }
  const unmeasured = regions.find(({ bytes }) => bytes === 0);
  return (
    unmeasured &&
    refuse('TooLarge', `region ${unmeasured.id} has an unknown size`, 'wait until its leader has measured it')
  );
}

/** A single requested merge replaces a repair, but thousands of them must not. */
function repairOf({ controller }: MergeCheckContext, { info }: Member): Refusal | undefined {
  return controller.runningOn(info.region.id)?.kinds.includes('replica') === true
    ? refuse('OperatorExists', `region ${info.region.id} is being repaired`, 'wait until the repair has finished')
    : undefined;
}
