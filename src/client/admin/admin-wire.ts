/**
 * The SDK types for responses of the admin service, and their conversion from the wire format. The command line and the dashboard display
 * these types.
 */
import { copyBytes } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { ReplyOf } from '../../rpc/method.ts';
import type { adminMethods } from '../../rpc/services/admin.ts';
import type { processMethods } from '../../rpc/services/process.ts';
import { type AfterDrain, afterDrainOf, type MaintenanceMode } from '../../meta/maintenance.ts';
import { MERGE_PATHS } from '../../meta/merge-path.ts';
import {
  MERGE_STEPS,
  type MergePhaseName,
  type MergeProgress,
  type MergeReplica,
  type StoreMergeProgress,
} from '../../meta/merge-progress.ts';
import type { PeerRole, RegionEpoch } from '../../meta/region.ts';
import { parseCopies, type ReplicaCopy } from '../../meta/replica-copy.ts';
import type { TimestampReason } from '../../meta/txn.ts';
import { parseReason, parseTimestampReason, type VersioningReason } from '../../meta/versioning.ts';
import { ServerRefusedError } from '../core/errors.ts';

export type { MergePath } from '../../meta/merge-path.ts';
export type {
  MergePhaseName,
  MergeProgress,
  MergeReplica,
  MergeStep,
  StoreMergeProgress,
  UnappliedCommand,
} from '../../meta/merge-progress.ts';

type Admin = typeof adminMethods;
type WireStatus = ReplyOf<Admin['getStatus']>;
type WireProcesses = NonNullable<WireStatus['processes']>;
type WireProblem = WireStatus['problems'][number];
type WireStore = NonNullable<ReplyOf<Admin['getStore']>['store']>;
type WireRegion = NonNullable<ReplyOf<Admin['getRegion']>['region']>;
type WirePeer = WireRegion['peers'][number];
type WireRegionList = ReplyOf<Admin['listRegions']>;
export type WireSubmission = ReplyOf<Admin['moveRegion']>;
export type WireRangeRound = ReplyOf<Admin['mergeRange']>;
type WireOperator = NonNullable<WireSubmission['operator']>;
type WireStep = WireOperator['steps'][number];
type WirePhase = WireOperator['phases'][number];
export type WireRefusal = NonNullable<WireSubmission['refusal']>;
type WireExplanation = ReplyOf<Admin['explainMerge']>;
type WireFinding = ReplyOf<Admin['explain']>['findings'][number];
type WireSwitch = ReplyOf<Admin['listSwitches']>['switches'][number];
type WireKeptRange = ReplyOf<Admin['listKeptRanges']>['ranges'][number];
type WirePauseAnswer = ReplyOf<Admin['pauseRegion']>;
type WireSettings = ReplyOf<(typeof processMethods)['getSettings']>;
type WireEvents = ReplyOf<Admin['listEvents']>;
type WireAudit = ReplyOf<Admin['listAudit']>;

/** Something that keeps the cluster from being healthy, or a store from being removed. */
export interface Problem {
  readonly code: string;
  readonly message: string;
  readonly hint: string;
  /** The affected store, or undefined if the problem does not concern a store. */
  readonly storeId: number | undefined;
  readonly regionId: number | undefined;
}

/** The effective settings of a store or PD member. */
export interface ProcessSettings {
  /** The version of the binary, or an empty string if the process does not report it. */
  readonly version: string;
  /** `store` or `pd` */
  readonly role: string;
  /** The settings by `section.key`, in the order of the configuration file. */
  readonly settings: ReadonlyMap<string, ProcessSetting>;
  /** When its certificate expires. It is absent without TLS, and for versions that do not report it. */
  readonly certificateExpiryUnixMs?: number;
  /** When the CA that issued its certificate expires. */
  readonly caExpiryUnixMs?: number;
  /** Whether its `/metrics` was read in the last five minutes. It is absent for versions that do not report it. */
  readonly isScraped?: boolean;
  /** It is set if the process was started with `BRAID_FAILPOINTS`. */
  readonly hasFailpoints?: true;
  /** Why it lacks the LevelDB binding that verifies every block, or empty if it has it. It is absent up to version 0.15.0, which has none. */
  readonly bindingProblem?: string;
}

export interface ProcessSetting {
  /** The value. Durations are in milliseconds and sizes are in bytes. */
  readonly value: unknown;
  /** The value as it is written in a configuration file, such as `"96MiB"`. */
  readonly text: string;
  /** `default`, `file`, `environment` or `flag` */
  readonly origin: string;
}

