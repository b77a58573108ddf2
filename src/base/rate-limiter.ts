/** Keeps several readers, all together, below a number of bytes per second. The caller supplies the time and does the waiting. */
export class RateLimiter {
  readonly #bytesPerSecond: number;
  readonly #burstMs: number;
  /** The time at which everything that was read so far is within the rate. */
  #paidUntilMs: number = -Infinity;

  /**
   * @param bytesPerSecond Infinity means that there is no limit
   * @param burstMs readers may make up for this much idle time
   */
  constructor(bytesPerSecond: number, burstMs: number = 0) {
    this.#bytesPerSecond = bytesPerSecond;
    this.#burstMs = burstMs;
  }

  /** Returns how long a reader must wait after it has read this many bytes. */
  delayMs(bytes: number, nowMs: number): number {
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs - this.#burstMs) + (1000 * bytes) / this.#bytesPerSecond;
    return Math.max(0, this.#paidUntilMs - nowMs);
  }
}
