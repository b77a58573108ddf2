/**
 * How long work goes on against a cluster that does not answer. Every success gives new patience; errors that no repeat
 * changes end it at once.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { AppError } from '../../base/app-error.ts';
import { exponentialMs } from '../../base/backoff.ts';

/** How time passes; tests have their own. */
export interface Waiting {
  readonly nowMs: () => number;
  readonly wait: (ms: number, signal: AbortSignal) => Promise<void>;
}

const REAL_WAITING: Waiting = {
  nowMs: () => performance.now(),
  wait: (ms, signal) => wait(ms, undefined, { signal }),
};

const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 5_000;

export class Patience {
  readonly #limitMs: number;
  readonly #signal: AbortSignal;
  readonly #time: Waiting;
  #succeededMs: number;
  /** How often something was tried again. */
  repeats = 0;

  constructor(limitMs: number, signal: AbortSignal, time: Waiting = REAL_WAITING) {
    this.#limitMs = limitMs;
    this.#signal = signal;
    this.#time = time;
    this.#succeededMs = time.nowMs();
  }

  succeeded(): void {
    this.#succeededMs = this.#time.nowMs();
  }

  /** Waits before the next try, a little longer each time. @throws the error itself when there is no use */
  async afterFailure(error: unknown, tries: number): Promise<void> {
    this.#signal.throwIfAborted();
    const isHopeless = this.#time.nowMs() - this.#succeededMs > this.#limitMs;
    if (!(error instanceof AppError && (error.retryable || error.outcome === 'unknown')) || isHopeless) {
      throw error;
    }
    this.repeats++;
    await this.#time.wait(exponentialMs(RETRY_MS_MIN, tries, RETRY_MS_MAX), this.#signal);
  }

  async retrying<T>(work: () => Promise<T>): Promise<T> {
    for (let tries = 0; ; tries++) {
      try {
        const result = await work();
        this.succeeded();
        return result;
      } catch (error) {
        await this.afterFailure(error, tries);
      }
    }
  }
}
