/**
 * Decides whether a small file read runs on the event loop or in the thread pool. A read that the page cache serves takes a
 * fraction of the time of a trip to the pool, but many reads from the disk must not block. Node cannot ask which kind a read will
 * be, so reads block as long as that has recently been cheaper on average.
 */

/** About the CPU time of a trip to the pool. */
const POOL_TRIP_MS = 0.05;
/** A longer read counts as this long, because the process may only have been descheduled. */
const COUNTED_MS_MAX = 1;
const EXCESS_MS_MAX: number = 8 * COUNTED_MS_MAX;
/** After this many reads in the pool, a few reads block again to test whether the data is cached now. */
const POOLED_READS = 1024;

export class BlockingReads {
  /** How much longer the recent reads have blocked than their trips to the pool would have taken. */
  #excessMs = 0;
  #pooledLeft = 0;

  mayBlock(): boolean {
    if (this.#pooledLeft > 0) {
      this.#pooledLeft--;
      return false;
    }
    return true;
  }

  noteBlocked(ms: number, reads: number = 1): void {
    this.#excessMs = Math.max(0, this.#excessMs + Math.min(ms, COUNTED_MS_MAX) - reads * POOL_TRIP_MS);
    if (this.#excessMs > EXCESS_MS_MAX) {
      this.#excessMs = EXCESS_MS_MAX - COUNTED_MS_MAX;
      this.#pooledLeft = POOLED_READS;
    }
  }
}

/** Returns how many blocks this process has read from a disk, or undefined if its system does not count them. */
export function diskBlocksRead(): number | undefined {
  const { fsRead, fsWrite } = process.resourceUsage();
  // Every store writes, so a system that counts no writes counts no reads either.
  return process.platform === 'linux' && fsWrite > 0 ? fsRead : undefined;
}
