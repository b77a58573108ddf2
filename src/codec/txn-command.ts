/**
 * The transactional commands, which go through the Raft log, and their results. A command is executed entirely or not at
 * all, and it may be repeated at any later time without harm. All keys of a command lie in one region.
 */
import type { KeyRange } from '../base/key-range.ts';
import type { Assertion, KeyError, LockInfo } from '../meta/txn.ts';

/** `insert` is a put that requires absence. `check-not-exists` requires absence, and neither locks nor writes. */
export type MutationOp = 'put' | 'delete' | 'lock' | 'insert' | 'check-not-exists';

export interface Mutation {
  readonly op: MutationOp;
  readonly key: Uint8Array;
  /** Empty unless the operation is `put` or `insert`. */
  readonly value: Uint8Array;
  /** The time to live of the value, counted from the commit. If it is 0, the value never expires. */
  readonly ttlMs: number;
  /** The expiry time that the value keeps. It overrides `ttlMs`, which must not be 0. */
  readonly expireAtMs?: number | undefined;
  readonly assertion: Assertion;
  /**
   * The value is a counter plus this amount, and the transaction does not depend on that counter otherwise. If the counter has changed
   * since the start but its expiry has not, the amount is added to its present value instead. Without this field, that is a conflict.
   */
  readonly added?: number | undefined;
  /** Only in a pessimistic transaction, whose other keys are written without a check for conflicts. */
  readonly guard?: Guard;
}

/** `locked` says that the transaction has locked the key, and `unchanged` that nobody may have written it since the start. */
export const GUARD_TYPES = ['locked', 'unchanged'] as const;

export interface Guard {
  readonly type: (typeof GUARD_TYPES)[number];
  /** The timestamp that the lock must have, or 0 for any. */
  readonly forUpdateTs: bigint;
}

export interface Prewrite {
  readonly type: 'prewrite';
  readonly startTs: bigint;
  readonly primary: Uint8Array;
  /** No key may occur twice. */
  readonly mutations: readonly Mutation[];
  readonly lockTtlMs: number;
  readonly txnSize: number;
  readonly minCommitTs: bigint;
  /** Commit immediately, without locks. */
  readonly isOnePhase: boolean;
  readonly isAsync: boolean;
  readonly secondaries: readonly Uint8Array[];
  /** If it is not 0 and the commit timestamp would be larger, a one-phase or async commit takes ordinary locks instead. */
  readonly maxCommitTs: bigint;
  /** Keys that were read and not written. A one-phase commit fails if one has changed or is locked for a change. */
  readonly reads: readonly Uint8Array[];
  /** Ranges that a one-phase commit has scanned. The leader turns them into `reads`, so they are never in the log. */
  readonly readRanges?: readonly KeyRange[];
  /** It is set if the transaction is pessimistic. */
  readonly forUpdateTs?: bigint;
}

/** Reserves keys for a transaction that has not decided what to write yet. */
export interface PessimisticLock {
  readonly type: 'pessimistic-lock';
  readonly startTs: bigint;
  /** A commit after this timestamp is a conflict. */
  readonly forUpdateTs: bigint;
  readonly primary: Uint8Array;
  readonly keys: readonly Uint8Array[];
  /** Those of the keys that must have no value. */
  readonly absentKeys: readonly Uint8Array[];
  readonly lockTtlMs: number;
  readonly minCommitTs: bigint;
  readonly returnsValues: boolean;
  /** A key without a value is not locked. */
  readonly skipsAbsent: boolean;
  /** A key is locked in spite of a conflict, which the result reports. */
  readonly isForced: boolean;
}

/** Removes the transaction's pessimistic locks up to `forUpdateTs`, and leaves it undecided. */
export interface PessimisticRollback {
  readonly type: 'pessimistic-rollback';
  readonly startTs: bigint;
  readonly forUpdateTs: bigint;
  /** A request without keys means the whole region. The leader finds the keys. */
  readonly keys: readonly Uint8Array[];
}

export interface Commit {
  readonly type: 'commit';
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly keys: readonly Uint8Array[];
}

export interface Rollback {
  readonly type: 'rollback';
  readonly startTs: bigint;
  readonly keys: readonly Uint8Array[];
}

/** Commits the transaction's locks on these keys, or rolls them back if `commitTs` is 0. Other keys are left alone. */
export interface Resolve {
  readonly type: 'resolve';
  readonly startTs: bigint;
  readonly commitTs: bigint;
  readonly keys: readonly Uint8Array[];
}

