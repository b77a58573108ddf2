/** Every alert as it is shipped, on made-up series in `promtool`: silent for a sound cluster, firing for its fault. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ALERTS, observabilityPath } from '../support/observability.ts';
import { TemporaryDirectory } from './cluster.ts';

/** Values are a number that stays, or `first+step` for each minute. */
const CASES: Readonly<Record<string, readonly [series: string, sound: string, faulty: string]>> = {
  ProcessDown: ['up{job="braid-store"}', '1', '0'],
  ProcessRestarting: ['braid_process_start_time_seconds', '1', '1+60'],
  EventLoopStalled: ['braid_process_event_loop_delay_seconds_sum', '0+1', '0+30'],
  HeapAlmostFull: ['braid_process_memory_bytes{type="heap"}', '50', '90'],
  CertificateExpiring: ['braid_tls_expiry_time_seconds', '9000000', '90000'],
  StorageError: ['braid_storage_error_seconds', '0', '1+60'],
  DiskAlmostFull: ['braid_disk_available_bytes', '50', '10'],
  DiskStalled: ['braid_engine_sync_pending_seconds', '0.1', '0+60'],
  DiskSlow: ['braid_engine_sync_duration_seconds_bucket{le="0.1"}', '0+100', '0+50'],
  NoPlacementLeader: ['braid_pd_leader', '1', '0'],
  StoreStalled: ['braid_pd_store_paused{store="1"}', '1', '0'],
  StoreImpaired: ['braid_pd_store_impaired{store="1"}', '0', '1'],
  MajorityLost: ['braid_pd_unhealthy_regions{reason="majority_lost"}', '0', '1'],
  MajorityAtRisk: ['braid_pd_unhealthy_regions{reason="majority_at_risk"}', '0', '1'],
  RegionWithoutLeader: ['braid_raftstore_leaderless_replicas', '0', '1'],
  ApplyBehind: ['braid_raftstore_queue_depth{queue="apply"}', '100', '20000'],
  MergeStuck: ['braid_raftstore_merge_frozen_seconds', '15', '0+60'],
  ReplicaDiffers: ['braid_raftstore_fenced_replicas', '0', '1'],
  ClockDiffers: ['braid_pd_clock_offset_seconds', '0.1', '-5'],
  ProblemPersists: ['braid_pd_problem', '0', '1'],
  PauseOverdue: ['braid_maintenance_overdue_regions', '0', '1'],
  DrainWithoutProgress: ['braid_maintenance_drain_keys', '100-1', '100'],
  OldLock: ['braid_txn_oldest_lock_seconds', '3', '200'],
  SafePointStuck: ['braid_txn_safe_point_stuck{cause="service"}', '0', '1'],
  GroupBehind: ['braid_group_problem{code="GroupLagging"}', '0', '1'],
  GroupStalled: ['braid_group_problem{code="GroupStalled"}', '0', '1'],
  GroupDegraded: ['braid_group_problem{code="GroupDegraded"}', '0', '1'],
  GroupHistoryExpiring: ['braid_group_problem{code="GroupHistoryExpiring"}', '0', '1'],
  GroupHistoryCut: ['braid_group_problem{code="GroupHistoryCut"}', '0', '1'],
  StreamPositionExpiring: ['braid_stream_pinned_seconds', '10', '90'],
  HistoryCut: ['braid_changes_history_cut', '0', '1'],
  ArchiveStale: ['braid_archive_point_age_seconds', '70', '301'],
  ArchiveCorrupt: ['braid_archive_corrupt', '0', '1'],
  ArchiveHole: ['braid_archive_holes{state="open"}', '0', '1'],
};

const SOUND: Readonly<Record<string, string>> = {
  ...Object.fromEntries(Object.values(CASES).map(([series, sound]) => [series, sound])),
  braid_store_info: '1',
  braid_process_heap_limit_bytes: '100',
  braid_disk_capacity_bytes: '100',
  braid_stream_retention_max_seconds: '100',
  'braid_pd_store_silent{store="1"}': '1',
  'braid_engine_sync_duration_seconds_bucket{le="1"}': '0+100',
  'braid_engine_sync_duration_seconds_bucket{le="+Inf"}': '0+100',
};

test('every alert has a case', () => {
  expect(Object.keys(CASES).map((name) => `Braid${name}`)).toEqual(ALERTS.map(({ alert }) => alert));
});

// Needs promtool; the test of metrics gives the notice.
test.runIf(spawnSync('promtool', ['--version']).status === 0)('each fault raises its alert and no other', () => {
  const tests = Object.entries(CASES).map(([name, [changed, , faulty]]) => ({
    name,
    interval: '1m',
    input_series: Object.entries({ ...SOUND, [changed]: faulty }).map(([series, value]) => ({
      series,
      values: `${value}${/.[+-]/.test(value) ? '' : '+0'}x35`,
    })),
    promql_expr_test: [
      {
        expr: 'count by (alertname, alertstate) (ALERTS)',
        eval_time: '35m',
        exp_samples: [{ labels: `{alertname="Braid${name}",alertstate="firing"}`, value: 1 }],
      },
    ],
  }));
  using directory = new TemporaryDirectory();
  const file = directory.join('cases.json');
  writeFileSync(file, JSON.stringify({ rule_files: [observabilityPath('alerts.yml')], tests }));
  const { status, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  expect([status, stderr]).toEqual([0, '']);
});
