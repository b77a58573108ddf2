/** Source of observability/grafana.json, which `node scripts/grafana.ts` writes. */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Lines are named after the labels in the first `by (…)` of the query, else after their process. */
type Panel = readonly [title: string, unit: string, query: string];

const rate = (metric: string): string => `rate(${metric}[$__rate_interval])`;
const sum = (labels: string, query: string): string => `sum by (${labels}) (${query})`;
/** For what the placement leader tells: around an election two members may. */
const max = (labels: string, query: string): string => `max by (${labels}) (${query})`;
const perMinute = (labels: string, metric: string): string => `60 * ${sum(labels, rate(metric))}`;
const quantile = (share: number, labels: string, buckets: string): string =>
  `histogram_quantile(${share}, ${sum(`le, ${labels}`, rate(buckets))})`;
/** Without those that wait for news on purpose. */
const REQUESTS = 'braid_grpc_msg_duration_seconds_bucket{type!~"changes_read|lock_wait|leader_wait"}';

const PROBLEMS: Panel = ['Kinds of problems', 'short', 'count(braid_pd_problem) or 0 * max(braid_pd_regions)'];
const HEADLINES: readonly Panel[] = [
  PROBLEMS,
  ['Stores up', 'short', 'max(braid_pd_stores{state="up"})'],
  ['Regions', 'short', 'max(braid_pd_regions)'],
  ['Keys', 'short', 'max(braid_pd_keys)'],
  ['Data', 'bytes', 'max(braid_pd_data_bytes)'],
  ['Requests', 'reqps', `sum(${rate('braid_grpc_msg_duration_seconds_count')})`],
];

const ROWS: Readonly<Record<string, readonly Panel[]>> = {
  Health: [
    ['Problems', 'short', max('code', 'braid_pd_problem')],
    ['Stores', 'short', max('state', 'braid_pd_stores')],
    ['Unhealthy regions', 'short', max('reason', 'braid_pd_unhealthy_regions')],
  ],
  Requests: [
    ['Requests by call', 'reqps', sum('type', rate('braid_grpc_msg_duration_seconds_count'))],
    ['Median latency by call', 's', quantile(0.5, 'type', REQUESTS)],
    ['p99 latency by call', 's', quantile(0.99, 'type', REQUESTS)],
    ['Region errors', 'reqps', sum('instance', rate('braid_grpc_msg_fail_total'))],
    ['p99 latency by store', 's', quantile(0.99, 'instance', REQUESTS)],
    ['p99 latency by stage', 's', quantile(0.99, 'stage', 'braid_raftstore_stage_duration_seconds_bucket')],
  ],
  Stores: [
    ['Leaders', 'short', 'braid_raftstore_regions{type="leader"}'],
    ['Replicas', 'short', 'braid_raftstore_regions{type="region"}'],
    ['Longest queues', 'short', max('queue', 'braid_raftstore_queue_depth')],
    ['Raft traffic', 'ops', sum('type', rate('braid_raftstore_raft_messages'))],
    ['Snapshots', 'short', sum('state', 'braid_raftstore_snapshots')],
    ['Splits per minute', 'short', perMinute('cause', 'braid_raftstore_splits')],
  ],
  Disks: [
    ['p99 sync time', 's', quantile(0.99, 'instance', 'braid_engine_sync_duration_seconds_bucket')],
    ['Written', 'Bps', rate('braid_engine_written_bytes_total')],
    ['Free disk space', 'percentunit', 'braid_disk_available_bytes / braid_disk_capacity_bytes'],
  ],
  Merges: [
    ['Running merges', 'short', max('phase', 'braid_pd_running_merges')],
    ['Phases finished per minute', 'short', perMinute('phase, outcome', 'braid_pd_merge_phases_total')],
    ['p90 time by phase', 's', quantile(0.9, 'phase', 'braid_pd_merge_phase_duration_seconds_bucket')],
  ],
  Placement: [
    ['Running operators', 'short', max('type', 'braid_pd_running_operators')],
    ['Operators finished per minute', 'short', perMinute('outcome', 'braid_pd_operators_total')],
    ['p90 time of operators', 's', quantile(0.9, 'type', 'braid_pd_operator_duration_seconds_bucket')],
    ['PD leader', 'short', 'braid_pd_leader'],
    ['p99 latency of routing', 's', quantile(0.99, 'method', 'braid_pd_call_duration_seconds_bucket{method=~"PD/.*"}')],
    ['Clock offset from cluster time', 's', max('process', 'braid_pd_clock_offset_seconds')],
  ],
  'Streams and task groups': [
    ['Lag', 's', max('group', 'braid_group_lag_seconds')],
    ['Problems', 'short', max('group, code', 'braid_group_problem')],
    ['Partitions', 'short', max('group, state', 'braid_group_partitions')],
    [
      'Retention used',
      'percentunit',
      max('stream', 'braid_stream_pinned_seconds / braid_stream_retention_max_seconds'),
    ],
  ],
  Archives: [
    ['Age of the newest restore point', 's', max('stream', 'braid_archive_point_age_seconds')],
    ['Holes', 'short', max('stream, state', 'braid_archive_holes')],
  ],
  Processes: [
    ['Event loop busy', 'percentunit', rate('braid_process_event_loop_busy_seconds_total')],
    ['p99 event-loop delay', 's', quantile(0.99, 'instance', 'braid_process_event_loop_delay_seconds_bucket')],
    ['Time in garbage collection', 'percentunit', sum('instance', rate('braid_process_gc_duration_seconds_sum'))],
    ['Cores used', 'short', sum('instance', rate('braid_process_cpu_seconds_total'))],
    ['Resident memory', 'bytes', 'braid_process_memory_bytes{type="rss"}'],
    ['Uptime', 's', 'time() - braid_process_start_time_seconds'],
  ],
};

