/** What the versioned regions of a store need from the rest of the cluster. */
import type { KeyRange } from '../../base/key-range.ts';
import type { LockInfo, LockWait } from '../../meta/txn.ts';
import type { SafePoints } from '../../meta/versioning.ts';
import { tsMs } from '../../meta/timestamp.ts';

/** The cluster time of a store is assumed to differ by less than this from that of PD's timestamps, and from that of another store. */
export const CLOCK_MARGIN_MS = 1_000;

export interface LockResolver {
  /**
   * Asks the primary about the transaction of these locks, which all have the same start timestamp, and commits or rolls them back
   * if the transaction is decided or has expired. It makes one attempt, and never rejects.
   * @param isForced treats the transaction as expired, whatever its time to live
   * @returns whether the locks are gone
   */
  resolve(locks: readonly LockInfo[], isForced: boolean): Promise<boolean>;
}

/** Converts timestamps to cluster time with PD's timeline. */
export interface TimestampTimes {
  /** Whether the store has a copy of the timeline. It fetches the first one when it needs to convert a timestamp. */
  readonly isFetched: boolean;
  /** Returns the cluster time of a timestamp, or undefined if this store has yet to learn it. */
  known(ts: bigint): number | undefined;
  /**
   * Returns the cluster time of a timestamp, and asks PD if necessary. The result is Infinity for a timestamp that PD has yet to
   * reach, and undefined if PD does not answer or does not know the cluster time yet.
   */
  learn(ts: bigint): Promise<number | undefined>;
  /** Returns whether the time that has been learned for a timestamp is only an upper bound. */
  isTimeLost?(ts: bigint): boolean;
}

/** What a region needs from PD to start versioning: the present safe points, and the lowest timestamp for TiKV's readers. */
export interface StartPoints extends SafePoints {
  /** Every timestamp from this one on was given out after the moment that the store has named. */
  readonly floorTs?: bigint | undefined;
}

export interface TxnServices {
  /** Returns the first of `count` consecutive timestamps. PD must be asked after the call has begun. */
  timestamps(count: number): Promise<bigint>;
  /** Whether PD has said with the last timestamps that no reader needs old values. A later reader has a higher timestamp. */
  dropsOldValues(): boolean;
  /** The newest timestamp with which PD has said so. A commit needs this, because its timestamp may come from another process. */
  unreadThroughTs?(): bigint;
  /** Keeps old values for the reads at the timestamps that this store takes from now on. */
  claimOldValues(forMs: number): void;
  /** @param afterMonoMs the moment for which `floorTs` is wanted, or -Infinity */
  safePoints(afterMonoMs: number): Promise<StartPoints>;
  readonly times: TimestampTimes;
  readonly resolver: LockResolver;
  /** Tells PD that a wait continues or is over. Returns the cycle that the wait would close, which is usually empty. */
  reportWait(wait: LockWait, isOver: boolean): Promise<readonly LockWait[]>;
  /** Removes the locks and then the keys of the ranges, at whichever stores lead them. */
  destroyRanges(ranges: readonly KeyRange[], signal: AbortSignal): Promise<void>;
}

/** Fetches timestamps, and their cluster time if it is needed. It also waits for the safe points, if those were asked for. */
export function askPd(
  services: TxnServices,
  count: number,
  safePoints: Promise<StartPoints> | undefined,
  needsTime: boolean,
): Promise<[bigint, StartPoints | undefined]> {
  const firstTs = services.timestamps(count);
  if (!needsTime && safePoints === undefined) {
    return firstTs.then((ts) => [ts, undefined]);
  }
  return Promise.all([needsTime ? firstTs.then((ts) => services.times.learn(ts).then(() => ts)) : firstTs, safePoints]);
}

const unavailable = (): Promise<never> => Promise.reject(new Error('this store has no source of timestamps'));

/** A store with these services cannot start to version a region. */
export const NO_TXN_SERVICES: TxnServices = Object.freeze({
  timestamps: unavailable,
  dropsOldValues: () => false,
  claimOldValues: () => {},
  safePoints: unavailable,
  times: { isFetched: false, known: tsMs, learn: (ts: bigint) => Promise.resolve(tsMs(ts)) },
  reportWait: unavailable,
  destroyRanges: unavailable,
  resolver: { resolve: () => Promise.resolve(false) },
});
