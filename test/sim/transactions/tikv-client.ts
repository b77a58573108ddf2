/**
 * A client that behaves as TiKV's do, which the SDK does not: it commits in two phases, asynchronously or in one phase with
 * snapshot isolation, lets readers push its commit timestamp, and resolves the locks that it meets. It pauses at random and
 * takes short locks, so that others often decide its transactions. A pessimistic one locks what it reads, unless it has scanned first.
 */
import type {
  Row,
  TextReader,
  TextTransaction,
  Transactor,
} from '../../../jepsen-lite/workloads/transactions/actor.ts';
import { AppError } from '../../../src/base/app-error.ts';
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import type { CallLimits } from '../../../src/client/core/call.ts';
import type { ClientCore } from '../../../src/client/core/client-core.ts';
import { limitsOf as limitsFor, partAfter, TxnCalls } from '../../../src/client/txn/calls.ts';
import type { Mutation, Prewrite, TxnFailure } from '../../../src/codec/txn-command.ts';
import type { EntryAt, ReadOptions } from '../../../src/codec/txn-request.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { laterTs, tsMs } from '../../../src/meta/timestamp.ts';
import { isLockExpired, type KeyError, type LockInfo } from '../../../src/meta/txn.ts';
import { toBytes, toText } from '../full-clients.ts';
import { PessimisticLocks } from './pessimistic-locks.ts';

const TIMEOUT_MS = 1_500;
const ATTEMPTS_MAX = 3;
const LOCK_ROUNDS_MAX = 12;

export interface TikvOptions {
  readonly isPessimistic?: boolean;
  /**
   * By default, stores refuse this client's timestamps from before a region was versioned, as they do the SDK's. TiKV's own clients
   * cannot ask for that, and may see later plain writes, which only `observations.ts` allows for.
   */
  readonly isStrict?: boolean;
}

/** Tells the checker what the client believes about a transaction. A commit timestamp of 0 means that it never commits. */
export type OnOutcome = (startTs: bigint, commitTs: bigint) => void;

const refusal = (error: KeyError | undefined): AppError =>
  new AppError('Refused', `the store answered ${error?.type}`, { outcome: 'not-applied' });

const sorted = (keys: Iterable<string>): Uint8Array[] => [...new Set(keys)].sort().map(toBytes);

export const limitsOf = (core: ClientCore): CallLimits => limitsFor(core, TIMEOUT_MS);

class Attempt implements TextTransaction {
  readonly #core: ClientCore;
  readonly #calls: TxnCalls;
  readonly #rng: Rng;
  readonly #startTs: bigint;
  readonly #writes = new Map<string, string | null>();
  /** Whether each key that was read had a value. */
  readonly #seen = new Map<string, boolean>();
  readonly #resolvedLocks: bigint[] = [];
  readonly #committedLocks: bigint[] = [];
  readonly locks: PessimisticLocks | undefined;
  readonly #strictness: { readonly isStrict: boolean };
  #hasScanned = false;

  constructor(core: ClientCore, rng: Rng, startTs: bigint, { isPessimistic = false, isStrict = true }: TikvOptions) {
    this.#strictness = { isStrict };
    this.#core = core;
    this.#calls = new TxnCalls(core);
    this.#rng = rng;
    this.#startTs = startTs;
    this.locks = isPessimistic
      ? new PessimisticLocks({
          calls: this.#calls,
          rng,
          startTs,
          limits: () => this.#limits,
          now: () => this.#now(),
          pastLocks: (ask) => this.#pastLocks(false, ask),
        })
      : undefined;
  }

  get #limits(): CallLimits {
    return limitsOf(this.#core);
  }

  get #readOptions(): ReadOptions {
    return { ts: this.#startTs, resolvedLocks: [...this.#resolvedLocks], committedLocks: [...this.#committedLocks] };
  }

