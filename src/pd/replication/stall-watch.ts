/**
 * Notices a PD leader that stalls again and again, each time too briefly to lose its lease. Every timestamp waits for those stalls.
 * The members tell each other their counts, so a machine that slows down all of them moves nothing.
 */
import { exponentialMs } from '../../base/backoff.ts';
import { BUSY_CPU_PERCENT, HEALTH_MEMORY_MS, LATE_MS, SLOW_FACTOR } from '../../meta/store-health.ts';
import type { Member } from './membership.ts';

const WINDOW_SECONDS = 10;
const STARVED_SECONDS = 9;
/** The pause after the first transfer. It doubles, so members that starve only while they lead rarely pass the leadership on. */
const PAUSE_MS = 30_000;

export class StallWatch {
  /** The latest count of each other member. */
  readonly others: Map<number, number> = new Map();
  readonly #seconds: number[] = [];
  #tickedMs = Infinity;
  #cpuMs = 0;
  #transfers = 0;
  #pausedUntilMs = -Infinity;

  /** In how many of the last ten seconds this process has stood still without using the CPU. */
  get stalledSeconds(): number {
    return this.#seconds.length;
  }

  tick(nowMs: number, cpuMs: number, tickMs: number): void {
    const passedMs = nowMs - this.#tickedMs;
    const second = Math.floor(nowMs / 1000);
    const isBusy = 100 * (cpuMs - this.#cpuMs) >= BUSY_CPU_PERCENT * passedMs;
    if (passedMs - tickMs >= LATE_MS && !isBusy && this.#seconds.at(-1) !== second) {
      this.#seconds.push(second);
    }
    while (second - (this.#seconds[0] ?? second) >= WINDOW_SECONDS) {
      this.#seconds.shift();
    }
    this.#tickedMs = nowMs;
    this.#cpuMs = cpuMs;
  }

  /** Whether a member stalls so much more than this one that its priority must not give it the leadership. */
  isWorse(id: number): boolean {
    return (this.others.get(id) ?? 0) - this.stalledSeconds >= WINDOW_SECONDS / 2;
  }

  /** Returns the member to which this leader must now transfer the leadership, if it is starved and most candidates are not. */
  successor(candidates: () => readonly Member[], nowMs: number): Member | undefined {
    if (this.stalledSeconds < STARVED_SECONDS || nowMs < this.#pausedUntilMs) {
      return undefined;
    }
    const all = candidates();
    const punctual = all.filter(({ id }) => SLOW_FACTOR * (this.others.get(id) ?? 0) < this.stalledSeconds);
    if (2 * punctual.length <= all.length) {
      return undefined;
    }
    this.#pausedUntilMs = nowMs + exponentialMs(PAUSE_MS, this.#transfers++, HEALTH_MEMORY_MS);
    return punctual[0];
  }
}
