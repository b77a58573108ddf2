/** Code shared by the phases of all Assignments: the description of a step, conditions, and the remaining proxy time. */
import type { StoreId } from '../../base/ids.ts';
import { withSpec } from './admission.ts';
import type { Facts } from './facts.ts';
import { type OperatorRequest, condition } from './partition-phase.ts';
import {
  type Assignment,
  type AssignmentStatus,
  type Condition,
  type Partition,
  type PartitionSpec,
  type Resource,
  type ResourceKind,
  conditionsEqual,
} from './resource.ts';
import type { ResourceView } from './resource-store.ts';

/** Controls how stores redirect requests for regions that no longer exist; see the redirects in `docs/internals/merge.md`. */
export interface Redirects {
  /** Asks all live stores, or one, to forget their redirects of these regions. Idempotent. */
  retire(regions: readonly number[], on?: StoreId): void;
  /** Whether all live stores have dropped these redirects. A store that is down, or has no redirects, has nothing to drop. */
  areRetired(regions: readonly number[]): boolean;
}

export interface StepContext {
  readonly view: ResourceView;
  readonly facts: Facts;
  readonly redirects: Redirects;
  readonly newUid: () => string;
  /** Time since the document's remaining time was last written, or since this process first saw it. */
  readonly sinceSavedMs: number;
  /** Set if the operator that the document requested was refused several times in a row. */
  readonly blocked: Condition | undefined;
}

/** One step of an Assignment. Puts and deletes are written atomically; `operatorRequest` is used only if there is nothing to write. */
export interface AssignmentStep {
  readonly puts: readonly Resource[];
  readonly deletes: readonly { readonly kind: ResourceKind; readonly name: string }[];
  readonly operatorRequest?: OperatorRequest | undefined;
}

export const NOTHING: AssignmentStep = { puts: [], deletes: [] };

/** Returns a step that writes the Assignment with a changed status, together with the given puts and deletes. */
export function change(
  assignment: Assignment,
  status: Partial<AssignmentStatus>,
  more: { readonly puts?: readonly Resource[]; readonly deletes?: readonly string[] } = {},
): AssignmentStep {
  const next: Assignment = { ...assignment, status: { ...assignment.status, ...status } };
  return {
    puts: [next, ...(more.puts ?? [])],
    deletes: (more.deletes ?? []).map((name) => ({ kind: 'Partition' as const, name })),
  };
}

/** Returns a step that removes an Assignment that a user has deleted. */
export function remove(
  assignment: Assignment,
  more: { readonly puts?: readonly Resource[]; readonly deletes?: readonly string[] } = {},
): AssignmentStep {
  return {
    puts: more.puts ?? [],
    deletes: [
      { kind: 'Assignment', name: assignment.meta.name },
      ...(more.deletes ?? []).map((name) => ({ kind: 'Partition' as const, name })),
    ],
  };
}

/** The number of consecutive failures after which only a user can restart an Assignment. */
export const FAILURES_MAX = 10;
const BACKOFF_MS = 1_000;
const BACKOFF_MS_MAX = 60_000;

export const backoffMs = (failures: number): number =>
  Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** Math.max(0, failures - 1));

/** Returns the condition that explains why no operator may be started now; undefined if one may. */
function restOf({ tries }: AssignmentStatus, facts: Facts): Condition | undefined {
  if (tries.failures >= FAILURES_MAX) {
    return condition('Stalled', `${tries.failures} operators failed, the last one: ${tries.reason}`);
  }
  return tries.retryAtWallMs > facts.wallMs
    ? condition('Retrying', `operator ${tries.lastOperatorId} failed: ${tries.reason}`)
    : undefined;
}

/** Keeps the Assignment in its phase: records what it waits for, or requests an operator unless it is backing off or stalled. */
export function stay(
  assignment: Assignment,
  { facts, blocked }: StepContext,
  conditions: readonly Condition[],
  operatorRequest?: OperatorRequest,
): AssignmentStep {
  const rest = operatorRequest === undefined ? undefined : (restOf(assignment.status, facts) ?? blocked);
  const isResting = rest !== undefined && rest !== blocked;
  // This condition remains until the Assignment is removed.
  const aborting = assignment.status.aborting
    ? [condition('Aborting', 'it was deleted and stops after its current step')]
    : [];
  const all = [...aborting, ...conditions, ...(rest === undefined ? [] : [rest])];
  if (!conditionsEqual(all, assignment.status.conditions)) {
    return change(assignment, { conditions: all });
  }
  return isResting ? NOTHING : { ...NOTHING, operatorRequest };
}

/** Returns how much longer old routes are served: the stored remaining time minus the time since it was written. */
export function remainingMs(status: AssignmentStatus, context: StepContext): number {
  return Math.max(0, status.remainingMs - Math.max(0, Math.floor(context.sinceSavedMs)));
}

/** Whether to write the remaining time now. It is written at intervals, so that a restarted PD continues the countdown. */
export function savesRemaining(status: AssignmentStatus, now: number, thresholdMs: number): boolean {
  const step = Math.min(5_000, Math.max(200, thresholdMs / 12));
  return now < status.remainingMs && (now === 0 || status.remainingMs - now >= step);
}

/** Returns the Partition with a new spec. */
export const respecified = (partition: Partition, spec: PartitionSpec, ready: boolean): Partition => ({
  ...withSpec(partition, spec),
  status: { ...partition.status, ready, conditions: [] },
});
