/** The effects of the transactional commands, written a second time without the product's functions. */
import { decodeDataValue } from '../../../../src/codec/data-value.ts';
import type {
  CheckStatus,
  Cleanup,
  Mutation,
  PessimisticLock,
  Prewrite,
  TxnCommand,
} from '../../../../src/codec/txn-command.ts';
import { NO_STATE, type StoredLock } from '../../../../src/codec/txn-records.ts';
import { type Tally, textOf } from '../observed.ts';
import { type KeyHistory, type Ledger, ROLLED_BACK } from './ledger.ts';
import { horizonOf, later, type ModelVersioning } from './versioning.ts';

const LATEST = 2n ** 64n - 1n;
const msOf = (ts: bigint): number => Number(ts / 262_144n);

export interface CommandContext {
  readonly ledger: Ledger;
  readonly tally: Tally;
  readonly versioning: ModelVersioning;
  readonly fetchedTs: bigint;
  readonly nowMs: number;
  readonly timeMs: number | undefined;
  /** Changes the data. An undefined value deletes the key. */
  readonly write: (key: Uint8Array, value: Uint8Array | undefined, expireAtMs: number, ts: bigint, by: bigint) => void;
}

type Intent = Pick<StoredLock, 'type' | 'value' | 'valueTtlMs' | 'valueExpireAtMs'>;

/** One command of one transaction. */
class Execution {
  readonly #context: CommandContext;
  readonly #startTs: bigint;

  constructor(context: CommandContext, startTs: bigint) {
    this.#context = context;
    this.#startTs = startTs;
  }

  at(key: Uint8Array): KeyHistory {
    return this.#context.ledger.of(textOf(key));
  }

  /** Whether the outcomes of the transaction may have been collected. */
  get isForgotten(): boolean {
    return this.#startTs < this.#context.versioning.outcomeSafePoint;
  }

