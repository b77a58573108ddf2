/**
 * Tracks how long a client may rely on something that expires in the cluster. The time counts from the moment at which the last
 * successful renewal was sent, so it ends here before it ends there, however long the messages took.
 */
import { CLAIM_TTL_MS_MAX, CLAIM_TTL_MS_MIN } from '../../codec/lock-record.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import { argumentText } from '../core/argument-text.ts';
import { briefOf, InvalidArgumentError, LeaseLostError, withoutStack } from '../core/errors.ts';

const TTL_MS_DEFAULT = 10_000;
/** The rest of the TTL allows for clocks that drift, for stores whose cluster times differ, and for the holder to stop. */
const TRUSTED_SHARE = 0.8;
const RENEWAL_SHARE = 0.25;
const ATTEMPT_MS_MIN = 1_000;

export function renewedTtlMs(ttlMs: number = TTL_MS_DEFAULT): number {
  if (!(typeof ttlMs === 'number' && ttlMs >= CLAIM_TTL_MS_MIN && ttlMs <= CLAIM_TTL_MS_MAX)) {
    throw new InvalidArgumentError(
      `ttlMs must be a number from ${CLAIM_TTL_MS_MIN} to ${CLAIM_TTL_MS_MAX}, got ${argumentText(ttlMs)}`,
      {
        hint: 'it is renewed automatically, so it only decides how long a dead owner is waited for',
      },
    );
  }
  return Math.ceil(ttlMs);
}

export class Tenure {
  readonly ttlMs: number;
  /** Why the last renewal failed, if it did. */
  failure: unknown;
  readonly #clock: Clock;
  readonly #what: string;
  readonly #ended = new AbortController();
  #renewedMs: number = Number.NEGATIVE_INFINITY;
  #timer: TimerId | undefined;

  constructor(clock: Clock, ttlMs: number, what: string) {
    this.#clock = clock;
    this.ttlMs = ttlMs;
    this.#what = what;
  }

  /** It checks the clock, because the timer is late after a pause of the process. */
  get signal(): AbortSignal {
    this.#endIfDue();
    return this.#ended.signal;
  }

  get renewAtMs(): number {
    return this.#renewedMs + RENEWAL_SHARE * this.ttlMs;
  }

  /** A renewal that hangs must leave time for another one. It also ends with the tenure, so that it does not prolong what was lost. */
  get attemptMs(): number {
    const attemptMs = Math.max(ATTEMPT_MS_MIN, Math.ceil(RENEWAL_SHARE * this.ttlMs));
    return this.#timer === undefined ? attemptMs : Math.max(1, Math.min(attemptMs, Math.floor(this.leftMs)));
  }

  get leftMs(): number {
    return this.#renewedMs + TRUSTED_SHARE * this.ttlMs - this.#clock.monoMs();
  }

  /** @param sentMs the monotonic time before the renewal was sent */
  noteRenewed(sentMs: number): void {
    this.#endIfDue();
    this.#renewedMs = sentMs;
    this.failure = undefined;
  }

  /** From now on, the signal aborts when the time is over. */
  begin(): void {
    const check = (): void => (this.signal.aborted ? undefined : this.begin());
    this.#timer = this.#clock.setTimer(Math.max(1, Math.floor(this.leftMs)), check, 'client-tenure');
  }

  /** @param how completes a sentence about the lock or the lease */
  end(how: string): void {
    this.#clock.clearTimer(this.#timer);
    this.#timer = undefined;
    if (!this.#ended.signal.aborted) {
      this.#ended.abort(withoutStack(() => new LeaseLostError(`${this.#what} ${how}`, { cause: this.failure })));
    }
  }

  #endIfDue(): void {
    if (this.#timer !== undefined && this.leftMs <= 0) {
      this.end(`was not renewed in time${this.failure === undefined ? '' : `: ${briefOf(this.failure)}`}`);
    }
  }
}