  #now(): Promise<bigint> {
    return this.#core.timestamps.take(this.#limits);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#core.env.clock.setTimer(ms, resolve, 'tikv-pause'));
  }

  async #dawdle(): Promise<void> {
    if (this.#rng.chance(0.15)) {
      await this.#pause(this.#rng.pick([10, 40, 150, 400]));
    }
  }

  /** Repeats `ask` until it reports no lock. */
  async #pastLocks(isReading: boolean, ask: () => Promise<readonly KeyError[]>): Promise<void> {
    for (let round = 1; ; round++) {
      const errors = await ask();
      const [first] = errors;
      if (first === undefined) {
        return;
      }
      if (first.type !== 'locked' || round === LOCK_ROUNDS_MAX) {
        throw refusal(first);
      }
      if (!(await this.#resolve(first.lock, isReading))) {
        await this.#pause(5 * round * round);
      }
    }
  }

  /** Returns whether the lock is out of the way. */
  async #resolve(lock: LockInfo, isReading: boolean, forcesSyncCommit: boolean = false): Promise<boolean> {
    const { startTs, primary } = lock;
    const currentTs = await this.#now();
    const status = await this.#calls.send(
      {
        type: 'check-status',
        startTs,
        primary,
        currentTs,
        callerStartTs: isReading ? this.#startTs : 0n,
        rollsBackIfAbsent: isLockExpired(lock, currentTs),
        forcesSyncCommit,
        verifiesPrimary: true,
        ...(lock.type === 'pessimistic' && { isForPessimisticLock: true as const }),
      },
      this.#limits,
    );
    if (
      lock.type === 'pessimistic' &&
      (status.type === 'failed' ? status.errors[0]?.type === 'primary-mismatch' : !status.lock)
    ) {
      await this.#calls.send(
        { type: 'pessimistic-rollback', startTs, forUpdateTs: lock.forUpdateTs!, keys: [lock.key] },
        this.#limits,
      );
      return true;
    }
    if (status.type === 'failed') {
      return false;
    }
    if (status.lock === undefined) {
      return this.#finish(startTs, status.commitTs, [lock.key]);
    }
    if (status.action === 'pushed' && isReading) {
      this.#resolvedLocks.push(startTs);
      return true;
    }
    if (forcesSyncCommit || !status.lock.isAsync || !isLockExpired(status.lock, currentTs)) {
      return false;
    }
    const secondaries = sorted(status.lock.secondaries.map(toText));
    const answers = await this.#calls.sendForKeys(
      secondaries,
      (keys) => ({ type: 'check-secondaries', startTs, keys }),
      this.#limits,
    );
    const found = answers.filter((answer) => answer.type === 'secondaries');
    const locks = [status.lock, ...found.flatMap((answer) => answer.locks)];
    const decided = found.find((answer) => answer.locks.length === 0);
    if (found.length < answers.length) {
      return false;
    }
    if (decided === undefined && locks.some(({ isAsync }) => !isAsync)) {
      return this.#resolve(lock, isReading, true);
    }
    await this.#dawdle();
    const commitTs = decided?.commitTs ?? locks.reduce((latest, one) => laterTs(latest, one.minCommitTs), 0n);
    return this.#finish(startTs, commitTs, [primary, ...secondaries]);
  }

  /** A reader need not wait for the lock to go, because it can tell the store what it knows. */
  async #finish(startTs: bigint, commitTs: bigint, all: readonly Uint8Array[]): Promise<boolean> {
    (commitTs === 0n || commitTs > this.#startTs ? this.#resolvedLocks : this.#committedLocks).push(startTs);
    if (this.#rng.chance(0.2)) {
      const transactions = [{ startTs, commitTs }];
      await this.#calls.send({ type: 'resolve-region', transactions }, this.#limits, { at: all[0] as Uint8Array });
    } else if (this.#rng.chance(0.7)) {
      await this.#calls.sendForKeys(
        sorted(all.map(toText)),
        (keys) => ({ type: 'resolve', startTs, commitTs, keys }),
        this.#limits,
      );
    }
    return true;
  }

  async getMany(wanted: readonly string[]): Promise<(string | null)[]> {
    const { locks } = this;
    if (locks !== undefined && !this.#hasScanned) {
      await locks.take(wanted, true);
      return wanted.map((key) => (this.#writes.has(key) ? this.#writes.get(key) : locks.held.get(key)?.value) ?? null);
    }
    let entries: readonly EntryAt[] = [];
    await this.#pastLocks(true, async () => {
      const answers = await this.#calls.sendForKeys(
        sorted(wanted),
        (keys) => ({ type: 'get', keys, ...this.#readOptions }),
        this.#limits,
        this.#strictness,
      );
      entries = answers.flatMap((answer) => (answer.type === 'failed' ? [] : answer.entries));
      return [...answers.flatMap((answer) => (answer.type === 'failed' ? answer.errors : [])), ...errorsOf(entries)];
    });
    const values = new Map(rowsOf(entries));
    return wanted.map((key) => {
      this.#seen.set(key, values.has(key));
      return (this.#writes.has(key) ? this.#writes.get(key) : values.get(key)) ?? null;
    });
  }

  async scan(start: string, end: string, reverse: boolean): Promise<Row[]> {
    if (this.locks?.primary !== undefined) {
      throw new AppError('Refused', 'a scan would be older than what was locked', { outcome: 'not-applied' });
    }
    this.#hasScanned = true;
    const rows = new Map<string, string | null>();
    const whole = { start: toBytes(start), end: toBytes(end) };
    let rest: KeyRange | undefined = whole;
    const page = {
      type: 'scan',
      reverse: false,
      limit: this.#rng.pick([1, 100]),
      maxBytes: Infinity,
      keysOnly: false,
    } as const;
    while (rest !== undefined) {
      const range: KeyRange = rest;
      await this.#pastLocks(true, async () => {
        const { response, region } = await this.#calls.sendToRegion(
          { ...page, range, ...this.#readOptions },
          this.#limits,
          this.#strictness,
        );
        if (response.type === 'failed') {
          return response.errors;
        }
        rowsOf(response.entries).forEach(([key, value]) => rows.set(key, value));
        rest = response.rest === undefined ? partAfter(range, region) : { start: response.rest.start, end: whole.end };
        return errorsOf(response.entries);
      });
    }
    this.#writes.forEach((value, key) => key >= start && key < end && rows.set(key, value));
    const found = [...rows]
      .filter((row): row is [string, string] => row[1] !== null)
      .sort(([a], [b]) => (a < b ? -1 : 1));
    return reverse ? found.reverse() : found;
  }

  set(key: string, value: string | null): void {
    this.#writes.set(key, value);
  }

  /** Some keys that were only read are locked too, as `LockKeys` does. */
  #mutations(): Mutation[] {
    const locked = [...this.#seen.keys()].filter(() => this.#rng.chance(0.2));
    return sorted([...this.#writes.keys(), ...locked, ...(this.locks?.held.keys() ?? [])]).map((key) => {
      const [value, existed] = [this.#writes.get(toText(key)), this.#seen.get(toText(key))];
      const op = value === undefined ? 'lock' : value === null ? 'delete' : existed === false ? 'insert' : 'put';
      const assertion = existed === true && this.#rng.chance(0.3) ? 'exists' : 'none';
      return {
        op,
        key,
        value: typeof value === 'string' ? toBytes(value) : EMPTY_BYTES,
        ttlMs: 0,
        assertion,
        ...(this.locks && { guard: this.locks.guardOf(toText(key)) }),
      };
    });
  }

  async lockWrites(): Promise<void> {
    await this.locks?.take([...this.#writes.keys()], !this.#hasScanned);
  }

  async commit(onOutcome: OnOutcome): Promise<void> {
    // What was read under a lock is valid only if the prewrite still finds that lock.
    if (this.#writes.size === 0 && this.locks?.primary === undefined) {
      return;
    }
    const startTs = this.#startTs;
    const mutations = this.#mutations();
    const all = mutations.map(({ key }) => key);
    const primary = all.find((key) => toText(key) === this.locks?.primary) ?? this.#rng.pick(all);
    const isAsync = this.#rng.chance(0.6);
    const now = await this.#now();
    const prewrite: Prewrite = {
      type: 'prewrite',
      startTs,
      primary,
      mutations,
      lockTtlMs: tsMs(now) - tsMs(startTs) + this.#rng.pick([0, 60, 300, 1_000]),
      txnSize: all.length,
      minCommitTs: startTs + 1n,
      isOnePhase: this.#rng.chance(0.4),
      isAsync,
      secondaries: isAsync ? all.filter((key) => key !== primary) : [],
      maxCommitTs: this.#rng.chance(0.25) ? now + BigInt(this.#rng.below(4)) : 0n,
      reads: [],
      ...(this.locks && { forUpdateTs: this.locks.forUpdateTs }),
    };
    try {
      const commitTs = await this.#decide(prewrite);
      onOutcome(startTs, commitTs);
      this.#commitRest(all, commitTs).catch(() => undefined);
    } catch (cause) {
      if (!(cause instanceof AppError)) {
        throw cause;
      }
      await this.#rollBack(prewrite, cause);
      onOutcome(startTs, 0n);
      throw new AppError('RolledBack', cause.message, { outcome: 'not-applied' });
    }
  }

  /** Returns the commit timestamp as soon as the transaction is committed. */
  async #decide(prewrite: Prewrite): Promise<bigint> {
    const { startTs, primary, mutations } = prewrite;
    const timestamps: bigint[] = [];
    const send = async (group: readonly Mutation[]): Promise<void> => {
      await this.#dawdle();
      const request = { ...prewrite, mutations: group, isOnePhase: prewrite.isOnePhase && group === mutations };
      await this.#pastLocks(false, async () => {
        const answer = await this.#calls.send(request, this.#limits, this.#strictness);
        if (answer.type === 'failed') {
          return answer.errors;
        }
        timestamps.push(answer.onePhaseCommitTs || answer.minCommitTs);
        return [];
      });
    };
    await this.#calls.inGroups(mutations, { keyOf: ({ key }) => key, send }, this.#limits);
    if (!timestamps.includes(0n)) {
      return timestamps.reduce(laterTs);
    }
    if (this.#rng.chance(0.2)) {
      await this.#calls.send({ type: 'heartbeat', startTs, primary, ttlMs: prewrite.lockTtlMs + 200 }, this.#limits);
    }
    for (let round = 1; ; round++) {
      const commitTs = await this.#now();
      await this.#dawdle();
      const answer = await this.#calls.send({ type: 'commit', startTs, commitTs, keys: [primary] }, this.#limits);
      if (answer.type === 'done') {
        return commitTs;
      }
      if (answer.errors[0]?.type !== 'commit-ts-expired' || round === LOCK_ROUNDS_MAX) {
        throw refusal(answer.errors[0]);
      }
    }
  }

  async #commitRest(all: readonly Uint8Array[], commitTs: bigint): Promise<void> {
    await this.#dawdle();
    await this.#calls.sendForKeys(
      all,
      (keys) => ({ type: 'commit', startTs: this.#startTs, commitTs, keys }),
      this.#limits,
    );
  }

  /**
   * Resolves only if the transaction can never commit. An async commit whose keys are all locked is committed, so it must not be
   * rolled back. Checking its keys is safe: that rolls back only a key that has no lock.
   */
  async #rollBack({ startTs, primary, mutations, isAsync }: Prewrite, cause: AppError): Promise<void> {
    const all = mutations.map(({ key }) => key);
    const rollback = (keys: readonly Uint8Array[]) => ({ type: 'rollback', startTs, keys }) as const;
    const decide = async (): Promise<boolean> => {
      if (!isAsync) {
        return (await this.#calls.send(rollback([primary]), this.#limits)).type === 'done';
      }
      const answers = await this.#calls.sendForKeys(
        all,
        (keys) => ({ type: 'check-secondaries', startTs, keys }),
        this.#limits,
      );
      return answers.some(
        (answer) => answer.type === 'secondaries' && answer.locks.length === 0 && answer.commitTs === 0n,
      );
    };
    if (!(await decide().catch(() => false))) {
      throw new AppError('Undetermined', cause.message, { outcome: 'unknown' });
    }
    this.#calls.sendForKeys(all, rollback, this.#limits).catch(() => undefined);
  }
}

