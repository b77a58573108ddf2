/**
 * Cluster time: the lower median of all processes' clocks. One clock that is hours ahead cannot push it, not even of two,
 * and one of three that is hours behind cannot hold it. In between it is carried on by the monotonic clock of whoever
 * leads the placement service.
 *
 * It never goes back. A majority that is suddenly ahead has slept, or was set right, and the time follows at once; small
 * differences between clocks are evened out so slowly that no time to live feels it.
 */
import { assert } from '../../base/assert.ts';

/** Differences up to this are those of clocks that are kept right, and of messages on their way. */
const STEP_MS = 1_000;
const AGREEMENT_MS = 50;
/** Part of the time passed by which small differences are evened out. */
const SLEW = 1 / 1_000;
/** How fast the time lets the clocks catch up when it is far ahead of them: it runs at half its speed. */
const SLOW_DOWN = 1 / 2;

/** The lower median of the known offsets between wall clock and monotonic clock; undefined unless most are known. */
export const medianOffset = (offsetsMs: readonly number[], processes: number): number | undefined =>
  offsetsMs.length * 2 <= processes ? undefined : [...offsetsMs].sort((a, b) => a - b)[(offsetsMs.length - 1) >> 1];

/** Returns whether most processes have nearly the same clock, so that the unknown clocks cannot move the median. */
export function doMostAgree(offsetsMs: readonly number[], processes: number): boolean {
  const sorted = offsetsMs.toSorted((a, b) => a - b);
  return sorted.some((offsetMs, i) => (sorted[i + (processes >> 1)] ?? Infinity) - offsetMs <= AGREEMENT_MS);
}

export class ClusterClock {
  /** Earlier leaders of the service may have told times up to this. */
  readonly #toldBeforeMs: number;
  #offsetMs: number | undefined;
  #lastMs = 0;
  #followedMs = 0;

  /** @param toldBeforeMs no leader before has told this time or a later one; 0 if none has told any */
  constructor(toldBeforeMs: number) {
    this.#toldBeforeMs = toldBeforeMs;
  }

  /** What the clocks say now. @param offsetMs their `medianOffset` */
  follow(monoMs: number, offsetMs: number): void {
    if (this.#offsetMs === undefined) {
      this.#begin(monoMs, offsetMs);
      return;
    }
    const passedMs = monoMs - this.#followedMs;
    assert(passedMs >= 0, 'the monotonic clock went back', { passedMs });
    this.#followedMs = monoMs;
    const aheadMs = offsetMs - this.#offsetMs;
    if (aheadMs > STEP_MS) {
      this.#offsetMs = offsetMs;
    } else if (aheadMs < -STEP_MS) {
      this.#offsetMs -= Math.min(-aheadMs, passedMs * SLOW_DOWN);
    } else {
      const stepMs = passedMs * SLEW;
      this.#offsetMs += Math.max(-stepMs, Math.min(stepMs, aheadMs));
    }
  }

  /** Not before the clocks have passed what was told already; clocks that were set back meanwhile are not waited for. */
  #begin(monoMs: number, offsetMs: number): void {
    const behindMs = this.#toldBeforeMs - (monoMs + offsetMs);
    if (behindMs <= 0 || behindMs > STEP_MS) {
      this.#offsetMs = behindMs <= 0 ? offsetMs : offsetMs + behindMs;
      this.#followedMs = monoMs;
    }
  }

  /** Unix milliseconds; undefined while too few clocks are known. */
  nowMs(monoMs: number): number | undefined {
    if (this.#offsetMs === undefined) {
      return undefined;
    }
    this.#lastMs = Math.max(this.#lastMs, Math.floor(monoMs + this.#offsetMs));
    return this.#lastMs;
  }
}
