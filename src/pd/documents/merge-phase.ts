/**
 * Executes Assignments of type InWorkerMerge, which merge several Partitions into one. Each step is a function of the documents and
 * the region map, so a restarted PD computes the same step. The regions are merged neighbor by neighbor into the region of one part,
 * the target. Whether a part has been merged is derived only from the target's range, never from stored state.
 */
import type { StoreId } from '../../base/ids.ts';
import { formatRange, isLeftNeighbour, rangeCovers, rangesEqual } from '../../base/key-range.ts';
import { planGroup } from '../../meta/merge-plan.ts';
import { isInJointState } from '../../meta/region.ts';
import { type RegionInfo, peerOn, toPlanRegion } from '../cluster/region-info.ts';
import { rolesOf } from '../schedule/filter/relocation.ts';
import { isAligned } from '../schedule/operator/merge-pair.ts';
import { gapsBetween, mergedNameOf, newPartition, rangeOfParts, sortedParts } from './admission.ts';
import {
  type AssignmentStep,
  NOTHING,
  type StepContext,
  change,
  remainingMs,
  remove,
  respecified,
  savesRemaining,
  stay,
} from './assignment-step.ts';
import type { Facts } from './facts.ts';
import { condition, isSameRange, type OperatorRequest } from './partition-phase.ts';
import {
  type Assignment,
  type Condition,
  type ConditionType,
  type MergePlan,
  type MergeSpec,
  type Partition,
  type PartitionSpec,
  primaryOf,
} from './resource.ts';

export function stepMerge(assignment: Assignment, spec: MergeSpec, context: StepContext): AssignmentStep {
  const plan = assignment.status.merge;
  if (plan === undefined) {
    return begin(assignment, spec, context);
  }
  const seen = look(plan, context.facts);
  if (seen === undefined) {
    const text = `no region is known for a part of ${formatRange(plan.range)}`;
    return stay(assignment, context, [...absorbed(plan), condition('WaitingForRegions', text)]);
  }
  if (assignment.status.aborting) {
    return abort(assignment, plan, seen, context);
  }
  switch (assignment.status.phase) {
    case 'loading':
      return load(assignment, plan, seen, context);
    case 'following':
      return follow(assignment, spec, plan, seen, context);
    case 'proxying':
      return proxy(assignment, spec, plan, context);
    default:
      return NOTHING;
  }
}

const absorbed = (plan: MergePlan): Condition[] =>
  plan.absorbed.length === 0
    ? []
    : [condition('AbsorbedRanges', `the merged Partition also includes ${plan.absorbed.map(formatRange).join(', ')}`)];

// ----------------------------------------------------------------------------------------------------------- planning

/** Makes the plan as soon as every part is served by a region of its own. */
function begin(assignment: Assignment, spec: MergeSpec, context: StepContext): AssignmentStep {
  const { view, facts, newUid } = context;
  const parts = sortedParts(view, spec);
  const range = rangeOfParts(parts);
  if (parts === undefined || range === undefined) {
    return stay(assignment, context, [condition('WaitingForRegions', 'a part no longer exists')]);
  }
  const waiting = parts.find((part) => !part.status.ready || !isSameRange(regionOf(part, facts), part.spec.range));
  if (waiting !== undefined) {
    const text = `Partition ${waiting.meta.name} does not have its own region yet`;
    return stay(assignment, context, [condition('WaitingForRegions', text)]);
  }
  const regions = facts.regionsIn(range);
  if (regions === undefined || regions.some((info) => info.leader === undefined)) {
    const text = `some regions of ${formatRange(range)} are unknown or have no leader`;
    return stay(assignment, context, [condition('WaitingForRegions', text)]);
  }
  const target = chooseMergeTarget(parts, regions, facts);
  const targetLeader = regionOf(target, facts)?.leader?.storeId;
  const pod = primaryOf(target.spec) ?? (targetLeader === undefined ? undefined : facts.podOfStore(targetLeader)) ?? '';
  const encoding = parts.some((part) => part.spec.encoding === 'hex') ? 'hex' : 'text';
  const plan: MergePlan = {
    mergedName: mergedNameOf(assignment.meta.name, spec),
    range,
    pod,
    parts: parts.map((part) => ({ name: part.meta.name, range: part.spec.range })),
    target: target.meta.name,
    absorbed: gapsBetween(parts),
    regions: [],
  };
  const maintenance = parts[0]?.spec.maintenance;
  const isShared = maintenance !== undefined && parts.every((part) => part.spec.maintenance === maintenance);
  const merged = newPartition(
    plan.mergedName,
    { form: 'primary', range, encoding, pods: [], ...(isShared ? { maintenance } : {}) },
    newUid(),
    facts.wallMs,
  );
  return change(
    assignment,
    {
      phase: 'loading',
      main: 'loading',
      parts: spec.partitions.map((name) => [name, 'primary'] as const),
      merge: plan,
      conditions: absorbed(plan),
    },
    { puts: [merged] },
  );
}