const errorsOf = (entries: readonly EntryAt[]): TxnFailure['errors'] => entries.flatMap(({ error }) => error ?? []);

const rowsOf = (entries: readonly EntryAt[]): Row[] =>
  entries.flatMap(({ key, found }): Row[] => (found === undefined ? [] : [[toText(key), toText(found.value)]]));

export function tikvTransactor(
  core: ClientCore,
  rng: Rng,
  onOutcome: OnOutcome,
  options: TikvOptions = {},
): Transactor {
  // TiKV's clients make no claims.
  Object.assign(core.timestamps.readers, { claim: () => undefined, confirm: () => {} });
  const transact = async <T>(work: (tx: TextTransaction & TextReader) => Promise<T>): Promise<T> => {
    for (let attempts = 1; ; attempts++) {
      let isCommitting = false;
      let attempt: Attempt | undefined;
      try {
        attempt = new Attempt(
          core,
          rng,
          await core.timestamps.take(limitsOf(core)),
          attempts < ATTEMPTS_MAX ? options : { ...options, isPessimistic: false },
        );
        const result = await work(attempt);
        await attempt.lockWrites();
        isCommitting = true;
        await attempt.commit(onOutcome);
        return result;
      } catch (error) {
        if (!(error instanceof AppError) || (isCommitting && error.outcome === 'unknown')) {
          throw error;
        }
        attempt?.locks?.release().catch(() => undefined);
        if (attempts === ATTEMPTS_MAX) {
          throw new AppError(error.code, error.message, { outcome: 'not-applied' });
        }
      }
    }
  };
  return { isolation: 'snapshot', transact, look: transact };
}