export interface CheckStatus {
  readonly type: 'check-status';
  readonly startTs: bigint;
  readonly primary: Uint8Array;
  /** The timestamp of a reader that wants to pass the lock, or 0. */
  readonly callerStartTs: bigint;
  /** Decides whether the lock has expired. `LATEST_TS` makes every lock count as expired. */
  readonly currentTs: bigint;
  readonly rollsBackIfAbsent: boolean;
  /** Treat the lock of an async commit like an ordinary one. */
  readonly forcesSyncCommit: boolean;
  readonly verifiesPrimary: boolean;
  /** The caller has met a pessimistic lock. Its transaction may since have chosen another primary, so this key must not decide it. */
  readonly isForPessimisticLock?: true;
}

export interface CheckSecondaries {
  readonly type: 'check-secondaries';
  readonly startTs: bigint;
  readonly keys: readonly Uint8Array[];
}

export interface Heartbeat {
  readonly type: 'heartbeat';
  readonly startTs: bigint;
  readonly primary: Uint8Array;
  readonly ttlMs: number;
}

/** What older TiKV clients send instead of `check-status`. */
export interface Cleanup {
  readonly type: 'cleanup';
  readonly startTs: bigint;
  readonly primary: Uint8Array;
  readonly currentTs: bigint;
}

/** Removes the key states that have no lock and are not newer than the safe point. Only stores send it. */
export interface ForgetKeys {
  readonly type: 'forget-keys';
  readonly keys: readonly Uint8Array[];
}

export type TxnCommand =
  | Prewrite
  | PessimisticLock
  | PessimisticRollback
  | Commit
  | Rollback
  | Resolve
  | CheckStatus
  | CheckSecondaries
  | Heartbeat
  | Cleanup
  | ForgetKeys;

/** The request had no effect. There is at least one error, and only `locked` errors come in numbers. */
export interface TxnFailure {
  readonly type: 'failed';
  readonly errors: readonly KeyError[];
}

export interface Done {
  readonly type: 'done';
}

/** Both timestamps are 0 for ordinary locks, except that the commit of an addition must follow the last commit of its counter. */
export interface Prewritten {
  readonly type: 'prewritten';
  readonly minCommitTs: bigint;
  readonly onePhaseCommitTs: bigint;
}

export interface AcquiredKey {
  /** The newest value, or undefined if there is none. It is empty unless it was asked for. */
  readonly value: Uint8Array | undefined;
  /** The commit timestamp of the conflict that a forced lock has passed, or 0. */
  readonly conflictTs: bigint;
}

export interface Acquired {
  readonly type: 'acquired';
  /** In the order of the request. */
  readonly keys: readonly AcquiredKey[];
}

/** `expired-unlock` and `absent-ignored` decide nothing. They only allow the caller to remove the pessimistic lock that it has met. */
export type StatusAction =
  'none' | 'expired-rollback' | 'absent-rollback' | 'pushed' | 'expired-unlock' | 'absent-ignored';

/** With a lock, the transaction is undecided. Without one, it committed at `commitTs`, or was rolled back if that is 0. */
export interface TxnStatus {
  readonly type: 'status';
  readonly commitTs: bigint;
  readonly lock: LockInfo | undefined;
  readonly action: StatusAction;
}

/** Either every key is locked, or there are no locks and `commitTs` is the outcome, which is 0 for a rollback. */
export interface SecondariesStatus {
  readonly type: 'secondaries';
  readonly locks: readonly LockInfo[];
  readonly commitTs: bigint;
}

/** The result of each command that does not fail. */
export interface CommandResults {
  readonly prewrite: Prewritten;
  readonly 'pessimistic-lock': Acquired;
  readonly 'pessimistic-rollback': Done;
  readonly commit: Done;
  readonly rollback: Done;
  readonly resolve: Done;
  readonly 'check-status': TxnStatus;
  readonly 'check-secondaries': SecondariesStatus;
  /** The lock has its new time to live. */
  readonly heartbeat: TxnStatus;
  readonly cleanup: TxnStatus;
  readonly 'forget-keys': Done;
}

export type TxnResult = CommandResults[TxnCommand['type']] | TxnFailure;

export const isPessimistic = (command: TxnCommand): boolean =>
  'forUpdateTs' in command || 'isForPessimisticLock' in command;

const keyOf = ({ key }: Mutation): Uint8Array => key;

/** Returns every key that a command reads or writes. */
export function keysOfCommand(command: TxnCommand): readonly Uint8Array[] {
  switch (command.type) {
    case 'prewrite': {
      const written = command.mutations.map(keyOf);
      return command.reads.length === 0 ? written : written.concat(command.reads);
    }
    case 'check-status':
    case 'heartbeat':
    case 'cleanup':
      return [command.primary];
    default:
      return command.keys;
  }
}