export const processSettingsFromWire = ({
  version,
  role,
  settings,
  certificateExpirySeconds,
  caExpirySeconds,
  isScraped,
  hasFailpoints,
  bindingProblem,
}: WireSettings): ProcessSettings => ({
  ...(hasFailpoints === true && { hasFailpoints }),
  ...(bindingProblem === undefined ? {} : { bindingProblem }),
  ...(isScraped === undefined ? {} : { isScraped }),
  ...(certificateExpirySeconds === 0 ? {} : { certificateExpiryUnixMs: certificateExpirySeconds * 1000 }),
  ...(caExpirySeconds === 0 ? {} : { caExpiryUnixMs: caExpirySeconds * 1000 }),
  version,
  role,
  settings: new Map(
    settings.map(({ name, value, text, origin }) => [name, { value: JSON.parse(value) as unknown, text, origin }]),
  ),
});

export interface PlacementMember {
  readonly name: string;
  readonly id: number;
  readonly clientUrls: readonly string[];
  readonly isLeader: boolean;
  /** Whether the member votes. A new member becomes a voter after it has caught up. */
  readonly isVoter: boolean;
  /** Whether the leader has heard from the member within the last election timeout. */
  readonly isAnswering: boolean;
  /** The number of log entries by which the member lags behind the leader. */
  readonly lag: number;
  /** Leadership moves to the healthy member with the highest priority. The default is 0. */
  readonly leaderPriority: number;
}

export interface StoresSummary {
  readonly up: number;
  readonly disconnected: number;
  readonly down: number;
  readonly removing: number;
  readonly removed: number;
  readonly capacityBytes: number;
  readonly usedBytes: number;
  readonly availableBytes: number;
}

export interface RegionsSummary {
  readonly total: number;
  readonly withoutLeader: number;
  readonly withDownPeers: number;
  readonly withPendingPeers: number;
  readonly underReplicated: number;
  readonly overReplicated: number;
  readonly inJointState: number;
  readonly withLearners: number;
  /** Parts of the key space that no known region covers. */
  readonly holes: number;
  readonly sizeBytes: number;
  readonly keys: number;
  /** The number of regions whose leader has reported since the PD leader started. */
  readonly reported: number;
  /** The number of regions whose size is unknown, and which `sizeBytes` and `keys` therefore omit. */
  readonly unmeasured?: number;
}

export interface ClusterStatus {
  readonly clusterId: bigint;
  readonly bootstrapped: boolean;
  readonly members: readonly PlacementMember[];
  readonly stores: StoresSummary;
  readonly regions: RegionsSummary;
  readonly runningOperators: number;
  /** The current problems. The list is empty if the cluster is healthy. */
  readonly problems: readonly Problem[];
  /** What needs attention soon, although the cluster is healthy. It is absent if there is nothing. */
  readonly warnings?: readonly Problem[];
  /** The progress of PD's warm-up. PD schedules nothing until enough regions have reported. */
  readonly warmup: {
    readonly done: boolean;
    readonly reportedRegions: number;
    readonly knownRegions: number;
    readonly elapsedMs: number;
    readonly limitMs: number;
  };
  readonly maxReplicas: number;
  readonly uptimeMs: number;
  /** Undefined if PD runs the first release, which does not report this. */
  readonly processes?: ProcessesInfo | undefined;
}

/** The values that all processes have agreed on, and what each process reports about itself. */
export interface ProcessesInfo {
  /** The cluster time, by which entries expire. It is undefined while too few clocks are known, and nothing expires then. */
  readonly clusterUnixMs: number | undefined;
  /** Commands and formats up to this level are in use. */
  readonly featureLevel: number;
  readonly list: readonly ProcessInfo[];
}

export interface ProcessInfo {
  /** `store 3` or `placement member pd1` */
  readonly name: string;
  readonly role: string;
  readonly id: number;
  /** The process's clock minus cluster time, or undefined while either is unknown. */
  readonly clockDifferenceMs: number | undefined;
  /** The highest feature level that the process supports, or undefined until it has reported to the PD leader. */
  readonly featureLevel: number | undefined;
  /** The version of the binary, or undefined if the process does not report it. */
  readonly version: string | undefined;
}

export type AdminStoreState = 'unknown' | 'up' | 'disconnected' | 'down' | 'removing' | 'removed';
export type StoreTarget = 'up' | 'removing' | 'removed';

