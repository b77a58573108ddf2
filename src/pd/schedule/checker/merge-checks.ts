/**
 * Everything that speaks against a merge, in a fixed order, each with a name. Used by the request of an administrator,
 * by the automatic merge checker and by the explanation of both (tikv/pd pkg/schedule/checker/merge_checker.go).
 */
import type { RegionId } from '../../../base/ids.ts';
import { areSiblings, isInJointState } from '../../../meta/region.ts';
import { compareBytes } from '../../../base/bytes.ts';
import { keyLabel } from '../../../base/readable-key.ts';
import { formatBytes } from '../../../base/units.ts';
import { checkTasks } from '../../cluster/busy-partitions.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { liveBytesOf, type RegionInfo } from '../../cluster/region-info.ts';
import { checkRelocation, rolesOf } from '../filter/relocation.ts';
import { checkUsable } from '../filter/store-filter.ts';
import type { OperatorController } from '../operator/controller.ts';
import { isAligned } from '../operator/merge-pair.ts';
import { ruleName } from '../placement/rule.ts';
import { leftAsItIs, refusedMerge } from '../maintenance-rules.ts';
import { jointState, noLeader, operatorExists } from '../region-refusals.ts';
import { type Refusal, type RefusalCode, refuse, regionNotFound } from '../verdict.ts';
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

/**
 * - `automatic`: a requested merge ignores the rule.
 * - `no-affinity`: an affinity has its own rules for size and load, and makes all of its regions versioned anyway.
 * - `brief`: the obstacle follows a split, an election or another operator, and usually ends within moments.
 * - `busy`: a target fails the rule only until its own alignment or merge has ended.
 * - `run`: the obstacle lasts, so it keeps a neighbor out of a run of automatic merges.
 * - `range`: waiting does not help, so the merge of a range leaves the boundary.
 */
type Trait = 'automatic' | 'no-affinity' | 'brief' | 'busy' | 'run' | 'range';

type Judge<Regions extends unknown[]> = (context: MergeCheckContext, ...regions: Regions) => Refusal | undefined;

interface Rule {
  readonly name: string;
  readonly traits: readonly Trait[];
  readonly judge: Judge<[source: RegionInfo, target: RegionInfo, automatic: boolean]>;
}

type RegionRow = readonly [name: string, judge: Judge<[info: RegionInfo, automatic: boolean]>, ...traits: Trait[]];

const ofPair = (name: string, judge: Rule['judge'], ...traits: Trait[]): Rule => ({ name, judge, traits });

/** A run and a busy neighbor concern only the target. */
const ofSource = ([name, judge, ...traits]: RegionRow): Rule =>
  ofPair(
    `source-${name}`,
    (c, source, _, automatic) => judge(c, source, automatic),
    ...traits.filter((trait) => trait !== 'run' && trait !== 'busy'),
  );

const ofTarget = ([name, judge, ...traits]: RegionRow): Rule =>
  ofPair(`target-${name}`, (c, _, target, automatic) => judge(c, target, automatic), ...traits);

const ofBoth = (...rows: RegionRow[]): Rule[] => [...rows.map(ofSource), ...rows.map(ofTarget)];

const moveRefusal =
  (isSpace: boolean): Rule['judge'] =>
  (c, source, target) => {
    const refusal = checkMove(c, source, target);
    return (refusal?.code === 'StoreLowOnSpace') === isSpace ? refusal : undefined;
  };

