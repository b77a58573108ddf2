/** Describes what a commit must write and check. */
import { equalBytes, keyAfter } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import type { CallLimits } from '../core/call.ts';
import { withoutRanges } from './own-writes.ts';
import type { ExpiringRead } from './read-set.ts';
import type { TimestampReason } from '../../meta/txn.ts';

export interface CommitPlan {
  readonly startTs: bigint;
  readonly reason?: TimestampReason | undefined;
  /** The monotonic time at which `startTs` was requested. */
  readonly startedMs: number;
  /** In key order, and at least one. */
  readonly mutations: readonly Mutation[];
  readonly writtenBytes: number;
  /** What must be unchanged at C. The keys are in order, and none of them is written. */
  readonly readKeys: readonly Uint8Array[];
  readonly readRanges: readonly KeyRange[];
  /** These must have the same value at C, but may have been written again. The keys and ranges above leave them out. */
  readonly comparedReads?: readonly ExpiringRead[];
  /** When the first of the other values that were read expires, or Infinity. */
  readonly firstExpiryMs: number;
  /** An earlier attempt had a conflict. */
  readonly isContended: boolean;
  /** The commit must not fail by outlasting its locks, because an earlier one may have done so, or no attempt is left. */
  readonly needsHeartbeats?: boolean;
  /** For a transaction with pessimistic locks: the timestamp of its reads. */
  readonly forUpdateTs?: bigint;
  /**
   * Throws if the transaction must not commit. It runs when the keys are locked and C is taken, so whatever happens after a
   * successful check is ordered after the transaction.
   */
  readonly guard?: ((limits: CallLimits) => Promise<void>) | undefined;
}

/** Changes a plan so that the renewals that `mayRenew` allows are no conflict. @param expiring all values with a TTL that were read */
export function toleratingRenewals(
  plan: CommitPlan,
  expiring: readonly ExpiringRead[],
  mayRenew: (key: Uint8Array) => boolean,
): CommitPlan {
  const comparedReads = expiring.filter(({ key }) => mayRenew(key));
  if (comparedReads.length === 0) {
    return plan;
  }
  const points = comparedReads.map(({ key }) => ({ start: key, end: keyAfter(key) }));
  return {
    ...plan,
    comparedReads,
    readKeys: plan.readKeys.filter((read) => !comparedReads.some(({ key }) => equalBytes(key, read))),
    readRanges: plan.readRanges.flatMap((range) => withoutRanges(range, points)),
    firstExpiryMs: Math.min(...expiring.filter(({ key }) => !mayRenew(key)).map(({ expireAtMs }) => expireAtMs)),
  };
}
