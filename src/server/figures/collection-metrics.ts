/** Metrics of locks and of the garbage collection of transactions, from the leader of PD. */
import { elapsedMs } from '../../meta/timeline.ts';
import { blockersOf, type CollectionStatus, oldestLockMs } from '../../pd/gc/status.ts';
import { by, type Metrics, only, type Samples } from '../metrics.ts';
import type { Leading } from './cluster-metrics.ts';

export function addCollectionMetrics(metrics: Metrics, leading: Leading): void {
  const statuses = metrics.shared(() => {
    const node = leading()?.node;
    return node === undefined ? [] : [node.walks.status()];
  });
  const gauge = (name: string, help: string, read: (status: CollectionStatus) => Samples): void =>
    metrics.gauge(name, help, () => statuses().flatMap(read));
  gauge('braid_txn_versioned_regions', 'Regions that keep old values for transactions.', ({ versionedRegions }) =>
    only(versionedRegions),
  );
  gauge('braid_txn_oldest_lock_seconds', 'Age of the oldest lock at the last garbage collection.', (status) =>
    only(oldestLockMs(status) / 1000),
  );
  gauge('braid_txn_safe_point_age_seconds', 'Age of the safe point; 0 while no region is versioned.', (status) =>
    only(
      status.versionedRegions === 0 || status.safePoint === 0n
        ? 0
        : elapsedMs(status.jumps, status.safePoint, status.nowTs) / 1000,
    ),
  );
  gauge('braid_txn_safe_point_stuck', '1 while the garbage collection is held back for too long.', (status) => {
    const stuck = blockersOf(status).map(({ cause, isStuck }) => [cause, Number(isStuck)] as const);
    return by('cause', { service: 0, region: 0, ...Object.fromEntries(stuck) });
  });
  metrics.gauge('braid_txn_lock_waits', 'Pessimistic locks that wait for another transaction.', () => {
    const graph = leading()?.node.waitGraph;
    return graph === undefined ? [] : only(graph.waits.length);
  });
  metrics.totals('braid_txn_deadlocks_total', 'Deadlocks that this leader has found.', () => {
    const graph = leading()?.node.waitGraph;
    return graph === undefined ? [] : only(graph.deadlocks);
  });
}
