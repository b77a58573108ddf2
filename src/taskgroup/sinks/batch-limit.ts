/** The batch size that a destination accepts, learned from its answers. */

/** With a fixed limit at the destination, at most one batch in this many is refused. */
const PROBE_INTERVAL_MAX = 256;
const PROBE_INTERVAL_FACTOR = 4;

/** Halves after a failure, and doubles again after some successes, because the cause may have been one record or an outage. */
export class BatchLimit {
  readonly #max: number;
  #bytes: number;
  #accepted = 0;
  #probeInterval = 1;
  #isProbing = false;

  constructor(max: number) {
    this.#max = max;
    this.#bytes = max;
  }

  get bytes(): number {
    return this.#bytes;
  }

  onFailed(batchBytes: number): void {
    this.#bytes = Math.min(this.#bytes, Math.ceil(batchBytes / 2));
    if (this.#isProbing) {
      this.#probeInterval = Math.min(PROBE_INTERVAL_FACTOR * this.#probeInterval, PROBE_INTERVAL_MAX);
    }
    this.#accepted = 0;
    this.#isProbing = false;
  }

  /** Call this only for a batch that the limit has cut. A smaller one says nothing about the limit. */
  onAccepted(): void {
    if (this.#isProbing) {
      this.#probeInterval = 1;
    }
    this.#accepted++;
    this.#isProbing = this.#accepted >= this.#probeInterval && this.#bytes < this.#max;
    if (this.#isProbing) {
      this.#bytes = Math.min(2 * this.#bytes, this.#max);
      this.#accepted = 0;
    }
  }
}
