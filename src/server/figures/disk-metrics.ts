/** Metrics of the database of a store or placement member, and of the space it has. */
import type { Engine } from '../../env/engine.ts';
import { type Metrics, only } from '../metrics.ts';

export interface Space {
  readonly capacityBytes: number;
  readonly availableBytes: number;
}

/** @param space as measured last: a page never waits for a disk */
export function addDiskMetrics(metrics: Metrics, engine: () => Engine, space: () => Space | undefined): void {
  metrics.durations('braid_engine_sync_duration_seconds', 'Time to write and sync one batch.', () =>
    only(engine().writes?.syncs),
  );
  metrics.gauge('braid_engine_sync_pending_seconds', 'Age of the batch that is being synced; 0 if there is none.', () =>
    only((engine().writes?.pendingMs ?? 0) / 1000),
  );
  metrics.gauge('braid_engine_waiting_writes', 'Writes that are not durable yet.', () =>
    only(engine().writes?.waiting),
  );
  metrics.totals('braid_engine_written_bytes_total', 'Bytes of keys and values written to the database.', () =>
    only(engine().bytesWritten),
  );
  const measured = metrics.shared(space);
  metrics.gauge('braid_disk_capacity_bytes', 'Disk capacity that the process may use.', () =>
    only(measured()?.capacityBytes),
  );
  metrics.gauge('braid_disk_available_bytes', 'Available disk space.', () => only(measured()?.availableBytes));
}