const regionOf = (part: Partition, facts: Facts): RegionInfo | undefined => facts.regionAt(part.spec.range.start);

/** Of the best isolated parts, chooses the one whose stores need the fewest bytes copied to them. Ties go to the larger part, then to the leftmost. */
export function chooseMergeTarget(
  parts: readonly Partition[],
  regions: readonly RegionInfo[],
  facts: Facts,
): Partition {
  const partOf = new Map<number | undefined, Partition>(parts.map((part) => [regionOf(part, facts)?.region.id, part]));
  const own = regions.filter(({ region }) => partOf.has(region.id));
  const usable = own.filter(({ region }) => region.peers.every(({ storeId }) => facts.isUsable(storeId)));
  const candidates = new Set(usable.length > 0 ? usable : own);
  const { anchor } = planGroup(regions.map((info) => toPlanRegion(info, candidates.has(info), facts.safetyOf(info))));
  return partOf.get(anchor?.id) ?? (parts[0] as Partition);
}

// -------------------------------------------------------------------------------------------------------- observing

interface Seen {
  readonly target: RegionInfo;
  /** Regions of the range that are not the target, in key order. */
  readonly others: readonly RegionInfo[];
  /** Whether the target has already absorbed another region. */
  readonly hasBegun: boolean;
  /** Parts inside the target's range. */
  readonly merged: ReadonlySet<string>;
}

function look(plan: MergePlan, facts: Facts): Seen | undefined {
  const regions = facts.regionsIn(plan.range);
  const own = plan.parts.find((part) => part.name === plan.target);
  const target = own === undefined ? undefined : facts.regionAt(own.range.start);
  if (regions === undefined || target === undefined || own === undefined) {
    return undefined;
  }
  const { range } = target.region;
  return {
    target,
    others: regions.filter((info) => info !== target),
    hasBegun: !rangesEqual(range, own.range) && rangeCovers(range, own.range),
    merged: new Set(plan.parts.filter((part) => rangeCovers(range, part.range)).map((part) => part.name)),
  };
}

/** Whether a merge of this region has been sent and may still be committed. */
const isSent = (info: RegionInfo, facts: Facts): boolean => {
  const running = facts.runningOn(info);
  return (
    info.merging || (running !== undefined && (running.isMergeSource || running.isMergeTarget) && !running.isCancelable)
  );
};

// ------------------------------------------------------------------------------------------------------------ loading

/** What prevents the regions from being merged in sequence. */
interface Obstacle {
  readonly conditions: readonly Condition[];
  readonly operatorRequest?: OperatorRequest;
}

const waitFor = (type: ConditionType, message: string): Obstacle => ({ conditions: [condition(type, message)] });

/** Returns undefined if all regions are aligned. */
function align(plan: MergePlan, seen: Seen, facts: Facts): Obstacle | undefined {
  const podStore = facts.storeOfPod(plan.pod);
  const target = alignOne(seen.target, undefined, podStore, facts);
  if (target !== undefined) {
    return target;
  }
  let waiting: Obstacle | undefined;
  for (const source of seen.others) {
    const obstacle = alignOne(source, seen.target, podStore, facts);
    if (obstacle?.operatorRequest !== undefined) {
      // The other regions are aligned concurrently: each tick starts one more operator.
      return obstacle;
    }
    waiting ??= obstacle;
  }
  return waiting;
}

