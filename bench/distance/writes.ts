/** Puts at a fixed rate, whether or not earlier ones have been answered. */
import { randomBytes } from 'node:crypto';
import type { Braid } from '../../src/index.ts';

export class Writes {
  failed = 0;
  longestMs = 0;
  bytes = 0;
  readonly #open = new Set<Promise<unknown>>();
  readonly #timer: NodeJS.Timeout;

  constructor(db: Braid, perSecond: number, valueBytes: number, keyOf: (n: number) => string) {
    const startMs = performance.now();
    let sent = 0;
    this.#timer = setInterval(() => {
      for (const nowMs = performance.now(); sent < ((nowMs - startMs) * perSecond) / 1000; sent++) {
        const put: Promise<unknown> = db
          .put(keyOf(sent), randomBytes(valueBytes))
          .then(
            () => (this.bytes += valueBytes),
            () => this.failed++,
          )
          .finally(() => {
            this.longestMs = Math.max(this.longestMs, performance.now() - nowMs);
            this.#open.delete(put);
          });
        this.#open.add(put);
      }
    }, 2).unref();
  }

  /** Waits for the puts that have been sent so far. */
  async answered(): Promise<void> {
    await Promise.all(this.#open);
  }

  stop(): Promise<void> {
    clearInterval(this.#timer);
    return this.answered();
  }
}