export interface StoreInfo {
  readonly id: number;
  readonly address: string;
  readonly statusAddress: string;
  readonly state: AdminStoreState;
  readonly labels: Readonly<Record<string, string>>;
  readonly version: string;
  readonly capacityBytes: number;
  readonly availableBytes: number;
  readonly usedBytes: number;
  readonly regionCount: number;
  readonly leaderCount: number;
  readonly learnerCount: number;
  readonly pendingPeerCount: number;
  readonly regionSizeBytes: number;
  /** The number of its regions whose size is unknown, and which `regionSizeBytes` therefore omits. */
  readonly unmeasuredRegions?: number;
  /** Undefined before the first heartbeat. */
  readonly lastHeartbeatAgeMs: number | undefined;
  readonly startUnixMs: number;
  readonly isBusy: boolean;
  readonly isStopping: boolean;
  readonly sendingSnapshots: number;
  readonly receivingSnapshots: number;
  readonly applyingSnapshots: number;
  /** Why a store that is being removed is not removed yet. */
  readonly blockers: readonly Problem[];
  /** Whether an administrator has evicted leaders: PD moves leaders off the store and moves none to it. */
  readonly leadersEvicted: boolean;
  readonly leaderWeight: number;
  readonly regionWeight: number;
  /** The maximum number of large peers added per minute, and separately of those removed. 0 means no limit. */
  readonly limitPerMinute: number;
  /** Whether the store has its own limit. It is false while the cluster-wide limit applies. */
  readonly limitIsOwn: boolean;
  /** The number of changes to the settings, labels and target state since the store joined. `expectVersion` is compared with it. */
  readonly settingsVersion: number;
  /** The store's clock minus cluster time, or undefined while either is unknown. */
  readonly clockDifferenceMs?: number | undefined;
  /**
   * Present if the store is reachable but serves no data. It gives the reason, the duration so far, and the number of attempts to reopen
   * the database.
   */
  readonly storageError?: { readonly reason: string; readonly forMs: number; readonly attempts: number } | undefined;
  /** The progress of the store's removal, or undefined while the store is not being removed. */
  readonly removal: { readonly sinceUnixMs: number; readonly peers: number; readonly sizeBytes: number } | undefined;
  /** The storage engine, such as `level` or `lmdb`, or undefined until the store has reported it. */
  readonly engine?: string | undefined;
  /** Undefined unless an administrator has paused the store. */
  readonly pause?: StorePause | undefined;
  /** Whether the store has closed its database because an administrator made it unavailable. */
  readonly isClosed?: boolean;
}

/**
 * A maintenance pause of a store. PD moves leaders off the store, moves none to it, starts no operations on it, and does not replace its
 * replicas while it is down.
 */
export interface StorePause {
  readonly sinceUnixMs: number;
  readonly untilUnixMs: number;
  readonly by: string;
  readonly reason: string;
  /** The number of regions that the store still leads and that have another voter. */
  readonly leadersLeft: number;
  /** Whether the store must close its database once those leaders have moved. */
  readonly unavailable?: boolean | undefined;
}

/** A change to the settings of a store. Omitted fields keep their values. */
export interface StoreSettingsChange {
  readonly leadersEvicted?: boolean | undefined;
  /** A weight from 0.01 to 100. */
  readonly leaderWeight?: number | undefined;
  readonly regionWeight?: number | undefined;
  /** 0 means no limit, and null restores the cluster-wide limit. */
  readonly limitPerMinute?: number | null | undefined;
  /** Labels to add to the store's existing ones. An empty value removes a label. */
  readonly labels?: Readonly<Record<string, string>> | undefined;
  /** Whether `labels` replaces all existing labels of the store. */
  readonly replaceLabels?: boolean | undefined;
}

/** One finding of an explanation. */
export interface Finding {
  readonly name: string;
  readonly passed: boolean;
  readonly detail: string;
  readonly refusal: { readonly code: string; readonly message: string; readonly hint: string } | undefined;
}

export const refusalFromWire = (refusal: WireRefusal | undefined): Finding['refusal'] =>
  refusal && { code: refusal.code, message: refusal.message, hint: refusal.hint };

export const findingFromWire = ({ name, detail, refusal }: WireFinding): Finding => ({
  name,
  passed: refusal === undefined,
  detail,
  refusal: refusalFromWire(refusal),
});

export interface AdminPeer {
  readonly id: number;
  readonly storeId: number;
  readonly role: PeerRole;
}

