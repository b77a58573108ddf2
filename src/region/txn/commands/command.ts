/** What the commands have in common: their input, and the two ways in which a transaction ends on a key. */
import { escapeKey } from '../../../base/bytes.ts';
import { encodeDataValue } from '../../../codec/data-value.ts';
import type { Done, TxnFailure } from '../../../codec/txn-command.ts';
import type { KeyState, StoredLock } from '../../../codec/txn-records.ts';
import type { Revision } from '../../../meta/revision.ts';
import { tsMs } from '../../../meta/timestamp.ts';
import type { AbortCode, ConflictReason, KeyError } from '../../../meta/txn.ts';
import { ROLLED_BACK, type TxnRecords } from '../../../storage/versions.ts';

export interface CommandInput {
  readonly records: TxnRecords;
  /** The timestamp that the leader fetched from PD for this request, or 0 if it needs none. */
  readonly fetchedTs: bigint;
  /** The revision of the values that this request writes. */
  readonly revision: Revision;
  /** The cluster time in the entry, or 0 if the leader did not know it. */
  readonly nowMs: number;
  /** The cluster time of the timestamp at which the command reads or commits. Entries have it from feature level 8 on, if it matters. */
  readonly timeMs?: number | undefined;
}

export const DONE: Done = Object.freeze({ type: 'done' });

export const failed = (error: KeyError): TxnFailure => ({ type: 'failed', errors: [error] });

export const aborted = (code: AbortCode, message: string): TxnFailure => failed({ type: 'abort', code, message });

export const tooOld = (ts: bigint, safePoint: bigint): TxnFailure =>
  aborted(
    'too-old',
    `timestamp ${ts} is older than the GC safe point ${safePoint}; use shorter transactions, or raise transactions.history`,
  );

export const alreadyCommitted = (startTs: bigint, commitTs: bigint): TxnFailure =>
  aborted('already-committed', `transaction ${startTs} was already committed at ${commitTs}`);

export const conflict = (reason: ConflictReason, key: Uint8Array, state: KeyState): KeyError => ({
  type: 'conflict',
  reason,
  key,
  conflictStartTs: state.touchedBy,
  conflictCommitTs: state.touchedTs,
});

/** Programs that were written for TiKV look for the first word. */
export const lockLost = (key: Uint8Array, startTs: bigint): KeyError => ({
  type: 'abort',
  code: 'lock-lost',
  message: `PessimisticLockNotFound: transaction ${startTs} has lost its lock on key ${escapeKey(key)}; run it again`,
});

export const otherLockType = (key: Uint8Array, startTs: bigint): KeyError => ({
  type: 'abort',
  code: 'invalid',
  message: `LockTypeNotMatch: transaction ${startTs} already has another type of lock on key ${escapeKey(key)}`,
});

type Change = Pick<StoredLock, 'type' | 'startTs' | 'value' | 'valueTtlMs' | 'valueExpireAtMs'>;

/** Writes the data and the key state without a lock, and the old value and the outcome unless the entry saves them. */
export function commitKey(input: CommandInput, key: Uint8Array, change: Change, commitTs: bigint): void {
  const { records, revision, nowMs, timeMs } = input;
  const { type, startTs, value, valueTtlMs } = change;
  records.setOutcome(key, startTs, commitTs);
  if (type === 'lock') {
    const { changedTs } = records.state(key);
    records.setState(key, { changedTs, touchedTs: commitTs, touchedBy: startTs, lock: undefined });
    return;
  }
  records.noteCommit(key, commitTs, startTs);
  records.data.setCommitTs?.(commitTs);
  if (type === 'delete') {
    records.data.delete(key);
  } else {
    const expireAtMs = valueTtlMs === 0 ? 0 : (timeMs ?? (nowMs === 0 ? tsMs(commitTs) : nowMs)) + valueTtlMs;
    records.data.put(key, encodeDataValue(value, change.valueExpireAtMs ?? expireAtMs, revision));
  }
}

/** The outcome is written even without a lock, so that a prewrite that arrives later fails. */
export function rollBackKey(records: TxnRecords, key: Uint8Array, startTs: bigint): void {
  records.setOutcome(key, startTs, ROLLED_BACK);
  if (records.ownLock(key, startTs) !== undefined) {
    records.setLock(key, undefined);
  }
}
