/** Runs a transaction's function and its commit until they succeed. `contention.ts` decides what happens after a conflict. */
import { onAbort } from '../../base/abort.ts';
import { commonPrefixLength, keyAfter, prefixEnd } from '../../base/bytes.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import type { Guard } from '../coordination/guard.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { TIMEOUT_MS_MAX } from '../core/defaults.ts';
import { AbortError, type BraidError, ClientClosedError, DeadlineExceededError, TooOldError } from '../core/errors.ts';
import { conflictsWithItself, type Footprint, type FunctionRun } from '../core/outside-writes.ts';
import { type BatchWrite, failureOf, type WriteResult } from '../kv/batch.ts';
import { Attempt, type Route } from './attempt.ts';
import { Commit, type CommitOutcome } from './commit.ts';
import { type CommitPlan, toleratingRenewals } from './commit-plan.ts';
import { Conflicts } from './conflicts.ts';
import { Contention } from './contention.ts';
import { switchOn } from './reads.ts';
import { safePointOf } from './safe-point-hold.ts';
import type { Reservation } from './reservation.ts';
import { INTERRUPTIONS_MAX } from './limits.ts';
import { commitInRegion } from './one-region.ts';
import { quickTimestamp } from './one-region-calls.ts';
import type { OwnWrite } from './own-writes.ts';

export interface RunOptions {
  readonly limits: CallLimits;
  readonly attemptsMax: number;
  readonly isSerializable: boolean;
  readonly guard?: Guard | undefined;
  /** The application has set no timeout, so one run that is lost to a restart does not count towards it. */
  readonly hasDefaultTimeout?: boolean;
  /** The caller receives the timestamps, so the transaction must take them. */
  readonly hasDetails?: boolean;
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

/** A read that is in flight at the deadline gets this long to fail first, because its error says what it was waiting for. */
const FUNCTION_GRACE_MS = 100;
/** An attempt that took less is not compared with the safe point, which saves a call to PD at the first use of a region. */
const LONG_ATTEMPT_MS = 5000;

/** An attempt that takes this long is likely to meet the renewal of a lease. */
const RENEWAL_RISK_MS = 250;
/** Repeating less work than this costs less than versions cost the other writers of the region. */
const SLOW_READER_MS = 100;
/** The regions around a key are switched on for at most this long. */
const SWITCH_ON_MS_MAX = 1000;

export class TransactionRun<R> {
  readonly #core: ClientCore;
  readonly #options: RunOptions;
  #limits: CallLimits;
  readonly #body: (attempt: Attempt) => R | Promise<R>;
  readonly #origin: FunctionRun | undefined;
  readonly #conflicts: Conflicts;
  readonly #contention: Contention;
  /** The previous run of the function, if it has conflicted with itself. */
  #selfConflict: FunctionRun | undefined;
  #hasRestarted = false;
  #hasExtendedDeadline = false;
  /** How much later the deadline is than the application has asked for. */
  #graceMs = 0;
  #route: Route;
  #interruptions = 0;
  /** The attempts that were interrupted. They count as conflicts if the function turns out to write. */
  readonly #uncounted: Attempt[] = [];
  /** How long the function has worked in those attempts, apart from its reads. */
  #lostWorkMs = 0;
  /** The key at which the last restart was caused. */
  #earlyKey: Uint8Array | undefined;