export interface RegionDetails {
  readonly id: number;
  readonly range: KeyRange;
  readonly epoch: RegionEpoch;
  readonly peers: readonly AdminPeer[];
  readonly leader: AdminPeer | undefined;
  readonly term: number;
  /** The size is 0 while it is unknown. An empty region has 1. */
  readonly sizeBytes: number;
  readonly keys: number;
  readonly downPeers: readonly { readonly peer: AdminPeer; readonly downSeconds: number }[];
  readonly pendingPeers: readonly AdminPeer[];
  /** The progress of the replicas that have been catching up for a while. It is absent if there are none. */
  readonly copies?: readonly ReplicaCopy[];
  /** The id of the region's running operator, if there is one. */
  readonly operatorId: number | undefined;
  /** Why the region is versioned. It is absent for a plain region. */
  readonly versionedFor?: VersioningReason;
  /** If it is versioned for transactions: why the last one that wrote to it took timestamps, once its leader has reported that. */
  readonly timestampReason?: TimestampReason;
  /** Whether a merge of this region has been prepared. */
  readonly merging: boolean;
  readonly bytesWrittenPerSecond: number;
  readonly bytesReadPerSecond: number;
  /** Undefined before the leader's first report. */
  readonly lastReportAgeMs: number | undefined;
  /** Whether the region is excluded from automatic splits and merges. */
  readonly pinned: boolean;
  /** It is set if transactions use its keys together, so that it may grow to `placement.affinity-size-max`. */
  readonly hasAffinity?: true;
  /** The name of the Partition that owns this range. */
  readonly partition: string | undefined;
  /** The latest comparison of the replicas. */
  readonly consistency: ConsistencyCheck | undefined;
  /** The ids of peers whose data differs from that of the others. These peers serve no requests. */
  readonly damagedPeerIds: readonly number[];
  /** Undefined unless the region is paused. PD performs no operations on a paused region. */
  readonly pause: RegionPause | undefined;
  /** The maintenance state, which limits what clients may do. It is undefined until it is first changed, and nothing is limited then. */
  readonly maintenance?: RegionMaintenance | undefined;
  /** Why the region is in the error state: the disks of a majority have failed, or no replica is known to be correct. */
  readonly fault?: string;
  /** @internal What PD finds wrong with the replicas, such as `no quorum`. */
  readonly conditions?: readonly string[];
}

export interface RegionMaintenance {
  readonly mode: MaintenanceMode;
  /** A number that increases with every change. */
  readonly version: number;
  readonly sinceUnixMs: number;
  /** When the region resumes service automatically. If it is undefined, an administrator must resume the region. */
  readonly untilUnixMs: number | undefined;
  readonly by: string;
  readonly reason: string;
  /** The exclusive lock on the region, if there is one. A lock of kind `reload` is released automatically. */
  readonly lock: { readonly kind: string; readonly holder: string } | undefined;
  /** Whether the region drains whenever it is serving. */
  readonly draining: boolean;
  /** The number of keys when draining started, or undefined if they were not counted. */
  readonly keysAtStart: number | undefined;
  /** Whether the region is draining and has no keys left. */
  readonly drained: boolean;
  /** What the cluster does with the region after it is drained. */
  readonly afterDrain?: AfterDrain;
}

export interface RegionPause {
  readonly reason: string;
  readonly actor: string;
  readonly sinceUnixMs: number;
  /** When the pause expires. If it is undefined, the pause lasts until the region is resumed. */
  readonly untilUnixMs: number | undefined;
  /** The region that the pause request named. After a split or a merge, it may differ from the current region. */
  readonly regionId: number;
}

/** The result of a request to pause or resume a region. */
export interface PauseAnswer {
  readonly changed: boolean;
  readonly stoppedOperatorIds: readonly number[];
  /** The ids of merge operators that cannot be stopped. The stores finish or roll back these merges on their own. */
  readonly goingOperatorIds: readonly number[];
}

export interface ConsistencyCheck {
  /** The log index after which the replicas were compared. */
  readonly index: number;
  readonly unixMs: number;
  /** `consistent`, `divergent`, `unclear` or `incomplete`. */
  readonly result: string;
}

export interface RegionNeighbourhood {
  readonly region: RegionDetails;
  /** Undefined at the ends of the key space and next to a hole. */
  readonly previous: RegionDetails | undefined;
  readonly next: RegionDetails | undefined;
}

export interface RegionList {
  readonly regions: readonly RegionDetails[];
  /** Gaps between the listed regions. */
  readonly holes: readonly KeyRange[];
  /** Whether more regions exist than were requested. */
  readonly more: boolean;
}

const FILTERS = [
  'all',
  'without-leader',
  'down-peer',
  'pending-peer',
  'under-replicated',
  'over-replicated',
  'joint-state',
  'learner',
  'with-operator',
  'paused',
  'maintenance',
] as const;
export type RegionFilter = (typeof FILTERS)[number];
export const REGION_FILTERS: readonly RegionFilter[] = FILTERS;

export type OperatorStatus =
  'unknown' | 'created' | 'running' | 'success' | 'canceled' | 'replaced' | 'expired' | 'timeout';
export type OperatorPriority = 'low' | 'medium' | 'high' | 'urgent';
export type StepState = 'waiting' | 'running' | 'done' | 'failed' | 'skipped';

