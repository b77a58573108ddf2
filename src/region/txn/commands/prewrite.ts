/** Prewrite checks all keys, and then locks them or, in a one-phase commit, applies the changes. */
import { equalBytes, utf8 } from '../../../base/bytes.ts';
import { NO_ITEMS, withItem } from '../../../base/short-list.ts';
import { beginsStep, type Steps } from '../../../base/steps.ts';
import type { Mutation, Prewrite, Prewritten, TxnFailure } from '../../../codec/txn-command.ts';
import type { KeyState, StoredLock } from '../../../codec/txn-records.ts';
import { addToCounter } from '../../../meta/counter.ts';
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

/** Returns the refusal of a transaction that is too old, or that was rolled back on the key of a mutation. */
function failureIfOver(records: TxnRecords, startTs: bigint, rolledBack: Mutation | undefined): TxnFailure | undefined {
  const { safePoint } = records.versioning;
  if (startTs < safePoint) {
    return tooOld(startTs, safePoint);
  }
  if (rolledBack === undefined) {
    return undefined;
  }
  const { key, guard } = rolledBack;
  return failed(
    guard?.type === 'locked'
      ? lockLost(key, startTs)
      : { type: 'conflict', reason: 'self-rolled-back', key, conflictStartTs: startTs, conflictCommitTs: startTs },
  );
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

/**
 * Returns an addition on top of a counter that has changed since the start, or undefined if that change is a conflict. The client knows
 * only the expiry that it has read, and commits before it. The sum becomes an ordinary put, so nothing after the prewrite knows of it.
 */
function addedAgain(records: TxnRecords, mutation: Mutation, startTs: bigint): Mutation | undefined {
  const { key, added, expireAtMs = 0, guard } = mutation;
  const { lock, touchedTs } = records.state(key);
  if (added === undefined || lock !== undefined || touchedTs <= startTs || guard?.type === 'locked') {
    return undefined;
  }
  const stored = records.liveValue(key, 0);
  const sum = (stored?.expireAtMs ?? 0) === expireAtMs ? addToCounter(stored?.value, added) : undefined;
  return typeof sum === 'number' ? { ...mutation, value: utf8(String(sum)) } : undefined;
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

/** @param asyncCommitTs the earliest commit timestamp of an async commit, and otherwise undefined */
function lockKey(records: TxnRecords, command: Prewrite, mutation: Mutation, asyncCommitTs: bigint | undefined): void {
  const { startTs, primary, txnSize, forUpdateTs } = command;
  const { key, value, ttlMs: valueTtlMs, expireAtMs: valueExpireAtMs } = mutation;
  const type = lockTypeOf(mutation);
  const isAsync = asyncCommitTs !== undefined;
  // Heartbeats and readers may have changed the pessimistic lock that this one replaces.
  const before = records.ownLock(key, startTs);
  const ttlMs = Math.max(command.lockTtlMs, before?.ttlMs ?? 0);
  const minCommitTs = asyncCommitTs ?? laterTs(command.minCommitTs, before?.minCommitTs ?? 0n);
  const secondaries = isAsync && equalBytes(key, primary) ? command.secondaries : NO_ITEMS;
  const lock = { type, startTs, primary, ttlMs, minCommitTs, txnSize, isAsync, secondaries, value, valueTtlMs };
  const expiring = valueExpireAtMs === undefined ? lock : { ...lock, valueExpireAtMs };
  records.setLock(key, forUpdateTs === undefined ? expiring : { ...expiring, forUpdateTs });
}

const laterMinCommitTs = (latest: bigint, lock: StoredLock): bigint => laterTs(latest, lock.minCommitTs);

export function* prewrite(input: CommandInput, command: Prewrite): Steps<Prewritten | TxnFailure> {
  const { records } = input;
  const { startTs, mutations, reads, maxCommitTs, forUpdateTs } = command;
  let rolledBack: Mutation | undefined;
  let errors: readonly KeyError[] = NO_ITEMS;
  let own: readonly StoredLock[] = NO_ITEMS;
  let fresh: readonly Mutation[] = NO_ITEMS;
  let afterCountersTs = 0n;
  let commitTs = laterTs(laterTs(input.fetchedTs, command.minCommitTs), laterTs(startTs, forUpdateTs ?? 0n) + 1n);
  for (let i = 0; i < mutations.length; i++) {
    if (beginsStep(i)) {
      yield;
    }
    const mutation = mutations[i] as Mutation;
    const outcome = records.outcome(mutation.key, startTs);
    if (outcome !== undefined && outcome !== ROLLED_BACK) {
      // A repeated request gets the answer of the first, whatever has happened to its keys since.
      return prewritten(command.isAsync || command.isOnePhase ? outcome : 0n, command.isOnePhase ? outcome : 0n);
    }
    rolledBack ??= outcome === undefined ? undefined : mutation;
    const { lock, touchedTs } = records.state(mutation.key);
    if (mutation.added !== undefined && touchedTs > startTs) {
      afterCountersTs = laterTs(afterCountersTs, touchedTs + 1n);
    }
    if (lock?.startTs === startTs && lock.type !== 'pessimistic') {
      own = withItem(own, lock);
      continue;
    }
    const sum = addedAgain(records, mutation, startTs);
    const error = sum === undefined ? errorOfWrite(input, mutation, command) : undefined;
    if (error !== undefined) {
      errors = withItem(errors, error);
    } else if (mutation.op !== 'check-not-exists') {
      fresh = withItem(fresh, sum ?? mutation);
      commitTs = laterTs(commitTs, laterTs(touchedTs + 1n, lock?.minCommitTs ?? 0n));
    }
  }
  const over = failureIfOver(records, startTs, rolledBack);
  if (over !== undefined) {
    return over;
  }
  const isRepeated = own.length > 0 && fresh.length === 0;
  if (isRepeated) {
    // Readers may already have committed the transaction at the timestamp of its locks.
    commitTs = own.reduce(laterMinCommitTs, 0n);
  }
  const fallsBack = own.some((lock) => !lock.isAsync) || (!isRepeated && maxCommitTs !== 0n && commitTs > maxCommitTs);
  const isOnePhase = command.isOnePhase && !fallsBack && own.length === 0;
  const isAsync = command.isAsync && !fallsBack;
  for (let i = 0; isOnePhase && i < reads.length; i++) {
    if (beginsStep(i)) {
      yield;
    }
    const key = reads[i] as Uint8Array;
    const error = errorOfRead(key, records.state(key), startTs, commitTs);
    errors = error === undefined ? errors : withItem(errors, error);
  }
  if (errors.length > 0) {
    return failureOf(errors);
  }
  // The time in a prewrite is that of its reads. All keys of a one-phase commit count their TTLs from this entry.
  const commitInput = input.timeMs === undefined ? input : { ...input, timeMs: undefined };
  for (let i = 0; i < fresh.length; i++) {
    if (beginsStep(i)) {
      yield;
    }
    const mutation = fresh[i] as Mutation;
    if (isOnePhase) {
      const { key, value, ttlMs: valueTtlMs, expireAtMs: valueExpireAtMs } = mutation;
      commitKey(
        commitInput,
        key,
        { type: lockTypeOf(mutation), startTs, value, valueTtlMs, valueExpireAtMs },
        commitTs,
      );
    } else {
      lockKey(records, command, mutation, isAsync ? commitTs : undefined);
    }
  }
  return isOnePhase ? prewritten(0n, commitTs) : prewritten(isAsync ? commitTs : afterCountersTs, 0n);
}
