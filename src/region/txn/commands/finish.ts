/** The commands that end a transaction on some keys. Each checks all of its keys before it changes one. */
import type { Commit, Done, Resolve, Rollback, TxnFailure } from '../../../codec/txn-command.ts';
import { ROLLED_BACK } from '../../../storage/versions.ts';
import {
  aborted,
  alreadyCommitted,
  type CommandInput,
  commitKey,
  DONE,
  failed,
  rollBackKey,
  tooOld,
} from './command.ts';

/** Commits the transaction's locks, and ignores the other keys. */
function commitLocks(input: CommandInput, { startTs, commitTs, keys }: Commit | Resolve): Done | TxnFailure {
  const { records } = input;
  if (commitTs <= startTs) {
    return aborted('invalid', `the commit timestamp ${commitTs} is not after the start timestamp ${startTs}`);
  }
  for (const key of keys) {
    const minCommitTs = records.prewrittenLock(key, startTs)?.minCommitTs ?? 0n;
    if (commitTs < minCommitTs) {
      return failed({ type: 'commit-ts-expired', key, minCommitTs });
    }
  }
  for (const key of keys) {
    const lock = records.ownLock(key, startTs);
    if (lock?.type === 'pessimistic') {
      // The transaction has locked this key, but has not written it.
      records.setLock(key, undefined);
    } else if (lock !== undefined) {
      commitKey(input, key, lock, commitTs);
    }
  }
  return DONE;
}

export function commit(input: CommandInput, command: Commit): Done | TxnFailure {
  const { records } = input;
  const { startTs } = command;
  const { outcomeSafePoint } = records.versioning;
  // A key has either the transaction's lock or its outcome, so the outcome of a locked key need not be read.
  for (const key of command.keys) {
    if (records.ownLock(key, startTs) === undefined && (records.outcome(key, startTs) ?? ROLLED_BACK) === ROLLED_BACK) {
      return startTs < outcomeSafePoint ? tooOld(startTs, outcomeSafePoint) : failed({ type: 'lock-not-found', key });
    }
  }
  return commitLocks(input, command);
}

export function rollback({ records }: CommandInput, { startTs, keys }: Rollback): Done | TxnFailure {
  const { outcomeSafePoint } = records.versioning;
  if (startTs < outcomeSafePoint) {
    // Success would tell the client that the transaction never committed, and nobody knows that any more.
    return tooOld(startTs, outcomeSafePoint);
  }
  for (const key of keys) {
    const commitTs = records.outcome(key, startTs) ?? ROLLED_BACK;
    if (commitTs !== ROLLED_BACK) {
      return alreadyCommitted(startTs, commitTs);
    }
  }
  keys.forEach((key) => rollBackKey(records, key, startTs));
  return DONE;
}

export function resolve(input: CommandInput, command: Resolve): Done | TxnFailure {
  const { records } = input;
  const { startTs } = command;
  if (command.commitTs !== ROLLED_BACK) {
    return commitLocks(input, command);
  }
  for (const key of command.keys) {
    if (records.ownLock(key, startTs) !== undefined) {
      rollBackKey(records, key, startTs);
    }
  }
  return DONE;
}