/** Checks that a region is healthy, is on the target's stores with the same roles, and has its leader on the common pod. */
function alignOne(
  info: RegionInfo,
  target: RegionInfo | undefined,
  podStore: StoreId | undefined,
  facts: Facts,
): Obstacle | undefined {
  const { id } = info.region;
  if (info.leader === undefined || info.reportedAtMs === undefined) {
    return waitFor('WaitingForRegions', `region ${id} has no known leader`);
  }
  const [down] = info.downPeers;
  if (down !== undefined) {
    return waitFor('Unhealthy', `the replica of region ${id} on store ${down.peer.storeId} is down`);
  }
  const silent = info.region.peers.find((peer) => !facts.isUsable(peer.storeId));
  if (silent !== undefined) {
    return waitFor('Unhealthy', `store ${silent.storeId}, which has a replica of region ${id}, is unreachable`);
  }
  const [pending] = info.pendingPeers;
  if (pending !== undefined) {
    return waitFor('NotCaughtUp', `the replica of region ${id} on store ${pending.storeId} is catching up`);
  }
  if (facts.runningOn(info) !== undefined || info.merging || isInJointState(info.region)) {
    return waitFor('NotCaughtUp', `region ${id} is being moved into place`);
  }
  if (target !== undefined && !isAligned(info.region, target.region)) {
    const brief = `move region ${id} to the stores of region ${target.region.id}`;
    return { conditions: [], operatorRequest: { type: 'reshape', region: info, wanted: rolesOf(target), brief } };
  }
  if (podStore !== undefined && info.leader.storeId !== podStore && peerOn(info, podStore)?.role === 'voter') {
    return { conditions: [], operatorRequest: { type: 'transfer', region: info, to: podStore } };
  }
  return undefined;
}

function load(assignment: Assignment, plan: MergePlan, seen: Seen, context: StepContext): AssignmentStep {
  const { facts } = context;
  const obstacle = align(plan, seen, facts);
  if (seen.hasBegun || seen.others.length === 0 || obstacle === undefined) {
    // Requests for the target's own old route may be redirected as well.
    const regions = [...seen.others, seen.target].map((info) => info.region.id);
    const known = [...new Set([...plan.regions, ...regions])];
    return change(assignment, {
      phase: 'following',
      main: 'follower',
      merge: { ...plan, regions: known },
      conditions: absorbed(plan),
    });
  }
  return stay(assignment, context, [...absorbed(plan), ...obstacle.conditions], obstacle.operatorRequest);
}

// ---------------------------------------------------------------------------------------------------------- following

const thresholdOf = (spec: MergeSpec, facts: Facts): number => spec.proxyThresholdMs ?? facts.config.proxyThresholdMs;

/** A Partition whose requests are forwarded to the merged one on the same pod. */
function asProxy(part: Partition, pod: string): Partition {
  if (pod === '') {
    return part;
  }
  const form: PartitionSpec['form'] = part.spec.form;
  const pods = [{ name: pod, type: 'proxy' as const }];
  const made = respecified(part, { ...part.spec, form, pods }, true);
  return form === 'pods' ? { ...made, status: { ...made.status, pods: [[pod, 'proxy']] } } : made;
}

const isProxy = (part: Partition | undefined): boolean =>
  part?.spec.pods.every((pod) => pod.type === 'proxy') === true && part.spec.pods.length > 0;

/** Returns the named parts that are not proxies yet, converted to proxies. */
function proxiesOf(names: readonly string[], plan: MergePlan, { view }: StepContext): Partition[] {
  return names
    .map((name) => view.partition(name))
    .filter((part): part is Partition => part !== undefined && !isProxy(part))
    .map((part) => asProxy(part, plan.pod));
}

function follow(
  assignment: Assignment,
  spec: MergeSpec,
  plan: MergePlan,
  seen: Seen,
  context: StepContext,
): AssignmentStep {
  const { facts, view } = context;
  const { status } = assignment;
  if (seen.others.length === 0 && rangesEqual(seen.target.region.range, plan.range)) {
    const merged = view.partition(plan.mergedName);
    const names = plan.parts.map((part) => part.name);
    const puts = proxiesOf(names, plan, context);
    return change(
      assignment,
      {
        phase: 'proxying',
        main: 'primary',
        parts: status.parts.map(([name]) => [name, 'proxy'] as const),
        remainingMs: thresholdOf(spec, facts),
        conditions: absorbed(plan),
      },
      { puts: merged === undefined ? puts : [...puts, served(merged, plan.pod)] },
    );
  }
  // The target's own part keeps serving under its old route until the whole range is served.
  const done = plan.parts.map((part) => part.name).filter((name) => name !== plan.target && seen.merged.has(name));
  const fresh = done.filter((name) => status.parts.find(([part]) => part === name)?.[1] !== 'proxy');
  if (fresh.length > 0) {
    const parts = status.parts.map(([name, state]) => [name, done.includes(name) ? 'proxy' : state] as const);
    return change(assignment, { parts }, { puts: proxiesOf(fresh, plan, context) });
  }
  const sent = [seen.target, ...seen.others].some((info) => isSent(info, facts));
  const isRunning = facts.runningOn(seen.target) !== undefined;
  if (sent || isRunning) {
    return stay(assignment, context, absorbed(plan));
  }
  const next = nextSource(seen, plan);
  const obstacle = align(plan, { ...seen, others: seen.hasBegun && next !== undefined ? [next] : seen.others }, facts);
  if (!seen.hasBegun && obstacle !== undefined) {
    return change(assignment, {
      phase: 'loading',
      main: 'loading',
      conditions: [...absorbed(plan), ...obstacle.conditions],
    });
  }
  if (obstacle !== undefined) {
    return stay(assignment, context, [...absorbed(plan), ...obstacle.conditions], obstacle.operatorRequest);
  }
  return next === undefined
    ? stay(assignment, context, absorbed(plan))
    : stay(assignment, context, absorbed(plan), { type: 'merge', source: next, target: seen.target });
}

