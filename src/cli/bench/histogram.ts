/** Latencies in whole microseconds, accurate to 0.1 %. Every statistic of an empty histogram is 0. */
import { createHistogram } from 'node:perf_hooks';

export class Histogram {
  readonly #values = createHistogram();

  get count(): number {
    return this.#values.count;
  }

  get max(): number {
    return this.#values.max;
  }

  get min(): number {
    return this.count === 0 ? 0 : this.#values.min;
  }

  get mean(): number {
    return this.count === 0 ? 0 : this.#values.mean;
  }

  /** Node's histogram refuses 0, so a shorter operation counts as one microsecond. */
  record(valueUs: number): void {
    this.#values.record(Math.max(1, Math.floor(valueUs)));
  }

  /** Returns the value that `share` of all values do not exceed. `share` is above 0 and at most 1. */
  quantile(share: number): number {
    return this.#values.percentile(share * 100);
  }

  add(other: Histogram): void {
    this.#values.add(other.#values);
  }
}
