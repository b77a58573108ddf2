/**
 * Resolves locks whose owner may be gone, as TiKV's clients do. The primary key decides: if it has an outcome, the locks get the
 * same one, and if its lock has expired, the transaction is rolled back there first. An async commit has no deciding key. It is
 * committed if all of its keys are locked.
 *
 * Stores cannot check that the locks of a transaction agree with each other, so this must also end those of a faulty client. A
 * decision applies only to the locks that name the deciding primary, which keeps it away from the transactions of correct clients.
 */
import { compareBytes, equalBytes, toLatin1 } from '../../base/bytes.ts';
import type { CallLimits } from '../../client/core/call.ts';
import { ClientCore } from '../../client/core/client-core.ts';
import { briefOf } from '../../client/core/errors.ts';
import { resolveOptions } from '../../client/core/options.ts';
import type { ClientEnv } from '../../client/core/store-conn.ts';
import { FIND_LEADER } from '../../client/kv/find-leader.ts';
import { checkOf, limitsOf, TxnCalls } from '../../client/txn/calls.ts';
import type { SecondariesStatus } from '../../codec/txn-command.ts';
import type { LockResolver } from '../../kv/txn/txn-backend.ts';
import { laterTs, tsAt, tsMs } from '../../meta/timestamp.ts';
import { isFromFuture, isLockExpired, LATEST_TS, type LockInfo } from '../../meta/txn.ts';
import { isStoredTs } from '../../region/txn/gate.ts';
import type { TxnServices } from '../../region/txn/services.ts';

/** The deadline of one attempt, with all of its calls. */
const ATTEMPT_TIMEOUT_MS = 5000;

const ROLLED_BACK = 0n;

/** `commitTs` is 0 for a rollback. `locks` are further locks of the transaction that should get this outcome. */
interface Decision {
  readonly commitTs: bigint;
  readonly locks: readonly LockInfo[];
}

/** Returns a connection with which a store calls other stores. It contacts nobody before its first call. End it with `destroy`. */
export function storeClient(env: ClientEnv, pdEndpoints: readonly string[], clusterId: bigint): ClientCore {
  const core = new ClientCore(
    env,
    resolveOptions({ pd: pdEndpoints, name: 'braid-store', onPaused: 'fail' }),
    FIND_LEADER,
  );
  core.pd.assumeCluster(clusterId);
  return core;
}

export class Resolver implements LockResolver {
  readonly #core: ClientCore;
  readonly #calls: TxnCalls;
  readonly #times: TxnServices['times'];

  constructor(core: ClientCore, times: TxnServices['times']) {
    this.#times = times;
    this.#core = core;
    this.#calls = new TxnCalls(core);
  }

