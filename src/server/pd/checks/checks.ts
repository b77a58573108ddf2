/**
 * PD makes every finding about the cluster. The commands, the dashboard and the metrics only filter and print them.
 *
 *   reports of stores and regions ──► problemsOf ──► `ctl status`, braid_pd_problem
 *                                         │
 *   settings, asked of each process ──► runCheck ──► `ctl check health | regions | config | production`, the dashboard
 */
import { compareBytes } from '../../../base/bytes.ts';
import { regionId } from '../../../base/ids.ts';
import type { KeyRange } from '../../../base/key-range.ts';
import { formatBytes } from '../../../base/units.ts';
import { processSettingsFromWire } from '../../../client/admin/admin-wire.ts';
import { briefOf } from '../../../client/core/errors.ts';
import { RpcError, RpcStatus, type ServerCall } from '../../../env/net.ts';
import type { GetStatusRequest } from '../../../gen/braid/admin/v1/admin.ts';
import { certificateProblems } from '../../../meta/certificate-expiry.ts';
import { affinityWarnings } from '../../../pd/affinity/explain.ts';
import { findProblems, type Problem, type RegionCheck } from '../../../pd/cluster/statistics.ts';
import { isUp } from '../../../pd/cluster/store-info.ts';
import { configSpecShown } from '../../../pd/documents/config-document.ts';
import { documentProblems } from '../../../pd/documents/document-problems.ts';
import { collectionProblems } from '../../../pd/gc/status.ts';
import type { Placement } from '../../../pd/placement.ts';
import { withWaitReason } from '../../../pd/schedule/wait-reasons.ts';
import { processProblems } from '../../../pd/time/process-problems.ts';
import { processMethods } from '../../../rpc/services/process.ts';
import type { AccessReports } from '../access-reports.ts';
import { auditToWire } from '../admin-wire.ts';
import { callOnce, waitLimitMs } from '../call-once.ts';
import type { ServiceContext } from '../context.ts';
import { groupSummaries, lagTimeOf } from '../group-summary.ts';
import { memberProblems, memberToWire } from '../member-calls.ts';
import { type ConfigFinding, configFindings, type Told, unanswered } from './config.ts';
import { productionFindings } from './production.ts';

const ANSWER_MS_MAX = 3_000;
/** Fewer small regions cost nothing that is worth a suggestion. */
const SMALL_REGIONS_MIN = 20;

export type CheckFinding = Omit<Problem, 'code' | 'storeId'> & Pick<ConfigFinding, 'code'> & Partial<ConfigFinding>;

interface CheckResult {
  readonly problems: readonly CheckFinding[];
  readonly warnings?: readonly CheckFinding[];
  readonly suggestions?: string[];
  readonly examined?: number;
}

/** Everything that keeps the cluster from being healthy. */
export function problemsOf(context: ServiceContext, check?: RegionCheck): Problem[] {
  const { node } = context;
  const { placement } = node;
  const nowMs = context.clock.monoMs();
  const merges = placement.coordinator.mergeContext();
  return [
    ...findProblems(placement.cluster, nowMs, (id) => merges.splitAtMs(id), check).map((problem) =>
      withWaitReason(placement, problem, nowMs),
    ),
    ...placement.returning.problems(placement.cluster, nowMs),
    ...documentProblems(placement.resources.store),
    ...memberProblems(context.members()),
    ...node.distances.problems(context.members().members, nowMs),
    ...(node.isBootstrapped ? processProblems(node.processes.status()) : []),
    ...groupSummaries(node).flatMap(({ problems }) => problems),
    ...node.archives.problems(lagTimeOf(node)),
    ...collectionProblems(node.walks.status()),
  ];
}

/** Asks the processes whose settings a check needs. A check of health does not wait for those that PD already reports as absent. */
export function askProcesses(context: ServiceContext, call: ServerCall, check: string | undefined): Promise<Told[]> {
  if (check === undefined || check === 'regions') {
    return Promise.resolve([]);
  }
  const { env, placement } = context.node;
  const members = context.members().members.map(({ name, address, isAnswering }) => {
    return { subject: `member ${name}`, storeId: undefined, address, isAbsent: isAnswering === false };
  });
  const stores = placement.cluster.stores().flatMap(({ record: { store } }) => {
    const isAbsent = placement.cluster.liveness(store.id, env.clock.monoMs()) !== 'up';
    return store.state === 'tombstone'
      ? []
      : { subject: `store ${store.id}`, storeId: store.id, address: store.address, isAbsent };
  });
  const asked = [...members, ...stores].filter(({ isAbsent }) => check !== 'health' || !isAbsent);
  const timeoutMs = waitLimitMs(call, ANSWER_MS_MAX);
  return Promise.all(
    asked.map(({ subject, storeId, address }) =>
      callOnce(env.net, address, processMethods.getSettings, {}, timeoutMs).then(
        (reply) => ({ subject, storeId, settings: processSettingsFromWire(reply), failure: undefined }),
        (error: unknown) => ({ subject, storeId, settings: undefined, failure: briefOf(error) }),
      ),
    ),
  );
}