  outcome(key: Uint8Array): bigint | undefined {
    return this.isForgotten ? undefined : this.at(key).outcomes.get(this.#startTs)?.commitTs;
  }

  isCommitted(key: Uint8Array): boolean {
    return (this.outcome(key) ?? ROLLED_BACK) !== ROLLED_BACK;
  }

  lock(key: Uint8Array): StoredLock | undefined {
    const { lock } = this.at(key).state;
    return lock?.startTs === this.#startTs ? lock : undefined;
  }

  prewritten(key: Uint8Array): StoredLock | undefined {
    return this.lock(key)?.type === 'pessimistic' ? undefined : this.lock(key);
  }

  setLock(key: Uint8Array, lock: StoredLock | undefined): void {
    this.#context.ledger.setState(this.at(key), { ...this.at(key).state, lock });
  }

  rollBack(key: Uint8Array): void {
    this.#context.ledger.setOutcome(this.at(key), this.#startTs, ROLLED_BACK);
    if (this.lock(key) !== undefined) {
      this.setLock(key, undefined);
    }
  }

  apply(key: Uint8Array, { type, value, valueTtlMs, valueExpireAtMs }: Intent, commitTs: bigint): void {
    const { ledger, write, nowMs, timeMs } = this.#context;
    const history = this.at(key);
    ledger.setOutcome(history, this.#startTs, commitTs);
    if (type === 'lock') {
      ledger.setState(history, { ...history.state, touchedTs: commitTs, touchedBy: this.#startTs, lock: undefined });
    } else {
      const expireAtMs = valueTtlMs === 0 ? 0 : (timeMs ?? (nowMs || msOf(commitTs))) + valueTtlMs;
      write(key, type === 'put' ? value : undefined, valueExpireAtMs ?? expireAtMs, commitTs, this.#startTs);
    }
  }

  commitLocks(keys: readonly Uint8Array[], commitTs: bigint): void {
    if (commitTs <= this.#startTs || keys.some((key) => commitTs < (this.prewritten(key)?.minCommitTs ?? 0n))) {
      this.#context.tally.add('commits below the least timestamp');
      return;
    }
    for (const key of keys) {
      const lock = this.lock(key);
      if (lock?.type === 'pessimistic') {
        this.setLock(key, undefined);
      } else if (lock !== undefined) {
        this.apply(key, lock, commitTs);
      }
    }
  }

  #exists(key: Uint8Array, ts: bigint): boolean {
    const { stored } = this.at(key);
    const expireAtMs = stored === undefined ? undefined : decodeDataValue(stored)?.expireAtMs;
    return expireAtMs !== undefined && (expireAtMs === 0 || expireAtMs > (this.#context.timeMs ?? msOf(ts)));
  }

  /** Returns the new value of a counter that has changed since the start, if the mutation may add to it. */
  #sum({ key, added, expireAtMs = 0, guard }: Mutation): Uint8Array | undefined {
    const { state, stored } = this.at(key);
    if (
      added === undefined ||
      state.lock !== undefined ||
      state.touchedTs <= this.#startTs ||
      guard?.type === 'locked'
    ) {
      return undefined;
    }
    const counter = stored && decodeDataValue(stored);
    const text = counter === undefined ? '0' : textOf(counter.value);
    const isCounter = /^-?\d+$/.test(text) && [0, added].every((more) => Number.isSafeInteger(Number(text) + more));
    return isCounter && (counter?.expireAtMs ?? 0) === expireAtMs ? Buffer.from(`${Number(text) + added}`) : undefined;
  }

  #mayWrite(mutation: Mutation, forUpdateTs: bigint | undefined): boolean {
    const { op, key, assertion, guard } = mutation;
    const { lock, touchedTs } = this.at(key).state;
    if (this.#sum(mutation) !== undefined) {
      return true;
    }
    if (lock !== undefined && (lock.startTs !== this.#startTs || lock.type !== 'pessimistic')) {
      return lock.startTs === this.#startTs;
    }
    const isFree =
      lock === undefined
        ? touchedTs <= this.#startTs || (forUpdateTs !== undefined && guard === undefined)
        : forUpdateTs !== undefined && [undefined, 0n, lock.forUpdateTs].includes(guard?.forUpdateTs);
    const needsAbsence = op === 'insert' || op === 'check-not-exists' || assertion === 'not-exists';
    return isFree && (this.#exists(key, forUpdateTs ?? this.#startTs) ? !needsAbsence : assertion !== 'exists');
  }

  reserve(command: PessimisticLock): void {
    const { versioning, tally } = this.#context;
    const { startTs, keys, primary, isForced, skipsAbsent } = command;
    const tsOf = (key: Uint8Array): bigint => later(command.forUpdateTs, isForced ? this.at(key).state.touchedTs : 0n);
    const mayLock = (key: Uint8Array): boolean => {
      const { lock, touchedTs } = this.at(key).state;
      if (lock !== undefined) {
        return lock.startTs === startTs && lock.type === 'pessimistic';
      }
      return this.#exists(key, tsOf(key))
        ? touchedTs <= tsOf(key) && !command.absentKeys.map(textOf).includes(textOf(key))
        : touchedTs <= (skipsAbsent ? command.forUpdateTs : tsOf(key));
    };
    if (startTs < versioning.safePoint || !keys.every((key) => this.outcome(key) === undefined && mayLock(key))) {
      tally.add('pessimistic locks refused');
      return;
    }
    for (const key of keys) {
      const old = this.lock(key);
      if (old === undefined ? !skipsAbsent || this.#exists(key, tsOf(key)) : tsOf(key) > (old.forUpdateTs ?? 0n)) {
        tally.add(tsOf(key) > command.forUpdateTs ? 'forced pessimistic locks' : 'pessimistic locks');
        this.setLock(key, {
          type: 'pessimistic',
          startTs,
          primary,
          forUpdateTs: tsOf(key),
          ttlMs: Math.max(command.lockTtlMs, old?.ttlMs ?? 0),
          minCommitTs: later(command.minCommitTs, old?.minCommitTs ?? 0n),
          txnSize: 0,
          isAsync: false,
          secondaries: [],
          value: new Uint8Array(0),
          valueTtlMs: 0,
        });
      }
    }
  }

  #isUnchanged(key: Uint8Array, commitTs: bigint): boolean {
    const { changedTs, lock } = this.at(key).state;
    const mayChange = (lock?.type === 'put' || lock?.type === 'delete') && lock.startTs < commitTs;
    return changedTs <= this.#startTs && (!mayChange || lock.startTs === this.#startTs);
  }

  prewrite(command: Prewrite): void {
    const { versioning, fetchedTs, tally } = this.#context;
    const { startTs, mutations, primary, maxCommitTs, txnSize, forUpdateTs } = command;
    if (startTs < versioning.safePoint || mutations.some(({ key }) => this.outcome(key) !== undefined)) {
      tally.add('late prewrites');
      return;
    }
    const fresh = mutations.filter(({ op, key }) => op !== 'check-not-exists' && this.prewritten(key) === undefined);
    const commitTs = [
      fetchedTs,
      command.minCommitTs,
      startTs + 1n,
      (forUpdateTs ?? 0n) + 1n,
      ...fresh.flatMap(({ key }) => [this.at(key).state.touchedTs + 1n, this.lock(key)?.minCommitTs ?? 0n]),
    ].reduce(later);
    const own = mutations.flatMap(({ key }) => this.prewritten(key) ?? []);
    const fallsBack = own.some(({ isAsync }) => !isAsync) || (maxCommitTs !== 0n && commitTs > maxCommitTs);
    const isOnePhase = command.isOnePhase && !fallsBack && own.length === 0;
    const isAsync = command.isAsync && !fallsBack;
    const reads = isOnePhase ? command.reads : [];
    if (
      !mutations.every((one) => this.#mayWrite(one, forUpdateTs)) ||
      !reads.every((key) => this.#isUnchanged(key, commitTs))
    ) {
      tally.add('conflicts');
      return;
    }
    tally.add(isOnePhase ? 'one-phase commits' : isAsync ? 'async prewrites' : 'two-phase prewrites');
    tally.add('fallbacks', Number(fallsBack && (command.isOnePhase || command.isAsync)));
    tally.add('pessimistic prewrites', Number(forUpdateTs !== undefined));
    for (const mutation of fresh) {
      const { op, key, ttlMs: valueTtlMs, expireAtMs } = mutation;
      const sum = this.#sum(mutation);
      const value = sum ?? mutation.value;
      if (sum !== undefined) {
        tally.add('additions to a counter that has changed');
        this.at(key).addition = { by: startTs, overTs: this.at(key).state.touchedTs };
      }
      const intent: Intent = {
        type: op === 'delete' || op === 'lock' ? op : 'put',
        value,
        valueTtlMs,
        ...(expireAtMs !== undefined && { valueExpireAtMs: expireAtMs }),
      };
      if (isOnePhase) {
        this.apply(key, intent, commitTs);
      } else {
        const minCommitTs = isAsync ? commitTs : later(command.minCommitTs, this.lock(key)?.minCommitTs ?? 0n);
        const secondaries = isAsync && textOf(key) === textOf(primary) ? command.secondaries : [];
        const ttlMs = Math.max(command.lockTtlMs, this.lock(key)?.ttlMs ?? 0);
        this.setLock(key, {
          ...intent,
          startTs,
          primary,
          ttlMs,
          minCommitTs,
          txnSize,
          isAsync,
          secondaries,
          ...(forUpdateTs !== undefined && { forUpdateTs }),
        });
      }
    }
  }

  check(command: CheckStatus | Cleanup): void {
    const { primary, currentTs } = command;
    if (this.isForgotten || this.outcome(primary) !== undefined) {
      return;
    }
    const lock = this.lock(primary);
    const isExpired = lock !== undefined && msOf(this.#startTs) + lock.ttlMs < msOf(currentTs);
    if (command.type === 'cleanup') {
      if (lock === undefined || isExpired || currentTs === 0n) {
        this.rollBack(primary);
      }
      return;
    }
    const { callerStartTs, isForPessimisticLock } = command;
    if (lock === undefined || (command.verifiesPrimary && textOf(lock.primary) !== textOf(primary))) {
      if (this.prewritten(primary) === undefined && command.rollsBackIfAbsent && !isForPessimisticLock) {
        this.rollBack(primary);
      }
      return;
    }
    if (lock.isAsync && !command.forcesSyncCommit) {
      return;
    }
    if (isExpired && isForPessimisticLock && lock.type === 'pessimistic') {
      this.#context.tally.add('expired pessimistic locks');
      this.setLock(primary, undefined);
    } else if (isExpired) {
      this.#context.tally.add('expired locks');
      this.rollBack(primary);
    } else if (lock.minCommitTs !== 0n && lock.minCommitTs <= callerStartTs && callerStartTs !== LATEST) {
      this.#context.tally.add('pushed locks');
      this.setLock(primary, { ...lock, minCommitTs: later(callerStartTs + 1n, currentTs) });
    }
  }
}

function forget({ ledger, versioning, tally }: CommandContext, key: string): void {
  const history = ledger.of(key);
  const { lock, touchedTs } = history.state;
  if (lock === undefined && touchedTs !== 0n && touchedTs <= (horizonOf(versioning, key) ?? LATEST)) {
    tally.add('key states collected');
    ledger.setState(history, NO_STATE);
  }
}

export function execute(context: CommandContext, command: TxnCommand): void {
  if (command.type === 'forget-keys') {
    command.keys.forEach((key) => forget(context, textOf(key)));
    return;
  }
  const txn = new Execution(context, command.startTs);
  switch (command.type) {
    case 'prewrite':
      txn.prewrite(command);
      return;
    case 'pessimistic-lock':
      txn.reserve(command);
      return;
    case 'pessimistic-rollback':
      command.keys
        .filter(
          (key) => txn.lock(key)?.type === 'pessimistic' && (txn.lock(key)?.forUpdateTs ?? 0n) <= command.forUpdateTs,
        )
        .forEach((key) => txn.setLock(key, undefined));
      return;
    case 'commit':
      if (command.keys.every((key) => txn.lock(key) !== undefined || txn.isCommitted(key))) {
        txn.commitLocks(command.keys, command.commitTs);
      }
      return;
    case 'rollback':
      if (!txn.isForgotten && !command.keys.some((key) => txn.isCommitted(key))) {
        command.keys.forEach((key) => txn.rollBack(key));
      }
      return;
    case 'resolve': {
      const locked = command.keys.filter((key) => txn.lock(key) !== undefined);
      context.tally.add(
        command.commitTs === ROLLED_BACK ? 'locks resolved by rollback' : 'locks resolved by commit',
        locked.length,
      );
      if (command.commitTs === ROLLED_BACK) {
        locked.forEach((key) => txn.rollBack(key));
      } else {
        txn.commitLocks(locked, command.commitTs);
      }
      return;
    }
    case 'check-status':
    case 'cleanup':
      txn.check(command);
      return;
    case 'check-secondaries': {
      context.tally.add('checks of secondaries');
      const unlocked = command.keys.find((key) => txn.prewritten(key) === undefined);
      if (unlocked !== undefined && !txn.isForgotten && txn.outcome(unlocked) === undefined) {
        txn.rollBack(unlocked);
      }
      return;
    }
    case 'heartbeat': {
      const lock = txn.lock(command.primary);
      if (lock !== undefined) {
        txn.setLock(command.primary, { ...lock, ttlMs: Math.max(lock.ttlMs, command.ttlMs) });
      }
    }
  }
}
