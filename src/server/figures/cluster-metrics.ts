/** Metrics of the cluster as a whole. Only the leader of the placement service has values for them, so sums are right. */
import { type LatencyHistogram, oneEach } from '../../base/histogram.ts';
import type { Cluster } from '../../pd/cluster/cluster.ts';
import { votersOf } from '../../pd/cluster/region-info.ts';
import { regionTotals } from '../../pd/cluster/statistics.ts';
import { IMPAIRED_CODES } from '../../pd/cluster/store-health.ts';
import { isPaused, type StoreInfo } from '../../pd/cluster/store-info.ts';
import { phaseProgress } from '../../pd/schedule/operator/progress.ts';
import { MERGE_PHASES, OPERATOR_TYPES, typeOf } from '../../pd/schedule/operator/tally.ts';
import { by, type Metrics, only, type Samples } from '../metrics.ts';
import { problemsOf } from '../pd/checks/checks.ts';
import { storesSummary } from '../pd/admin-wire.ts';
import type { ServiceContext } from '../pd/context.ts';

/** Undefined on a member that does not lead. */
export type Leading = () => ServiceContext | undefined;

const whileLeading =
  <T>(leading: Leading, read: (context: ServiceContext) => Samples<T>) =>
  (): Samples<T> => {
    const context = leading();
    return context === undefined ? [] : read(context);
  };

function countOf(known: readonly string[], found: readonly string[]): Record<string, number> {
  const counts = oneEach(known, () => 0);
  for (const name of found) {
    counts[name] = (counts[name] ?? 0) + 1;
  }
  return counts;
}

/** By the stores that answer: a region without a majority has no leader who could report that. */
function majorities(cluster: Cluster, nowMs: number): Record<'majority_lost' | 'majority_at_risk', number> {
  const answering = new Set(
    cluster
      .stores()
      .filter(({ record }) => cluster.liveness(record.store.id, nowMs) === 'up')
      .map(({ record }) => record.store.id),
  );
  const counts = { majority_lost: 0, majority_at_risk: 0 };
  for (const { region } of cluster.tree.values()) {
    const voters = votersOf(region);
    const there = voters.filter(({ storeId }) => answering.has(storeId)).length;
    const majority = Math.floor(voters.length / 2) + 1;
    counts.majority_lost += Number(there < majority);
    counts.majority_at_risk += Number(there === majority && there < voters.length);
  }
  return counts;
}

export function addClusterMetrics(metrics: Metrics, leading: Leading): void {
  const gauge = (name: string, help: string, read: (context: ServiceContext) => Samples): void =>
    metrics.gauge(name, help, whileLeading(leading, read));
  const ofStores = (name: string, help: string, is: (info: StoreInfo, context: ServiceContext) => boolean): void =>
    gauge(name, help, (context) =>
      context.node.placement.cluster.stores().flatMap((info): Samples => {
        const { id, address, state } = info.record.store;
        return state === 'tombstone' ? [] : [[{ store: String(id), address }, Number(is(info, context))]];
      }),
    );
  const totals = metrics.shared(() => {
    const context = leading();
    return context && regionTotals(context.node.placement.cluster, context.clock.monoMs());
  });
  gauge('braid_pd_problem', '1 for each kind of problem that "braid ctl status" reports.', (context) =>
    by(
      'code',
      oneEach(
        problemsOf(context).map(({ code }) => code),
        () => 1,
      ),
    ),
  );
  gauge('braid_pd_stores', 'Number of stores by state.', ({ node, clock }) => {
    const { up, disconnected, down, removing, removed } = storesSummary(node.placement, clock.monoMs());
    return by('state', { up, disconnected, down, removing, removed });
  });
  ofStores(
    'braid_pd_store_silent',
    '1 for a store whose heartbeats are overdue.',
    ({ seenAtMs }, { node, clock }) => clock.monoMs() - seenAtMs >= node.placement.cluster.config.storeDisconnectedMs,
  );
  ofStores(
    'braid_pd_store_impaired',
    '1 for a running store that is slow, flapping or unreachable.',
    (info, { node }) => IMPAIRED_CODES.has(node.placement.cluster.health.get(info.record.store.id)?.code),
  );
  ofStores('braid_pd_store_paused', '1 for a store that is paused for maintenance.', isPaused);
  gauge('braid_pd_regions', 'Number of regions in the cluster.', () => only(totals()?.total));
  gauge('braid_pd_data_bytes', 'Estimated size of all regions, each counted once.', () => only(totals()?.sizeBytes));
  gauge('braid_pd_keys', 'Estimated number of keys.', () => only(totals()?.keys));
  gauge(
    'braid_pd_unhealthy_regions',
    'Number of unhealthy regions by problem; a region can have several problems.',
    ({ node, clock }) => {
      const all = totals();
      return all === undefined
        ? []
        : by('reason', {
            without_leader: all.withoutLeader,
            down_peer: all.withDownPeers,
            pending_peer: all.withPendingPeers,
            under_replicated: all.underReplicated,
            over_replicated: all.overReplicated,
            ...majorities(node.placement.cluster, clock.monoMs()),
          });
    },
  );
  gauge('braid_pd_clock_offset_seconds', 'Clock of a process minus cluster time.', ({ node }) =>
    node.processes
      .status()
      .processes.flatMap(
        ({ name, differenceMs }): Samples =>
          differenceMs === undefined ? [] : [[{ process: name }, differenceMs / 1000]],
      ),
  );
  addOperatorMetrics(metrics, leading);
}

function addOperatorMetrics(metrics: Metrics, leading: Leading): void {
  const of = <T>(read: (placement: ServiceContext['node']['placement']) => Samples<T>) =>
    whileLeading(leading, ({ node }) => read(node.placement));
  const outcomes = (label: string, counts: Record<string, Record<string, number>>): Samples =>
    by(label, counts).flatMap(([labels, byOutcome]) => by('outcome', byOutcome, labels));
  metrics.gauge(
    'braid_pd_running_operators',
    'Number of running operators.',
    of(({ controller }) =>
      by(
        'type',
        countOf(
          OPERATOR_TYPES,
          controller
            .running()
            .filter((one) => !one.isMergeTarget)
            .map(typeOf),
        ),
      ),
    ),
  );
  metrics.totals(
    'braid_pd_operators_total',
    'Number of finished operators.',
    of(({ tally }) => outcomes('type', tally.ended)),
  );
  metrics.durations(
    'braid_pd_operator_duration_seconds',
    'Duration of successful operators.',
    of(({ tally }) => by<LatencyHistogram>('type', tally.durations)),
  );
  metrics.gauge(
    'braid_pd_running_merges',
    'Number of merges in progress.',
    of(({ controller, cluster }) => {
      const phases = controller
        .running()
        .flatMap((one) => (one.isMergeSource ? phaseProgress(one, cluster.config) : []));
      return by(
        'phase',
        countOf(
          MERGE_PHASES,
          phases.filter(({ state }) => state === 'running').map(({ name }) => name),
        ),
      );
    }),
  );
  metrics.totals(
    'braid_pd_merge_phases_total',
    'Number of finished merge phases.',
    of(({ tally }) => outcomes('phase', tally.mergePhases)),
  );
  metrics.durations(
    'braid_pd_merge_phase_duration_seconds',
    'Duration of finished merge phases.',
    of(({ tally }) => by('phase', tally.mergeDurations)),
  );
}
