/**
 * Executes Assignments of types InterWorkerMove, New and InWorkerSplit. A move edits the Partition's spec as a user would, one edit
 * at a time, and watches its status. The reconciliation of the Partition executes the edits.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { isInJointState } from '../../meta/region.ts';
import { newPartition, splitNames } from './admission.ts';
import {
  type AssignmentStep,
  type StepContext,
  NOTHING,
  change,
  remainingMs,
  remove,
  respecified,
  savesRemaining,
  stay,
} from './assignment-step.ts';
import { EVACUATION_PREFIX } from './evacuation.ts';
import { makerOf } from './merge-phase.ts';
import { type OperatorRequest, condition, isSameRange, shapeOf } from './partition-phase.ts';
import {
  type Assignment,
  type MoveSpec,
  type NewSpec,
  type Partition,
  type PodAssignment,
  type PodStatus,
  type SplitPlan,
  type SplitSpec,
  primaryOf,
} from './resource.ts';

// --------------------------------------------------------------------------------------------------------------- move

const samePods = (a: readonly PodAssignment[], b: readonly PodAssignment[]): boolean =>
  a.length === b.length && a.every((pod, i) => pod.name === b[i]?.name && pod.type === b[i]?.type);

/** Returns the Partition with other pods in its spec. The status is unchanged until the stores have applied the change. */
function withPods(partition: Partition, pods: readonly PodAssignment[]): Partition {
  const { ready, conditions } = partition.status;
  const next = respecified(partition, { ...partition.spec, pods }, ready);
  return { ...next, status: { ...next.status, conditions } };
}

const podOf = (partition: Partition, pod: string): PodStatus | undefined =>
  partition.status.pods.find(([name]) => name === pod)?.[1];

const pair = (from: string, to: string): readonly (readonly [string, string])[] => [
  ['fromPod', from],
  ['toPod', to],
];

const waitFor = (assignment: Assignment, context: StepContext, text: string): AssignmentStep =>
  stay(assignment, context, [condition('WaitingForRegions', text)]);

export function stepMove(assignment: Assignment, spec: MoveSpec, context: StepContext): AssignmentStep {
  const partition = context.view.partition(spec.partition);
  if (partition === undefined) {
    return waitFor(assignment, context, `Partition ${spec.partition} is not known`);
  }
  const others = partition.spec.pods.filter(({ name }) => name !== spec.from && name !== spec.to);
  const following: PodAssignment[] = [
    { name: spec.from, type: 'primary' },
    { name: spec.to, type: 'follower' },
    ...others,
  ];
  const flipped: PodAssignment[] = [{ name: spec.from, type: 'proxy' }, { name: spec.to, type: 'primary' }, ...others];
  const moved: PodAssignment[] = [{ name: spec.to, type: 'primary' }, ...others];
  const { phase, aborting } = assignment.status;
  if (aborting) {
    // Until the spec names the new primary, the move is undone. After that, the old primary is only released earlier.
    if (phase === '') {
      return remove(assignment);
    }
    const pods = samePods(partition.spec.pods, following)
      ? [{ name: spec.from, type: 'primary' as const }, ...others]
      : moved;
    const next = withPods(partition, pods);
    // No Assignment tracks the move from here on, so the Partition is not ready until the primary in its spec is the leader.
    const ready = podOf(partition, primaryOf(next.spec) ?? '') === 'primary';
    return remove(assignment, {
      puts: samePods(partition.spec.pods, pods) ? [] : [{ ...next, status: { ...next.status, ready } }],
    });
  }
  const loss = phase === 'completed' ? undefined : context.facts.lossOf(spec.to);
  // An administrator's destination may return, whereas PD can choose another one for its own move.
  const hasChoice = assignment.meta.name.startsWith(EVACUATION_PREFIX) && primaryOf(partition.spec) === spec.from;
  if (loss === 'removed' || (loss === 'down' && hasChoice)) {
    // `Stalled` tells a waiting client that the deletion which follows is no success.
    const conditions = [
      condition('Stalled', `pod ${spec.to} is ${loss}`),
      condition('Aborting', 'the move is canceled'),
    ];
    return change(assignment, { aborting: true, conditions });
  }
  switch (phase) {
    case '': {
      if (!partition.status.ready) {
        return waitFor(assignment, context, `Partition ${spec.partition} is not served by ${spec.from} yet`);
      }
      const status = { phase: 'loading', parts: pair('primary', 'loading'), conditions: [] } as const;
      return change(assignment, status, { puts: [withPods(partition, following)] });
    }
    case 'loading':
      return podOf(partition, spec.to) === 'follower'
        ? change(assignment, { phase: 'following', parts: pair('primary', 'following'), conditions: [] })
        : stay(assignment, context, partition.status.conditions);
    case 'following':
      if (samePods(partition.spec.pods, following)) {
        return podOf(partition, spec.to) === 'follower'
          ? change(assignment, { conditions: [] }, { puts: [withPods(partition, flipped)] })
          : change(assignment, { phase: 'loading', parts: pair('primary', 'loading'), conditions: [] });
      }
      return podOf(partition, spec.to) === 'primary' && podOf(partition, spec.from) !== 'primary'
        ? change(assignment, {
            phase: 'proxying',
            parts: pair('proxy', 'primary'),
            remainingMs: spec.proxyThresholdMs ?? context.facts.config.proxyThresholdMs,
            conditions: [],
          })
        : stay(assignment, context, partition.status.conditions);
    case 'proxying':
      return endMove(assignment, spec, partition, moved, context);
    case 'completed':
      return NOTHING;
  }
}