/** Returns the merged Partition, marked as ready and with its pod as the primary. */
const served = (merged: Partition, pod: string): Partition =>
  respecified(merged, { ...merged.spec, pods: pod === '' ? [] : [{ name: pod, type: 'primary' }] }, true);

/** Returns the smaller of the target's two neighbors. A gap is always merged before the part on its far side. */
function nextSource(seen: Seen, plan: MergePlan): RegionInfo | undefined {
  const { range } = seen.target.region;
  const left = seen.others.find(({ region }) => isLeftNeighbour(region.range, range));
  const right = seen.others.find(({ region }) => isLeftNeighbour(range, region.range));
  const inside = [left, right]
    .filter((info) => info !== undefined)
    .filter(({ region }) => rangeCovers(plan.range, region.range));
  return inside.toSorted((a, b) => a.sizeBytes - b.sizeBytes)[0];
}

// ----------------------------------------------------------------------------------------------------------- proxying

function proxy(assignment: Assignment, spec: MergeSpec, plan: MergePlan, context: StepContext): AssignmentStep {
  const { facts, redirects } = context;
  const { status } = assignment;
  const left = remainingMs(status, context);
  if (savesRemaining(status, left, thresholdOf(spec, facts))) {
    return change(assignment, { remainingMs: left });
  }
  if (left > 0) {
    return stay(assignment, context, absorbed(plan));
  }
  redirects.retire(plan.regions);
  if (!redirects.areRetired(plan.regions)) {
    return stay(assignment, context, [
      ...absorbed(plan),
      condition('WaitingForRegions', 'stores are still redirecting requests with outdated routes'),
    ]);
  }
  return change(
    assignment,
    {
      phase: 'completed',
      parts: status.parts.map(([name]) => [name, 'disconnected'] as const),
      remainingMs: 0,
      conditions: absorbed(plan),
    },
    { deletes: plan.parts.map((part) => part.name) },
  );
}

// ----------------------------------------------------------------------------------------------------------- aborting

/**
 * Aborts a deleted Assignment. Unmerged parts keep their names, and the merged parts become one Partition of the merged range. A
 * merge that has been sent is awaited, because only the stores know its outcome.
 */
function abort(assignment: Assignment, plan: MergePlan, seen: Seen, context: StepContext): AssignmentStep {
  const { facts, view } = context;
  const all = [seen.target, ...seen.others];
  const cancelable = all.find(
    (info) => facts.runningOn(info)?.isCancelable === true && facts.runningOn(info)?.maker === makerOf(assignment),
  );
  if (cancelable !== undefined) {
    return stay(assignment, context, absorbed(plan), { type: 'cancel', region: cancelable });
  }
  const unknown = all.find((info) => info.reportedAtMs === undefined);
  if (unknown !== undefined || all.some((info) => isSent(info, facts))) {
    return stay(assignment, context, absorbed(plan));
  }
  const merged = view.partition(plan.mergedName);
  if (!seen.hasBegun || merged === undefined) {
    return remove(assignment, { deletes: [plan.mergedName] });
  }
  const range = seen.target.region.range;
  const kept = served({ ...merged, spec: { ...merged.spec, range } }, plan.pod);
  const gone = plan.parts.filter((part) => rangeCovers(range, part.range)).map((part) => part.name);
  return remove(assignment, { puts: [kept], deletes: gone });
}

export const makerOf = ({ kind, meta }: { readonly kind: string; readonly meta: { readonly name: string } }): string =>
  `${kind.toLowerCase()}/${meta.name}`;

export const isDocumentMaker = (maker: string): boolean => maker.includes('/');