/** The reasons why a boundary stays, in the order in which they are reported. */
const RULES: readonly Rule[] = [
  ofPair('neighbors', (_, source, target) => checkNeighbors(source, target)),
  ofPair('boundary-not-kept', checkKept, 'run', 'range'),
  ...ofBoth(
    ['not-paused', (c, info) => c.cluster.claims.pausedReason(info), 'run', 'range'],
    ['not-held', (c, info, automatic) => (automatic ? undefined : c.cluster.claims.heldReason(info)), 'range'],
    ['has-leader', (_, info) => (info.leader ? undefined : noLeader(info.region)), 'brief'],
    ['not-joint', (_, info) => (isInJointState(info.region) ? jointState(info.region) : undefined), 'brief', 'busy'],
    ['no-down-peer', (_, info) => checkDown(info), 'run'],
    ['no-pending-peer', checkPending, 'brief', 'busy'],
    ['not-damaged', checkDamage, 'run'],
    ['not-merging', (_, info) => checkMerging(info), 'brief', 'busy'],
    ['no-operator', checkOperator, 'brief', 'busy'],
  ),
  ofPair('same-maintenance', (_, source, target) => refusedMerge(source, target)),
  ofPair('target-stores-usable', checkStores),
  ofPair('no-rule-border', checkRuleBorder, 'run', 'range'),
  ofPair('merged-size', checkMergedSize),
  ...ofBoth(['not-pinned', (c, info) => c.cluster.claims.pinnedReason(info), 'automatic', 'run', 'range']),
  ...ofBoth(['available', (_, info) => leftAsItIs(info), 'automatic', 'run', 'range']),
  ofPair('merge-limit', checkMergeLimit, 'automatic'),
  ofPair('started-long-ago', checkStarted, 'automatic', 'no-affinity'),
  ...ofBoth(['not-recently-split', checkRecentlySplit, 'automatic']),
  ofSource(['small', checkSmall, 'automatic', 'no-affinity']),
  ofTarget(['size-known', (c, info) => (info.sizeBytes === 0 ? checkSmall(c, info) : undefined), 'automatic', 'run']),
  ...ofBoth(['fully-replicated', checkReplicated, 'automatic', 'busy', 'run']),
  ofPair('not-split-again', checkSplitAgain, 'automatic', 'no-affinity'),
  ofPair('not-busy', checkLoad, 'automatic', 'no-affinity'),
  ofPair('no-peak', (c, source, target) => checkPeaks(c, source, target), 'automatic', 'no-affinity'),
  ofPair('same-versioning', checkSpread, 'automatic', 'no-affinity', 'run'),
  ofPair('target-stores-have-space', moveRefusal(true), 'automatic', 'busy'),
  ofPair('source-may-move', moveRefusal(false), 'automatic', 'busy'),
];

const rulesWith = (trait: Trait): Rule[] => RULES.filter(({ traits }) => traits.includes(trait));
const [RUN_RULES, RANGE_RULES] = [rulesWith('run'), rulesWith('range')];
const hasTrait = ({ name }: Check, trait: Trait): boolean => rulesWith(trait).some((rule) => rule.name === name);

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
  const ignored = !automatic ? 'automatic' : context.affinitySizeMaxBytes === undefined ? undefined : 'no-affinity';
  const rules = ignored === undefined ? RULES : RULES.filter(({ traits }) => !traits.includes(ignored));
  return [...checks, ...rules.map(({ name, judge }) => ({ name, refusal: judge(context, source, target, automatic) }))];
}

export const firstRefusal = (checks: readonly Check[]): Refusal | undefined =>
  checks.find((check) => check.refusal !== undefined)?.refusal;

/** Whether the merge is refused now, but is worth waiting for. */
export const hasOnlyBriefObstacles = (checks: readonly Check[]): boolean =>
  firstRefusal(checks) !== undefined &&
  checks.every((check) => check.refusal === undefined || hasTrait(check, 'brief'));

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
      (check) => check.refusal === undefined || (isBusy && hasTrait(check, 'busy')),
    )
  );
}

/** A shortcut through the rules that most regions fail as a source, because the patrol visits thousands of regions a second. */
export const sourceRefusal = (context: MergeCheckContext, source: RegionInfo): Refusal | undefined =>
  context.cluster.claims.pinnedReason(source) ??
  checkSmall(context, source) ??
  checkStarted(context) ??
  checkRecentlySplit(context, source);

/** Whether no lasting reason keeps a neighbor out of a region's run. */
export function mayJoin(context: MergeCheckContext, info: RegionInfo, neighbor: RegionInfo): boolean {
  const isBusy = context.controller.runningOn(neighbor.region.id) !== undefined;
  return RUN_RULES.every(
    ({ traits, judge }) => (isBusy && traits.includes('busy')) || judge(context, info, neighbor, true) === undefined,
  );
}

