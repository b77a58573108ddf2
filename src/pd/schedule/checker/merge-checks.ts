/**
 * Everything that speaks against a merge, in a fixed order, each with a name. Used by the request of an administrator,
 * by the automatic merge checker and by the explanation of both (tikv/pd pkg/schedule/checker/merge_checker.go).
 */
import type { RegionId } from '../../../base/ids.ts';
import { areSiblings, isInJointState } from '../../../meta/region.ts';
import { compareBytes, escapeKey } from '../../../base/bytes.ts';
import { formatBytes } from '../../../base/units.ts';
import { checkTasks } from '../../cluster/busy-partitions.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import type { RegionInfo } from '../../cluster/region-info.ts';
import { checkRelocation, rolesOf } from '../filter/relocation.ts';
import { checkUsable } from '../filter/store-filter.ts';
import type { OperatorController } from '../operator/controller.ts';
import { isAligned } from '../operator/merge-pair.ts';
import { ruleName } from '../placement/rule.ts';
import { leftAsItIs, refusedMerge } from '../maintenance-rules.ts';
import { type Refusal, refuse, regionNotFound } from '../verdict.ts';
import { addUsage, isQuiet, leavesRoom, unsplitLimits, usageOf } from './merge-usage.ts';

export interface MergeCheckContext {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly nowMs: number;
  /** When this process started, monotonic. */
  readonly startedMs: number;
  /** When ids for a split of the region were handed out, monotonic; undefined = not remembered. */
  splitAtMs(id: RegionId): number | undefined;
  /** It is set if the regions merge because transactions use them together, and then replaces all other limits of their size. */
  readonly affinitySizeMaxBytes?: number;
}

export interface Check {
  readonly name: string;
  /** Undefined when it passed. */
  readonly refusal: Refusal | undefined;
}

/** An affinity has its own rules for size and load, and its transactions make all of its regions versioned anyway. */
const REPLACED_BY_AFFINITY: ReadonlySet<string> = new Set([
  'started-long-ago',
  'source-small',
  'not-split-again',
  'not-busy',
  'same-versioning',
]);

/** All checks with their outcome; later ones assume nothing about earlier ones except that both regions exist. */
export function mergeChecks(
  context: MergeCheckContext,
  sourceId: RegionId,
  targetId: RegionId,
  automatic: boolean,
): readonly Check[] {
  const source = context.cluster.tree.get(sourceId);
  const target = context.cluster.tree.get(targetId);
  const checks: Check[] = [
    { name: 'source-known', refusal: source === undefined ? regionNotFound(sourceId) : undefined },
    { name: 'target-known', refusal: target === undefined ? regionNotFound(targetId) : undefined },
    { name: 'different-regions', refusal: checkDifferent(sourceId, targetId) },
  ];
  if (source === undefined || target === undefined || sourceId === targetId) {
    return checks;
  }
  checks.push(
    { name: 'neighbors', refusal: checkNeighbors(source, target) },
    { name: 'boundary-not-kept', refusal: checkKept(context, source, target) },
  );
  for (const [side, info] of [
    ['source', source],
    ['target', target],
  ] as const) {
    checks.push(
      { name: `${side}-not-paused`, refusal: context.cluster.claims.pausedReason(info) },
      { name: `${side}-not-held`, refusal: automatic ? undefined : context.cluster.claims.heldReason(info) },
      { name: `${side}-has-leader`, refusal: checkLeader(info) },
      { name: `${side}-not-joint`, refusal: checkJoint(info) },
      { name: `${side}-no-down-peer`, refusal: checkDown(info) },
      { name: `${side}-no-pending-peer`, refusal: checkPending(context, info) },
      { name: `${side}-not-damaged`, refusal: checkDamage(context, info) },
      { name: `${side}-not-merging`, refusal: checkMerging(info) },
      { name: `${side}-no-operator`, refusal: checkOperator(context, info, automatic) },
    );
  }
  checks.push(
    { name: 'same-maintenance', refusal: refusedMerge(source, target) },
    { name: 'target-stores-usable', refusal: checkStores(context, source, target) },
    { name: 'no-rule-border', refusal: checkRuleBorder(context, source, target) },
    { name: 'merged-size', refusal: checkMergedSize(context, source, target) },
  );
  if (automatic) {
    const applies = ({ name }: Check): boolean =>
      context.affinitySizeMaxBytes === undefined || !REPLACED_BY_AFFINITY.has(name);
    checks.push(...automaticChecks(context, source, target).filter(applies));
  }
  return checks;
}

