/** Turns two readings of a store's counters into rates and percentiles. */
import { sumOf } from '../../base/sum.ts';
import type { LoadCounters } from '../../client/admin/load-probe.ts';
import type { Load } from '../model.ts';

/** Both readings come from the same run of one store. */
export interface Interval {
  readonly before: LoadCounters;
  readonly after: LoadCounters;
}

/** More digits would only lengthen the history that pages fetch. */
const rounded = (value: number): number => Number(value.toPrecision(4));

/** Interpolates within a bucket, as Prometheus does. Returns undefined if nothing was measured. */
function percentileMs(
  intervals: readonly Interval[],
  histogram: 'requests' | 'eventLoopDelays',
  share: number,
): number | undefined {
  // Percentiles cannot be averaged, so the histograms of the stores are added first.
  const counts = new Map<number, number>();
  for (const { before, after } of intervals) {
    after[histogram]?.boundsMs.forEach((boundMs, i) => {
      const added = (after[histogram]?.counts[i] ?? 0) - (before[histogram]?.counts[i] ?? 0);
      counts.set(boundMs, (counts.get(boundMs) ?? 0) + added);
    });
  }
  const rank = share * (counts.get(Infinity) ?? 0);
  let [lowerMs, below] = [0, 0];
  for (const [boundMs, count] of counts) {
    if (count > 0 && count >= rank) {
      return rounded(
        boundMs === Infinity ? lowerMs : lowerMs + ((boundMs - lowerMs) * (rank - below)) / (count - below),
      );
    }
    [lowerMs, below] = [boundMs, count];
  }
  return undefined;
}

/** Returns the combined load of stores, given one interval for each. */
export function loadOf(intervals: readonly Interval[]): Load {
  const perSecond = (read: (counters: LoadCounters) => number): number =>
    rounded(
      sumOf(
        intervals,
        // The counters of a database start from zero when the store reopens it after a disk failure.
        ({ before, after }) =>
          (1000 * Math.max(0, read(after) - read(before))) / (after.monotonicMs - before.monotonicMs),
      ),
    );
  return {
    requests: perSecond(({ requests }) => requests?.counts.at(-1) ?? 0),
    errors: perSecond(({ errors }) => errors),
    p50Ms: percentileMs(intervals, 'requests', 0.5),
    p99Ms: percentileMs(intervals, 'requests', 0.99),
    commits: perSecond(({ commits }) => commits),
    conflicts: perSecond(({ conflicts }) => conflicts),
    cpuCores: perSecond(({ cpuSeconds }) => cpuSeconds),
    memoryBytes: sumOf(intervals, ({ after }) => after.memoryBytes),
    delayP99Ms: percentileMs(intervals, 'eventLoopDelays', 0.99),
    usedBytes: sumOf(intervals, ({ after }) => after.diskUsedBytes),
    freeBytes: sumOf(intervals, ({ after }) => after.diskAvailableBytes),
    writtenBytes: perSecond(({ diskWrittenBytes }) => diskWrittenBytes),
  };
}
