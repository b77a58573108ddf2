/** A store's copy of PD's timeline (`meta/timeline.ts`). It is fetched only while timestamps are converted. */
import { isTimeLost, type Timeline, timeOfTs } from '../../meta/timeline.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { TimestampTimes } from '../../region/txn/services.ts';

/** The next copy is fetched this long before timestamps reach the end of the present one, so that a steady load never waits. */
const PREFETCH_MS = 1_000;
const PREFETCH_PAUSE_MS = 250;

export class TimelineCache implements TimestampTimes {
  readonly #fetch: () => Promise<Timeline>;
  #timeline: Timeline = { jumps: [], knownBeforeMs: 0, isComplete: false };
  #isFetched = false;
  #fetching: Promise<boolean> | undefined;
  /** The physical part of the timestamp that caused the last fetch. */
  #askedMs = 0;

  constructor(fetch: () => Promise<Timeline>) {
    this.#fetch = fetch;
  }

  get isFetched(): boolean {
    return this.#isFetched;
  }

  known(ts: bigint): number | undefined {
    const { jumps, knownBeforeMs } = this.#timeline;
    const physicalMs = tsMs(ts);
    const isDue = physicalMs >= knownBeforeMs - PREFETCH_MS;
    if (isDue && Math.abs(physicalMs - this.#askedMs) >= PREFETCH_PAUSE_MS) {
      void this.#refresh(physicalMs);
    }
    return physicalMs < knownBeforeMs ? timeOfTs(jumps, ts) : undefined;
  }

  async learn(ts: bigint): Promise<number | undefined> {
    // A fetch that is already running may have begun before the timestamp was given out.
    for (let fetches = this.#fetching === undefined ? 1 : 2; this.known(ts) === undefined; fetches--) {
      if (fetches === 0) {
        return this.#timeline.isComplete ? Infinity : undefined;
      }
      if (!(await this.#refresh(tsMs(ts)))) {
        return undefined;
      }
    }
    return this.known(ts);
  }

  isTimeLost(ts: bigint): boolean {
    return isTimeLost(this.#timeline.jumps, ts);
  }

  /** Returns whether PD has answered. */
  #refresh(physicalMs: number): Promise<boolean> {
    this.#askedMs = physicalMs;
    this.#fetching ??= this.#fetch()
      .then(
        (timeline) => {
          this.#isFetched = true;
          this.#timeline = timeline;
          return true;
        },
        () => false,
      )
      .finally(() => {
        this.#fetching = undefined;
      });
    return this.#fetching;
  }
}
