/** Takes and removes pessimistic locks. They are stored like any other lock, so they survive a new leader, a split and a merge. */
import { EMPTY_BYTES, toLatin1 } from '../../../base/bytes.ts';
import { NO_ITEMS } from '../../../base/short-list.ts';
import type {
  Acquired,
  AcquiredKey,
  Done,
  PessimisticLock,
  PessimisticRollback,
  TxnFailure,
} from '../../../codec/txn-command.ts';
import { laterTs, tsMs } from '../../../meta/timestamp.ts';
import type { KeyError } from '../../../meta/txn.ts';
import { lockInfoOf, ROLLED_BACK, type TxnRecords } from '../../../storage/versions.ts';
import {
  aborted,
  alreadyCommitted,
  type CommandInput,
  conflict,
  DONE,
  failed,
  otherLockType,
  tooOld,
} from './command.ts';

/** A request that arrives after the end of its transaction must not leave a lock that could be mistaken for a live one. */
function failureIfOver(records: TxnRecords, { startTs, keys }: PessimisticLock): TxnFailure | undefined {
  for (const key of keys) {
    const commitTs = records.outcome(key, startTs);
    if (commitTs !== undefined) {
      return commitTs === ROLLED_BACK
        ? aborted('lock-lost', `PessimisticLockRolledBack: transaction ${startTs} was rolled back; run it again`)
        : alreadyCommitted(startTs, commitTs);
    }
  }
  const { safePoint } = records.versioning;
  return startTs < safePoint ? tooOld(startTs, safePoint) : undefined;
}

function examine(
  { records, timeMs }: CommandInput,
  command: PessimisticLock,
  key: Uint8Array,
  mustBeAbsent: boolean,
): AcquiredKey | KeyError {
  const { startTs, forUpdateTs, isForced } = command;
  const state = records.state(key);
  const { lock, touchedTs } = state;
  if (lock !== undefined && lock.startTs !== startTs) {
    return { type: 'locked', lock: lockInfoOf(key, lock) };
  }
  if (lock !== undefined && lock.type !== 'pessimistic') {
    return otherLockType(key, startTs);
  }
  const value = records.liveValue(key, timeMs ?? tsMs(laterTs(forUpdateTs, touchedTs)))?.value;
  const hasConflict = touchedTs > forUpdateTs;
  const isLockable = value === undefined ? !command.skipsAbsent : !mustBeAbsent;
  if (lock === undefined && hasConflict && !(isForced && isLockable)) {
    return conflict('pessimistic-retry', key, state);
  }
  if (lock === undefined && mustBeAbsent && value !== undefined) {
    return { type: 'already-exists', key };
  }
  const conflictTs = hasConflict && isForced ? touchedTs : 0n;
  return { value: command.returnsValues ? value : value && EMPTY_BYTES, conflictTs };
}

function place(records: TxnRecords, command: PessimisticLock, key: Uint8Array, found: AcquiredKey): void {
  const { startTs, primary } = command;
  const before = records.ownLock(key, startTs);
  const forUpdateTs = laterTs(command.forUpdateTs, found.conflictTs);
  const isSkipped = before === undefined && command.skipsAbsent && found.value === undefined;
  if (!isSkipped && forUpdateTs > (before?.forUpdateTs ?? 0n)) {
    records.setLock(key, {
      type: 'pessimistic',
      startTs,
      primary,
      forUpdateTs,
      ttlMs: Math.max(command.lockTtlMs, before?.ttlMs ?? 0),
      minCommitTs: laterTs(command.minCommitTs, before?.minCommitTs ?? 0n),
      txnSize: 0,
      isAsync: false,
      secondaries: NO_ITEMS,
      value: EMPTY_BYTES,
      valueTtlMs: 0,
    });
  }
}

export function pessimisticLock(input: CommandInput, command: PessimisticLock): Acquired | TxnFailure {
  const { records } = input;
  const over = failureIfOver(records, command);
  if (over !== undefined) {
    return over;
  }
  const absent = new Set(command.absentKeys.map(toLatin1));
  const keys: AcquiredKey[] = [];
  for (const key of command.keys) {
    const found = examine(input, command, key, absent.has(toLatin1(key)));
    if ('type' in found) {
      return failed(found);
    }
    keys.push(found);
  }
  command.keys.forEach((key, i) => place(records, command, key, keys[i] as AcquiredKey));
  return { type: 'acquired', keys };
}

export function pessimisticRollback(
  { records }: CommandInput,
  { startTs, forUpdateTs, keys }: PessimisticRollback,
): Done {
  for (const key of keys) {
    const lock = records.ownLock(key, startTs);
    if (lock?.type === 'pessimistic' && (lock.forUpdateTs ?? 0n) <= forUpdateTs) {
      records.setLock(key, undefined);
    }
  }
  return DONE;
}
