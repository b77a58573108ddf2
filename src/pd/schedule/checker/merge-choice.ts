/** Chooses the neighbor and the direction of an automatic merge. The merge checker and its explanations share these checks. */
import type { RegionId } from '../../../base/ids.ts';
import { followsPlan, haveSameStores, isEmpty, needsAlignment } from '../../../meta/merge-plan.ts';
import { type RegionInfo, peerOn, toPlanRegion } from '../../cluster/region-info.ts';
import { checkUsable } from '../filter/store-filter.ts';
import { isAligned } from '../operator/merge-pair.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../verdict.ts';
import {
  type Check,
  type MergeCheckContext,
  firstRefusal,
  isSmall,
  mayAlign,
  mergeChecks,
  sourceRefusal,
} from './merge-checks.ts';
import type { MergeRuns } from './merge-runs.ts';

export interface MergeCheckerContext extends MergeCheckContext {
  readonly runs: MergeRuns;
  /** Why the merge checker does not run. */
  readonly stopped: Refusal | undefined;
  /** Why a repair of the region is blocked. The patrol does not merge such a region. */
  blockedRepair(id: RegionId): Refusal | undefined;
}

/** Everything that keeps the merge checker from merging the source into the target now. */
export function mergeCheckerChecks(context: MergeCheckerContext, sourceId: RegionId, targetId: RegionId): Check[] {
  const { cluster, controller } = context;
  const checks = [
    ...mergeChecks(context, sourceId, targetId, true),
    { name: 'checker-running', refusal: context.stopped },
  ];
  const [source, target] = [cluster.tree.get(sourceId), cluster.tree.get(targetId)];
  if (source === undefined || target === undefined) {
    return checks;
  }
  checks.push(
    { name: 'source-needs-no-repair', refusal: context.blockedRepair(sourceId) },
    { name: 'source-stores-connected', refusal: checkConnected(context, source) },
    {
      name: 'store-limits',
      refusal: controller.storeRefusalOfMerge(source, target) ?? context.runs.paceRefusal(source, context.nowMs),
    },
  );
  // Only regions that can merge have a plan.
  if (firstRefusal(checks) === undefined) {
    checks.push({ name: 'copies-least', refusal: checkPlan(context, source, target) });
  }
  return checks;
}

const newReplicas = (source: RegionInfo, target: RegionInfo): RegionInfo['region']['peers'] =>
  target.region.peers.filter(({ storeId }) => peerOn(source, storeId) === undefined);

const checkConnected = ({ cluster, nowMs }: MergeCheckContext, { region }: RegionInfo): Refusal | undefined =>
  region.peers
    .map(({ storeId }) => checkUsable(cluster, storeId, nowMs))
    .find((refusal) => refusal !== undefined && refusal.code !== 'StoreRemoving');

function checkPlan(context: MergeCheckerContext, from: RegionInfo, into: RegionInfo): Refusal | undefined {
  const [source, target] = [toPlanRegion(from, true), toPlanRegion(into, true)];
  if (isEmpty(source) || (haveSameStores(source, target) && !isSmall(context, into))) {
    return undefined;
  }
  const group = context.runs.groupOf(context, from);
  const destination = group.anchor ?? source;
  const targetGroup = context.runs.groupOf(context, into);
  // No plan includes either region, so no other merge can be cheaper.
  if (group.regions.length === 1 && targetGroup.regions.length === 1) {
    return undefined;
  }
  const targetDestination = targetGroup.anchor ?? target;
  return haveSameStores(destination, targetDestination) && followsPlan(group, { source, target })
    ? undefined
    : refuse(
        'CheaperMerge',
        `another merge copies less data: region ${source.id} is planned to merge on stores ${destination.stores.join(', ')}`,
        'wait for that merge, or merge manually',
        { source_id: source.id, target_id: target.id },
      );
}

/** A full store is the usual obstacle while many regions merge, and the quickest to check. */
const refusalOf = (context: MergeCheckerContext, source: RegionInfo, target: RegionInfo): Refusal | undefined =>
  context.controller.mergeLimitRefusal(target.region.peers.map(({ storeId }) => storeId)) ??
  firstRefusal(mergeCheckerChecks(context, source.region.id, target.region.id));

const unfitSource = (context: MergeCheckerContext, info: RegionInfo): Refusal | undefined =>
  sourceRefusal(context, info) ??
  context.runs.paceRefusal(info, context.nowMs) ??
  context.controller.mergeLimitRefusal(info.region.peers.map(({ storeId }) => storeId));

/** Returns the cheapest merge of a region with a neighbor, or undefined if it has no neighbor. */
export function chooseMerge(
  context: MergeCheckerContext,
  info: RegionInfo,
): Result<readonly [source: RegionInfo, target: RegionInfo]> | undefined {
  const { cluster } = context;
  const unfit = unfitSource(context, info);
  if (unfit !== undefined) {
    return cluster.tree.size > 1 ? refused(unfit) : undefined;
  }
  const { previous, next } = cluster.tree.neighbours(info);
  const neighbors = [next, previous].filter((neighbor) => neighbor !== undefined);
  neighbors.sort((a, b) => newReplicas(info, a).length - newReplicas(info, b).length || a.sizeBytes - b.sizeBytes);
  let first: Refusal | undefined;
  for (const neighbor of neighbors) {
    const refusal = refusalOf(context, info, neighbor);
    if (refusal === undefined) {
      // A source pauses its requests during the merge, so it is the smaller region if both directions are free.
      const isReversed =
        neighbor.sizeBytes < info.sizeBytes &&
        isAligned(info.region, neighbor.region) &&
        refusalOf(context, neighbor, info) === undefined;
      return ok(isReversed ? [neighbor, info] : [info, neighbor]);
    }
    first ??= refusal;
  }
  return first && refused(first);
}

/** Returns the anchor to whose stores a region can move now, although it cannot merge yet. */
export function chooseAlignment(context: MergeCheckerContext, info: RegionInfo): RegionInfo | undefined {
  const { cluster, controller, runs } = context;
  const source = toPlanRegion(info, true);
  if (isEmpty(source) || !isSmall(context, info) || (context.stopped ?? unfitSource(context, info)) !== undefined) {
    return undefined;
  }
  const group = runs.groupOf(context, info);
  const anchor = needsAlignment(group, source) ? group.anchor?.info : undefined;
  if (anchor === undefined) {
    return undefined;
  }
  const refusal =
    controller.storeRefusalOfMerge(info, anchor) ??
    context.blockedRepair(info.region.id) ??
    checkConnected(context, info);
  const { previous, next } = cluster.tree.neighbours(info);
  const isPartner = (neighbor: RegionInfo | undefined): boolean =>
    neighbor !== undefined &&
    mayAlign(context, { info, neighbor, anchor }, true) &&
    runs.groupOf(context, neighbor) === group;
  return refusal === undefined && [previous, next].some(isPartner) ? anchor : undefined;
}
