/**
 * Decides whether a small file read runs on the event loop or in the thread pool. A read that the page cache serves takes a
 * fraction of the time of a trip to the pool, but a read from the disk must not block. Node cannot ask which kind a read will
 * be, so the recent reads decide.
 */

/** A read from the page cache is faster than this, and a read from a disk is slower. */
const SLOW_MS = 0.075;
/** So many fast reads make up for a slow one. A single slow read usually means that the process was descheduled. */
const SLOW_WEIGHT = 24;
const DEBT_MAX: number = 8 * SLOW_WEIGHT;
/** After this many reads in the pool, a few reads block again to test whether the data is cached now. */
const POOLED_READS = 1024;

export class BlockingReads {
  #debt = 0;
  #pooledLeft = 0;

  mayBlock(): boolean {
    if (this.#pooledLeft > 0) {
      this.#pooledLeft--;
      return false;
    }
    return true;
  }

  noteBlocked(ms: number): void {
    this.#debt = Math.max(0, this.#debt + (ms > SLOW_MS ? SLOW_WEIGHT : -1));
    if (this.#debt > DEBT_MAX) {
      this.#debt = DEBT_MAX / 2;
      this.#pooledLeft = POOLED_READS;
    }
  }
}
