/** Figures of the regions under maintenance. Each is counted where it is led, so sums over the stores are the cluster's. */
import { MAINTENANCE_MODES, maintenanceOf } from '../../meta/maintenance.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';
import type { RaftStore } from '../../store/raft-store.ts';
import { by, type Metrics } from '../metrics.ts';

const byBoth = (outer: string, inner: string, counts: Readonly<Record<string, Readonly<Record<string, number>>>>) =>
  by(outer, counts).flatMap(([labels, each]) =>
    by(inner, each).map(([more, count]) => [{ ...labels, ...more }, count] as const),
  );

export function addMaintenanceMetrics(
  metrics: Metrics,
  store: () => RaftStore,
  storage: { readonly failures: number; readonly attempts: number },
): void {
  const counters = () => store().counters.maintenance;
  metrics.totals(
    'braid_maintenance_transitions_total',
    'Maintenance state changes of regions whose leader is on this store.',
    () => byBoth('from', 'to', counters().transitions),
  );
  metrics.totals(
    'braid_maintenance_refused_total',
    'Requests refused because of the maintenance state of their region.',
    () => byBoth('op', 'error', counters().refused),
  );
  metrics.totals(
    'braid_maintenance_reloads_total',
    'Reloads of regions whose leader is on this store, by result.',
    () => by('result', counters().reloads),
  );
  metrics.totals('braid_storage_errors_total', 'Disk failures that the process survived.', () => [
    [{}, storage.failures],
  ]);
  metrics.totals('braid_storage_recovery_attempts_total', 'Attempts to open the database after a failure.', () => [
    [{}, storage.attempts],
  ]);
  metrics.gauge('braid_maintenance_waiters', 'Requests waiting in paused regions.', () => {
    const resting = [...store().inspect().replicas.values()].filter(({ fsm }) => refusedRead(fsm.replica.region));
    return [[{}, resting.reduce((sum, { fsm }) => sum + fsm.replica.held.count, 0)]];
  });
  const led = () =>
    store()
      .status()
      .filter(({ role }) => role === 'leader')
      .map(({ region, approximateKeys }) => ({ ...maintenanceOf(region), keys: approximateKeys }));
  metrics.gauge('braid_maintenance_regions', 'Regions whose leader is on this store, by maintenance state.', () => {
    const all = led();
    return MAINTENANCE_MODES.map((state) => [{ state }, all.filter(({ mode }) => mode === state).length] as const);
  });
  metrics.gauge(
    'braid_maintenance_overdue_regions',
    'Regions whose leader is on this store and whose pause is overdue.',
    () => {
      const nowMs = store().cluster.nowMs() ?? 0;
      return [[{}, led().filter(({ resumeAtMs }) => resumeAtMs !== 0 && resumeAtMs < nowMs).length]];
    },
  );
  metrics.gauge(
    'braid_maintenance_drain_keys',
    'Keys left in draining regions whose leader is on this store, as last counted.',
    () => [[{}, led().reduce((sum, { isDraining, keys }) => sum + (isDraining ? keys : 0), 0)]],
  );
}
