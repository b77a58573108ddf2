/** Metrics and probes of one member of the placement service, whether it leads or not. */
import { LatencyHistogram } from '../../base/histogram.ts';
import type { Clock } from '../../env/clock.ts';
import type { Engine } from '../../env/engine.ts';
import type { ServiceTable, UnaryHandler } from '../../env/net.ts';
import type { PdMember } from '../../pd/pd-member.ts';
import { fileSystemSpace } from '../data-dir.ts';
import { by, type Metrics, only, used } from '../metrics.ts';
import { jsonPage, type StatusRoutes } from '../status-server.ts';
import { addClusterMetrics, type Leading } from './cluster-metrics.ts';
import { addDiskMetrics, type Space } from './disk-metrics.ts';
import { addCollectionMetrics } from './collection-metrics.ts';
import { addStreamMetrics } from './stream-metrics.ts';

export interface MemberSource {
  readonly clock: Clock;
  readonly engine: Engine;
  readonly dataDir: string;
  /** Undefined while it starts or stops. */
  readonly member: () => PdMember | undefined;
  readonly leading: Leading;
}

/** Answers with what the question before found. A disk that hangs holds up one thread, however often it is asked. */
function lastSpaceOf(path: string): () => Space | undefined {
  let space: Space | undefined;
  let asking: Promise<void> | undefined;
  const ask = async (): Promise<void> => {
    space = await fileSystemSpace(path).catch(() => undefined);
    asking = undefined;
  };
  return () => {
    asking ??= ask();
    return space;
  };
}

/** Adds the metrics, and gives the pages for monitors. */
export function monitorMember(metrics: Metrics, source: MemberSource): StatusRoutes {
  const { engine, dataDir, member } = source;
  const leading = metrics.shared(source.leading);
  metrics.gauge('braid_pd_leader', '1 on the PD leader, otherwise 0.', () => only(Number(leading() !== undefined)));
  metrics.gauge('braid_pd_term', 'Raft term of PD.', () => only(member()?.group.status().term));
  metrics.gauge('braid_pd_applied_index', 'Index of the last log entry that this member has applied.', () =>
    only(member()?.group.status().appliedIndex),
  );
  addDiskMetrics(metrics, () => engine, lastSpaceOf(dataDir));
  addClusterMetrics(metrics, leading);
  addStreamMetrics(metrics, leading);
  addCollectionMetrics(metrics, leading);
  return {
    '/metrics': () => metrics.page(source.clock.monoMs()),
    '/livez': () => jsonPage({ live: true }),
    '/readyz': () =>
      member()?.leader === undefined
        ? jsonPage({ ready: false, reason: member() === undefined ? 'starting or stopping' : 'no leader' }, 503)
        : jsonPage({ ready: true }),
  };
}

/** The same services, with their unary calls timed. */
export function timedCalls(metrics: Metrics, clock: Clock, table: ServiceTable): ServiceTable {
  const durations: Record<string, LatencyHistogram> = {};
  const failures: Record<string, number> = {};
  metrics.durations('braid_pd_call_duration_seconds', 'Latency of calls, from arrival to response.', () =>
    used(by('method', durations)),
  );
  metrics.totals('braid_pd_call_failures_total', 'Calls that ended with a status other than OK.', () =>
    by('method', failures),
  );
  const timed = (method: string, handler: UnaryHandler): UnaryHandler => {
    const histogram = new LatencyHistogram();
    durations[method] = histogram;
    return (request, call) => {
      const startMs = clock.monoMs();
      const ended = (failed: number) => (): void => {
        histogram.observe(clock.monoMs() - startMs);
        failures[method] = (failures[method] ?? 0) + failed;
      };
      const reply = handler(request, call);
      reply.then(ended(0), ended(1));
      return reply;
    };
  };
  const unary = [...table.unary].map(([path, handler]) => [path, timed(path.replace(/.*\./, ''), handler)] as const);
  return { ...table, unary: new Map(unary) };
}
