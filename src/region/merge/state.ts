/**
 * What a replica remembers of its region's merge. A source (the region that disappears) uses all of it, a target (the
 * one that takes over the keys) nothing: for it a merge is one entry of its log.
 */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { MergeState } from '../../codec/store-record.ts';
import type { TimerId } from '../../env/clock.ts';
import type { MergePathFields } from '../../meta/merge-path.ts';
import type { CatchUpLogs } from './messages.ts';

type Backlog = Pick<MergePathFields, 'entries' | 'missing'>;

/** What other subjects may see. */
export interface MergeView {
  /** PrepareMerge is applied and not rolled back: the region is frozen until `pending.target` has taken it in. */
  readonly pending: MergeState | undefined;
  /** The target on this store waits until this replica has applied up to PrepareMerge. */
  readonly catchUp: CatchUpLogs | undefined;
  /** How far this replica lagged when CatchUpLogs arrived. It is undefined if PrepareMerge was already applied. */
  readonly backlog: Backlog | undefined;
  /** The monotonic time at which that CatchUpLogs arrived. */
  readonly backlogSinceMs: number;
  /** Voters that have seen for good that the merge cannot succeed (leader only). */
  readonly rollbackVotes: readonly number[];
  /** Where this leader's latest PrepareMerge stands; committed, and perhaps not applied yet. */
  readonly committedPrepareIndex: number;
  /** Highest index of a snapshot sent in this leadership; the last index on becoming leader. */
  readonly lastSentSnapshotIndex: number;
  /** Monotonic times until which the leader helps a requested merge (`close-gap.ts`), or 0. */
  readonly keepsLogUntilMs: number;
  readonly holdsWritesUntilMs: number;
  /** The next look at the target. */
  readonly checkTimer: TimerId | undefined;
}

export class Merge implements MergeView {
  pending: MergeState | undefined;
  catchUp: CatchUpLogs | undefined;
  backlog: Backlog | undefined;
  backlogSinceMs = 0;
  rollbackVotes: readonly number[] = NO_ITEMS;
  committedPrepareIndex = 0;
  lastSentSnapshotIndex = 0;
  keepsLogUntilMs = 0;
  holdsWritesUntilMs = 0;
  checkTimer: TimerId | undefined;

  /** @param pending as the disk says at a start */
  constructor(pending: MergeState | undefined) {
    this.pending = pending;
  }
}

/** Shared by all replicas that have had nothing to note. */
export const NO_MERGE: MergeView = Object.freeze(new Merge(undefined));

/** The state to write to; for this folder alone. */
export function mergeOf(replica: { merge: MergeView }): Merge {
  if (replica.merge === NO_MERGE) {
    replica.merge = new Merge(undefined);
  }
  return replica.merge;
}
