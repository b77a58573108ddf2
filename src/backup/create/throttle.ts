/** Delays the readers of a backup, so that together they stay below a rate. */
import { RateLimiter } from '../../base/rate-limiter.ts';
import { type Clock, sleep } from '../../env/clock.ts';

export class Throttle {
  readonly #clock: Clock;
  readonly #limiter: RateLimiter;

  /** @param bytesPerSecond Infinity means that there is no limit */
  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock;
    this.#limiter = new RateLimiter(bytesPerSecond);
  }

  async take(bytes: number, signal: AbortSignal): Promise<void> {
    const delayMs = this.#limiter.delayMs(bytes, this.#clock.monoMs());
    if (delayMs >= 1) {
      await sleep(this.#clock, delayMs, 'backup-rate', signal);
    }
  }
}
