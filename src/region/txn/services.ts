/** What the versioned regions of a store need from the rest of the cluster. */
import type { KeyRange } from '../../base/key-range.ts';
import type { LockInfo, LockWait } from '../../meta/txn.ts';
import type { SafePoints } from '../../meta/versioning.ts';

export interface LockResolver {
  /**
   * Asks the primary about the transaction of these locks, which all have the same start timestamp, and commits or rolls them back
   * if the transaction is decided or has expired. It makes one attempt, and never rejects.
   * @param isForced treats the transaction as expired, whatever its time to live
   * @returns whether the locks are gone
   */
  resolve(locks: readonly LockInfo[], isForced: boolean): Promise<boolean>;
}

export interface TxnServices {
  /** Returns the first of `count` consecutive timestamps. PD must be asked after the call has begun. */
  timestamps(count: number): Promise<bigint>;
  /** Returns PD's present safe points. */
  safePoints(): Promise<SafePoints>;
  readonly resolver: LockResolver;
  /** Tells PD that a wait continues or is over. Returns the cycle that the wait would close, which is usually empty. */
  reportWait(wait: LockWait, isOver: boolean): Promise<readonly LockWait[]>;
  /** Removes the locks and then the keys of the ranges, at whichever stores lead them. */
  destroyRanges(ranges: readonly KeyRange[]): Promise<void>;
}

/** Fetches timestamps, and at the same time the safe points if they are needed. */
export function askPd(
  services: TxnServices,
  count: number,
  needsSafePoints: boolean,
): Promise<[bigint, SafePoints | undefined]> {
  const safePoints = needsSafePoints ? services.safePoints() : undefined;
  return Promise.all([services.timestamps(count), safePoints]);
}

const unavailable = (): Promise<never> => Promise.reject(new Error('this store has no source of timestamps'));

/** A store with these services cannot start to version a region. */
export const NO_TXN_SERVICES: TxnServices = Object.freeze({
  timestamps: unavailable,
  safePoints: unavailable,
  reportWait: unavailable,
  destroyRanges: unavailable,
  resolver: { resolve: () => Promise.resolve(false) },
});