export interface OperatorStep {
  readonly type: string;
  readonly text: string;
  readonly state: StepState;
  readonly startedUnixMs: number | undefined;
  readonly finishedUnixMs: number | undefined;
  /** The latest information about the step, such as a store's refusal. It may be empty. */
  readonly detail: string;
  readonly current: boolean;
  /** The number of times the command was sent. */
  readonly sends: number;
  readonly phase: string;
  readonly timeoutMs: number;
}

export interface OperatorPhase {
  /**
   * The phases of a merge are `align prepare catch-up commit` (or `rollback`). Those of a move are `add-learner promote transfer remove`.
   */
  readonly name: string;
  /** For a merge, the name of the phase in the protocol, such as `PrepareMerge`. */
  readonly title?: string | undefined;
  readonly state: StepState;
  readonly startedUnixMs: number | undefined;
  readonly finishedUnixMs: number | undefined;
  readonly detail: string;
}

export interface OperatorInfo {
  readonly id: number;
  readonly regionId: number;
  /** For a merge, the other region of the pair. */
  readonly relatedRegionId: number | undefined;
  readonly relatedOperatorId: number | undefined;
  /** The origin of the operator, such as `admin-merge-region`. */
  readonly desc: string;
  /** A summary of what the operator does, such as `merge region 7 into 8`. */
  readonly brief: string;
  readonly kinds: readonly string[];
  readonly priority: OperatorPriority;
  readonly status: OperatorStatus;
  /**
   * What the regions show of a merge or a requested change whose operator ended early. While it is `pending` or `unknown`, the stores
   * may still complete the change. It then becomes `applied`, and the status becomes `success`.
   */
  readonly outcome?: 'pending' | 'applied' | 'partial' | 'not-applied' | 'unknown' | undefined;
  /** A stable code for why the operator finished without success. It is empty otherwise. */
  readonly reasonCode: string;
  readonly reason: string;
  readonly hint: string;
  readonly createdUnixMs: number | undefined;
  readonly startedUnixMs: number | undefined;
  readonly finishedUnixMs: number | undefined;
  readonly timeoutMs: number;
  /** The region's epoch when the operator was created. */
  readonly epoch: RegionEpoch;
  readonly steps: readonly OperatorStep[];
  readonly phases: readonly OperatorPhase[];
  /** False once a merge has been prepared, because only the stores then decide between commit and rollback. */
  readonly cancelable: boolean;
  readonly isMergeSource: boolean;
  readonly isMergeTarget: boolean;
  /** The reason that the requester gave. */
  readonly note: string;
  /** Why a store last refused the current step. It is cleared when the operator makes progress. */
  readonly lastRefusal: StepRefusal | undefined;
  /**
   * For a merge, where each store is. `operator()` returns it, but lists do not. It is also absent if the merge ended before it reached
   * the stores, or if an earlier PD leader started it.
   */
  readonly merge?: MergeProgress | undefined;
}

/** All codes with which a store can refuse a step. */
export { STEP_REFUSALS } from '../../meta/step-refusal.ts';

/** An operator step that a store refused. The step changed nothing. */
export interface StepRefusal {
  /** A stable code, such as `LogGapTooLarge`. */
  readonly code: string;
  readonly message: string;
  /** What to do next. */
  readonly hint: string;
  readonly storeId: number;
  readonly regionId: number;
  /** The time of the latest refusal. */
  readonly unixMs: number;
  /** The number of consecutive refusals. */
  readonly count: number;
  /** Whether the refusal ended the operator. If not, PD sends the step again. */
  readonly lasting: boolean;
  readonly step: string;
}

export interface MergeCheck {
  readonly name: string;
  readonly passed: boolean;
  /** Why the check failed. */
  readonly refusal: { readonly code: string; readonly message: string; readonly hint: string } | undefined;
}

export interface MergeExplanation {
  readonly allowed: boolean;
  readonly checks: readonly MergeCheck[];
  /** The steps the merge would take. */
  readonly steps: readonly OperatorStep[];
  /** A store's refusal from the latest merge attempt, if there was one. */
  readonly lastRefusal: StepRefusal | undefined;
}

export interface SwitchInfo {
  readonly name: string;
  readonly enabled: boolean;
  readonly description: string;
  /** Why the checker or scheduler is idle although it is on. It is empty if it is working or off. */
  readonly idleReason: string;
  /** When a switch that is off turns on again automatically. If it is undefined, the switch stays off until it is switched on. */
  readonly offUntilUnixMs: number | undefined;
  /** The number of times the switch was set. */
  readonly version: number;
}

