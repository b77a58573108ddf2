/** Prewrite checks all keys, and then locks them or, in a one-phase commit, applies the changes. */
import { equalBytes } from '../../../base/bytes.ts';
import { NO_ITEMS } from '../../../base/short-list.ts';
import { forEachInSteps, type Steps } from '../../../base/steps.ts';
import type { Mutation, Prewrite, Prewritten, TxnFailure } from '../../../codec/txn-command.ts';
import type { KeyState, StoredLock } from '../../../codec/txn-records.ts';
import { laterTs, tsMs } from '../../../meta/timestamp.ts';
import { changesValue, type KeyError, type LockType } from '../../../meta/txn.ts';
import { lockInfoOf, ROLLED_BACK, type TxnRecords } from '../../../storage/versions.ts';
import { type CommandInput, commitKey, conflict, failed, lockLost, otherLockType, tooOld } from './command.ts';

const prewritten = (minCommitTs: bigint, onePhaseCommitTs: bigint): Prewritten => ({
  type: 'prewritten',
  minCommitTs,
  onePhaseCommitTs,
});

const lockTypeOf = ({ op }: Mutation): LockType => (op === 'delete' || op === 'lock' ? op : 'put');

/** A repeated request gets the answer of the first, whatever has happened to its keys since. */
function* answerFromOutcome(records: TxnRecords, command: Prewrite): Steps<Prewritten | TxnFailure | undefined> {
  const { startTs, isAsync, isOnePhase } = command;
  let rolledBack = undefined as Mutation | undefined;
  let committed = undefined as Prewritten | undefined;
  yield* forEachInSteps(command.mutations, (mutation) => {
    const commitTs = records.outcome(mutation.key, startTs);
    if (commitTs === ROLLED_BACK) {
      rolledBack ??= mutation;
    } else if (commitTs !== undefined) {
      committed ??= prewritten(isAsync || isOnePhase ? commitTs : 0n, isOnePhase ? commitTs : 0n);
    }
  });
  if (committed !== undefined) {
    return committed;
  }
  const { safePoint } = records.versioning;
  if (startTs < safePoint) {
    return tooOld(startTs, safePoint);
  }
  if (rolledBack?.guard?.type === 'locked') {
    return failed(lockLost(rolledBack.key, startTs));
  }
  const self = { conflictStartTs: startTs, conflictCommitTs: startTs };
  return rolledBack && failed({ type: 'conflict', reason: 'self-rolled-back', key: rolledBack.key, ...self });
}

/** Returns what another transaction has done to the key that keeps this one from writing it. */
function conflictOf(
  state: KeyState,
  { key, guard }: Mutation,
  { startTs, forUpdateTs }: Prewrite,
): KeyError | undefined {
  const { lock } = state;
  if (lock?.startTs === startTs) {
    if (forUpdateTs === undefined) {
      return otherLockType(key, startTs);
    }
    // A request that arrived late may have put back a lock that was lost.
    const expectedTs = guard?.forUpdateTs ?? 0n;
    return expectedTs === 0n || expectedTs === lock.forUpdateTs ? undefined : lockLost(key, startTs);
  }
  const isChanged = state.touchedTs > startTs;
  if (guard?.type === 'locked') {
    return lock !== undefined || isChanged ? lockLost(key, startTs) : undefined;
  }
  if (lock !== undefined) {
    // The deadlock detection does not see this wait, so a pessimistic transaction is told to remove the lock instead.
    return { type: 'locked', lock: lockInfoOf(key, forUpdateTs === undefined ? lock : { ...lock, ttlMs: 0 }) };
  }
  if (isChanged && (forUpdateTs === undefined || guard !== undefined)) {
    return conflict(guard === undefined ? 'optimistic' : 'late-constraint', key, state);
  }
  return undefined;
}

function errorOfWrite({ records, timeMs }: CommandInput, mutation: Mutation, command: Prewrite): KeyError | undefined {
  const { op, key, assertion } = mutation;
  const state = records.state(key);
  const error = conflictOf(state, mutation, command);
  if (error !== undefined) {
    return error;
  }
  const needsAbsence = op === 'insert' || op === 'check-not-exists';
  if (!needsAbsence && assertion === 'none') {
    return undefined;
  }
  const exists = records.liveValue(key, timeMs ?? tsMs(command.forUpdateTs ?? command.startTs)) !== undefined;
  if (needsAbsence && exists) {
    return { type: 'already-exists', key };
  }
  return assertion === (exists ? 'not-exists' : 'exists')
    ? { type: 'assertion-failed', key, assertion, existingStartTs: state.touchedBy, existingCommitTs: state.changedTs }
    : undefined;
}