export const firstRefusal = (checks: readonly Check[]): Refusal | undefined =>
  checks.find((check) => check.refusal !== undefined)?.refusal;

/** These obstacles follow a split, an election or another operator, and usually end within moments. */
const BRIEF_OBSTACLES: ReadonlySet<string> = new Set([
  'NoLeader',
  'PendingPeer',
  'JointState',
  'OperatorExists',
  'MergeInProgress',
]);

/** Whether the merge is refused now, but is worth waiting for. */
export const hasOnlyBriefObstacles = (checks: readonly Check[]): boolean =>
  firstRefusal(checks) !== undefined &&
  checks.every(({ refusal }) => refusal === undefined || BRIEF_OBSTACLES.has(refusal.code));

/** A neighbor fails these checks only until its own alignment or merge has ended. */
const BUSY_TARGET_CHECKS: ReadonlySet<string> = new Set([
  'target-not-joint',
  'target-no-pending-peer',
  'target-not-merging',
  'target-no-operator',
  'target-fully-replicated',
  'target-stores-have-space',
  'source-may-move',
]);

/** Whether a region may move to the anchor's stores now. It must be able to merge into the neighbor there, or the copy would be wasted. */
export function mayAlign(
  context: MergeCheckContext,
  { info, neighbor, anchor }: Readonly<Record<'info' | 'neighbor' | 'anchor', RegionInfo>>,
  automatic: boolean,
): boolean {
  const isBusy = context.controller.runningOn(neighbor.region.id)?.kinds.includes('merge') === true;
  return (
    canAnchor(context, anchor) &&
    (!automatic || checkMove(context, info, anchor) === undefined) &&
    mergeChecks(context, info.region.id, neighbor.region.id, automatic).every(
      ({ name, refusal }) => refusal === undefined || (isBusy && BUSY_TARGET_CHECKS.has(name)),
    )
  );
}

/** Checks that protect against merging what was just split, or what would be split again. */
function automaticChecks(context: MergeCheckContext, source: RegionInfo, target: RegionInfo): Check[] {
  const move = checkMove(context, source, target);
  const lacksSpace = move?.code === 'StoreLowOnSpace';
  return [
    { name: 'source-not-pinned', refusal: context.cluster.claims.pinnedReason(source) },
    { name: 'target-not-pinned', refusal: context.cluster.claims.pinnedReason(target) },
    { name: 'source-available', refusal: leftAsItIs(source) },
    { name: 'target-available', refusal: leftAsItIs(target) },
    { name: 'merge-limit', refusal: checkMergeLimit(context) },
    { name: 'started-long-ago', refusal: checkStarted(context) },
    { name: 'source-not-recently-split', refusal: checkRecentlySplit(context, source) },
    { name: 'target-not-recently-split', refusal: checkRecentlySplit(context, target) },
    { name: 'source-small', refusal: checkSmall(context, source) },
    { name: 'target-size-known', refusal: target.sizeBytes === 0 ? checkSmall(context, target) : undefined },
    { name: 'source-fully-replicated', refusal: checkReplicated(context, source) },
    { name: 'target-fully-replicated', refusal: checkReplicated(context, target) },
    { name: 'not-split-again', refusal: checkSplitAgain(context, source, target) },
    {
      name: 'not-busy',
      refusal: checkLoad(context, source, target) ?? checkTasks(context.cluster.busyPartitions, [source, target]),
    },
    { name: 'same-versioning', refusal: checkVersioning(source, target) },
    { name: 'target-stores-have-space', refusal: lacksSpace ? move : undefined },
    { name: 'source-may-move', refusal: lacksSpace ? undefined : move },
  ];
}

/** The checks that most regions fail as a source. The patrol runs them first, because it visits thousands of regions a second. */
export const sourceRefusal = (context: MergeCheckContext, source: RegionInfo): Refusal | undefined =>
  context.cluster.claims.pinnedReason(source) ??
  checkSmall(context, source) ??
  checkStarted(context) ??
  checkRecentlySplit(context, source);

