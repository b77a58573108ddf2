/** Locks and key errors as TiKV's clients read them. */
import { unreachable } from '../../../base/assert.ts';
import { EMPTY_BYTES, escapeKey } from '../../../base/bytes.ts';
import { fingerprint64 } from '../../../base/farmhash.ts';
import type { TxnRequest } from '../../../codec/txn-request.ts';
import {
  Assertion as WireAssertion,
  type KeyError as WireKeyError,
  type LockInfo as WireLockInfo,
  Op,
  WriteConflict_Reason,
} from '../../../gen/kvrpcpb.ts';
import type { Assertion, ConflictReason, KeyError, LockInfo, LockType } from '../../../meta/txn.ts';

const LOCK_TYPES: Readonly<Record<LockType, Op>> = {
  put: Op.Put,
  delete: Op.Del,
  lock: Op.Lock,
  pessimistic: Op.PessimisticLock,
};

const ASSERTIONS: Readonly<Record<Assertion, WireAssertion>> = {
  none: WireAssertion.None,
  exists: WireAssertion.Exist,
  'not-exists': WireAssertion.NotExist,
};

const REASONS: Readonly<Record<ConflictReason, WriteConflict_Reason>> = {
  optimistic: WriteConflict_Reason.Optimistic,
  'self-rolled-back': WriteConflict_Reason.SelfRolledBack,
  'read-changed': WriteConflict_Reason.Optimistic,
  'read-committed': WriteConflict_Reason.RcCheckTs,
  'pessimistic-retry': WriteConflict_Reason.PessimisticRetry,
  'late-constraint': WriteConflict_Reason.LazyUniquenessCheck,
};

const NO_TEXT = { retryable: '', abort: '' } as const;

export const aborted = (reason: string): WireKeyError => ({ retryable: '', abort: reason });

export const abortsOf = (reason: string): WireKeyError[] => (reason === '' ? [] : [aborted(reason)]);

export const toWireLock = (lock: LockInfo): WireLockInfo => ({
  primaryLock: lock.primary,
  lockVersion: String(lock.startTs),
  key: lock.key,
  lockTtl: String(lock.ttlMs),
  txnSize: String(lock.txnSize),
  lockType: LOCK_TYPES[lock.type],
  lockForUpdateTs: String(lock.forUpdateTs ?? 0n),
  useAsyncCommit: lock.isAsync,
  minCommitTs: String(lock.minCommitTs),
  secondaries: [...lock.secondaries],
});

const startTsOf = (request: TxnRequest): string =>
  String('startTs' in request ? request.startTs : 'ts' in request ? request.ts : 0n);

/** @param request supplies what TiKV's errors repeat of their request */
export function toWireKeyError(error: KeyError, request: TxnRequest): WireKeyError {
  const startTs = startTsOf(request);
  switch (error.type) {
    case 'locked':
      return { ...NO_TEXT, locked: toWireLock(error.lock) };
    case 'conflict':
      return {
        retryable: `write conflict on key ${escapeKey(error.key)}: run the transaction again`,
        abort: '',
        conflict: {
          startTs,
          conflictTs: String(error.conflictStartTs),
          key: error.key,
          primary: 'primary' in request ? request.primary : EMPTY_BYTES,
          conflictCommitTs: String(error.conflictCommitTs),
          reason: REASONS[error.reason],
        },
      };
    case 'deadlock': {
      const deadlockKey = error.cycle.at(-2)?.key ?? EMPTY_BYTES;
      return {
        ...NO_TEXT,
        deadlock: {
          lockTs: String(error.lock.startTs),
          lockKey: error.lock.key,
          deadlockKey,
          deadlockKeyHash: String(fingerprint64(deadlockKey)),
          waitChain: error.cycle.map(({ waiter, holder, key, tag }) => ({
            txn: String(waiter),
            waitForTxn: String(holder),
            key,
            keyHash: String(fingerprint64(key)),
            resourceGroupTag: tag,
          })),
        },
      };
    }
    case 'already-exists':
      return { ...NO_TEXT, alreadyExist: { key: error.key } };
    case 'assertion-failed':
      return {
        ...NO_TEXT,
        assertionFailed: {
          startTs,
          key: error.key,
          assertion: ASSERTIONS[error.assertion],
          existingStartTs: String(error.existingStartTs),
          existingCommitTs: String(error.existingCommitTs),
        },
      };
    case 'commit-ts-expired':
      return {
        ...NO_TEXT,
        commitTsExpired: {
          startTs,
          attemptedCommitTs: String('commitTs' in request ? request.commitTs : 0n),
          key: error.key,
          minCommitTs: String(error.minCommitTs),
        },
      };
    case 'lock-not-found':
      // JuiceFS repeats a transaction only if it finds this word in the text.
      return {
        retryable: `TxnLockNotFound: transaction ${startTs} was rolled back at key ${escapeKey(error.key)}; run it again`,
        abort: '',
        txnLockNotFound: { key: error.key },
      };
    case 'txn-not-found':
      return { ...NO_TEXT, txnNotFound: { startTs, primaryKey: error.primary } };
    case 'primary-mismatch':
      return { ...NO_TEXT, primaryMismatch: { lockInfo: toWireLock(error.lock) } };
    case 'too-early':
      // JuiceFS also repeats a transaction if it finds the words "write conflict".
      return {
        retryable: `write conflict: the keys have changed, and their old values are retained only since ${error.sinceTs}; run the transaction again`,
        abort: '',
      };
    case 'abort':
      return aborted(error.message);
    default:
      return unreachable(error);
  }
}