/** Returns why a key that a transaction has read may have another value when the transaction commits. */
export function errorOfRead(
  key: Uint8Array,
  state: KeyState,
  startTs: bigint,
  commitTs: bigint,
  readTs: bigint = startTs,
): KeyError | undefined {
  const { lock } = state;
  if (state.changedTs > readTs) {
    return conflict('read-changed', key, state);
  }
  return lock !== undefined && changesValue(lock) && lock.startTs !== startTs && lock.startTs < commitTs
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

export function* prewrite(input: CommandInput, command: Prewrite): Steps<Prewritten | TxnFailure> {
  const { records } = input;
  const { startTs, mutations, maxCommitTs, forUpdateTs } = command;
  const known = yield* answerFromOutcome(records, command);
  if (known !== undefined) {
    return known;
  }
  const errors: KeyError[] = [];
  const own: StoredLock[] = [];
  const fresh: Mutation[] = [];
  let commitTs = laterTs(laterTs(input.fetchedTs, command.minCommitTs), laterTs(startTs, forUpdateTs ?? 0n) + 1n);
  yield* forEachInSteps(mutations, (mutation) => {
    const { lock, touchedTs } = records.state(mutation.key);
    if (lock?.startTs === startTs && lock.type !== 'pessimistic') {
      own.push(lock);
      return;
    }
    const error = errorOfWrite(input, mutation, command);
    if (error !== undefined) {
      errors.push(error);
    } else if (mutation.op !== 'check-not-exists') {
      fresh.push(mutation);
      commitTs = laterTs(commitTs, laterTs(touchedTs + 1n, lock?.minCommitTs ?? 0n));
    }
  });
  const isRepeated = own.length > 0 && fresh.length === 0;
  if (isRepeated) {
    // Readers may already have committed the transaction at the timestamp of its locks.
    commitTs = own.reduce((latest, lock) => laterTs(latest, lock.minCommitTs), 0n);
  }
  const fallsBack = own.some((lock) => !lock.isAsync) || (!isRepeated && maxCommitTs !== 0n && commitTs > maxCommitTs);
  const isOnePhase = command.isOnePhase && !fallsBack && own.length === 0;
  const isAsync = command.isAsync && !fallsBack;
  yield* forEachInSteps(isOnePhase ? command.reads : NO_ITEMS, (key) => {
    const error = errorOfRead(key, records.state(key), startTs, commitTs);
    if (error !== undefined) {
      errors.push(error);
    }
  });
  if (errors.length > 0) {
    return failureOf(errors);
  }
  yield* forEachInSteps(fresh, (mutation) => {
    const { key, value, ttlMs: valueTtlMs } = mutation;
    const type = lockTypeOf(mutation);
    if (isOnePhase) {
      // The time in a prewrite is that of its reads. All keys of a one-phase commit count their TTLs from this entry.
      commitKey(
        input.timeMs === undefined ? input : { ...input, timeMs: undefined },
        key,
        { type, startTs, value, valueTtlMs },
        commitTs,
      );
    } else {
      const { primary, txnSize } = command;
      // Heartbeats and readers may have changed the pessimistic lock that this one replaces.
      const before = records.ownLock(key, startTs);
      const ttlMs = Math.max(command.lockTtlMs, before?.ttlMs ?? 0);
      const minCommitTs = isAsync ? commitTs : laterTs(command.minCommitTs, before?.minCommitTs ?? 0n);
      const secondaries = isAsync && equalBytes(key, primary) ? command.secondaries : NO_ITEMS;
      const lock = { type, startTs, primary, ttlMs, minCommitTs, txnSize, isAsync, secondaries, value, valueTtlMs };
      records.setLock(key, forUpdateTs === undefined ? lock : { ...lock, forUpdateTs });
    }
  });
  return isOnePhase ? prewritten(0n, commitTs) : prewritten(isAsync ? commitTs : 0n, 0n);
}
