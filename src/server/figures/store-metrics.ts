/** Metrics of a store, read from its parts when somebody asks. */
import type { StoreHeartbeat } from '../../meta/heartbeat.ts';
import { censusOf } from '../../store/census.ts';
import { by, only } from '../metrics.ts';
import type { StatusSource } from '../store-status.ts';
import type { StorePart } from '../store-part.ts';
import { addDiskMetrics } from './disk-metrics.ts';

export interface StoreMetricsSource extends StatusSource {
  readonly part: () => StorePart;
  readonly lastReport: () => StoreHeartbeat | undefined;
}

export function addStoreMetrics(source: StoreMetricsSource): void {
  const { metrics, clock, part, fault, tikv, self, lastReport } = source;
  metrics.gauge('braid_store_info', 'Always 1; the labels identify the store.', () => [
    [{ store: String(self.id), address: self.address }, 1],
  ]);
  metrics.gauge(
    'braid_storage_error_seconds',
    'How long the store has been unable to use its disk; 0 if it can.',
    () => {
      const sinceMs = fault()?.sinceMs;
      return only(sinceMs === undefined ? 0 : (clock.monoMs() - sinceMs) / 1000);
    },
  );
  metrics.gauge('braid_engine_size_bytes', 'Estimated size of the database.', () => only(lastReport()?.usedBytes));
  metrics.gauge('braid_grpc_batch_streams', 'Open batch streams of clients.', () => only(tikv.streamCount));
  metrics.gauge('braid_grpc_data_scans', 'Open scan streams to clients.', () => only(part().streams.scanCount));
  metrics.gauge('braid_changes_history_cut', '1 while change history is deleted early for lack of space.', () =>
    only(Number((lastReport()?.historyCutMs ?? 0) > 0)),
  );
  addDiskMetrics(metrics, () => part().engine, lastReport);
  addReplicaMetrics(source);
  addWorkMetrics(source);
}

function addReplicaMetrics({ metrics, clock, part, fault }: StoreMetricsSource): void {
  // What replicas were doing when the disk failed says nothing about now.
  const census = metrics.shared(() => (fault() === undefined ? censusOf(part().store.mailboxes) : undefined));
  metrics.gauge('braid_raftstore_regions', 'Replicas and leaders on this store.', () =>
    by('type', { region: part().store.regionCount(), leader: part().store.leaderCount() }),
  );
  metrics.gauge('braid_raftstore_leaderless_replicas', 'Replicas on this store that have no known leader.', () =>
    only(census()?.leaderless),
  );
  metrics.gauge(
    'braid_raftstore_fenced_replicas',
    'Replicas on this store that differ from the others and do not serve requests.',
    () => only(part().store.damagedPeers().length),
  );
  metrics.gauge('braid_raftstore_sleeping_replicas', 'Hibernated replicas, which exchange no heartbeats.', () =>
    only(census()?.asleep),
  );
  metrics.gauge('braid_raftstore_queue_depth', 'Queued work, summed over all replicas.', () =>
    by('queue', census()?.queues ?? {}),
  );
  metrics.gauge('braid_raftstore_snapshots', 'Snapshots in progress.', () => {
    const { receiving, installing } = part().store.load();
    return by('state', { sending: part().transport.sendingSnapshots, receiving, installing });
  });
  let seenAtMs = new Map<string, number>();
  metrics.gauge('braid_raftstore_merge_frozen_seconds', 'How long the current merge has blocked a replica.', () => {
    const nowMs = clock.monoMs();
    seenAtMs = new Map(census()?.merges.map((merge) => [merge, seenAtMs.get(merge) ?? nowMs]));
    return only((nowMs - Math.min(nowMs, ...seenAtMs.values())) / 1000);
  });
}

function addWorkMetrics({ metrics, part }: StoreMetricsSource): void {
  const counters = () => part().store.counters;
  metrics.durations('braid_raftstore_stage_duration_seconds', 'Latency of each processing stage in a store.', () =>
    by('stage', counters().stages),
  );
  metrics.totals('braid_raftstore_merges_total', 'Merges that ended on this store, by the path that it took.', () =>
    by('path', counters().merges),
  );
  metrics.totals('braid_raftstore_merge_catch_up_entries_total', 'Entries that sources applied for CatchUpLogs.', () =>
    only(counters().mergeCatchUpEntries),
  );
  // These only grow, but were released as gauges and without the ending that a counter must have.
  metrics.gauge('braid_raftstore_raft_messages', 'Messages sent to other stores.', () => {
    const { sentMessages, droppedMessages, sentFrames } = part().transport.stats();
    return by('type', { sent: sentMessages, dropped: droppedMessages, frames: sentFrames });
  });
  metrics.gauge('braid_raftstore_splits', 'Splits proposed by leaders on this store, by cause.', () =>
    by('cause', counters().splits),
  );
  metrics.gauge('braid_raftstore_consistency_checks', 'Consistency checks started by leaders on this store.', () =>
    by('result', counters().checks),
  );
  metrics.gauge('braid_raftstore_redirects', 'Client requests that used an outdated route.', () =>
    by('what', counters().redirects),
  );
}