const datasource = { type: 'prometheus', uid: '$datasource' };

function panel([title, unit, query]: Panel, defaults: object): object {
  const expr = query.replaceAll(
    /(braid_\w+)(\{)?/g,
    (_, name: string, brace?: string) => `${name}{cluster=~"$cluster"${brace === undefined ? '}' : ','}`,
  );
  const legendFormat = (/by \((?:le, )?(.*?)\)/.exec(query)?.[1] ?? 'instance').replaceAll(/(\w+),?/g, '{{$1}}');
  return {
    title,
    datasource,
    targets: [{ refId: 'A', expr, legendFormat }],
    fieldConfig: { defaults: { unit, ...defaults }, overrides: [] },
  };
}

/** Grafana's grid has 24 columns. */
function panels(): object[] {
  const all: object[] = HEADLINES.map((one, i) => {
    const steps =
      one === PROBLEMS
        ? [
            { color: 'green', value: null },
            { color: 'red', value: 1 },
          ]
        : [{ color: 'text', value: null }];
    return {
      type: 'stat',
      ...panel(one, { thresholds: { mode: 'absolute', steps } }),
      gridPos: { x: 4 * i, y: 0, w: 4, h: 4 },
    };
  });
  let y = 4;
  for (const [title, row] of Object.entries(ROWS)) {
    all.push({ type: 'row', title, collapsed: false, panels: [], gridPos: { x: 0, y, w: 24, h: 1 } });
    for (const [i, one] of row.entries()) {
      const gridPos = { x: 8 * (i % 3), y: y + 1 + 8 * Math.floor(i / 3), w: 8, h: 8 };
      all.push({ type: 'timeseries', ...panel(one, { custom: { axisSoftMin: 0 } }), gridPos });
    }
    y += 1 + 8 * Math.ceil(row.length / 3);
  }
  return all.map((one, i) => Object.assign(one, { id: i + 1 }));
}

const settings = {
  uid: 'braid',
  title: 'braid',
  schemaVersion: 39,
  graphTooltip: 1,
  refresh: '30s',
  time: { from: 'now-1h', to: 'now' },
  templating: {
    list: [
      { name: 'datasource', type: 'datasource', query: 'prometheus' },
      // "All" also finds targets that have no such label.
      {
        name: 'cluster',
        type: 'query',
        datasource,
        query: 'label_values(braid_build_info, cluster)',
        refresh: 2,
        includeAll: true,
        allValue: '.*',
      },
    ],
  },
};

/** A panel a line. */
export const DASHBOARD_TEXT: string = `${JSON.stringify(settings).slice(0, -1)},"panels":[\n${panels()
  .map((one) => JSON.stringify(one))
  .join(',\n')}\n]}\n`;

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  writeFileSync(new URL('../observability/grafana.json', import.meta.url), DASHBOARD_TEXT);
}
