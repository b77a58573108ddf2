/** The paths that a store can take through a merge, and the log line that reports one. Test clusters and fault injection read that line. */

export const MERGE_PATHS = ['immediate', 'catch-up', 'snapshot', 'rollback'] as const;
export type MergePath = (typeof MERGE_PATHS)[number];

export const MERGE_PATH_MESSAGE = 'the merge ended on this store';

export interface MergePathFields {
  readonly source: number;
  readonly target: number;
  readonly path: MergePath;
  /** The entries that the source had yet to apply when CatchUpLogs arrived, including PrepareMerge. It is 0 on the other paths. */
  readonly entries: number;
  /** How many of those entries were after the end of the source's log, so that CommitMerge supplied them. */
  readonly missing: number;
}