  async resolve(locks: readonly LockInfo[], isForced: boolean): Promise<boolean> {
    const limits = limitsOf(this.#core, ATTEMPT_TIMEOUT_MS);
    const prewritten = locks.filter(({ type }) => type !== 'pessimistic');
    const pessimistic = locks.filter(({ type }) => type === 'pessimistic');
    try {
      const currentTs = isForced ? LATEST_TS : await this.#presentFor(locks[0] as LockInfo, limits);
      let areGone = true;
      for (const group of byPrimary(prewritten)) {
        areGone = (await this.#finish(group, currentTs, limits)) && areGone;
      }
      for (const group of byPrimary(pessimistic)) {
        areGone = (await this.#unlock(group, currentTs, limits)) && areGone;
      }
      return areGone;
    } catch (cause) {
      this.#core.env.log.debug(
        { startTs: String(locks[0]?.startTs), cause: briefOf(cause) },
        'a lock could not be resolved',
      );
      return false;
    }
  }

  /** Stores compute the age of a lock from two timestamps. This returns the second one that gives the true age, even across a jump. */
  async #presentFor({ startTs }: LockInfo, limits: CallLimits): Promise<bigint> {
    const nowTs = await this.#core.timestamps.take(limits);
    if (isFromFuture(startTs, tsMs(nowTs))) {
      return LATEST_TS;
    }
    const ageMs = ((await this.#times.learn(nowTs)) ?? Number.NaN) - (this.#times.known(startTs) ?? Number.NaN);
    return Number.isFinite(ageMs) ? startTs + tsAt(ageMs) : nowTs;
  }

  async #finish(locks: readonly LockInfo[], currentTs: bigint, limits: CallLimits): Promise<boolean> {
    const lock = locks[0] as LockInfo;
    const decision = await this.#decide(lock, currentTs, limits);
    if (decision === undefined) {
      return false;
    }
    let areGone = true;
    for (const [commitTs, group] of Map.groupBy([...decision.locks, ...locks], (one) => outcomeOf(one, decision))) {
      const responses = await this.#calls.sendForKeys(
        sortedOnce(group.map(({ key }) => key)),
        (keys) => ({ type: 'resolve', startTs: lock.startTs, commitTs, keys }),
        limits,
      );
      areGone &&= responses.every(({ type }) => type === 'done');
    }
    return areGone;
  }

  /** A pessimistic lock may name a primary that its transaction has given up, so what that key says removes only these locks. */
  async #unlock(locks: readonly LockInfo[], currentTs: bigint, limits: CallLimits): Promise<boolean> {
    const lock = locks[0] as LockInfo;
    const status = await this.#calls.send({ ...checkOf(lock, currentTs), isForPessimisticLock: true }, limits);
    const isAlive =
      status.type === 'failed'
        ? status.errors[0]?.type === 'txn-not-found'
        : status.lock !== undefined && !isLockExpired(status.lock, currentTs);
    if (isAlive) {
      return false;
    }
    const latestTs = locks.map((one) => one.forUpdateTs ?? 0n).reduce(laterTs);
    const forUpdateTs = isStoredTs(latestTs) ? latestTs : LATEST_TS;
    const responses = await this.#calls.sendForKeys(
      sortedOnce(locks.map(({ key }) => key)),
      (keys) => ({ type: 'pessimistic-rollback', startTs: lock.startTs, forUpdateTs, keys }),
      limits,
    );
    return responses.every(({ type }) => type === 'done');
  }

  /** Returns undefined while the transaction may still be running. */
  async #decide(lock: LockInfo, currentTs: bigint, limits: CallLimits): Promise<Decision | undefined> {
    const check = checkOf(lock, currentTs);
    let status = await this.#calls.send(check, limits);
    if (status.type === 'status' && status.lock?.isAsync === true && isLockExpired(status.lock, currentTs)) {
      const decision = await this.#decideAsync(status.lock, limits);
      if (decision !== 'fell-back') {
        return decision;
      }
      status = await this.#calls.send({ ...check, forcesSyncCommit: true }, limits);
    }
    if (status.type === 'status') {
      return status.lock === undefined ? { commitTs: status.commitTs, locks: [] } : undefined;
    }
    const [error] = status.errors;
    // An outcome is collected only after its locks are gone. The rollback then does nothing, unless a recovery has restored one.
    const isCollected = error?.type === 'abort' && error.code === 'too-old';
    // All prewrites of a correct client name the same primary, so no key will ever decide this lock.
    const hasNoPrimary = error?.type === 'primary-mismatch' && isLockExpired(lock, currentTs);
    return isCollected || hasNoPrimary ? { commitTs: ROLLED_BACK, locks: [] } : undefined;
  }

  /** A secondary that is not locked is rolled back by the check, so that its prewrite cannot complete the transaction later. */
  async #decideAsync(primary: LockInfo, limits: CallLimits): Promise<Decision | 'fell-back' | undefined> {
    const { startTs } = primary;
    const secondaries = sortedOnce(primary.secondaries);
    const responses = await this.#calls.sendForKeys(
      secondaries,
      (keys) => ({ type: 'check-secondaries', startTs, keys }),
      limits,
    );
    const statuses = responses.filter((response): response is SecondariesStatus => response.type === 'secondaries');
    if (statuses.length < responses.length) {
      return undefined;
    }
    const found = [primary, ...statuses.flatMap((status) => status.locks)];
    const locks = found.filter((lock) => equalBytes(lock.primary, primary.key));
    const decided = statuses.filter((status) => status.locks.length === 0);
    if (decided.length > 0) {
      return { commitTs: decided.map(({ commitTs }) => commitTs).reduce(laterTs, ROLLED_BACK), locks };
    }
    if (locks.length < found.length || locks.some(({ isAsync }) => !isAsync)) {
      return 'fell-back';
    }
    return { commitTs: locks.map(({ minCommitTs }) => minCommitTs).reduce(laterTs), locks };
  }
}

/**
 * Returns the timestamp at which a lock commits, or 0. It differs from the decision only for a faulty client. Readers may have
 * passed a lock below its `minCommitTs`, so it cannot commit earlier, and nothing can commit at a timestamp that stores refuse.
 */
function outcomeOf({ minCommitTs }: LockInfo, decision: Decision): bigint {
  const commitTs = laterTs(decision.commitTs, minCommitTs);
  return decision.commitTs !== ROLLED_BACK && isStoredTs(commitTs) ? commitTs : ROLLED_BACK;
}

/** A client can choose the start timestamp of another user's transaction, so a primary decides only the locks that name it. */
const byPrimary = (locks: readonly LockInfo[]): Iterable<readonly LockInfo[]> =>
  Map.groupBy(locks, ({ primary }) => toLatin1(primary)).values();

const sortedOnce = (keys: readonly Uint8Array[]): Uint8Array[] =>
  keys.toSorted(compareBytes).filter((key, i, all) => i === 0 || compareBytes(all[i - 1] as Uint8Array, key) !== 0);
