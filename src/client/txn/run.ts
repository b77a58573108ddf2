/** Runs a transaction's function and its commit until they succeed, and decides when to try again after a conflict. */
import { onAbort } from '../../base/abort.ts';
import { exponentialMs } from '../../base/backoff.ts';
import { commonPrefixLength, escapeKey, prefixEnd, toLatin1 } from '../../base/bytes.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import { sleep } from '../../env/clock.ts';
import type { Guard } from '../coordination/guard.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { TIMEOUT_MS_MAX } from '../core/defaults.ts';
import {
  AbortError,
  BraidError,
  ClientClosedError,
  ConflictError,
  DeadlineExceededError,
  TooOldError,
} from '../core/errors.ts';
import type { Turn } from '../core/key-set-turns.ts';
import type { Footprint, FunctionRun, Origin, Suspicion } from '../core/outside-writes.ts';
import { type BatchWrite, type WriteResult } from '../kv/batch.ts';
import { Attempt } from './attempt.ts';
import { Commit, type CommitOutcome, type Conflict } from './commit.ts';
import { type CommitPlan, toleratingRenewals } from './commit-plan.ts';
import { isInAny } from './own-writes.ts';
import { switchOn } from './reads.ts';
import { safePointOf } from './safe-point-hold.ts';
import { Reservation } from './reservation.ts';
import { IN_ORDER_KEYS_MAX } from './limits.ts';

export interface RunOptions {
  readonly limits: CallLimits;
  readonly attemptsMax: number;
  readonly isSerializable: boolean;
  readonly guard?: Guard | undefined;
  /** The application has set no timeout, so one run that is lost to a restart does not count towards it. */
  readonly hasDefaultTimeout?: boolean;
}

/** What `db.transaction` returns with `details: true`. */
export interface TransactionResult<R> {
  /** What the function returned in its last run. */
  readonly value: R;
  /** 1 plus the number of conflicts. */
  readonly attempts: number;
  /** The timestamp at which the last attempt began. It is undefined if the transaction neither read nor wrote. */
  readonly startTs: bigint | undefined;
  /** The timestamp of its writes, or undefined if it wrote nothing. Timestamps must not be compared with revisions. */
  readonly commitTs: bigint | undefined;
}

/** The function must run again when `wait` has resolved. */
interface Retry {
  readonly wait: () => Promise<void>;
}

/** A transaction that writes more keys takes its turn only on the key of its conflict. */
const TURN_KEYS_MAX = 64;

/** A read that is in flight at the deadline gets this long to fail first, because its error says what it was waiting for. */
const FUNCTION_GRACE_MS = 100;
/** An attempt that took less is not compared with the safe point, which saves a call to PD at the first use of a region. */
const LONG_ATTEMPT_MS = 5000;

/** A transaction reserves its keys once conflicts have cost it this many attempts and this much time, or a share of its timeout. */
const RESERVE_AFTER = { conflicts: 3, ms: 250, share: 1 / 4 } as const;
/** A quick transaction with the same disadvantage reserves its keys after this many conflicts, however little time they took. */
const CONFLICTS_MAX = 4;
/** An attempt that takes this long is likely to meet the renewal of a lease. */
const RENEWAL_RISK_MS = 250;
/** The regions around a key are switched on for at most this long. */
const SWITCH_ON_MS_MAX = 1000;
/** A function is slow if it takes this long, and as long as this many commits. */
const SLOW_RUN_MS = 50;
const SLOW_RUN_COMMITS = 4;
/** Reserved keys are held for twice the shortest run of the function, and this much longer. */
const HOLD_MARGIN_MS = 250;
const HOLD_MS_MAX = 10_000;
/** A function that outlasts this many reservations gets no more. */
const OVERRUNS_MAX = 2;

const PAUSE_BASE_MS = 8;
const PAUSE_MS_MAX = 500;
/** The share of its pause that a transaction keeps when half of its time is used up. */
const LATE_PAUSE_SHARE = 0.05;

const REASONS: Readonly<Record<Conflict['reason'], string>> = {
  changed: 'was changed by another writer',
  locked: 'is being written by another transaction',
  expired: 'a value that it had read expired before the commit',
  'rolled-back': 'its commit was interrupted and rolled back',
};

const HOT_KEY_HINT =
  'keep transactions on hot keys short, spread the writes over more keys, or allow more time or attempts';
const HOT_RANGE_HINT =
  "other writers keep inserting into a scanned range, or it has too many keys to lock: scan a range that ends before the new keys, give the scan a limit, or use isolation: 'snapshot' if the result may miss them";