export interface ClusterEvent {
  readonly sequence: number;
  readonly unixMs: number;
  readonly type: string;
  readonly message: string;
  readonly regionId: number | undefined;
  readonly storeId: number | undefined;
  readonly operatorId: number | undefined;
  readonly actor: string;
  /** The region that a `merge` has removed. */
  readonly sourceRegionId?: number;
  /** The reason that the actor gave, the cause of a split, or an empty string. */
  readonly reason: string;
  /** The name in the certificate with which the actor connected. It is absent without TLS. */
  readonly certificate?: string;
  /** The event's sequence number in the audit log, or undefined if the event is not recorded there. */
  readonly auditSequence: number | undefined;
}

/** An entry of the audit log. */
export interface AuditEntry {
  /** The sequence number. Numbers start at 1 and have no gaps, even across changes of the PD leader. */
  readonly sequence: number;
  readonly unixMs: number;
  /** The type of the corresponding cluster event. */
  readonly type: string;
  /** `success` for an operator that has ended so, `removing` for the start of a store's removal, and `archive` for a restore of one. */
  readonly subtype?: string;
  readonly message: string;
  readonly regionId: number | undefined;
  readonly storeId: number | undefined;
  readonly operatorId: number | undefined;
  /** Who made the change. It is empty for changes that PD made automatically. */
  readonly actor: string;
  readonly reason: string;
  /** The name in the certificate with which the actor connected. Unlike `actor`, the caller cannot choose it. It is absent without TLS. */
  readonly certificate?: string;
}

export interface AuditPage {
  readonly entries: readonly AuditEntry[];
  /** Entries before this sequence number have been discarded. */
  readonly oldestSequence: number;
  /** The sequence number of the latest entry, or 0 if there is none. */
  readonly lastSequence: number;
}

export interface ClusterEvents {
  readonly events: readonly ClusterEvent[];
  /** Events before this sequence number have been discarded. */
  readonly oldestSequence: number;
  /** The term of the PD leader that recorded the events. Sequence numbers restart with every term. */
  readonly term: number;
}

const STORE_STATES: readonly AdminStoreState[] = ['unknown', 'up', 'disconnected', 'down', 'removing', 'removed'];
const STORE_TARGETS: readonly (StoreTarget | 'unknown')[] = ['unknown', 'up', 'removing', 'removed'];
const OPERATOR_STATUSES: readonly OperatorStatus[] = [
  'unknown',
  'created',
  'running',
  'success',
  'canceled',
  'replaced',
  'expired',
  'timeout',
];
const PRIORITIES: readonly OperatorPriority[] = ['low', 'medium', 'high', 'urgent'];
const STEP_STATES: readonly StepState[] = ['waiting', 'running', 'done', 'failed', 'skipped'];
const ROLES: readonly PeerRole[] = ['voter', 'learner', 'incoming-voter', 'demoting-voter'];

/** Returns whether the status is final. */
export const isEnded = (status: OperatorStatus): boolean =>
  status !== 'created' && status !== 'running' && status !== 'unknown';

export const filterToWire = (filter: RegionFilter): 0 | 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | 10 =>
  FILTERS.indexOf(filter) as 0 | 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | 10;

export const targetToWire = (target: StoreTarget): 0 | 1 | 2 | 3 => STORE_TARGETS.indexOf(target) as 0 | 1 | 2 | 3;

/** Ids and times use 0 for "none". */
export const given = (value: number): number | undefined => (value === 0 ? undefined : value);

export function present<T>(value: T | undefined, what: string): T {
  if (value === undefined) {
    throw new ServerRefusedError(`the response from PD lacks the ${what}`);
  }
  return value;
}

const problemFromWire = ({ code, message, hint, storeId, regionId }: WireProblem): Problem => ({
  code,
  message,
  hint,
  storeId: given(storeId),
  regionId: given(regionId),
});

/** @internal */
export interface CheckReport extends ClusterStatus, Pick<WireStatus, 'examined' | 'suggestions'> {
  /** The problems, with what else the check says about each. */
  readonly findings: readonly (Problem & Pick<WireProblem, 'subject' | 'setting' | 'range'>)[];
}

/** @internal */
export const checkFromWire = (status: WireStatus): CheckReport => ({
  ...statusFromWire(status),
  examined: status.examined,
  suggestions: status.suggestions,
  findings: status.problems.map((problem) => ({ ...problem, ...problemFromWire(problem) })),
});

export const memberFromWire = (member: WireStatus['members'][number]): PlacementMember => ({
  ...member,
  leaderPriority: member.leaderPriority ?? 0,
});

export const statusFromWire = (status: WireStatus): ClusterStatus => ({
  clusterId: BigInt(status.clusterId),
  bootstrapped: status.bootstrapped,
  members: status.members.map(memberFromWire),
  stores: present(status.stores, 'stores'),
  regions: present(status.regions, 'regions'),
  runningOperators: status.runningOperators,
  problems: status.problems.map(problemFromWire),
  ...(status.warnings.length > 0 && { warnings: status.warnings.map(problemFromWire) }),
  warmup: present(status.warmup, 'warm-up'),
  maxReplicas: status.maxReplicas,
  uptimeMs: status.uptimeMs,
  processes: status.processes && processesFromWire(status.processes),
});

