/** The commands that find out what has become of a transaction, and decide it if its client is gone. */
import { equalBytes } from '../../../base/bytes.ts';
import type {
  CheckSecondaries,
  CheckStatus,
  Cleanup,
  Heartbeat,
  SecondariesStatus,
  StatusAction,
  TxnFailure,
  TxnStatus,
} from '../../../codec/txn-command.ts';
import type { StoredLock } from '../../../codec/txn-records.ts';
import { laterTs } from '../../../meta/timestamp.ts';
import { isLockExpired, LATEST_TS, type LockInfo } from '../../../meta/txn.ts';
import { lockInfoOf, ROLLED_BACK, type TxnRecords } from '../../../storage/versions.ts';
import { type CommandInput, failed, rollBackKey, tooOld } from './command.ts';

const decided = (commitTs: bigint, action: StatusAction = 'none'): TxnStatus => ({
  type: 'status',
  commitTs,
  lock: undefined,
  action,
});

const undecided = (key: Uint8Array, lock: StoredLock, action: StatusAction = 'none'): TxnStatus => ({
  type: 'status',
  commitTs: 0n,
  lock: lockInfoOf(key, lock),
  action,
});

function answerFromOutcome(records: TxnRecords, key: Uint8Array, startTs: bigint): TxnStatus | TxnFailure | undefined {
  const { outcomeSafePoint } = records.versioning;
  if (startTs < outcomeSafePoint) {
    return tooOld(startTs, outcomeSafePoint);
  }
  const commitTs = records.outcome(key, startTs);
  return commitTs === undefined ? undefined : decided(commitTs);
}

export function checkStatus({ records }: CommandInput, command: CheckStatus): TxnStatus | TxnFailure {
  const { startTs, primary, callerStartTs, currentTs, isForPessimisticLock = false } = command;
  const known = answerFromOutcome(records, primary, startTs);
  if (known !== undefined) {
    return known;
  }
  const lock = records.ownLock(primary, startTs);
  const namesOtherPrimary = lock !== undefined && command.verifiesPrimary && !equalBytes(lock.primary, primary);
  // A prewritten lock names the final primary, so a pessimistic lock there that names another one is outdated.
  if (lock === undefined || (namesOtherPrimary && lock.type === 'pessimistic' && !isForPessimisticLock)) {
    if (!command.rollsBackIfAbsent) {
      return failed({ type: 'txn-not-found', primary });
    }
    if (isForPessimisticLock) {
      return decided(ROLLED_BACK, 'absent-ignored');
    }
    rollBackKey(records, primary, startTs);
    return decided(ROLLED_BACK, 'absent-rollback');
  }
  if (namesOtherPrimary) {
    return failed({ type: 'primary-mismatch', lock: lockInfoOf(primary, lock) });
  }
  if (lock.isAsync && !command.forcesSyncCommit) {
    // The transaction is committed if all of its keys are locked, and only the caller can find that out.
    return undecided(primary, lock);
  }
  if (isLockExpired(lock, currentTs)) {
    if (isForPessimisticLock && lock.type === 'pessimistic') {
      records.setLock(primary, undefined);
      return decided(ROLLED_BACK, 'expired-unlock');
    }
    rollBackKey(records, primary, startTs);
    return decided(ROLLED_BACK, 'expired-rollback');
  }
  if (lock.minCommitTs === 0n || callerStartTs === 0n || callerStartTs === LATEST_TS) {
    return undecided(primary, lock, callerStartTs === LATEST_TS ? 'pushed' : 'none');
  }
  if (lock.minCommitTs > callerStartTs) {
    return undecided(primary, lock, 'pushed');
  }
  const pushed = { ...lock, minCommitTs: laterTs(callerStartTs + 1n, currentTs) };
  records.setLock(primary, pushed);
  return undecided(primary, pushed, 'pushed');
}

export function checkSecondaries(
  { records }: CommandInput,
  { startTs, keys }: CheckSecondaries,
): SecondariesStatus | TxnFailure {
  const locks: LockInfo[] = [];
  for (const key of keys) {
    const lock = records.prewrittenLock(key, startTs);
    if (lock === undefined) {
      const known = answerFromOutcome(records, key, startTs);
      if (known === undefined) {
        // The prewrite of this key may still arrive, and it would then complete a transaction that the caller rolls back.
        rollBackKey(records, key, startTs);
      }
      return known?.type === 'failed'
        ? known
        : { type: 'secondaries', locks: [], commitTs: known?.commitTs ?? ROLLED_BACK };
    }
    locks.push(lockInfoOf(key, lock));
  }
  return { type: 'secondaries', locks, commitTs: 0n };
}

export function heartbeat({ records }: CommandInput, { startTs, primary, ttlMs }: Heartbeat): TxnStatus | TxnFailure {
  const lock = records.ownLock(primary, startTs);
  if (lock === undefined) {
    return failed({ type: 'txn-not-found', primary });
  }
  const extended = { ...lock, ttlMs: Math.max(lock.ttlMs, ttlMs) };
  records.setLock(primary, extended);
  return undecided(primary, extended);
}

export function cleanup({ records }: CommandInput, { startTs, primary, currentTs }: Cleanup): TxnStatus | TxnFailure {
  const known = answerFromOutcome(records, primary, startTs);
  if (known !== undefined) {
    return known;
  }
  const lock = records.ownLock(primary, startTs);
  if (lock !== undefined && currentTs !== 0n && !isLockExpired(lock, currentTs)) {
    return failed({ type: 'locked', lock: lockInfoOf(primary, lock) });
  }
  rollBackKey(records, primary, startTs);
  return decided(ROLLED_BACK);
}
