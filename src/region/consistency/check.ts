/** A comparison of replicas, under way and finished. */
import type { HashedData } from '../../codec/peer-message.ts';
import type { DataSummary } from '../../meta/data-summary.ts';

/** What the leader's check under way has gathered. */
export interface RunningCheck {
  readonly index: number;
  /** When the check began, or a replica last reported its hash or that it gets on with it. */
  progressMs: number;
  /** When the latest hash came. */
  heardMs: number;
  /** By peer. */
  readonly hashes: Map<number, Uint8Array>;
  readonly counts: Map<number, HashedData>;
}

export type CheckResult =
  | 'consistent'
  /** Some replicas differ from the majority and were told so. */
  | 'divergent'
  /** No majority agrees; all replicas were told to stop. */
  | 'unclear'
  /** Too few replicas reported in time to say anything. */
  | 'incomplete';

/** The latest finished check that this replica led. */
export interface FinishedCheck {
  readonly index: number;
  readonly wallMs: number;
  readonly result: CheckResult;
  /** Peers whose data differ from the majority's. */
  readonly divergent: readonly number[];
  /** Peers that did not report in time. */
  readonly silent: readonly number[];
  /** What each peer holds, if it reported a hash and counts. */
  readonly summaries: ReadonlyMap<number, DataSummary>;
  /** Of the region's epoch, and of the leader, when it was judged. */
  readonly version: number;
  readonly term: number;
}