/** Whether no lasting reason keeps a neighbor out of a region's run. An operator or a recent split only delays its merge. */
export function mayJoin(context: MergeCheckContext, info: RegionInfo, neighbor: RegionInfo): boolean {
  const { cluster, controller } = context;
  const isChanging = controller.runningOn(neighbor.region.id) !== undefined;
  const refusal =
    cluster.claims.pinnedReason(neighbor) ??
    cluster.claims.pausedReason(neighbor) ??
    leftAsItIs(neighbor) ??
    checkDown(neighbor) ??
    checkDamage(context, neighbor) ??
    (isChanging ? undefined : checkReplicated(context, neighbor)) ??
    checkRuleBorder(context, info, neighbor) ??
    checkKept(context, info, neighbor) ??
    checkVersioning(info, neighbor);
  return refusal === undefined && neighbor.sizeBytes > 0;
}

/** Returns why the merge of a range leaves the boundary between two neighbors. Waiting does not change these reasons. */
export function keptApart(context: MergeCheckContext, left: RegionInfo, right: RegionInfo): Refusal | undefined {
  const { claims } = context.cluster;
  const claimOf = (info: RegionInfo): Refusal | undefined =>
    claims.pinnedReason(info) ?? claims.pausedReason(info) ?? claims.heldReason(info) ?? leftAsItIs(info);
  return claimOf(left) ?? claimOf(right) ?? checkRuleBorder(context, left, right) ?? checkKept(context, left, right);
}

/** Whether other regions may be aligned with this one. `checkMove` decides for each of them. */
export const canAnchor = (context: MergeCheckContext, info: RegionInfo): boolean =>
  // A joint state has the right number of voters, and also the replicas that are leaving.
  !isInJointState(info.region) &&
  context.cluster.isFullyReplicated(info) &&
  info.region.peers.every(({ storeId }) => checkUsable(context.cluster, storeId, context.nowMs) === undefined);