/** Returns why the merge of a range leaves the boundary between two neighbors. */
export const boundaryObstacle = (
  context: MergeCheckContext,
  left: RegionInfo,
  right: RegionInfo,
): Refusal | undefined => RANGE_RULES.map(({ judge }) => judge(context, left, right, false)).find(Boolean);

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

const refuseRegion = (info: RegionInfo, code: RefusalCode, predicate: string, hint: string, more = {}): Refusal =>
  refuse(code, `region ${info.region.id} ${predicate}`, hint, { ...about(info), ...more });

function refusePair(
  source: RegionInfo,
  target: RegionInfo,
  code: RefusalCode,
  predicate: string,
  hint: string,
): Refusal {
  const ids = { source_id: source.region.id, target_id: target.region.id };
  return refuse(code, `regions ${ids.source_id} and ${ids.target_id} ${predicate}`, hint, ids);
}

function checkDifferent(source: RegionId, target: RegionId): Refusal | undefined {
  const [text, hint] = [`region ${source} cannot be merged with itself`, 'name one of its neighbors as the target'];
  return source === target ? refuse('SameRegion', text, hint, { region_id: source }) : undefined;
}

function checkNeighbors(source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const hint = 'merge adjacent regions one at a time; show a region to see its neighbors';
  return areSiblings(source.region, target.region)
    ? undefined
    : refusePair(source, target, 'NotAdjacent', 'are not adjacent', hint);
}

function checkKept({ cluster }: MergeCheckContext, a: RegionInfo, b: RegionInfo): Refusal | undefined {
  return areSiblings(a.region, b.region) ? cluster.claims.keptReason(a.region, b.region) : undefined;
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
    ? refuseRegion(info, 'MergeInProgress', 'is already being merged', 'wait until that merge has finished')
    : undefined;
}

/** An administrator's merge replaces operators of lower priority; an automatic one takes second place to all. */
function checkOperator(context: MergeCheckContext, info: RegionInfo, automatic: boolean): Refusal | undefined {
  const running = context.controller.runningOn(info.region.id);
  if (running === undefined || (!automatic && running.priority !== 'urgent' && running.isCancelable)) {
    return undefined;
  }
  return operatorExists(running);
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
        `placement rules change at ${keyLabel(border)}, inside the combined range of regions ${source.region.id} and ${target.region.id}`,
        'check the rules: braid ctl rule list',
        { source_id: source.region.id, target_id: target.region.id },
      );
}

function checkMergedSize(context: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const sum = liveBytesOf(source) + liveBytesOf(target);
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
  const hint = 'wait, or allow more: braid ctl scheduler config merge-checker limit=N';
  return context.controller.hasRoomFor('merge', 2)
    ? context.controller.limitRefusal('merge-checker', 'merge')
    : refuse('MergeLimit', 'the limit of running merges has been reached', hint);
}

const INTERVAL_HINT = 'wait for split-merge-interval (braid ctl scheduler config merge-checker), or merge manually';

function checkStarted({ cluster, nowMs, startedMs }: MergeCheckContext): Refusal | undefined {
  const interval_ms = cluster.config.splitMergeIntervalMs;
  const text = 'PD has just started and does not know which regions were split recently';
  return nowMs - startedMs < interval_ms ? refuse('RecentlyStarted', text, INTERVAL_HINT, { interval_ms }) : undefined;
}

function checkRecentlySplit(context: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  const ageMs = context.nowMs - (context.splitAtMs(info.region.id) ?? -Infinity);
  const interval_ms = context.cluster.config.splitMergeIntervalMs;
  return ageMs < interval_ms
    ? refuseRegion(info, 'RecentlySplit', `was split ${Math.floor(ageMs / 1000)} s ago`, INTERVAL_HINT, { interval_ms })
    : undefined;
}

