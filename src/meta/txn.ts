/** The nouns of transactions: locks, the errors of a key, and the limits. All timestamps here come from PD. */
import { MIB } from '../base/units.ts';
import { tsMs } from './timestamp.ts';

/** TiKV's clients read at this timestamp to get the newest committed value. */
export const LATEST_TS: bigint = 2n ** 64n - 1n;

/** The most bytes of keys and values that one transaction of the SDK may write. */
export const TRANSACTION_BYTES_MAX: number = 64 * MIB;

/** A lock of type `lock` changes nothing when it commits, and does not block readers. */
export type LockType = 'put' | 'delete' | 'lock';

export interface Lock {
  readonly type: LockType;
  readonly startTs: bigint;
  /** The key whose outcome decides the transaction. */
  readonly primary: Uint8Array;
  /** The time to live, counted from the physical part of `startTs`. */
  readonly ttlMs: number;
  /** The transaction may not commit below this timestamp. If it is 0, readers cannot push it. */
  readonly minCommitTs: bigint;
  readonly txnSize: number;
  /** The transaction is committed as soon as all of its keys are locked. */
  readonly isAsync: boolean;
  /** The other keys of an async commit. Only the lock of the primary lists them. */
  readonly secondaries: readonly Uint8Array[];
}

export interface LockInfo extends Lock {
  readonly key: Uint8Array;
}

export const isLockExpired = (lock: Lock, currentTs: bigint): boolean =>
  currentTs === LATEST_TS || tsMs(lock.startTs) + lock.ttlMs < tsMs(currentTs);

export type Assertion = 'none' | 'exists' | 'not-exists';

/** `read-changed` and `read-committed` concern a key that was read. The others concern a key that is written. */
export type ConflictReason = 'optimistic' | 'self-rolled-back' | 'read-changed' | 'read-committed';

export type AbortCode =
  /** The start timestamp is below the safe point, so the old values or the outcome may have been collected. */
  | 'too-old'
  | 'already-committed'
  | 'invalid'
  /** The cluster has not reached the feature level of transactions. */
  | 'unsupported';

/** Why a command or a read had no effect. Unlike a region error, it is an answer of the region's state machine. */
export type KeyError =
  | { readonly type: 'locked'; readonly lock: LockInfo }
  | {
      readonly type: 'conflict';
      readonly reason: ConflictReason;
      readonly key: Uint8Array;
      /** The start timestamp of the other writer, which is 0 for a plain write, and its commit timestamp. */
      readonly conflictStartTs: bigint;
      readonly conflictCommitTs: bigint;
    }
  | { readonly type: 'already-exists'; readonly key: Uint8Array }
  | {
      readonly type: 'assertion-failed';
      readonly key: Uint8Array;
      readonly assertion: Assertion;
      readonly existingStartTs: bigint;
      readonly existingCommitTs: bigint;
    }
  | { readonly type: 'commit-ts-expired'; readonly key: Uint8Array; readonly minCommitTs: bigint }
  /** A commit found neither its lock nor a committed outcome, so the transaction was rolled back. */
  | { readonly type: 'lock-not-found'; readonly key: Uint8Array }
  | { readonly type: 'txn-not-found'; readonly primary: Uint8Array }
  | { readonly type: 'primary-mismatch'; readonly lock: LockInfo }
  /** The keys have kept their old values only since `sinceTs`. The caller must begin again with a later timestamp. */
  | { readonly type: 'too-early'; readonly sinceTs: bigint }
  | { readonly type: 'abort'; readonly code: AbortCode; readonly message: string };