const processesFromWire = ({ clusterUnixMs, featureLevel, list }: WireProcesses): ProcessesInfo => ({
  clusterUnixMs: given(clusterUnixMs),
  featureLevel,
  list: list.map((info) => ({
    ...info,
    clockDifferenceMs: info.clockDifferenceMs,
    featureLevel: given(info.featureLevel),
    version: info.version === '' ? undefined : info.version,
  })),
});

const pauseOfStore = ({ actor, ...rest }: NonNullable<WireStore['pause']>): StorePause => ({ ...rest, by: actor });

export function storeInfoFromWire({ storageError, engine, pause, isClosed, ...wire }: WireStore): StoreInfo {
  const { heartbeatSeen, removingSinceUnixMs, removingPeers, removingSizeBytes, ...store } = wire;
  const removal = { sinceUnixMs: removingSinceUnixMs, peers: removingPeers, sizeBytes: removingSizeBytes };
  return {
    ...store,
    state: STORE_STATES[store.state] ?? 'unknown',
    labels: Object.fromEntries(store.labels.map(({ key, value }) => [key, value])),
    lastHeartbeatAgeMs: heartbeatSeen ? store.lastHeartbeatAgeMs : undefined,
    blockers: store.blockers.map(problemFromWire),
    ...(storageError && { storageError }),
    removal: removingSinceUnixMs === 0 ? undefined : removal,
    ...(engine !== '' && { engine }),
    ...(pause && { pause: pauseOfStore(pause) }),
    ...(isClosed === true && { isClosed }),
  };
}

const peerFromWire = (peer: WirePeer): AdminPeer => ({ ...peer, role: ROLES[peer.role] ?? 'voter' });

const epochFromWire = (epoch: RegionEpoch | undefined): RegionEpoch => epoch ?? { confVer: 0, version: 0 };

const rangeFromWire = (part: { readonly startKey: Uint8Array; readonly endKey: Uint8Array }): KeyRange => ({
  start: copyBytes(part.startKey),
  end: copyBytes(part.endKey),
});

export const regionDetailsFromWire = (region: WireRegion): RegionDetails => ({
  id: region.id,
  range: rangeFromWire(region),
  epoch: epochFromWire(region.epoch),
  peers: region.peers.map(peerFromWire),
  leader: region.leader === undefined || region.leader.id === 0 ? undefined : peerFromWire(region.leader),
  term: region.term,
  sizeBytes: region.sizeBytes,
  keys: region.keys,
  downPeers: region.downPeers.flatMap(({ peer, downSeconds }) =>
    peer === undefined ? [] : [{ peer: peerFromWire(peer), downSeconds }],
  ),
  pendingPeers: region.pendingPeers.map(peerFromWire),
  ...(region.copies.length > 0 && { copies: parseCopies(region.copies) }),
  operatorId: given(region.operatorId),
  merging: region.merging,
  ...(region.versionedFor !== undefined && { versionedFor: parseReason(region.versionedFor) }),
  ...parseTimestampReason(region.versionedFor),
  bytesWrittenPerSecond: region.bytesWrittenPerSecond,
  bytesReadPerSecond: region.bytesReadPerSecond,
  lastReportAgeMs: region.reportSeen ? region.lastReportAgeMs : undefined,
  pinned: region.pinned,
  ...(region.hasAffinity === true && { hasAffinity: true }),
  partition: region.partition === '' ? undefined : region.partition,
  consistency: region.consistency,
  damagedPeerIds: region.damagedPeerIds,
  pause: region.pause === undefined ? undefined : { ...region.pause, untilUnixMs: given(region.pause.untilUnixMs) },
  maintenance: region.maintenance === undefined ? undefined : maintenanceFromWire(region.maintenance),
  ...(region.fault === undefined ? {} : { fault: region.fault }),
  ...(region.conditions.length > 0 && { conditions: region.conditions }),
});

const maintenanceFromWire = ({ afterDrain, ...wire }: NonNullable<WireRegion['maintenance']>): RegionMaintenance => ({
  ...wire,
  mode: wire.mode as MaintenanceMode,
  untilUnixMs: given(wire.untilUnixMs),
  lock: wire.lock,
  keysAtStart: given(wire.keysAtStart),
  ...afterDrainOf(afterDrain),
});

export const regionListFromWire = (list: WireRegionList): RegionList => ({
  regions: list.regions.map(regionDetailsFromWire),
  holes: list.holes.map(rangeFromWire),
  more: list.more,
});