export const isSmall = ({ cluster: { config } }: MergeCheckContext, info: RegionInfo): boolean =>
  info.sizeBytes > 0 && liveBytesOf(info) <= config.mergeSourceSizeMaxBytes && info.keys <= config.mergeSourceKeysMax;

function checkSmall(context: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  const { config } = context.cluster;
  if (isSmall(context, info)) {
    return undefined;
  }
  const size =
    info.sizeBytes === 0
      ? 'an unknown size'
      : `${formatBytes(liveBytesOf(info))} in ${info.keys} ${info.keys === 1 ? 'key' : 'keys'}`;
  const hint = `only regions up to ${formatBytes(config.mergeSourceSizeMaxBytes)} and ${config.mergeSourceKeysMax} keys are merged automatically`;
  return refuseRegion(info, 'TooLarge', `has ${size}`, hint);
}

function checkReplicated(context: MergeCheckContext, info: RegionInfo): Refusal | undefined {
  if (context.cluster.isFullyReplicated(info)) {
    return undefined;
  }
  const segment = context.cluster.rulesOf(info);
  const wanted = segment.isDefault
    ? `exactly ${context.cluster.config.maxReplicas} voters and no learners`
    : `the replicas that ${segment.rules.map(ruleName).join(', ')} require`;
  return refuseRegion(info, 'NotFullyReplicated', `does not have ${wanted}`, 'wait until it has been repaired');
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
    liveBytesOf(source) <= 1 ||
    (liveBytesOf(source) + liveBytesOf(target) <= limits.bytes && source.keys + target.keys <= limits.keys);
  const predicate = 'together would have too little room to grow';
  return fits && leavesRoom(context.cluster, usageOf(source, context.nowMs), usageOf(target, context.nowMs))
    ? undefined
    : refusePair(source, target, 'WouldSplitAgain', predicate, 'nothing to do: they are large enough');
}

/** The parts of a split by load are often small. They stay apart for as long as the load lasts. */
function checkLoad({ cluster, nowMs }: MergeCheckContext, source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const sum = addUsage(usageOf(source, nowMs), usageOf(target, nowMs));
  if (isQuiet(cluster.config, sum)) {
    return checkTasks(cluster.busyPartitions, [source, target]);
  }
  const predicate = `together recently served up to ${sum.keysPerSecond} keys and ${formatBytes(sum.bytesPerSecond)} per second`;
  const hint =
    'nothing to do: they are merged when the load stays below merge-qps-max and merge-flow-max for split-merge-interval';
  return refusePair(source, target, 'WouldSplitAgain', predicate, hint);
}

/**
 * Returns the past peak that forbids one region from `a` to `b`. No peak keeps a region whose keys have all been deleted.
 * @param bytes the live data of that region
 */
export function checkPeaks(
  { cluster: { peaks } }: MergeCheckContext,
  a: RegionInfo,
  b: RegionInfo,
  bytes: number = liveBytesOf(a) + liveBytesOf(b),
): Refusal | undefined {
  if (peaks.all.length === 0 || liveBytesOf(a) === 1 || liveBytesOf(b) === 1) {
    return undefined;
  }
  const [left, right] = compareBytes(a.region.range.start, b.region.range.start) < 0 ? [a, b] : [b, a];
  const range = { start: left.region.range.start, end: right.region.range.end };
  return peaks.obstacle(range, bytes, ({ cause }) => cause === 'load' || cause === 'group' || cause === 'lag');
}

/** An empty and idle region between versioned ones, as a dropped index leaves it, has no writes that could become slower. */
function checkSpread(
  { cluster, nowMs }: MergeCheckContext,
  source: RegionInfo,
  target: RegionInfo,
): Refusal | undefined {
  const isGap = (info: RegionInfo): boolean =>
    info.sizeBytes === 1 &&
    usageOf(info, nowMs).bytesPerSecond === 0 &&
    Object.values(cluster.tree.neighbours(info)).every((other) => other === undefined || other.versionedFor);
  return isGap(source.versionedFor === undefined ? source : target) ? undefined : checkVersioning(source, target);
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
