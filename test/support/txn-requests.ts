/** Builds transactional requests from text, with defaults for everything that a test does not care about. */
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import type {
  CheckStatus,
  Commit,
  Mutation,
  PessimisticLock,
  Prewrite,
  Rollback,
} from '../../src/codec/txn-command.ts';

export const mutation = (key: string, value: string | undefined, more: Partial<Mutation> = {}): Mutation => ({
  op: value === undefined ? 'delete' : 'put',
  key: utf8(key),
  value: value === undefined ? EMPTY_BYTES : utf8(value),
  ttlMs: 0,
  assertion: 'none',
  ...more,
});

/** The first key is the primary. An undefined value deletes. */
export function prewrite(
  startTs: bigint,
  writes: Record<string, string | undefined>,
  more: Partial<Prewrite> = {},
): Prewrite {
  const mutations = Object.entries(writes).map(([key, value]) => mutation(key, value));
  return {
    type: 'prewrite',
    startTs,
    primary: (more.mutations ?? mutations)[0]!.key,
    mutations,
    lockTtlMs: 3_000,
    txnSize: mutations.length,
    minCommitTs: 0n,
    isOnePhase: false,
    isAsync: false,
    secondaries: [],
    maxCommitTs: 0n,
    reads: [],
    ...more,
  };
}

export const commit = (startTs: bigint, commitTs: bigint, ...keys: string[]): Commit => ({
  type: 'commit',
  startTs,
  commitTs,
  keys: keys.map(utf8),
});

export const rollback = (startTs: bigint, ...keys: string[]): Rollback => ({
  type: 'rollback',
  startTs,
  keys: keys.map(utf8),
});

export const checkStatus = (startTs: bigint, primary: string, more: Partial<CheckStatus> = {}): CheckStatus => ({
  type: 'check-status',
  startTs,
  primary: utf8(primary),
  callerStartTs: 0n,
  currentTs: startTs,
  rollsBackIfAbsent: false,
  forcesSyncCommit: false,
  verifiesPrimary: true,
  ...more,
});

export const pessimisticLock = (
  startTs: bigint,
  key: string,
  more: Partial<PessimisticLock> = {},
): PessimisticLock => ({
  type: 'pessimistic-lock',
  startTs,
  forUpdateTs: startTs,
  primary: utf8(key),
  keys: [utf8(key)],
  absentKeys: [],
  lockTtlMs: 3_000,
  minCommitTs: 0n,
  returnsValues: true,
  skipsAbsent: false,
  isForced: false,
  ...more,
});

/** Prewrites one key that the transaction has locked at `forUpdateTs`. */
export const prewriteLocked = (
  startTs: bigint,
  forUpdateTs: bigint,
  key: string,
  more: Partial<Prewrite> = {},
): Prewrite =>
  prewrite(
    startTs,
    {},
    { forUpdateTs, mutations: [mutation(key, 'locked', { guard: { type: 'locked', forUpdateTs } })], ...more },
  );
