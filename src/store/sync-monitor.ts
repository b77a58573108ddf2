/** Measures how long the syncs of this store's disk take. Only PD can tell whether the disks of the other stores are faster. */
import type { WriteFigures } from '../env/engine.ts';
import type { HealthReport } from '../meta/store-health.ts';

/** This exceeds the time after which a sync counts as a stall, so a disk that is in use always has a sample. */
const WINDOW_MS = 6_000;
const SLOW_SYNC_MS = 250;
const SLOW_SAMPLES_MIN = 4;

export class SyncMonitor {
  /** The mean duration of the syncs that completed in each tick. */
  readonly #samples: { readonly atMs: number; readonly ms: number }[] = [];
  /** The current series of slow samples. One fast sample ends it, and so does an idle window. */
  #slow: { readonly firstMs: number; readonly lastMs: number; readonly count: number } | undefined;
  #count = 0;
  #sumMs = 0;
  #pendingMs = 0;

  /** @param lateMs returns the recent stalls of the process, which delay the completion of a sync but are not the disk's fault */
  tick(nowMs: number, { syncs: { count, sumMs }, pendingMs }: WriteFigures, lateMs: () => number): void {
    while (nowMs - (this.#samples[0]?.atMs ?? nowMs) > WINDOW_MS) {
      this.#samples.shift();
    }
    if (this.#samples.length === 0) {
      this.#slow = undefined;
    }
    if (count > this.#count) {
      const ms = (sumMs - this.#sumMs) / (count - this.#count);
      const series = this.#slow ?? { firstMs: nowMs, count: 0 };
      this.#samples.push({ atMs: nowMs, ms });
      const isSlow = ms >= SLOW_SYNC_MS && ms - lateMs() >= SLOW_SYNC_MS;
      this.#slow = isSlow ? { ...series, lastMs: nowMs, count: series.count + 1 } : undefined;
    }
    this.#count = count;
    this.#sumMs = sumMs;
    this.#pendingMs = pendingMs;
  }

  /** Each sample is weighted by its duration, so a disk that has just become slow, or has just recovered, does not look fast. */
  report(): Pick<HealthReport, 'syncMs' | 'slowSyncsForMs'> {
    const durations = [this.#pendingMs, ...this.#samples.map(({ ms }) => ms)];
    const totalMs = durations.reduce((sum, ms) => sum + ms);
    const { firstMs = 0, lastMs = 0, count = 0 } = this.#slow ?? {};
    return {
      syncMs: totalMs > 0 ? Math.round(durations.reduce((sum, ms) => sum + ms * ms, 0) / totalMs) : undefined,
      slowSyncsForMs: count >= SLOW_SAMPLES_MIN ? Math.floor(lastMs - firstMs) : undefined,
    };
  }
}
