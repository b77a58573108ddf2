/** What a leader remembers of the splits of its region. */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { SplitCause } from '../counters.ts';
import type { AdminRequest } from '../messages.ts';
import type { MeasuredPart } from './size.ts';

export interface SplitPlan {
  /** Version of the region that the plan is for. */
  readonly version: number;
  /** Strictly increasing; one less than `parts`. */
  readonly keys: readonly Uint8Array[];
  readonly parts: readonly MeasuredPart[];
  readonly cause: SplitCause;
}

/** A split for which ids were asked. */
export interface PendingSplit {
  readonly attempt: number;
  readonly keys: readonly Uint8Array[];
  readonly epochVersion: number;
  readonly requests: readonly AdminRequest[];
  readonly cause: SplitCause;
}

/** What other subjects may see. */
export interface SplitsView {
  readonly isMeasuring: boolean;
  readonly pending: PendingSplit | undefined;
  /** Wait for the middle of the region to be found. */
  readonly halfSplits: readonly AdminRequest[];
  /** Where this leader's latest BatchSplit stands; committed, and perhaps not applied yet. */
  readonly committedIndex: number;
  /** The consecutive requests for ids that have failed. */
  readonly refusals: number;
  /** Before this time on the monotonic clock, only a split that was ordered asks PD for ids. */
  readonly askAtMs: number;
  /** The last measurement found the region too large, but found no key to split it at. */
  readonly isIndivisible: boolean;
  readonly plan: SplitPlan | undefined;
}

export class Splits implements SplitsView {
  pending: PendingSplit | undefined;
  halfSplits: readonly AdminRequest[] = NO_ITEMS;
  committedIndex = 0;
  refusals = 0;
  askAtMs = 0;
  isIndivisible = false;
  /** Numbers what was asked for, so that a late answer is not taken for another one's. */
  attempt = 0;
  plan: SplitPlan | undefined;
  isMeasuring = false;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_SPLITS: SplitsView = Object.freeze(new Splits());

/** The state to write to; for this folder alone. */
export function splitsOf(replica: { splits: SplitsView }): Splits {
  if (replica.splits === NO_SPLITS) {
    replica.splits = new Splits();
  }
  return replica.splits as Splits;
}

/** Every leader measures its region once, and few ever split it. */
export function shareIfBlank(replica: { splits: SplitsView }): void {
  const { attempt, committedIndex, plan, isMeasuring, isIndivisible, halfSplits } = replica.splits as Splits;
  if (attempt + committedIndex + halfSplits.length === 0 && plan === undefined && !isMeasuring && !isIndivisible) {
    replica.splits = NO_SPLITS;
  }
}

export function takeHalfSplits(splits: Splits): readonly AdminRequest[] {
  const requests = splits.halfSplits;
  splits.halfSplits = NO_ITEMS;
  return requests;
}
