/**
 * Notices that this process is starved of CPU: its ticks are late again and again, although it uses little CPU time. Requests then queue up
 * and reach their deadlines sooner than PD can judge the store.
 */
import type { Clock } from '../env/clock.ts';
import { BUSY_CPU_PERCENT } from '../meta/store-health.ts';

const WINDOW_MS = 3_000;
/** A tick is late if it takes this many times its length. */
const LATE_FACTOR = 2.5;
/** A single stall, such as a long garbage collection, is not starvation. */
const LATE_TICKS_MIN = 4;
/**
 * In an overloaded cluster, the store that leads is the one that falls behind. Without this memory, the stores would pass the leaders
 * around, and each transfer would cancel the snapshots that are being sent.
 */
const RECOVERY_MS = 60_000;

export class StarvationWatch {
  readonly #clock: Pick<Clock, 'cpuMs'>;
  readonly #tickMs: number;
  #lastTickMs: number | undefined;
  #starvedAtMs = -Infinity;
  /** The times of the late ticks in the window, each with the CPU time of the process by then. */
  #lateTicks: { readonly atMs: number; readonly cpuMs: number }[] = [];

  constructor(clock: Pick<Clock, 'cpuMs'>, tickMs: number) {
    this.#clock = clock;
    this.#tickMs = tickMs;
  }

  /** Whether all recent ticks were on time and any starvation is long past, so that a starved store may give this one its leaders. */
  get isPunctual(): boolean {
    return this.#lateTicks.length === 0 && (this.#lastTickMs ?? 0) - this.#starvedAtMs >= RECOVERY_MS;
  }

  get isStarved(): boolean {
    const [first, last] = [this.#lateTicks[0], this.#lateTicks.at(-1)];
    return (
      first !== undefined &&
      last !== undefined &&
      this.#lateTicks.length >= LATE_TICKS_MIN &&
      100 * (last.cpuMs - first.cpuMs) < BUSY_CPU_PERCENT * (last.atMs - first.atMs)
    );
  }

  tick(nowMs: number): void {
    if (nowMs - (this.#lastTickMs ?? nowMs) >= LATE_FACTOR * this.#tickMs) {
      this.#lateTicks.push({ atMs: nowMs, cpuMs: this.#clock.cpuMs?.() ?? 0 });
    }
    this.#lastTickMs = nowMs;
    if (this.#lateTicks.length > 0) {
      this.#lateTicks = this.#lateTicks.filter(({ atMs }) => nowMs - atMs <= WINDOW_MS);
    }
    if (this.isStarved) {
      this.#starvedAtMs = nowMs;
    }
  }
}