export class TransactionRun<R> {
  readonly #core: ClientCore;
  readonly #options: RunOptions;
  #limits: CallLimits;
  readonly #body: (attempt: Attempt) => R | Promise<R>;
  readonly #origin: Origin;
  #suspicion: Suspicion | undefined;
  #attempts = 1;
  #pauses = 0;
  #hasRestarted = false;
  #lastConflict: Conflict | undefined;
  /** The key of the last conflict was only part of a scanned range. */
  #isRangeConflict = false;
  #wasRolledBack = false;
  /** The key at which the last restart was caused. */
  #earlyKey: Uint8Array | undefined;
  #turn: Turn | undefined;
  readonly #contested: Uint8Array[] = [];
  /** When the first lost attempt began that would gain from locks. */
  #firstLossMs = Infinity;
  #shortestRunMs = Infinity;
  #reservation: Reservation | undefined;
  #overruns = 0;

  constructor(core: ClientCore, options: RunOptions, body: (attempt: Attempt) => R | Promise<R>) {
    this.#core = core;
    this.#options = options;
    const { dueMs, timeoutMs, signal, policy = {} } = options.limits;
    this.#limits = { dueMs, timeoutMs, signal, policy, read: 'leader', isStep: true };
    this.#body = body;
    this.#origin = core.outsideWrites.origin();
  }

  run(): Promise<TransactionResult<R>> {
    return this.#core.track(this.#repeat());
  }

