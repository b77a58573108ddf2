/** The nouns of transactions: locks, the errors of a key, and the limits. All timestamps here come from PD. */
import { MIB } from '../base/units.ts';
import { tsMs } from './timestamp.ts';

/** TiKV's clients read at this timestamp to get the newest committed value. */
export const LATEST_TS: bigint = 2n ** 64n - 1n;

/** The most bytes of keys and values that one transaction of the SDK may write. */
export const TRANSACTION_BYTES_MAX: number = 64 * MIB;

/** The most scanned ranges that a store checks in a one-phase commit. */
export const ONE_PHASE_RANGES_MAX = 16;

/** The limits of a turn at the leader. Further keys and ranges are not protected by it. */
export const TURN_MS_MAX = 1000;
export const TURN_KEYS_MAX = 1024;
export const TURN_RANGES_MAX = 16;

/**
 * A lock of type `lock` changes nothing when it commits. A `pessimistic` one only reserves its key until the prewrite replaces it.
 * Neither blocks readers. The position in this list is what is stored and sent.
 */
export const LOCK_TYPES = ['put', 'delete', 'lock', 'pessimistic'] as const;
export type LockType = (typeof LOCK_TYPES)[number];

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
  /** In a pessimistic transaction, the timestamp after which nobody else has changed the key. */
  readonly forUpdateTs?: bigint;
}

export interface LockInfo extends Lock {
  readonly key: Uint8Array;
  /** In a list of locks, the number of requests that wait for this one, if there are any. */
  readonly waiters?: number;
}

/** A transaction waits to lock a key that another one has locked. Both are named by their start timestamps. */
export interface LockWait {
  readonly waiter: bigint;
  readonly holder: bigint;
  readonly key: Uint8Array;
  /** What the client has attached to its request. It comes back in the report of a deadlock. */
  readonly tag: Uint8Array;
}

/** A lock is reported as a problem when its transaction is older than this. */
export const OLD_LOCK_MS = 60_000;
/** The length of a list of locks for an administrator. */
export const LOCKS_DEFAULT = 100;
export const LOCKS_MAX = 10_000;

/** A store repeats the report of a wait this often. */
export const WAIT_REPORT_MS = 200;

export const olderLock = (a: LockInfo | undefined, b: LockInfo | undefined): LockInfo | undefined =>
  a === undefined || (b !== undefined && b.startTs < a.startTs) ? b : a;

/** What a walk of the garbage collection has found. */
export interface WalkReport {
  /** The safe point of the order. Unless a region was skipped, no lock below it remains. */
  readonly safePoint: bigint;
  readonly skipped?: { readonly key: Uint8Array; readonly reason: string } | undefined;
  readonly oldestLock?: Pick<LockInfo, 'key' | 'startTs'> | undefined;
}

export const changesValue = ({ type }: Lock): boolean => type === 'put' || type === 'delete';

export const isLockExpired = (lock: Lock, currentTs: bigint): boolean =>
  currentTs === LATEST_TS || tsMs(lock.startTs) + lock.ttlMs < tsMs(currentTs);

/** A client that takes its timestamps from its own clock may be this far ahead of PD. */
const AHEAD_MS_MAX = 60_000;

/** A lock with such a start timestamp counts as expired, because neither its TTL nor the safe point would end it in time. */
export const isFromFuture = (startTs: bigint, nowMs: number): boolean => tsMs(startTs) > nowMs + AHEAD_MS_MAX;

export type Assertion = 'none' | 'exists' | 'not-exists';

/** `read-changed` and `read-committed` concern a key that was read. The others concern a key that is written. */
export type ConflictReason =
  'optimistic' | 'self-rolled-back' | 'read-changed' | 'read-committed' | 'pessimistic-retry' | 'late-constraint';

export type AbortCode =
  /** The start timestamp is below the safe point, so the old values or the outcome may have been collected. */
  | 'too-old'
  | 'already-committed'
  | 'invalid'
  /** A pessimistic transaction has lost a lock, so another one may have changed the key. */
  | 'lock-lost'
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
  /** In `cycle`, each holder is the next waiter, and the last wait is the one that was refused. */
  | { readonly type: 'deadlock'; readonly lock: LockInfo; readonly cycle: readonly LockWait[] }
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
  /** The keys have retained their old values only since `sinceTs`. The caller must begin again with a later timestamp. */
  | { readonly type: 'too-early'; readonly sinceTs: bigint }
  | { readonly type: 'abort'; readonly code: AbortCode; readonly message: string };

/** What the open transactions and snapshots of one client need. It replaces that client's claims with a lower sequence number. */
export interface ReaderClaim {
  readonly client: number;
  readonly sequence: number;
  /** How long ago the oldest reader began, and for how long the last one may continue. */
  readonly ageMs: number;
  readonly leftMs: number;
  /** Whether plain writes must keep the values that they replace. */
  readonly needsOldValues: boolean;
}

/**
 * Why a transaction takes timestamps instead of committing with one conditional write. Requests carry the position in this list,
 * so a new reason goes at its end. `client` stands for a client that gives no reason.
 */
export const TIMESTAMP_REASONS = [
  'client',
  'regions',
  'range',
  'size',
  'details',
  'if-holding',
  'locks',
  'watched',
  'old-store',
  'old-value',
  'changed',
  'isolation',
  'ttl',
] as const;

export type TimestampReason = (typeof TIMESTAMP_REASONS)[number];

/** A plain region counts as used by transactions if one has committed in it within this time. */
export const RECENT_USE_MS = 60_000;

/** A read of a transaction takes at most so many pages along, besides its keys or its first page. */
export const MORE_PAGES_MAX = 16;
