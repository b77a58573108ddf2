/** Random transactional commands that follow no protocol. */
import { utf8 } from '../../src/base/bytes.ts';
import type { ForgetKeys, TxnCommand } from '../../src/codec/txn-command.ts';
import type { Rng } from '../../src/env/rng.ts';
import { tsAt } from '../../src/meta/timestamp.ts';
import { checkStatus, commit, mutation, pessimisticLock, prewrite, rollback } from './txn-requests.ts';

export type ClientCommand = Exclude<TxnCommand, ForgetKeys>;

/** Stores accept these timestamps, although PD has not given them out. */
export const INVENTED_TIMESTAMPS: readonly bigint[] = [1n, 1n << 62n, (1n << 63n) - 1n];

export interface Choices {
  readonly startTs: bigint;
  readonly nowTs: bigint;
  /** The command goes to one of these keys. */
  readonly keys: readonly string[];
  /** A lock may also name these keys as its primary or its secondaries. */
  readonly otherKeys: readonly string[];
  readonly ttlsMs: readonly number[];
}

export function faultyCommand(rng: Rng, { startTs, nowTs, keys, otherKeys, ttlsMs }: Choices): ClientCommand {
  const key = rng.pick(keys);
  const anyKey = (): Uint8Array => utf8(rng.pick(rng.chance(0.6) ? keys : otherKeys));
  const anyTs = (): bigint => rng.pick([nowTs, nowTs, startTs + 1n, nowTs + tsAt(500), rng.pick(INVENTED_TIMESTAMPS)]);
  const lock = {
    primary: rng.chance(0.4) ? utf8(key) : anyKey(),
    lockTtlMs: rng.pick(ttlsMs),
    minCommitTs: rng.chance(0.5) ? 0n : anyTs(),
  };
  if (rng.chance(0.5)) {
    return {
      ...prewrite(startTs, { [key]: 'faulty' }, lock),
      mutations: [mutation(key, 'faulty', { op: rng.pick(['put', 'put', 'delete', 'lock'] as const) })],
      isAsync: rng.chance(0.5),
      isOnePhase: rng.chance(0.1),
      secondaries: Array.from({ length: rng.below(3) }, anyKey),
      ...(rng.chance(0.3) && { forUpdateTs: anyTs() }),
    };
  }
  if (rng.chance(0.3)) {
    return pessimisticLock(startTs, key, { ...lock, forUpdateTs: anyTs(), isForced: rng.chance(0.5) });
  }
  return rng.pick<ClientCommand>([
    commit(startTs, anyTs(), key),
    rollback(startTs, key),
    checkStatus(startTs, key, { callerStartTs: anyTs(), verifiesPrimary: false, forcesSyncCommit: rng.chance(0.5) }),
    { type: 'resolve', startTs, commitTs: anyTs(), keys: [utf8(key)] },
    { type: 'check-secondaries', startTs, keys: [utf8(key)] },
    { type: 'pessimistic-rollback', startTs, forUpdateTs: anyTs(), keys: [utf8(key)] },
    { type: 'heartbeat', startTs, primary: utf8(key), ttlMs: lock.lockTtlMs },
    { type: 'cleanup', startTs, primary: utf8(key), currentTs: anyTs() },
  ]);
}
