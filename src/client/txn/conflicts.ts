/** Counts the conflicts of one transaction, and explains them when it gives up. */
import { escapeKey } from '../../base/bytes.ts';
import { keyText } from '../core/call.ts';
import { ConflictError, DeadlineExceededError } from '../core/errors.ts';
import type { Tracer } from '../core/trace.ts';
import type { Attempt } from './attempt.ts';
import type { Conflict } from './commit.ts';
import { RESERVE_AFTER } from './contention.ts';
import { isInAny } from './own-writes.ts';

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

export class Conflicts {
  /** 1 plus the number of conflicts. */
  attempts = 1;
  wasRolledBack = false;
  readonly #attemptsMax: number;
  readonly #tracer: Tracer | undefined;
  #last: Conflict | undefined;
  /** The key of the last conflict was only part of a scanned range. */
  #isInRange = false;

  constructor(attemptsMax: number, tracer: Tracer | undefined) {
    this.#attemptsMax = attemptsMax;
    this.#tracer = tracer;
  }

  get isLastAttempt(): boolean {
    return this.attempts >= this.#attemptsMax;
  }

  /** Whether a scanned range keeps changing, although the transaction has had the time to lock its keys. */
  get isRangeHot(): boolean {
    return this.#isInRange && this.attempts > RESERVE_AFTER.conflicts;
  }

  /** @throws ConflictError if no attempt is left */
  note(attempt: Attempt, conflict: Conflict): void {
    const { key, reason } = conflict;
    const { readSet } = attempt;
    const { attempts } = this;
    this.#isInRange =
      key !== undefined && !attempt.isWritten(key) && !readSet.keys.has(key) && isInAny(readSet.ranges(), key);
    this.wasRolledBack ||= reason === 'rolled-back';
    this.#last = conflict;
    if (this.isLastAttempt) {
      const tries = attempts === 1 ? 'its only attempt' : `all of its ${attempts} attempts`;
      throw new ConflictError(`the transaction had a conflict in ${tries}: ${this.#describe(conflict)}`, {
        hint: this.#hint(),
        details: this.#details(),
      });
    }
    if (this.#tracer?.isHeard === true) {
      this.#tracer.emit({ type: 'retry', what: 'transaction', attempts, delayMs: 0, reason: this.#describe(conflict) });
    }
    this.attempts++;
  }

  timeoutError(timeoutMs: number): DeadlineExceededError {
    const conflict = this.#last;
    const text = `the transaction took longer than ${Math.round(timeoutMs)} ms`;
    return new DeadlineExceededError(
      conflict === undefined ? text : `${text}; last conflict: ${this.#describe(conflict)}`,
      {
        hint:
          conflict === undefined
            ? 'nothing was written; raise timeoutMs, which covers all attempts together'
            : this.#hint(),
        details: { ...this.#details(), timeoutMs },
      },
    );
  }

  #describe({ key, reason }: Conflict): string {
    const place = this.#isInRange ? ', in a range that the transaction had scanned' : '';
    return key === undefined ? REASONS[reason] : `${keyText(key)} ${REASONS[reason]}${place}`;
  }

  #hint(): string {
    return this.isRangeHot ? HOT_RANGE_HINT : HOT_KEY_HINT;
  }

  #details(): Readonly<Record<string, unknown>> {
    const key = this.#last?.key;
    return { attempts: this.attempts, ...(key === undefined ? {} : { key: escapeKey(key) }) };
  }
}
