/** Answers `GetLoad` from the metrics that a store keeps anyway, so that the dashboard agrees with Prometheus. */
import type { LatencyHistogram } from '../../base/histogram.ts';
import type { Durations, GetLoadResponse } from '../../gen/braid/process/v1/process.ts';
import type { Labels, Metrics, Samples } from '../metrics.ts';

/** Long polls would distort the latency, and housekeeping would make an idle cluster look busy. */
const BACKGROUND_TYPES = /^(changes_\w+|lock_wait|leader_wait|split_region|txn_resolve|txn_other|other)$/;

const isReadOrWrite = ({ type = '' }: Labels): boolean => !BACKGROUND_TYPES.test(type);

/** The histograms of one metric have the same bounds. */
function merged(samples: Samples<LatencyHistogram>): Durations {
  const sums = new Map<number, number>();
  for (const [boundMs, count] of samples.flatMap(([, histogram]) => histogram.buckets())) {
    sums.set(boundMs, (sums.get(boundMs) ?? 0) + count);
  }
  return { boundsMs: [...sums.keys()], counts: [...sums.values()] };
}

export function storeLoad(
  metrics: Metrics,
  reading: Pick<GetLoadResponse, 'storeId' | 'startUnixMs' | 'monotonicMs'>,
): GetLoadResponse {
  const sum = (name: string, isWanted: (labels: Labels) => boolean = () => true): number =>
    metrics.valuesOf(name).reduce((total, [labels, value]) => total + (isWanted(labels) ? value : 0), 0);
  return {
    ...reading,
    requests: merged(
      metrics.durationsOf('braid_grpc_msg_duration_seconds').filter(([labels]) => isReadOrWrite(labels)),
    ),
    errors: sum('braid_grpc_msg_fail_total', isReadOrWrite),
    commits: sum('braid_txn_commits_total'),
    conflicts: sum('braid_txn_conflicts_total'),
    cpuSeconds: sum('braid_process_cpu_seconds_total'),
    memoryBytes: sum('braid_process_memory_bytes', ({ type }) => type === 'rss'),
    eventLoopDelays: merged(metrics.durationsOf('braid_process_event_loop_delay_seconds')),
    diskUsedBytes: sum('braid_engine_size_bytes'),
    diskAvailableBytes: sum('braid_disk_available_bytes'),
    diskWrittenBytes: sum('braid_engine_written_bytes_total'),
  };
}
