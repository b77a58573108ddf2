/** What a store reports about a merge, and the progress that PD derives from those reports. The fields are those of `merge.proto`. */
import type { MergePath } from './merge-path.ts';

/** The steps of the protocol, by the names that phases have in JSON and in metrics. */
export const MERGE_STEPS = {
  align: 'alignment',
  prepare: 'PrepareMerge',
  'catch-up': 'CatchUpLogs',
  commit: 'CommitMerge',
  rollback: 'RollbackMerge',
} as const;

export type MergePhaseName = keyof typeof MERGE_STEPS;
export type MergeStep = (typeof MERGE_STEPS)[MergePhaseName];

/** One replica of the source or the target of a merge. */
export interface MergeReplica {
  readonly regionId: number;
  readonly startKey: Uint8Array;
  readonly endKey: Uint8Array;
  readonly version: number;
  readonly confVer: number;
  /** `normal`, `merging`, `installing`, `uninitialized` or `leaving`. A source that is `merged` has the values that it ended with. */
  readonly state: string;
  readonly isLeader: boolean;
  readonly firstIndex: number;
  readonly appliedIndex: number;
  readonly commitIndex: number;
  readonly lastIndex: number;
  /** Of a frozen source: the first entry that some replica may lack. */
  readonly minIndex?: number | undefined;
  /** Of the leader of a frozen source: the stores whose votes for RollbackMerge it has counted. */
  readonly rollbackVotes: number[];
}

/** A rollback follows a change of the target, so the target's epoch tells one attempt from the next. */
export interface MergeAttempt {
  readonly sourceId: number;
  readonly targetId: number;
  readonly targetVersion: number;
  readonly targetConfVer: number;
}

/** A merge command that is in a log of the store, and has not been applied. */
export interface UnappliedCommand {
  readonly name: string;
  readonly index: number;
  readonly isCommitted: boolean;
}

/** How far the source lagged when CatchUpLogs arrived, and how long the target has waited for it. */
export interface CatchUp {
  readonly entries: number;
  readonly missing: number;
  readonly startedUnixMs: number;
  readonly durationMs: number;
}

export interface StoreMergeReport {
  readonly storeId: number;
  readonly source?: MergeReplica | undefined;
  readonly target?: MergeReplica | undefined;
  /** Whether the source has applied the PrepareMerge of this attempt. */
  readonly isFrozen: boolean;
  readonly unapplied?: UnappliedCommand | undefined;
  readonly catchUp?: CatchUp | undefined;
  /** It is empty until the merge has ended on the store, and after a restart. */
  readonly path: string;
}

/** Where one store is in a merge. */
export interface StoreMergeProgress {
  readonly storeId: number;
  readonly step: MergeStep | 'unknown';
  /** The step is `unknown` if the store is `unreachable`. */
  readonly state: 'waiting' | 'running' | 'done' | 'unreachable';
  readonly detail: string;
  /** It is undefined until the store has taken a path, and after the store has restarted. */
  readonly path: MergePath | undefined;
  /** The entries that the source lacked, and that CommitMerge supplied. It is undefined while the path is. */
  readonly entriesFromCommitMerge: number | undefined;
  /** A replica is undefined if the store does not have it, or did not report. */
  readonly source: MergeReplica | undefined;
  readonly target: MergeReplica | undefined;
  readonly unapplied: UnappliedCommand | undefined;
}

/** A merge as its stores report it. */
export interface MergeProgress {
  readonly sourceId: number;
  readonly targetId: number;
  readonly stores: readonly StoreMergeProgress[];
  /** The ids of the stores that keep the merge from ending, or that have yet to follow its outcome. */
  readonly waitingFor: readonly number[];
  /** One sentence that names those stores and their steps. */
  readonly summary: string;
}
