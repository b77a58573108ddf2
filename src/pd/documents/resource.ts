/**
 * Partition and Assignment documents as PD stores them. A Partition names a range and the pods that serve it; an Assignment is one
 * requested transition. Users write specs, and only PD writes the status. Values are immutable: every change creates a new value
 * with a larger resource version.
 */
import type { KeyRange } from '../../base/key-range.ts';
import type { MaintenanceMode } from '../../meta/maintenance.ts';
import type { Author } from '../cluster/events.ts';

export const RESOURCE_KINDS = ['Partition', 'Assignment'] as const;
export type ResourceKind = (typeof RESOURCE_KINDS)[number];

/** All kinds of documents, including those that configure PD itself. */
export const DOCUMENT_KINDS = [
  'Partition',
  'Assignment',
  'PlacementRule',
  'Scheduler',
  'Config',
  'Stream',
  'User',
  'Revocation',
] as const;
export type DocumentKind = (typeof DOCUMENT_KINDS)[number];

export interface ResourceMeta {
  readonly name: string;
  /** An id that is never reused, even if a document with this name is deleted and created again. */
  readonly uid: string;
  /** A counter that increases with every change of the spec. */
  readonly generation: number;
  /** A version that increases with every change and is unique across all documents of the cluster; 0 before the first write. */
  readonly resourceVersion: number;
  readonly createdWallMs: number;
  /** The author and reason of the latest requested change; undefined for documents that PD created itself. */
  readonly author?: Author;
}

/** A notable fact about a document's current state. A condition is listed only while it is true. */
export interface Condition {
  readonly type: ConditionType;
  readonly message: string;
}

export const CONDITION_TYPES = [
  // Its regions are not all known, have no leader, or still have to be split or merged.
  'WaitingForRegions',
  // A pod that is to become primary, or a replica that a merge needs, does not have the data yet.
  'NotCaughtUp',
  // A region or a store it needs is not healthy.
  'Unhealthy',
  // The operator it needs was refused; the message says why. It is tried again.
  'Blocked',
  // An operator failed; the next attempt follows after a backoff.
  'Retrying',
  // Too many operators failed; `retry assignment` starts again.
  'Stalled',
  // The regions between the parts that belong to no Partition are also included in the merged Partition.
  'AbsorbedRanges',
  // It was deleted when it could not be undone immediately; it ends after the current step.
  'Aborting',
  // A follower, or a pod that left the document, keeps an ordinary replica, because there is no other store for it.
  'ReplicaKept',
] as const;
export type ConditionType = (typeof CONDITION_TYPES)[number];

// -------------------------------------------------------------------------------------------------------- partitions

export type PodRole = 'primary' | 'follower' | 'proxy';
export type PodStatus = 'starting' | 'follower' | 'primary' | 'proxy' | 'unassigning';
export type KeyEncoding = 'text' | 'hex';

export interface PodAssignment {
  /** The `name` label of a store. */
  readonly name: string;
  readonly type: PodRole;
}

export interface PartitionSpec {
  /** The form in which the spec was written: `primary`/`proxy`, or `assignedPods`. It determines how spec and status are shown. */
  readonly form: 'primary' | 'pods';
  readonly range: KeyRange;
  readonly encoding: KeyEncoding;
  readonly pods: readonly PodAssignment[];
  /** The operations that clients may perform on the range. If undefined, the mode is set directly on the region. */
  readonly maintenance?: MaintenanceMode;
}

export interface PartitionStatus {
  /** Whether one region has exactly the range and is served where the spec says. */
  readonly ready: boolean;
  /** The current status of each pod, in the order in which the pods were added. */
  readonly pods: readonly (readonly [pod: string, status: PodStatus])[];
  readonly conditions: readonly Condition[];
}

export interface Partition {
  readonly kind: 'Partition';
  readonly meta: ResourceMeta;
  readonly spec: PartitionSpec;
  readonly status: PartitionStatus;
}

// ------------------------------------------------------------------------------------------------------- assignments

export const ASSIGNMENT_TYPES = ['New', 'InWorkerSplit', 'InWorkerMerge', 'InterWorkerMove'] as const;

export interface NewSpec {
  readonly type: 'New';
  readonly partition: string;
  readonly primary: string;
}

export interface SplitSpec {
  readonly type: 'InWorkerSplit';
  readonly partition: string;
  readonly splitKey: Uint8Array;
  readonly encoding: KeyEncoding;
  /** Names of the left and the right part. */
  readonly names: readonly [left: string, right: string] | undefined;
}

export type GapPolicy = 'absorb' | 'reject';

export interface MergeSpec {
  readonly type: 'InWorkerMerge';
  readonly partitions: readonly string[];
  readonly mergedName: string | undefined;
  readonly gapPolicy: GapPolicy | undefined;
  /** Whether to refuse parts whose primaries are on different pods, instead of transferring leadership. */
  readonly strict: boolean;
  /** Whether to merge even if the result is large enough to be split again. The result stays one region. */
  readonly force: boolean;
  /** The time for which old routes are still served; undefined uses the cluster's setting. */
  readonly proxyThresholdMs: number | undefined;
}

export interface MoveSpec {
  readonly type: 'InterWorkerMove';
  readonly partition: string;
  readonly from: string;
  readonly to: string;
  readonly proxyThresholdMs: number | undefined;
}

export type AssignmentSpec = NewSpec | SplitSpec | MergeSpec | MoveSpec;

/** The phase of an Assignment; empty until the transition has been planned. */
export type Phase = '' | 'loading' | 'following' | 'proxying' | 'completed';