/** Without a check, it returns the summary that `ctl status` shows. */
export function runCheck(
  context: ServiceContext,
  access: AccessReports,
  { check, staleAfterMs = Infinity, certificateNoticeMs = 0 }: GetStatusRequest,
  told: readonly Told[],
): CheckResult {
  if (check === 'regions') {
    return checkRegions(context, staleAfterMs);
  }
  const { node, clock, scheme } = context;
  const { cluster, affinities, coordinator } = node.placement;
  const problems = problemsOf(context);
  const warnings = [...affinityWarnings(affinities, cluster), ...coordinator.overloadWarnings()];
  if (check === undefined) {
    return { problems, warnings };
  }
  const examined = told.length;
  const users = access.users();
  const facts = {
    told,
    problems,
    maxReplicas: cluster.config.maxReplicas,
    members: context.members().members.map((member) => memberToWire(member, scheme)),
    stores: cluster
      .stores()
      .filter(isUp)
      .map(({ record: { store } }) => ({
        id: store.id,
        labels: Object.fromEntries(store.labels.map(({ key, value }) => [key, value])),
      })),
  };
  switch (check) {
    case 'health': {
      const owners = [
        ...told.map(({ subject, settings }) => ({ subject, ...settings })),
        ...users.map(({ name, isAcceptedByName, certificateExpiryUnixMs }) => ({
          subject: `the user ${name}`,
          certificateExpiryUnixMs,
          hint: isAcceptedByName
            ? 'check that its issuer renews it, and that the application connects with the new one'
            : `issue a new one: braid ctl user rotate ${name}`,
        })),
      ];
      const expiring = certificateProblems(owners, clock.wallMs(), certificateNoticeMs);
      return {
        examined,
        problems: [...problems, ...expiring, ...told.flatMap(failpointProblems)],
        // Stores that stop together reach the limit for heartbeats at different times, but this names all of them immediately.
        warnings: [...warnings, ...unanswered(told)],
        suggestions: mergeSuggestions(node.placement),
      };
    }
    case 'config':
      return { examined, problems: configFindings({ ...facts, runTime: configSpecShown(node.log.state.settings) }) };
    case 'production': {
      const archives = node.archives.streams.map((stream) => node.archives.statusOf(stream, lagTimeOf(node)));
      const restores = node.audit.entries.filter(({ type }) => type === 'restore').map(auditToWire);
      const more = { hasTls: scheme === 'https', users, archives, restores, nowMs: clock.wallMs() };
      return { examined, problems: productionFindings({ ...facts, ...more }) };
    }
    default:
      throw new RpcError(RpcStatus.INVALID_ARGUMENT, `${JSON.stringify(check)} is not a known check`);
  }
}

/** Returns the findings that concern a region or a hole, in key order. */
function checkRegions(context: ServiceContext, staleAfterMs: number): CheckResult {
  const { cluster, resources, affinities } = context.node.placement;
  const problems = problemsOf(context, {
    staleAfterMs,
    staysWhole: (info) => resources.pinnedReason(info) !== undefined || affinities.protectedIn(info).length > 0,
  }).flatMap((problem): (Problem & { range: KeyRange })[] => {
    const range = problem.range ?? cluster.tree.get(regionId(problem.regionId ?? 0))?.region.range;
    return range === undefined ? [] : [{ ...problem, range }];
  });
  return { problems: problems.sort((a, b) => compareBytes(a.range.start, b.range.start)), examined: cluster.tree.size };
}

function failpointProblems({ subject, settings }: Told): CheckFinding[] {
  const message = `${subject} injects faults, because BRAID_FAILPOINTS is set`;
  return settings?.hasFailpoints ? [{ code: 'FailpointsSet', message, hint: 'restart it without that variable' }] : [];
}

/** Suggests automatic merging if it is off, does not resume automatically, and would find many small regions. */
export function mergeSuggestions({ cluster, switches, resources }: Placement): string[] {
  if (switches.isOn('merge-checker') || switches.offUntilWallMs('merge-checker') !== undefined) {
    return [];
  }
  const maxBytes = cluster.config.mergeSourceSizeMaxBytes;
  const { length } = [...cluster.tree.values()].filter(
    (info) => info.sizeBytes > 0 && info.sizeBytes <= maxBytes && resources.pinnedReason(info) === undefined,
  );
  const text = `${length} of ${cluster.tree.size} regions hold at most ${formatBytes(maxBytes)}, and automatic merging is off; turn it on with "braid ctl scheduler resume merge-checker"`;
  return length < SMALL_REGIONS_MIN ? [] : [text];
}