/** Returns why an automatic merge may not bring the source to the stores of the target. */
export const checkMove = (context: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined =>
  isAligned(source.region, target.region)
    ? undefined
    : checkRelocation(context.cluster, source, rolesOf(target), 'merge', context.nowMs);

const about = (info: RegionInfo): Record<string, number> => ({ region_id: info.region.id });

function checkDifferent(source: RegionId, target: RegionId): Refusal | undefined {
  return source === target
    ? refuse('SameRegion', `region ${source} cannot be merged with itself`, 'name one of its neighbors as the target', {
        region_id: source,
      })
    : undefined;
}

function checkNeighbors(source: RegionInfo, target: RegionInfo): Refusal | undefined {
  return areSiblings(source.region, target.region)
    ? undefined
    : refuse(
        'NotAdjacent',
        `regions ${source.region.id} and ${target.region.id} are not adjacent`,
        'merge adjacent regions one at a time; show a region to see its neighbors',
        { source_id: source.region.id, target_id: target.region.id },
      );
}

function checkKept({ cluster }: MergeCheckContext, a: RegionInfo, b: RegionInfo): Refusal | undefined {
  return areSiblings(a.region, b.region) ? cluster.claims.keptReason(a.region, b.region) : undefined;
}

function checkLeader(info: RegionInfo): Refusal | undefined {
  return info.leader !== undefined
    ? undefined
    : refuse(
        'NoLeader',
        `region ${info.region.id} has no known leader`,
        'wait until its leader has reported',
        about(info),
      );
}

function checkJoint(info: RegionInfo): Refusal | undefined {
  return isInJointState(info.region)
    ? refuse(
        'JointState',
        `region ${info.region.id} is in the middle of a membership change`,
        'wait until it has left the joint state',
        about(info),
      )
    : undefined;
}

function checkDown(info: RegionInfo): Refusal | undefined {
  const [down] = info.downPeers;
  return down === undefined
    ? undefined
    : refuse(
        'DownPeer',
        `peer ${down.peer.id} of region ${info.region.id} on store ${down.peer.storeId} is down`,
        `see why: braid ctl explain store ${down.peer.storeId}`,
        { ...about(info), store_id: down.peer.storeId },
      );
}

/** A peer on a dead store counts as pending for minutes before it counts as down, and waiting does not help it. */
function checkPending({ cluster, nowMs }: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  const [pending] = info.pendingPeers;
  if (pending === undefined) {
    return undefined;
  }
  const { id, storeId } = pending;
  const unusable = checkUsable(cluster, storeId, nowMs);
  const [state, hint] =
    unusable?.code === 'StoreDisconnected'
      ? [`lags, and ${unusable.message}`, `check store ${storeId}, or wait until the peer has been replaced`]
      : [`on store ${storeId} is still catching up`, 'wait until it has caught up'];
  return refuse('PendingPeer', `peer ${id} of region ${info.region.id} ${state}`, hint, {
    ...about(info),
    store_id: storeId,
  });
}

function checkDamage({ cluster }: MergeCheckContext, { region }: RegionInfo): Refusal | undefined {
  const damaged = region.peers.find((peer) => cluster.damageOf(region.id, peer) !== undefined);
  return damaged === undefined
    ? undefined
    : refuse(
        'ReplicaDamaged',
        `the data of peer ${damaged.id} of region ${region.id} on store ${damaged.storeId} differs from the other replicas`,
        'wait until the replica has been replaced',
        { region_id: region.id, store_id: damaged.storeId },
      );
}

function checkMerging(info: RegionInfo): Refusal | undefined {
  return info.merging
    ? refuse(
        'MergeInProgress',
        `region ${info.region.id} is already being merged`,
        'wait until that merge has finished',
        about(info),
      )
    : undefined;
}

/** An administrator's merge replaces operators of lower priority; an automatic one takes second place to all. */
function checkOperator(context: MergeCheckContext, info: RegionInfo, automatic: boolean): Refusal | undefined {
  const running = context.controller.runningOn(info.region.id);
  if (running === undefined || (!automatic && running.priority !== 'urgent' && running.isCancelable)) {
    return undefined;
  }
  return refuse(
    'OperatorExists',
    `region ${info.region.id} already has operator ${running.id} (${running.brief})`,
    'wait until it has finished, or cancel it',
    { ...about(info), operator_id: running.id },
  );
}

/** New peers must never be brought to a store that is silent or being emptied. */
function checkStores(context: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const aligned = isAligned(source.region, target.region);
  for (const peer of target.region.peers) {
    const refusal = checkUsable(context.cluster, peer.storeId, context.nowMs);
    if (refusal !== undefined && !(aligned && refusal.code === 'StoreRemoving')) {
      return refusal;
    }
  }
  return undefined;
}

/** A region has one list of rules: what crosses a border of theirs would be split there at once. */
function checkRuleBorder({ cluster }: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const [left, right] =
    compareBytes(source.region.range.start, target.region.range.start) < 0 ? [source, target] : [target, source];
  const [border] = cluster.rules.bordersIn({ start: left.region.range.start, end: right.region.range.end });
  return border === undefined
    ? undefined
    : refuse(
        'RuleBorder',
        `placement rules change at ${escapeKey(border)}, inside the combined range of regions ${source.region.id} and ${target.region.id}`,
        'check the rules: braid ctl rule list',
        { source_id: source.region.id, target_id: target.region.id },
      );
}

function checkMergedSize(context: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const sum = source.sizeBytes + target.sizeBytes;
  const limit = context.affinitySizeMaxBytes ?? context.cluster.config.mergedSizeMaxBytes;
  return sum <= limit
    ? undefined
    : refuse(
        'MergedTooLarge',
        `regions ${source.region.id} and ${target.region.id} hold ${formatBytes(sum)} together`,
        `raise placement.merged-size-max, which is ${formatBytes(limit)}, or declare a Partition of their range`,
        { source_id: source.region.id, target_id: target.region.id, limit },
      );
}

function checkMergeLimit(context: MergeCheckContext): Refusal | undefined {
  return context.controller.hasRoomFor('merge', 2)
    ? context.controller.limitRefusal('merge-checker', 'merge')
    : refuse(
        'MergeLimit',
        'the limit of running merges has been reached',
        'wait, or allow more: braid ctl scheduler config merge-checker limit=N',
      );
}

function checkStarted(context: MergeCheckContext): Refusal | undefined {
  const interval = context.cluster.config.splitMergeIntervalMs;
  return context.nowMs - context.startedMs >= interval
    ? undefined
    : refuse(
        'RecentlyStarted',
        'PD has just started and does not know which regions were split recently',
        'wait for split-merge-interval (braid ctl scheduler config merge-checker), or merge manually',
        { interval_ms: interval },
      );
}

function checkRecentlySplit(context: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  const at = context.splitAtMs(info.region.id);
  const interval = context.cluster.config.splitMergeIntervalMs;
  return at === undefined || context.nowMs - at >= interval
    ? undefined
    : refuse(
        'RecentlySplit',
        `region ${info.region.id} was split ${Math.floor((context.nowMs - at) / 1000)} s ago`,
        'wait for split-merge-interval (braid ctl scheduler config merge-checker), or merge manually',
        { ...about(info), interval_ms: interval },
      );
}

export const isSmall = ({ cluster: { config } }: MergeCheckContext, { sizeBytes, keys }: RegionInfo): boolean =>
  sizeBytes > 0 && sizeBytes <= config.mergeSourceSizeMaxBytes && keys <= config.mergeSourceKeysMax;

function checkSmall(context: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  const { config } = context.cluster;
  const { sizeBytes, keys } = info;
  return isSmall(context, info)
    ? undefined
    : refuse(
        'TooLarge',
        `region ${info.region.id} has ${sizeBytes === 0 ? 'an unknown size' : `${formatBytes(sizeBytes)} in ${keys} keys`}`,
        `only regions up to ${formatBytes(config.mergeSourceSizeMaxBytes)} and ${config.mergeSourceKeysMax} keys are merged automatically`,
        about(info),
      );
}

function checkReplicated(context: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  const segment = context.cluster.rulesOf(info);
  return context.cluster.isFullyReplicated(info)
    ? undefined
    : refuse(
        'NotFullyReplicated',
        segment.isDefault
          ? `region ${info.region.id} does not have exactly ${context.cluster.config.maxReplicas} voters and no learners`
          : `region ${info.region.id} does not have the replicas that ${segment.rules.map(ruleName).join(', ')} require`,
        'wait until it has been repaired',
        about(info),
      );
}

/** The sum must stay clear of the size at which stores split, or merging and splitting would alternate for ever. */
function checkSplitAgain(context: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  // The stores may split at a smaller size than PD's setting. An empty source cannot cause a split.
  const limits = unsplitLimits(
    context.cluster,
    target.region.peers.map(({ storeId }) => storeId),
    1,
  );
  const fits =
    source.sizeBytes <= 1 ||
    (source.sizeBytes + target.sizeBytes <= limits.bytes && source.keys + target.keys <= limits.keys);
  return fits && leavesRoom(context.cluster.config, usageOf(source, context.nowMs), usageOf(target, context.nowMs))
    ? undefined
    : refuse(
        'WouldSplitAgain',
        `regions ${source.region.id} and ${target.region.id} together would have too little room to grow`,
        'nothing to do: they are large enough',
        { source_id: source.region.id, target_id: target.region.id },
      );
}

/** The parts of a split by load are often small. They stay apart for as long as the load lasts. */
function checkLoad({ cluster, nowMs }: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const sum = addUsage(usageOf(source, nowMs), usageOf(target, nowMs));
  return isQuiet(cluster.config, sum)
    ? undefined
    : refuse(
        'WouldSplitAgain',
        `regions ${source.region.id} and ${target.region.id} together recently served up to ${sum.keysPerSecond} keys and ${formatBytes(sum.bytesPerSecond)} per second`,
        'nothing to do: they are merged when the load stays below merge-qps-max and merge-flow-max for split-merge-interval',
        { source_id: source.region.id, target_id: target.region.id },
      );
}

/** The merged region would be versioned, so the writes to the plain one would become slower and would need PD. */
export function checkVersioning(source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const [versioned, plain] = source.versionedFor !== undefined ? [source, target] : [target, source];
  return versioned.versionedFor === undefined || plain.versionedFor !== undefined
    ? undefined
    : refuse(
        'WouldSpreadVersioning',
        `region ${versioned.region.id} is versioned, and region ${plain.region.id} is not`,
        'nothing to do, unless you want to merge them manually',
        { source_id: source.region.id, target_id: target.region.id },
      );
}