export interface MergePlan {
  readonly mergedName: string;
  /** The range from the start of the first part to the end of the last part. */
  readonly range: KeyRange;
  /** The pod that serves the merged Partition. */
  readonly pod: string;
  /** The parts, in key order. */
  readonly parts: readonly { readonly name: string; readonly range: KeyRange }[];
  /** The part whose region absorbs all others. */
  readonly target: string;
  readonly absorbed: readonly KeyRange[];
  /** The target and the regions merged into it, for which stores redirect requests. Set from the `following` phase on. */
  readonly regions: readonly number[];
}

export interface SplitPlan {
  readonly range: KeyRange;
  readonly names: readonly [left: string, right: string];
}

/** The failure count, which is stored so that a restarted PD continues from it. */
export interface Tries {
  readonly failures: number;
  /** The wall-clock time before which no new attempt is made. */
  readonly retryAtWallMs: number;
  /** The latest operator that was counted. */
  readonly lastOperatorId: number;
  readonly reason: string;
}

export const NO_TRIES: Tries = { failures: 0, retryAtWallMs: 0, lastOperatorId: 0, reason: '' };

export interface AssignmentStatus {
  readonly phase: Phase;
  /** The `mergedPart` of a merge or the `fromPart` of a split. A move has its two pods in `parts`. */
  readonly main: string;
  /** `subParts` of a merge, `splits` of a split, `fromPod` and `toPod` of a move. */
  readonly parts: readonly (readonly [name: string, state: string])[];
  readonly merge: MergePlan | undefined;
  readonly split: SplitPlan | undefined;
  /** Time for which old routes are still served, as of the last write. */
  readonly remainingMs: number;
  readonly tries: Tries;
  /** Whether a user deleted the Assignment when it could no longer be undone immediately. */
  readonly aborting: boolean;
  readonly conditions: readonly Condition[];
}

export interface Assignment {
  readonly kind: 'Assignment';
  readonly meta: ResourceMeta;
  readonly spec: AssignmentSpec;
  readonly status: AssignmentStatus;
}

export type Resource = Partition | Assignment;

export const NO_PARTITION_STATUS: PartitionStatus = { ready: false, pods: [], conditions: [] };

export const NO_ASSIGNMENT_STATUS: AssignmentStatus = {
  phase: '',
  main: '',
  parts: [],
  merge: undefined,
  split: undefined,
  remainingMs: 0,
  tries: NO_TRIES,
  aborting: false,
  conditions: [],
};

export const resourceKey = (kind: ResourceKind, name: string): string => `${kind}/${name}`;

export const primaryOf = (spec: PartitionSpec): string | undefined =>
  spec.pods.find((pod) => pod.type === 'primary')?.name;

/** Whether a Partition is served exactly as its spec says. */
export function isServed({ spec, status }: Partition): boolean {
  if (spec.form === 'primary') {
    return status.ready;
  }
  const now = new Map(status.pods);
  return status.ready && now.size === spec.pods.length && spec.pods.every(({ name, type }) => now.get(name) === type);
}

export const isActive = (assignment: Assignment): boolean => assignment.status.phase !== 'completed';

/** Returns the Partitions that an Assignment affects, including those that it creates. */
export function partitionsOf({ spec, status }: Assignment): readonly string[] {
  switch (spec.type) {
    case 'InWorkerMerge':
      return status.merge === undefined ? spec.partitions : [...spec.partitions, status.merge.mergedName];
    case 'InWorkerSplit':
      return status.split === undefined ? [spec.partition] : [spec.partition, ...status.split.names];
    case 'New':
    case 'InterWorkerMove':
      return [spec.partition];
  }
}

/** Returns the Partitions that an active Assignment has created and that are not served yet. They overlap their source Partitions. */
export function hiddenPartitionsOf({ spec, status }: Assignment): readonly string[] {
  if (status.phase === 'completed') {
    return [];
  }
  if (spec.type === 'InWorkerMerge') {
    return status.merge === undefined ? [] : [status.merge.mergedName];
  }
  return spec.type === 'InWorkerSplit' && status.split !== undefined ? status.split.names : [];
}

/** Whether two specs are equal, ignoring the encoding in which keys were written. */
export function specsEqual(a: Resource['spec'], b: Resource['spec']): boolean {
  return canonical(a) === canonical(b);
}

const canonical = (spec: object): string => {
  const { encoding: _encoding, ...rest } = spec as Record<string, unknown>;
  return toJson(rest);
};

export const conditionsEqual = (a: readonly Condition[], b: readonly Condition[]): boolean =>
  a.length === b.length && a.every((x, i) => x.type === b[i]?.type && x.message === b[i]?.message);

// ---------------------------------------------------------------------------------------------------- stored form

/** JSON in which bytes are `{"$hex": "…"}`. Fields are written in sorted order, so that equal values give equal text. */
export function toJson(value: unknown): string {
  return JSON.stringify(pack(value));
}

export function fromJson(text: string): unknown {
  return unpack(JSON.parse(text));
}

function pack(value: unknown): unknown {
  if (value instanceof Uint8Array) {
    return { $hex: Buffer.from(value.buffer, value.byteOffset, value.length).toString('hex') };
  }
  if (Array.isArray(value)) {
    return value.map(pack);
  }
  if (typeof value === 'object' && value !== null) {
    return Object.fromEntries(
      Object.entries(value)
        .filter(([, field]) => field !== undefined)
        .sort(([a], [b]) => (a < b ? -1 : 1))
        .map(([name, field]) => [name, pack(field)]),
    );
  }
  return value;
}

function unpack(value: unknown): unknown {
  if (Array.isArray(value)) {
    return value.map(unpack);
  }
  if (typeof value === 'object' && value !== null) {
    const { $hex } = value as { readonly $hex?: unknown };
    if (typeof $hex === 'string') {
      return new Uint8Array(Buffer.from($hex, 'hex'));
    }
    return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, unpack(field)]));
  }
  return value;
}