  constructor(core: ClientCore, options: RunOptions, body: (attempt: Attempt) => R | Promise<R>) {
    this.#core = core;
    this.#options = options;
    const { dueMs, timeoutMs, signal, policy = {} } = options.limits;
    this.#limits = { dueMs, timeoutMs, signal, policy, read: 'leader', isStep: true };
    this.#body = body;
    const reason = options.hasDetails === true ? 'details' : options.guard && 'if-holding';
    this.#route = { reason, keys: [] };
    this.#origin = core.outsideWrites.origin();
    this.#conflicts = new Conflicts(options.attemptsMax, core.tracer);
    this.#contention = new Contention(core, options.isSerializable);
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
        const route: Route = this.#contention.reservation === undefined ? this.#route : { reason: 'locks', keys: [] };
        const attempt = new Attempt(core, this.#limits, this.#hasRestarted, reader, route);
        const footprint: Footprint = {
          hasBegun: () => attempt.hasBegun,
          conflictsWith: (write) => attempt.conflictsWith(write, this.#options.isSerializable),
        };
        const run = core.outsideWrites.begin('transaction', this.#origin, footprint, this.#selfConflict);
        let result: TransactionResult<R> | Retry;
        try {
          result = await this.#try(attempt, run);
          if ('value' in result) {
            return result;
          }
          this.#route = { reason: attempt.oneRegion.reason, keys: attempt.oneRegion.keys };
          if (this.#options.attemptsMax === Infinity) {
            // A run that ended early, at its first use of a region, has not cleared the function.
            this.#selfConflict = conflictsWithItself(run) ? run : attempt.mustRestart ? this.#selfConflict : undefined;
          }
        } finally {
          core.outsideWrites.end(run);
          this.#contention.endAttempt();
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
      throw isOverdue && this.#conflicts.isRangeHot ? this.#timeout() : error;
    } finally {
      this.#keepVersionsForReaders();
      this.#contention.close();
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
      const settled = lifetime.settle(this.#core);
      // Reads have a deadline, but the function of an update that was not awaited has none.
      await (attempt.hasUpdates ? this.#inTime(settled) : settled);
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
      const startTs = attempt.hasBegun && this.#options.hasDetails === true ? (await attempt.begin()).ts : undefined;
      lifetime.requireNoLateUse(false);
      return { value: value as R, attempts: this.#conflicts.attempts, startTs, commitTs: undefined };
    }
    if (this.#options.isSerializable && this.#graceMs > 0) {
      // The lost runs of a function that writes were conflicts, and those count towards the deadline.
      this.#limits = { ...this.#limits, dueMs: this.#limits.dueMs - this.#graceMs };
      this.#graceMs = 0;
    }
    this.#requireTime();
    outsideWrites.check(this.#origin, mutations);
    for (const interrupted of this.#options.isSerializable ? this.#uncounted.splice(0) : []) {
      this.#conflicts.note(interrupted, { type: 'conflict', reason: 'changed', key: interrupted.oneRegion.changedKey });
    }
    const returnedMs = clock.monoMs();
    const ranMs = returnedMs - calledMs;
    // An addition competes with nothing.
    const competing = mutations.filter(({ by }) => by === undefined);
    const wanted = this.#conflicts.isLastAttempt ? undefined : this.#contention.keyThatOthersAwait(competing);
    if (wanted !== undefined) {
      this.#conflicts.note(attempt, { type: 'conflict', reason: 'locked', key: wanted });
      return { wait: () => this.#contention.joinOthers(attempt, competing, wanted, ranMs, this.#limits) };
    }
    const isBlind = !attempt.hasBegun;
    lifetime.requireNoLateUse(false);
    let startTs: bigint | undefined;
    let outcome =
      attempt.oneRegion.reason === undefined ? await this.#commitInRegion(attempt, mutations, calledMs) : undefined;
    if (outcome === undefined) {
      const beginning = attempt.begin().then(() => attempt.readCounters().then(() => attempt.begin()));
      const reads = await beginning.catch((error: unknown) => {
        if (!attempt.mustRestart) {
          throw error;
        }
      });
      const { reservation } = this.#contention;
      startTs = reservation?.startTs ?? reads?.ts;
      lifetime.requireNoLateUse(false);
      outcome =
        reads === undefined
          ? { type: 'too-early' }
          : await this.#commit(attempt, reads.ts, attempt.mutations(), reservation);
    }
    lifetime.requireNoLateUse(outcome.type === 'committed');
    if (outcome.type === 'committed') {
      this.#contention.noteCommitted();
      outsideWrites.note(this.#origin, mutations);
      return { value: value as R, attempts: this.#conflicts.attempts, startTs, commitTs: outcome.commitTs };
    }
    if (outcome.type === 'too-early') {
      return { wait: () => this.#restartAfter(attempt, calledMs) };
    }
    this.#conflicts.note(attempt, outcome);
    const hasFewAttempts = this.#options.attemptsMax < Infinity;
    const loss = { attempt, mutations: competing, conflict: outcome, isBlind, hasFewAttempts, calledMs, returnedMs };
    return { wait: () => this.#contention.afterLoss(loss, this.#limits) };
  }

  /** The function may wait for anything, so the deadline, the signal and the end of the client stop the wait for it. */
  async #inTime<T>(running: T | Promise<T>): Promise<T> {
    if (!(running instanceof Promise)) {
      return running;
    }
    const { clock } = this.#core.env;
    const { signal } = this.#limits;
    let stop = (): void => {};
    const first = new Promise<T>((resolve, reject) => {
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
    // The SDK chose to begin without a timestamp, so a run that is lost for that reason counts towards no timeout.
    const isFree = attempt.lostPlainReads && this.#interruptions < INTERRUPTIONS_MAX;
    const hasDefaultTimeout = this.#options.hasDefaultTimeout === true;
    if (isFree || (hasDefaultTimeout && !this.#hasExtendedDeadline)) {
      this.#limits = { ...this.#limits, dueMs: this.#limits.dueMs + nowMs - calledMs };
      this.#graceMs += hasDefaultTimeout ? 0 : nowMs - calledMs;
    }
    this.#hasExtendedDeadline ||= !isFree;
    if (attempt.oneRegion.changedKey !== undefined) {
      this.#uncounted.push(attempt);
      this.#lostWorkMs += nowMs - calledMs - attempt.oneRegion.waitedMs;
      if (
        ++this.#interruptions >= INTERRUPTIONS_MAX &&
        (await quickTimestamp(this.#core, this.#limits)) !== undefined
      ) {
        this.#route = { reason: 'changed', keys: [] };
      } else if (!attempt.oneRegion.ranges.isEmpty) {
        // The next attempt reads all of its keys at once, but it cannot do that with ranges.
        await this.#contention.awaitLeaderTurn(attempt, nowMs - calledMs, this.#limits);
      }
      return;
    }
    this.#hasRestarted = true;
    await this.#switchOnAround(attempt.earlyKey);
    if (tookMs >= LONG_ATTEMPT_MS) {
      this.#requireTime();
      const safePoint = await safePointOf(this.#core, this.#leftMs(), this.#limits.signal);
      // An attempt that found no timestamp for its earlier reads has none that could be too old.
      if (
        await attempt.begin().then(
          ({ ts }) => ts < safePoint,
          () => false,
        )
      ) {
        throw new TooOldError(
          `the transaction took ${Math.round(tookMs)} ms, which is longer than the history that the cluster keeps`,
        );
      }
    }
  }

  /** If a slow function had to run again without having a conflict, its region becomes versioned, so that the next one need not. */
  #keepVersionsForReaders(): void {
    const core = this.#core;
    const start = this.#uncounted[0]?.oneRegion.changedKey;
    if (start !== undefined && this.#lostWorkMs >= SLOW_READER_MS) {
      const limits = { ...this.#limits, dueMs: core.env.clock.monoMs() + 2 * SWITCH_ON_MS_MAX, signal: undefined };
      // Without PD, the attempt to switch would delay the writes of the region.
      void quickTimestamp(core, limits)
        .then((ts) => (ts === undefined ? undefined : switchOn(core, { start, end: keyAfter(start) }, () => limits)))
        .catch(() => {});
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

  #toleratesRenewals(startedMs: number): boolean {
    const isSlow = this.#core.env.clock.monoMs() - startedMs >= RENEWAL_RISK_MS;
    return this.#options.isSerializable && (this.#conflicts.attempts > 1 || isSlow);
  }

  #commitInRegion(attempt: Attempt, writes: readonly OwnWrite[], calledMs: number): Promise<CommitOutcome | undefined> {
    const expiring = this.#toleratesRenewals(calledMs) ? attempt.readSet.expiring() : [];
    const commit = {
      writes,
      writtenBytes: attempt.writtenBytes,
      readSet: attempt.readSet,
      compared: expiring.filter(({ key }) => attempt.mayRenew(key)),
      mayChange: (key: Uint8Array) => !this.#options.isSerializable && !attempt.isWritten(key),
      takeTurnId: () => this.#contention.takeLeaderTurnId(),
    };
    return commitInRegion(this.#core, attempt.oneRegion, commit, this.#limits);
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
      reason: attempt.oneRegion.reason,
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
      isContended: this.#conflicts.attempts > 1 || this.#conflicts.isLastAttempt,
      needsHeartbeats: this.#conflicts.wasRolledBack || this.#conflicts.isLastAttempt,
    };
    const plan = this.#toleratesRenewals(attempt.startedMs)
      ? toleratingRenewals(strict, readSet.expiring(), (key) => attempt.mayRenew(key))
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

  #leftMs(): number {
    return this.#limits.dueMs - this.#core.env.clock.monoMs();
  }

  #requireTime(): void {
    const error = this.#interruption() ?? (this.#leftMs() <= 0 ? this.#timeout() : undefined);
    if (error !== undefined) {
      throw error;
    }
  }

  #timeout(): BraidError {
    return this.#conflicts.timeoutError(this.#limits.timeoutMs);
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
      writes.forEach(({ key, value, ttlMs, expireAtMs }) => attempt.write(key, value, ttlMs, expireAtMs));
    await new TransactionRun(core, { limits, attemptsMax: Infinity, isSerializable: true }, body).run();
  } catch (cause) {
    result = failureOf(cause);
  }
  return new Array<WriteResult>(writes.length).fill(Object.freeze(result));
}
