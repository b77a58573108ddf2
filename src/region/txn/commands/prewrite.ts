/** Prewrite checks all keys, and then locks them or, in a one-phase commit, applies the changes. */
import { equalBytes } from '../../../base/bytes.ts';
import { NO_ITEMS } from '../../../base/short-list.ts';
import type { Mutation, Prewrite, Prewritten, TxnFailure } from '../../../codec/txn-command.ts';
import type { KeyState } from '../../../codec/txn-records.ts';
import { laterTs } from '../../../meta/timestamp.ts';
import type { ConflictReason, KeyError, LockType } from '../../../meta/txn.ts';
import { lockInfoOf, ROLLED_BACK, type TxnRecords } from '../records.ts';
import { type CommandInput, commitKey, failed, tooOld } from './command.ts';

const prewritten = (minCommitTs: bigint, onePhaseCommitTs: bigint): Prewritten => ({
  type: 'prewritten',
  minCommitTs,
  onePhaseCommitTs,
});

const conflict = (reason: ConflictReason, key: Uint8Array, state: KeyState): KeyError => ({
  type: 'conflict',
  reason,
  key,
  conflictStartTs: state.touchedBy,
  conflictCommitTs: state.touchedTs,
});

const lockTypeOf = ({ op }: Mutation): LockType => (op === 'delete' || op === 'lock' ? op : 'put');

/** A repeated request gets the answer of the first, whatever has happened to its keys since. */
function answerFromOutcome(records: TxnRecords, command: Prewrite): Prewritten | TxnFailure | undefined {
  const { startTs, isAsync, isOnePhase } = command;
  let rolledBack: Uint8Array | undefined;
  for (const { key } of command.mutations) {
    const commitTs = records.outcome(key, startTs);
    if (commitTs === ROLLED_BACK) {
      rolledBack ??= key;
    } else if (commitTs !== undefined) {
      return prewritten(isAsync || isOnePhase ? commitTs : 0n, isOnePhase ? commitTs : 0n);
    }
  }
  const { safePoint } = records.versioning;
  if (startTs < safePoint) {
    return tooOld(startTs, safePoint);
  }
  const self = { conflictStartTs: startTs, conflictCommitTs: startTs };
  return rolledBack && failed({ type: 'conflict', reason: 'self-rolled-back', key: rolledBack, ...self });
}

function errorOfWrite(records: TxnRecords, { op, key, assertion }: Mutation, startTs: bigint): KeyError | undefined {
  const state = records.state(key);
  if (state.lock !== undefined) {
    return state.lock.startTs === startTs ? undefined : { type: 'locked', lock: lockInfoOf(key, state.lock) };
  }
  if (state.touchedTs > startTs) {
    return conflict('optimistic', key, state);
  }
  const needsAbsence = op === 'insert' || op === 'check-not-exists';
  if (!needsAbsence && assertion === 'none') {
    return undefined;
  }
  const exists = records.liveValue(key, startTs) !== undefined;
  if (needsAbsence && exists) {
    return { type: 'already-exists', key };
  }
  return assertion === (exists ? 'not-exists' : 'exists')
    ? { type: 'assertion-failed', key, assertion, existingStartTs: state.touchedBy, existingCommitTs: state.changedTs }
    : undefined;
}

/** Returns why a key that a transaction has read may have another value when the transaction commits. */
export function errorOfRead(key: Uint8Array, state: KeyState, startTs: bigint, commitTs: bigint): KeyError | undefined {
  const { lock } = state;
  if (state.changedTs > startTs) {
    return conflict('read-changed', key, state);
  }
  return lock !== undefined && lock.type !== 'lock' && lock.startTs !== startTs && lock.startTs < commitTs
    ? { type: 'locked', lock: lockInfoOf(key, lock) }
    : undefined;
}

/** Clients wait for locks and then try again, which is pointless if another key has a final error. */
function failureOf(errors: readonly KeyError[]): TxnFailure {
  const final =
    errors.find(({ type }) => type !== 'locked' && type !== 'assertion-failed') ??
    errors.find(({ type }) => type === 'assertion-failed');
  return { type: 'failed', errors: final === undefined ? errors : [final] };
}

export function prewrite(input: CommandInput, command: Prewrite): Prewritten | TxnFailure {
  const { records } = input;
  const { startTs, mutations, maxCommitTs } = command;
  const known = answerFromOutcome(records, command);
  if (known !== undefined) {
    return known;
  }
  const errors: KeyError[] = [];
  let commitTs = laterTs(laterTs(input.fetchedTs, command.minCommitTs), startTs + 1n);
  for (const mutation of mutations) {
    const error = errorOfWrite(records, mutation, startTs);
    if (error !== undefined) {
      errors.push(error);
    }
  }
  const own = mutations.flatMap(({ key }) => records.ownLock(key, startTs) ?? []);
  const fresh = mutations.filter(({ op, key }) => op !== 'check-not-exists' && !records.ownLock(key, startTs));
  const isRepeated = own.length > 0 && fresh.length === 0;
  if (isRepeated) {
    // Readers may already have committed the transaction at the timestamp of its locks.
    commitTs = own.reduce((latest, lock) => laterTs(latest, lock.minCommitTs), 0n);
  }
  const fallsBack = own.some((lock) => !lock.isAsync) || (!isRepeated && maxCommitTs !== 0n && commitTs > maxCommitTs);
  const isOnePhase = command.isOnePhase && !fallsBack && own.length === 0;
  const isAsync = command.isAsync && !fallsBack;
  for (const key of isOnePhase ? command.reads : NO_ITEMS) {
    const error = errorOfRead(key, records.state(key), startTs, commitTs);
    if (error !== undefined) {
      errors.push(error);
    }
  }
  if (errors.length > 0) {
    return failureOf(errors);
  }
  for (const mutation of fresh) {
    const { key, value, ttlMs: valueTtlMs } = mutation;
    const type = lockTypeOf(mutation);
    if (isOnePhase) {
      commitKey(input, key, { type, startTs, value, valueTtlMs }, commitTs);
    } else {
      const { primary, lockTtlMs: ttlMs, txnSize } = command;
      const minCommitTs = isAsync ? commitTs : command.minCommitTs;
      const secondaries = isAsync && equalBytes(key, primary) ? command.secondaries : NO_ITEMS;
      const lock = { type, startTs, primary, ttlMs, minCommitTs, txnSize, isAsync, secondaries, value, valueTtlMs };
      records.setLock(key, lock);
    }
  }
  return isOnePhase ? prewritten(0n, commitTs) : prewritten(isAsync ? commitTs : 0n, 0n);
}