function endMove(
  assignment: Assignment,
  spec: MoveSpec,
  partition: Partition,
  moved: readonly PodAssignment[],
  context: StepContext,
): AssignmentStep {
  const left = remainingMs(assignment.status, context);
  const thresholdMs = spec.proxyThresholdMs ?? context.facts.config.proxyThresholdMs;
  if (savesRemaining(assignment.status, left, thresholdMs)) {
    return change(assignment, { remainingMs: left });
  }
  if (left > 0) {
    return stay(assignment, context, partition.status.conditions);
  }
  if (!samePods(partition.spec.pods, moved)) {
    return change(assignment, { remainingMs: 0 }, { puts: [withPods(partition, moved)] });
  }
  if (podOf(partition, spec.from) !== undefined || podOf(partition, spec.to) !== 'primary') {
    return stay(assignment, context, partition.status.conditions);
  }
  // The threshold was the grace period for old clients. After it, the removed replica no longer redirects to the new leader.
  const region = context.facts.regionAt(partition.spec.range.start)?.region.id;
  const store = context.facts.storeOfPod(spec.from);
  if (region !== undefined && store !== undefined) {
    context.redirects.retire([region], store);
  }
  return change(assignment, { phase: 'completed', parts: pair('disconnected', 'primary'), conditions: [] });
}

// ---------------------------------------------------------------------------------------------------------------- new

export function stepNew(assignment: Assignment, spec: NewSpec, context: StepContext): AssignmentStep {
  const partition = context.view.partition(spec.partition);
  if (partition === undefined) {
    return waitFor(assignment, context, `Partition ${spec.partition} is not known`);
  }
  if (primaryOf(partition.spec) !== spec.primary) {
    const pods: PodAssignment[] = [
      { name: spec.primary, type: 'primary' },
      ...partition.spec.pods.filter(({ name, type }) => type !== 'primary' && name !== spec.primary),
    ];
    const status = { ...partition.status, ready: false };
    return change(assignment, {}, { puts: [{ ...withPods(partition, pods), status }] });
  }
  return partition.status.ready && podOf(partition, spec.primary) === 'primary'
    ? change(assignment, { phase: 'completed', conditions: [] })
    : stay(assignment, context, partition.status.conditions);
}

// -------------------------------------------------------------------------------------------------------------- split

const partsIn = (names: readonly string[], state: string): [string, string][] => names.map((name) => [name, state]);

