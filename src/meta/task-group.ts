/** Task groups as the placement service and its clients both know them, and the calls of a task to its coordinator. */

export const SESSION_TIMEOUT_MIN_MS = 500;
export const SESSION_TIMEOUT_MAX_MS = 1_800_000;
export const TASKS_MAX = 256;
/** Tasks that are started together share their first generation. */
export const REBALANCE_DELAY_MS = 1_000;
export const REBALANCE_DELAY_MAX_MS = 60_000;
/** The default for the lag above which a group is reported. The watermark of a quiet partition is up to 15 s old. */
export const MAX_LAG_MS = 60_000;

/** Names become parts of Kafka topics and of file names. */
export const isGroupName = (name: string): boolean => /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/.test(name);

/** With its time of creation, so that tasks of a dropped group cannot touch a new one of the same name. */
export interface GroupRef {
  readonly name: string;
  readonly createdMs: number;
}

export interface GroupDefinition extends GroupRef {
  readonly stream: string;
  /** Where its heartbeat and sync topics are, without credentials; empty if the placement service keeps them. */
  readonly brokers: string;
}

export interface GroupMember {
  readonly memberId: string;
  readonly taskId: string;
  readonly sessionTimeoutMs: number;
}

/** Of a group that was given no settings. */
export const NO_CONFIG = '{}';

export const GROUP_PROBLEM_CODES = [
  'GroupDegraded',
  'GroupHistoryCut',
  'GroupHistoryExpiring',
  'GroupStalled',
  'GroupLagging',
] as const;

export interface GroupProblem {
  readonly code: (typeof GROUP_PROBLEM_CODES)[number];
  /** The cause as one of a few fixed words, for the labels of metrics. */
  readonly cause: string;
  /** Names the group and the cause. */
  readonly message: string;
  readonly hint: string;
}

export interface GroupSummary extends GroupDefinition {
  /** Its settings, as a JSON object. */
  readonly config: string;
  /** `degraded`: the history of a partition was gone before it was read. */
  readonly state: 'empty' | 'rebalancing' | 'stable' | 'degraded';
  readonly generation: number;
  /** The leader first. */
  readonly members: GroupMember[];
  /** Those that are not finished. */
  readonly partitions: number;
  /** Those of them that no running task has claimed. */
  readonly unowned: number;
  /** Of the partition that is furthest behind. */
  readonly lagMs: number;
  /** The most serious one first. PD before 0.6.0 reports none. */
  readonly problems: GroupProblem[];
}

export interface Checkpoint {
  readonly key: string;
  readonly value: string;
  readonly version: number;
}

/** All of its changes or none. `expect` is the version of the key, 0 if it is absent; no value deletes it. */
export interface CheckpointTransaction {
  readonly changes: { readonly key: string; readonly expect: number; readonly value?: string | undefined }[];
}

export interface MemberHeartbeat {
  readonly taskId: string;
  /** The latest that the member has joined. */
  readonly generation: number;
  /** It knows of the rebalance and waits for the next generation. */
  readonly isRejoining: boolean;
  /** The answer is held back so long unless there is news. */
  readonly waitMs: number;
}

export interface MemberStanding {
  /** Empty if the task is no member. */
  readonly memberId: string;
  readonly isRebalancing: boolean;
  readonly generation: number;
  /** For the leader of a new generation; empty for all others. */
  readonly members: GroupMember[];
}

export interface SyncPage {
  readonly begin: number;
  readonly end: number;
  /** Offset of the first message. */
  readonly first: number;
  readonly messages: Uint8Array[];
}

/** What tasks ask of the coordinator of one group. Every call may be repeated. */
export interface GroupCalls {
  join(request: { readonly taskId: string; readonly sessionTimeoutMs: number }): Promise<unknown>;
  heartbeat(request: MemberHeartbeat, signal?: AbortSignal): Promise<MemberStanding>;
  /** `member` is a task id or a member id. Unless `generation` is 0, nothing happens in another one. */
  leave(request: { readonly member: string; readonly generation: number }): Promise<unknown>;
  /** Tells of a generation that a Kafka broker has formed. Its leader comes first. */
  report(request: { readonly generation: number; readonly members: GroupMember[] }): Promise<unknown>;
  append(request: { readonly message: Uint8Array }): Promise<{ readonly offset: number }>;
  read(request: { readonly from: number; readonly waitMs: number }, signal?: AbortSignal): Promise<SyncPage>;
  truncate(request: { readonly before: number }): Promise<unknown>;
  /** Without keys, all. */
  readCheckpoints(request: { readonly keys: string[] }): Promise<{ readonly entries: Checkpoint[] }>;
  writeCheckpoints(request: {
    readonly transactions: CheckpointTransaction[];
  }): Promise<{ readonly versions: number[] }>;
}
