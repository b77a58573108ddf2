/** Retries failed requests with backoff, until none of them has succeeded for a given time. */
import { AppError } from '../base/app-error.ts';
import { exponentialMs } from '../base/backoff.ts';
import { type Clock, sleep } from '../env/clock.ts';

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5_000;

/** The requests of backups and restores are idempotent, so those with an unknown outcome can be repeated too. */
const isTemporary = (error: unknown): boolean =>
  error instanceof AppError && (error.retryable || error.outcome === 'unknown');

export class RetryBudget {
  readonly #clock: Clock;
  readonly #limitMs: number;
  readonly #signal: AbortSignal | undefined;
  #lastSuccessMs: number;
  retries = 0;

  constructor(clock: Clock, limitMs: number, signal?: AbortSignal) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#signal = signal;
    this.#lastSuccessMs = clock.monoMs();
  }

  /** Renews the budget. */
  succeeded(): void {
    this.#lastSuccessMs = this.#clock.monoMs();
  }

  /** Waits before the next attempt. Throws `error` instead if it is permanent or the budget is used up. */
  async afterFailure(error: unknown, earlierFailures: number): Promise<void> {
    this.#signal?.throwIfAborted();
    if (!isTemporary(error) || this.#clock.monoMs() - this.#lastSuccessMs > this.#limitMs) {
      throw error;
    }
    this.retries++;
    await sleep(
      this.#clock,
      exponentialMs(BACKOFF_MS_MIN, earlierFailures, BACKOFF_MS_MAX),
      'backup-retry',
      this.#signal,
    );
  }

  async retrying<T>(attempt: () => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures++) {
      try {
        const result = await attempt();
        this.succeeded();
        return result;
      } catch (error) {
        await this.afterFailure(error, failures);
      }
    }
  }
}