/** Converts the fields that steps and phases have in common. */
const progressFromWire = (wire: WireStep | WirePhase) => ({
  state: STEP_STATES[wire.state] ?? 'waiting',
  startedUnixMs: given(wire.startedUnixMs),
  finishedUnixMs: given(wire.finishedUnixMs),
});

const stepFromWire = (step: WireStep): OperatorStep => ({ ...step, ...progressFromWire(step) });

const phaseFromWire = (phase: WirePhase): OperatorPhase => ({ ...phase, ...progressFromWire(phase) });

const mergePhaseFromWire = (phase: WirePhase): OperatorPhase => ({
  ...phaseFromWire(phase),
  title: MERGE_STEPS[phase.name as MergePhaseName],
});

const mergeReplicaFromWire = (replica: MergeReplica | undefined): MergeReplica | undefined =>
  replica && { ...replica, startKey: copyBytes(replica.startKey), endKey: copyBytes(replica.endKey) };

const mergeFromWire = (merge: NonNullable<WireOperator['merge']>): MergeProgress => ({
  ...merge,
  stores: merge.stores.map((store) => ({
    ...store,
    step: store.step as StoreMergeProgress['step'],
    state: store.state as StoreMergeProgress['state'],
    path: MERGE_PATHS.find((path) => path === store.path),
    entriesFromCommitMerge: store.entriesFromCommitMerge,
    source: mergeReplicaFromWire(store.source),
    target: mergeReplicaFromWire(store.target),
    unapplied: store.unapplied,
  })),
});

export const operatorFromWire = ({ outcome, merge, ...operator }: WireOperator): OperatorInfo => ({
  ...operator,
  relatedRegionId: given(operator.relatedRegionId),
  relatedOperatorId: given(operator.relatedOperatorId),
  priority: PRIORITIES[operator.priority] ?? 'medium',
  status: OPERATOR_STATUSES[operator.status] ?? 'unknown',
  createdUnixMs: given(operator.createdUnixMs),
  startedUnixMs: given(operator.startedUnixMs),
  finishedUnixMs: given(operator.finishedUnixMs),
  epoch: epochFromWire(operator.epoch),
  steps: operator.steps.map(stepFromWire),
  phases: operator.phases.map(operator.isMergeSource ? mergePhaseFromWire : phaseFromWire),
  lastRefusal: operator.lastRefusal,
  ...(outcome !== undefined && { outcome: outcome as OperatorInfo['outcome'] }),
  ...(merge && { merge: mergeFromWire(merge) }),
});

export const explanationFromWire = (explanation: WireExplanation): MergeExplanation => ({
  allowed: explanation.allowed,
  checks: explanation.checks.map(({ name, passed, refusal }) => ({ name, passed, refusal: refusalFromWire(refusal) })),
  steps: explanation.steps.map(stepFromWire),
  lastRefusal: explanation.lastRefusal,
});

export const switchFromWire = (wire: WireSwitch): SwitchInfo => ({
  ...wire,
  offUntilUnixMs: given(wire.offUntilUnixMs),
});

export const pauseAnswerFromWire = ({ refusal: _, ...answer }: WirePauseAnswer): PauseAnswer => answer;

const subjectsFromWire = (wire: Record<'regionId' | 'storeId' | 'operatorId', number>) => ({
  regionId: given(wire.regionId),
  storeId: given(wire.storeId),
  operatorId: given(wire.operatorId),
});

export const eventsFromWire = (reply: WireEvents): ClusterEvents => ({
  events: reply.events.map(({ certificate, sourceRegionId, ...event }) => ({
    ...event,
    ...subjectsFromWire(event),
    ...(sourceRegionId !== undefined && { sourceRegionId }),
    ...(certificate !== '' && { certificate }),
    auditSequence: given(event.auditSequence),
  })),
  oldestSequence: reply.oldestSequence,
  term: reply.term,
});

export const auditFromWire = ({ entries, oldestSequence, lastSequence }: WireAudit): AuditPage => ({
  entries: entries.map(({ certificate, subtype, ...entry }) => ({
    ...entry,
    ...(subtype !== undefined && { subtype }),
    ...(certificate !== '' && { certificate }),
    ...subjectsFromWire(entry),
  })),
  oldestSequence,
  lastSequence,
});

/** A key range whose region boundaries no merge removes. */
export interface KeptRange {
  readonly name: string;
  readonly range: KeyRange;
  readonly untilUnixMs: number;
  readonly actor: string;
  readonly reason: string;
}

export function keptRangeFromWire({ name, start, end, untilUnixMs, actor, reason }: WireKeptRange): KeptRange {
  return { name, range: { start: copyBytes(start), end: copyBytes(end) }, untilUnixMs, actor, reason };
}
