/** Which transactional commands may enter the log. A command that cannot be stored or executed would stop every replica. */
import { toLatin1 } from '../../base/bytes.ts';
import { EXPIRY_MS_MAX } from '../../codec/data-value.ts';
import type { Mutation, Prewrite, TxnCommand } from '../../codec/txn-command.ts';
import { LATEST_TS } from '../../meta/txn.ts';
import { keyProblem } from '../log/limits.ts';

/** Stores add to timestamps, so those that they keep must leave room. */
const STORED_TS_END: bigint = 1n << 63n;
/** A time to live is added to the present, and the sum must still be a valid expiry time. */
const TTL_MS_MAX: number = EXPIRY_MS_MAX / 2;

export const isStoredTs = (ts: bigint): boolean => ts >= 0n && ts < STORED_TS_END;
const isReadTs = (ts: bigint): boolean => ts === LATEST_TS || isStoredTs(ts);
const isCount = (count: number): boolean => Number.isSafeInteger(count) && count >= 0;

function hasValidNumbers(command: TxnCommand): boolean {
  switch (command.type) {
    case 'prewrite':
      return (
        isStoredTs(command.minCommitTs) &&
        isStoredTs(command.forUpdateTs ?? 0n) &&
        command.maxCommitTs >= 0n &&
        command.maxCommitTs <= LATEST_TS &&
        isCount(command.lockTtlMs) &&
        isCount(command.txnSize)
      );
    case 'pessimistic-lock':
      return (
        command.forUpdateTs !== 0n &&
        isStoredTs(command.forUpdateTs) &&
        isStoredTs(command.minCommitTs) &&
        isCount(command.lockTtlMs)
      );
    case 'pessimistic-rollback':
      return isReadTs(command.forUpdateTs);
    case 'commit':
    case 'resolve':
      return isStoredTs(command.commitTs);
    case 'check-status':
      return isReadTs(command.callerStartTs) && isReadTs(command.currentTs);
    case 'cleanup':
      return isReadTs(command.currentTs);
    case 'heartbeat':
      return isCount(command.ttlMs);
    default:
      return true;
  }
}

const hasInvalidTtl = ({ ttlMs, expireAtMs = 0 }: Mutation): boolean =>
  !isCount(ttlMs) || ttlMs > TTL_MS_MAX || !isCount(expireAtMs) || expireAtMs > (ttlMs === 0 ? 0 : EXPIRY_MS_MAX);

const isInvalidAddition = ({ op, assertion, added }: Mutation): boolean =>
  added !== undefined && (!Number.isSafeInteger(added) || op !== 'put' || assertion !== 'none');

function mutationsProblem({ mutations }: Prewrite): string | undefined {
  if (mutations.some(isInvalidAddition)) {
    return 'only a put without an assertion can add to a counter, and its amount must be a safe integer';
  }
  if (mutations.some(hasInvalidTtl)) {
    return 'a time to live is too large or is not a whole number of milliseconds';
  }
  return mutations.length > 1 && new Set(mutations.map(({ key }) => toLatin1(key))).size < mutations.length
    ? 'a prewrite has the same key twice'
    : undefined;
}

const longerOf = (a: Uint8Array, b: Uint8Array): Uint8Array => (b.length > a.length ? b : a);
const longerKeyOf = (key: Uint8Array, mutation: Mutation): Uint8Array => longerOf(key, mutation.key);

export function commandProblem(command: TxnCommand, keySizeMaxBytes: number): string | undefined {
  const hasValidStart = command.type === 'forget-keys' || (command.startTs !== 0n && isStoredTs(command.startTs));
  if (!hasValidStart || !hasValidNumbers(command)) {
    return `a ${command.type} has an invalid timestamp or time to live`;
  }
  if (command.type !== 'prewrite' && command.type !== 'pessimistic-lock') {
    return undefined;
  }
  const longest =
    command.type === 'prewrite'
      ? command.mutations.reduce(longerKeyOf, command.primary)
      : command.keys.reduce(longerOf, command.primary);
  return keyProblem(longest, keySizeMaxBytes) ?? (command.type === 'prewrite' ? mutationsProblem(command) : undefined);
}