  async #repeat(): Promise<TransactionResult<R>> {
    const core = this.#core;
    core.requireOpen('transaction', this.#limits.signal);
    let reader = core.timestamps.readers.open(this.#limits.dueMs);
    try {
      for (;;) {
        if (reader.dueMs < this.#limits.dueMs) {
          reader.close();
          reader = core.timestamps.readers.open(this.#limits.dueMs);
        }
        const attempt = new Attempt(core, this.#limits, this.#hasRestarted, reader);
        const footprint: Footprint = {
          hasBegun: () => attempt.hasBegun,
          conflictsWith: (write) => attempt.conflictsWith(write, this.#options.isSerializable),
        };
        const run = core.outsideWrites.begin('transaction', this.#origin, footprint, this.#suspicion);
        let result: TransactionResult<R> | Retry;
        try {
          result = await this.#try(attempt, run);
          if ('value' in result) {
            return result;
          }
          if (this.#options.attemptsMax === Infinity) {
            // A run that ended early, at its first use of a region, has not cleared the function.
            this.#suspicion =
              core.outsideWrites.suspicionAfter(run) ?? (attempt.mustRestart ? this.#suspicion : undefined);
          }
        } finally {
          core.outsideWrites.end(run);
          this.#overruns += Number(this.#reservation?.isReleased === true);
          this.#reservation?.release();
          this.#reservation = undefined;
        }
        await result.wait();
        this.#requireTime();
      }
    } catch (error) {
      // The deadline may pass during any call, whose own error would not say why the attempts have failed.
      const isOverdue =
        error instanceof DeadlineExceededError &&
        error.outcome === 'not-applied' &&
        this.#leftMs() <= FUNCTION_GRACE_MS;
      throw isOverdue && this.#isRangeConflict && this.#attempts > RESERVE_AFTER.conflicts ? this.#timeout() : error;
    } finally {
      this.#reservation?.release();
      this.#turn?.leave();
      reader.close();
    }
  }

  async #try(attempt: Attempt, run: FunctionRun): Promise<TransactionResult<R> | Retry> {
    const { outsideWrites } = this.#core;
    const { lifetime } = attempt;
    const { clock } = this.#core.env;
    const calledMs = clock.monoMs();
    let value: R | undefined;
    try {
      value = await this.#inTime(outsideWrites.call(run, () => this.#body(attempt)));
      await lifetime.settle(this.#core);
      if (attempt.deletesRanges) {
        await attempt.findDeletedKeys();
      }
    } catch (error) {
      if (!attempt.mustRestart) {
        throw error;
      }
    } finally {
      lifetime.seal();
    }
    outsideWrites.returned(run);
    if (attempt.mustRestart) {
      return { wait: () => this.#restartAfter(attempt, calledMs) };
    }
    const mutations = attempt.mutations();
    if (mutations.length === 0) {
      if (this.#options.guard !== undefined) {
        const check = await this.#options.guard([], this.#limits);
        await check(this.#limits);
      }
      const startTs = attempt.hasBegun ? (await attempt.begin()).ts : undefined;
      lifetime.requireNoLateUse(false);
      return { value: value as R, attempts: this.#attempts, startTs, commitTs: undefined };
    }
    this.#requireTime();
    outsideWrites.check(this.#origin, mutations);
    const wanted = this.#keyThatOthersAwait(mutations);
    if (wanted !== undefined) {
      this.#noteConflict(attempt, { type: 'conflict', reason: 'locked', key: wanted });
      return { wait: () => this.#takeTurn(mutations, wanted) };
    }
    const isBlind = !attempt.hasBegun;
    const returnedMs = clock.monoMs();
    const { ts: readTs } = await attempt.begin();
    const reservation = this.#reservation?.isReleased === false ? this.#reservation : undefined;
    const startTs = reservation?.startTs ?? readTs;
    this.#shortestRunMs = Math.min(this.#shortestRunMs, returnedMs - calledMs);
    lifetime.requireNoLateUse(false);
    const outcome = await this.#commit(attempt, readTs, mutations, reservation);
    lifetime.requireNoLateUse(outcome.type === 'committed');
    if (outcome.type === 'committed') {
      this.#reservation = undefined;
      outsideWrites.note(this.#origin, mutations);
      return { value: value as R, attempts: this.#attempts, startTs, commitTs: outcome.commitTs };
    }
    if (outcome.type === 'too-early') {
      return { wait: () => this.#restartAfter(attempt, calledMs) };
    }
    this.#noteConflict(attempt, outcome);
    // Short updates of a few keys have equal chances against each other, and together they are faster without locks.
    const isSlow =
      this.#contested.length > 0 &&
      this.#shortestRunMs >= Math.max(SLOW_RUN_MS, SLOW_RUN_COMMITS * (clock.monoMs() - returnedMs));
    const keys = mutations.length + attempt.keysOnlyRead().length + attempt.readSet.scannedKeys;
    if (isBlind || isSlow || outcome.isPlainWriter === true || keys > IN_ORDER_KEYS_MAX) {
      this.#firstLossMs = Math.min(this.#firstLossMs, calledMs);
    }
    return { wait: () => this.#afterConflict(attempt, mutations, outcome.key) };
  }

  async #afterConflict(attempt: Attempt, mutations: readonly Mutation[], key: Uint8Array | undefined): Promise<void> {
    const conflicts = key === undefined ? 0 : this.#contested.push(key);
    await this.#pause();
    const lostMs = this.#core.env.clock.monoMs() - this.#firstLossMs;
    await this.#takeTurn(mutations, key);
    const isStarving =
      (conflicts >= RESERVE_AFTER.conflicts && lostMs >= RESERVE_AFTER.ms) ||
      (conflicts >= CONFLICTS_MAX && lostMs >= 0) ||
      (conflicts > 0 && lostMs >= RESERVE_AFTER.share * this.#limits.timeoutMs);
    const holdMs = Math.ceil(2 * this.#shortestRunMs) + HOLD_MARGIN_MS;
    if (isStarving && holdMs <= HOLD_MS_MAX && this.#overruns < OVERRUNS_MAX) {
      this.#requireTime();
      const { isSerializable } = this.#options;
      const used = {
        written: mutations.map((write) => write.key),
        read: isSerializable ? attempt.keysOnlyRead() : [],
        ranges: isSerializable ? attempt.readSet.ranges() : [],
        contested: this.#contested,
      };
      this.#reservation = await Reservation.take(this.#core, used, holdMs, this.#limits);
    }
  }

  /** The function may wait for anything, so the deadline, the signal and the end of the client stop the wait for it. */
  async #inTime(running: R | Promise<R>): Promise<R> {
    if (!(running instanceof Promise)) {
      return running;
    }
    const { clock } = this.#core.env;
    const { signal } = this.#limits;
    let stop = (): void => {};
    const first = new Promise<R>((resolve, reject) => {
      running.then(resolve, reject);
      stop = () => reject(this.#interruption() ?? this.#timeout());
    });
    const delayMs = Math.min(TIMEOUT_MS_MAX, Math.max(0, this.#leftMs()) + FUNCTION_GRACE_MS);
    const timer = clock.setTimer(delayMs, stop, 'client-txn-function');
    const forgetCore = onAbort(this.#core.destroyed, stop);
    const forgetSignal = signal === undefined ? undefined : onAbort(signal, stop);
    if (this.#interruption() !== undefined) {
      stop();
    }
    try {
      return await first;
    } finally {
      clock.clearTimer(timer);
      forgetCore();
      forgetSignal?.();
    }
  }

  /**
   * A region also answers "too early" if it was switched off while the attempt outlasted the history. The next attempt would end
   * the same way, so that is reported instead of repeated.
   */
  async #restartAfter(attempt: Attempt, calledMs: number): Promise<void> {
    const nowMs = this.#core.env.clock.monoMs();
    const tookMs = nowMs - attempt.startedMs;
    if (!this.#hasRestarted && this.#options.hasDefaultTimeout === true) {
      this.#limits = { ...this.#limits, dueMs: this.#limits.dueMs + nowMs - calledMs };
    }
    this.#hasRestarted = true;
    await this.#switchOnAround(attempt.earlyKey);
    if (tookMs >= LONG_ATTEMPT_MS) {
      this.#requireTime();
      const safePoint = await safePointOf(this.#core, this.#leftMs(), this.#limits.signal);
      if ((await attempt.begin()).ts < safePoint) {
        throw new TooOldError(
          `the transaction took ${Math.round(tookMs)} ms, which is longer than the history that the cluster keeps`,
        );
      }
    }
  }

  /** If its first reads keep changing, a function would restart for every plain region. Its next keys probably resemble the last two. */
  async #switchOnAround(key: Uint8Array | undefined): Promise<void> {
    const start = key?.subarray(0, this.#earlyKey === undefined ? 0 : commonPrefixLength(key, this.#earlyKey));
    this.#earlyKey = key;
    if (start !== undefined && start.length > 0) {
      const dueMs = Math.min(this.#limits.dueMs, this.#core.env.clock.monoMs() + SWITCH_ON_MS_MAX);
      await switchOn(this.#core, { start, end: prefixEnd(start) }, () => ({ ...this.#limits, dueMs })).catch(() => {});
    }
  }

  async #commit(
    attempt: Attempt,
    startTs: bigint,
    mutations: readonly Mutation[],
    reservation: Reservation | undefined,
  ): Promise<CommitOutcome> {
    const { isSerializable, guard } = this.#options;
    const { readSet } = attempt;
    const strict: CommitPlan = {
      startTs,
      startedMs: attempt.startedMs,
      mutations,
      guard:
        guard &&
        (await guard(
          mutations.map(({ key }) => key),
          this.#limits,
        )),
      writtenBytes: attempt.writtenBytes,
      readKeys: isSerializable ? attempt.keysOnlyRead() : [],
      readRanges: isSerializable ? readSet.ranges() : [],
      firstExpiryMs: readSet.firstExpiryMs,
      isContended: this.#lastConflict !== undefined || this.#options.attemptsMax === 1,
      needsHeartbeats: this.#wasRolledBack || this.#attempts === this.#options.attemptsMax,
    };
    const mayMeetRenewal = this.#attempts > 1 || this.#core.env.clock.monoMs() - attempt.startedMs >= RENEWAL_RISK_MS;
    const plan =
      isSerializable && mayMeetRenewal
        ? toleratingRenewals(strict, readSet.expiring(), (key) => attempt.isWritten(key))
        : strict;
    const reserved = reservation && {
      ...plan,
      startTs: reservation.startTs,
      startedMs: reservation.startedMs,
      forUpdateTs: startTs,
      mutations: reservation.guard(mutations),
      readKeys: plan.readKeys.filter((key) => !reservation.has(key)),
    };
    return new Commit(this.#core, reserved ?? plan, this.#limits).run();
  }

  /** A newcomer must not overtake the transactions that wait for their turn, or they could starve. It joins them instead. */
  #keyThatOthersAwait(mutations: readonly Mutation[]): Uint8Array | undefined {
    const { turns } = this.#core;
    const mayYield = this.#turn === undefined && this.#attempts < this.#options.attemptsMax;
    return mayYield && !turns.isEmpty && mutations.length <= TURN_KEYS_MAX
      ? mutations.find(({ key }) => turns.isWanted(toLatin1(key)))?.key
      : undefined;
  }

  /** Keeps the current turn if it covers the keys, so that a conflict with another client does not cost the place in the line. */
  async #takeTurn(mutations: readonly Mutation[], contested: Uint8Array | undefined): Promise<void> {
    const keys = new Set(mutations.length <= TURN_KEYS_MAX ? mutations.map(({ key }) => toLatin1(key)) : []);
    if (contested !== undefined) {
      keys.add(toLatin1(contested));
    }
    const held = this.#turn?.keys ?? [];
    if (![...keys].every((key) => held.includes(key))) {
      this.#turn?.leave();
      this.#turn = await this.#core.turns.take([...keys], this.#leftMs(), this.#limits.signal);
    }
  }

  /**
   * The pause grows with each conflict, which thins out the rivals. It shrinks again as the deadline approaches, so the transactions
   * that have waited longest get the most attempts.
   */
  async #pause(): Promise<void> {
    const { clock, rng } = this.#core.env;
    const { timeoutMs, signal } = this.#limits;
    const leftMs = this.#leftMs();
    const share = Math.max(LATE_PAUSE_SHARE, (2 * leftMs) / timeoutMs - 1);
    const ceilingMs = exponentialMs(PAUSE_BASE_MS, this.#pauses++, Math.min(PAUSE_MS_MAX, timeoutMs / 10)) * share;
    // An abort is reported by the check that follows.
    await sleep(clock, Math.max(0, Math.min(leftMs, rng.float() * ceilingMs)), 'client-txn-pause', signal).catch(
      () => {},
    );
  }

  #noteConflict(attempt: Attempt, conflict: Conflict): void {
    const { key, reason } = conflict;
    const { readSet } = attempt;
    this.#isRangeConflict =
      key !== undefined && !attempt.isWritten(key) && !readSet.keys.has(key) && isInAny(readSet.ranges(), key);
    this.#wasRolledBack ||= reason === 'rolled-back';
    this.#lastConflict = conflict;
    const attempts = this.#attempts;
    if (attempts >= this.#options.attemptsMax) {
      const tries = attempts === 1 ? 'its only attempt' : `all of its ${attempts} attempts`;
      throw new ConflictError(`the transaction had a conflict in ${tries}: ${this.#describe(conflict)}`, {
        hint: this.#conflictHint(),
        details: this.#details(),
      });
    }
    const { tracer } = this.#core;
    if (tracer?.isHeard === true) {
      tracer.emit({ type: 'retry', what: 'transaction', attempts, delayMs: 0, reason: this.#describe(conflict) });
    }
    this.#attempts++;
  }

  #leftMs(): number {
    return this.#limits.dueMs - this.#core.env.clock.monoMs();
  }

  #requireTime(): void {
    const error = this.#interruption() ?? (this.#leftMs() <= 0 ? this.#timeout() : undefined);
    if (error !== undefined) {
      throw error;
    }
  }

  #interruption(): BraidError | undefined {
    const { signal } = this.#limits;
    if (signal?.aborted === true) {
      return new AbortError('the transaction was aborted', { cause: signal.reason });
    }
    return this.#core.destroyed.aborted
      ? new ClientClosedError('the transaction was canceled because the client was closed')
      : undefined;
  }

  #timeout(): BraidError {
    const { timeoutMs } = this.#limits;
    const conflict = this.#lastConflict;
    const text = `the transaction took longer than ${Math.round(timeoutMs)} ms`;
    return new DeadlineExceededError(
      conflict === undefined ? text : `${text}; last conflict: ${this.#describe(conflict)}`,
      {
        hint:
          conflict === undefined
            ? 'nothing was written; raise timeoutMs, which covers all attempts together'
            : this.#conflictHint(),
        details: { ...this.#details(), timeoutMs },
      },
    );
  }

  #describe({ key, reason }: Conflict): string {
    const place = this.#isRangeConflict ? ', in a range that the transaction had scanned' : '';
    return key === undefined ? REASONS[reason] : `${keyText(key)} ${REASONS[reason]}${place}`;
  }

  #conflictHint(): string {
    return this.#isRangeConflict && this.#attempts > RESERVE_AFTER.conflicts ? HOT_RANGE_HINT : HOT_KEY_HINT;
  }

  #details(): Readonly<Record<string, unknown>> {
    const key = this.#lastConflict?.key;
    return { attempts: this.#attempts, ...(key === undefined ? {} : { key: escapeKey(key) }) };
  }
}

/** Applies all writes in one transaction, so they all have the same result. */
export async function writeAtomically(
  core: ClientCore,
  writes: readonly BatchWrite[],
  limits: CallLimits,
): Promise<readonly WriteResult[]> {
  let result: WriteResult = { type: 'written' };
  try {
    const body = (attempt: Attempt): void =>
      writes.forEach(({ key, value, ttlMs }) => attempt.write(key, value, ttlMs));
    await new TransactionRun(core, { limits, attemptsMax: Infinity, isSerializable: true }, body).run();
  } catch (cause) {
    const error =
      cause instanceof BraidError ? cause : new BraidError('Internal', String(cause), { cause, outcome: 'unknown' });
    result = { type: 'failed', error };
  }
  return new Array<WriteResult>(writes.length).fill(Object.freeze(result));
}
