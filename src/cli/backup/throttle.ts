/** Makes the readers of a backup wait, so that together they stay below `--rate`. */
import { setTimeout as wait } from 'node:timers/promises';
import { RateLimiter } from '../../base/rate-limiter.ts';

export class Throttle {
  readonly #limiter: RateLimiter;
  readonly #nowMs: () => number;

  /** @param bytesPerSecond Infinity means that there is no limit */
  constructor(bytesPerSecond: number, nowMs: () => number = () => performance.now()) {
    this.#limiter = new RateLimiter(bytesPerSecond);
    this.#nowMs = nowMs;
  }

  async take(bytes: number, signal: AbortSignal): Promise<void> {
    const ms = this.#limiter.delayMs(bytes, this.#nowMs());
    if (ms >= 1) {
      await wait(ms, undefined, { signal });
    }
  }
}
