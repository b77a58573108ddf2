/** Metrics of the Node process itself, the same for stores and placement members. */
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { getHeapStatistics } from 'node:v8';
import { LatencyHistogram } from '../../base/histogram.ts';
import { by, type Labels, type Metrics, only } from '../metrics.ts';

/** Node's own monitor keeps percentiles since a reset, which several readers cannot share; a histogram they can. */
const PROBE_MS = 100;

/** Measures until the function that comes back is called. Does not keep the process alive. */
export function addProcessMetrics(metrics: Metrics, build: Labels): () => void {
  metrics.gauge('braid_build_info', 'Always 1; the labels identify the process and its version.', () => [
    [{ ...build, node_version: process.versions.node }, 1],
  ]);
  metrics.gauge('braid_process_start_time_seconds', 'Start time of the process, in Unix time.', () =>
    only(Math.floor(performance.timeOrigin / 1000)),
  );
  metrics.totals('braid_process_cpu_seconds_total', 'CPU time of all threads.', () => {
    const { user, system } = process.cpuUsage();
    return by('mode', { user: user / 1e6, system: system / 1e6 });
  });
  metrics.gauge('braid_process_memory_bytes', 'Memory usage of the process.', () => {
    const { rss, heapUsed, external } = process.memoryUsage();
    return by('type', { rss, heap: heapUsed, external });
  });
  metrics.gauge('braid_process_heap_limit_bytes', 'Heap size limit, at which the process exits.', () =>
    only(getHeapStatistics().heap_size_limit),
  );
  metrics.totals('braid_process_event_loop_busy_seconds_total', 'Time during which the event loop was busy.', () =>
    only(performance.eventLoopUtilization().active / 1000),
  );

  const delays = new LatencyHistogram(1);
  metrics.durations(
    'braid_process_event_loop_delay_seconds',
    `Event loop delay, measured with a ${PROBE_MS} ms timer.`,
    () => only(delays),
  );
  let lastMs = performance.now();
  const probe = setInterval(() => {
    const nowMs = performance.now();
    delays.observe(Math.max(0, nowMs - lastMs - PROBE_MS));
    lastMs = nowMs;
  }, PROBE_MS).unref();

  const pauses = metrics.histograms('braid_process_gc_duration_seconds', 'Garbage collection pauses.', 'kind', [
    'minor',
    'major',
    'incremental',
  ]);
  const byKind = new Map([
    [constants.NODE_PERFORMANCE_GC_MINOR, pauses.minor],
    [constants.NODE_PERFORMANCE_GC_MAJOR, pauses.major],
  ]);
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) {
      const { kind } = (entry as unknown as { readonly detail: { readonly kind: number } }).detail;
      (byKind.get(kind) ?? pauses.incremental).observe(entry.duration);
    }
  });
  observer.observe({ entryTypes: ['gc'] });
  return () => {
    clearInterval(probe);
    observer.disconnect();
  };
}