export function stepSplit(assignment: Assignment, spec: SplitSpec, context: StepContext): AssignmentStep {
  const { view, facts } = context;
  const { status } = assignment;
  const parent = view.partition(spec.partition);
  if (parent === undefined) {
    return waitFor(assignment, context, `Partition ${spec.partition} is not known`);
  }
  const { range } = parent.spec;
  const region = facts.regionAt(range.start);
  const plan = status.split;
  if (plan === undefined) {
    return parent.status.ready && isSameRange(region, range)
      ? beginSplit(assignment, spec, parent, context)
      : waitFor(assignment, context, `Partition ${spec.partition} does not have its own region yet`);
  }
  const left = { start: range.start, end: spec.splitKey };
  const right = { start: spec.splitKey, end: range.end };
  const isDone =
    isSameRange(region, left) &&
    isSameRange(facts.regionAt(spec.splitKey), right) &&
    region?.leader !== undefined &&
    facts.regionAt(spec.splitKey)?.leader !== undefined;
  if (isDone) {
    return endSplit(assignment, parent, plan, context);
  }
  if (status.aborting && isSameRange(region, range)) {
    const running = region === undefined ? undefined : facts.runningOn(region);
    return region !== undefined && running?.maker === makerOf(assignment)
      ? stay(assignment, context, [], { type: 'cancel', region })
      : remove(assignment, { deletes: [...plan.names] });
  }
  if (status.phase === 'loading') {
    const isReady =
      region?.leader !== undefined &&
      !region.merging &&
      facts.runningOn(region) === undefined &&
      !isInJointState(region.region);
    return isReady && isSameRange(region, range)
      ? change(assignment, { phase: 'following', parts: partsIn(plan.names, 'following'), conditions: [] })
      : stay(
          assignment,
          context,
          [condition('WaitingForRegions', 'the region is busy, or its leader is not known')],
          forged([range], context),
        );
  }
  if (region === undefined || !isSameRange(region, range)) {
    return stay(
      assignment,
      context,
      [condition('WaitingForRegions', 'some parts do not have a leader that has reported yet')],
      forged(status.aborting ? [range] : [left, right], context),
    );
  }
  return facts.runningOn(region) === undefined && region.leader !== undefined
    ? stay(assignment, context, [], { type: 'split', region, keys: [spec.splitKey] })
    : stay(assignment, context, []);
}

/** Requests an operator that removes an unwanted boundary, which a split started before the Partition existed may have left. */
function forged(ranges: readonly KeyRange[], { facts }: StepContext): OperatorRequest | undefined {
  for (const range of ranges) {
    const shape = shapeOf(range, facts);
    if (shape.type === 'operator-request') {
      return shape.operatorRequest;
    }
  }
  return undefined;
}

function beginSplit(assignment: Assignment, spec: SplitSpec, parent: Partition, context: StepContext): AssignmentStep {
  const names = splitNames(spec);
  const { range } = parent.spec;
  const encoding = parent.spec.encoding === 'hex' || spec.encoding === 'hex' ? 'hex' : 'text';
  const ranges = [
    { start: range.start, end: spec.splitKey },
    { start: spec.splitKey, end: range.end },
  ];
  const children = ranges.map((own, i) =>
    newPartition(names[i] as string, { ...parent.spec, range: own, encoding }, context.newUid(), context.facts.wallMs),
  );
  return change(
    assignment,
    {
      phase: 'loading',
      main: 'primary',
      parts: partsIn(names, 'loading'),
      split: { range, names },
      conditions: [],
    },
    { puts: children },
  );
}

/** Finishes a split after both halves have reported: the parent is deleted, and its parts are served on the parent's pods. */
function endSplit(assignment: Assignment, parent: Partition, plan: SplitPlan, { view }: StepContext): AssignmentStep {
  const children = plan.names
    .map((name) => view.partition(name))
    .filter((child): child is Partition => child !== undefined)
    .map((child) => ({ ...child, status: { ...parent.status, ready: parent.status.ready, conditions: [] } }));
  const more = { puts: children, deletes: [parent.meta.name] };
  if (assignment.status.aborting) {
    return remove(assignment, more);
  }
  return assignment.status.phase === 'following'
    ? change(
        assignment,
        { phase: 'completed', main: 'disconnected', parts: partsIn(plan.names, 'primary'), conditions: [] },
        more,
      )
    : change(assignment, { phase: 'following', parts: partsIn(plan.names, 'following') });
}
