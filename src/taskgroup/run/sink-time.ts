/** Measures for how long a task waits for its sink, and divides that time evenly among the partitions that wait. */
import type { Clock } from '../../env/clock.ts';

export class SinkTime {
  readonly #clock: Pick<Clock, 'monoMs'>;
  #waiting = 0;
  #atMs = 0;
  /** The share of a partition that had been waiting all the time. */
  #shareMs = 0;

  constructor(clock: Pick<Clock, 'monoMs'>) {
    this.#clock = clock;
  }

  /** Begins a wait. Call the result once to end it, and to get its share of the time. */
  begin(): () => number {
    const beforeMs = this.#count(1);
    return () => this.#count(-1) - beforeMs;
  }

  #count(change: 1 | -1): number {
    const nowMs = this.#clock.monoMs();
    this.#shareMs += this.#waiting === 0 ? 0 : (nowMs - this.#atMs) / this.#waiting;
    this.#atMs = nowMs;
    this.#waiting += change;
    return this.#shareMs;
  }
}
