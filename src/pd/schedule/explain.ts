/** Why the service does, or does not do, something with a region, a store or a scheduler. Changes nothing. */
import type { RegionId, StoreId } from '../../base/ids.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { formatBytes, formatDurationMs, formatNumberOf } from '../../base/units.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import type { Peer } from '../../meta/region.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { busyPercentOf, costOf } from '../cluster/load.ts';
import { type RegionInfo, isHealthy, liveBytesOf, trafficOf, votersOf } from '../cluster/region-info.ts';
import { settingsOf } from '../cluster/store-info.ts';
import { workOf } from '../cluster/work.ts';
import { CHECKERS, type CheckerContext } from './checker/checkers.ts';
import { isQuiet, unsplitLimits, usageOf } from './checker/merge-usage.ts';
import { isSilent } from './checker/peer-condition.ts';
import {
  checkConnected,
  checkOptionalLeaderTarget,
  checkPeerTarget,
  checkRoom,
  checkStable,
} from './filter/store-filter.ts';
import type { OperatorFactory } from './operator/create.ts';
import { hasRole } from './placement/fit.ts';
import { leftAsItIs, lockedByPeople } from './maintenance-rules.ts';
import { type ParameterUnit, parametersOf } from './parameters.ts';
import { formatConstraint, ruleName } from './placement/rule.ts';
import { leaderScore, projectedLoads, regionScore } from './scheduler/load.ts';
import { SWITCHES, type SwitchName } from './switches.ts';
import { type Refusal, refuse } from './verdict.ts';
import { describeProgress } from './operator/progress.ts';
import { lowSpaceHint, repairHint, type Scheduling } from './wait-reasons.ts';
import { VERSIONING_REASONS } from '../../meta/versioning.ts';

export interface Finding {
  /** Stable word such as `replica-checker` or `takes-replicas`. */
  readonly name: string;
  /** What is the case; empty if only the refusal says something. */
  readonly detail: string;
  /** Undefined when nothing is in the way. */
  readonly refusal: Refusal | undefined;
}

export interface ExplainContext extends Scheduling {
  readonly factory: OperatorFactory;
  readonly nowMs: number;
  /** Returns why a request for this merge would be refused now. */
  readonly mergeRefusal: (source: RegionId, target: RegionId) => Refusal | undefined;
}

/** A region that takes this much of its leader's time is busy, even with few requests. */
const BUSY_PERCENT = 25;

const fine = (name: string, detail: string): Finding => ({ name, detail, refusal: undefined });

/** Has the detail only if nothing is in the way. */
const finding = (name: string, detail: string, refusal: Refusal | undefined): Finding =>
  refusal === undefined ? fine(name, detail) : { name, detail: '', refusal };

/** Health of a region, what every checker would do with it now, and merges with its neighbours. */
export function explainRegion(context: ExplainContext, info: RegionInfo, affinity: readonly Finding[] = []): Finding[] {
  const { cluster, controller, coordinator } = context;
  const { id } = info.region;
  const details = { region_id: id };
  const running = controller.runningOn(id);
  const paused = cluster.claims.pausedReason(info);
  // The region's leader reports a replica as down much later than PD misses its store.
  const down = info.region.peers.filter((peer) => isSilent(info, peer, context));
  const stores = (peers: readonly Peer[]): string => peers.map((peer) => peer.storeId).join(', ') || 'none';
  const sickness = refuse(
    down.length > 0 ? 'DownPeer' : info.pendingPeers.length > 0 ? 'PendingPeer' : 'JointState',
    `down: ${stores(down)}; catching up: ${stores(info.pendingPeers)} (stores)`,
    repairHint(context, info, context.nowMs, down[0]?.storeId),
    details,
  );
  const voters = `${votersOf(info.region).length} of ${cluster.wantedVotersOf(info)} voters, none down or catching up`;
  // A merge outlasts its operator if that is canceled.
  const frozen = info.merging
    ? refuse('MergeInProgress', 'a merge has frozen it', `find it: braid ctl operator list --region ${id}`, details)
    : undefined;
  const busy =
    running === undefined
      ? frozen
      : refuse('OperatorExists', describeProgress(running), `show it: braid ctl operator show ${running.id}`, {
          ...details,
          operator_id: running.id,
        });
  const findings: Finding[] = [
    ...loadFindings(context, info),
    finding('not-paused', 'its scheduling is not paused', paused),
    maintenanceFinding(info),
    info.leader === undefined
      ? finding('leader', '', refuse('NoLeader', `region ${id} has no known leader`, 'check its stores', details))
      : {
          name: 'leader',
          detail: `peer ${info.leader.id} on store ${info.leader.storeId}`,
          refusal: checkConnected(cluster, info.leader.storeId),
        },
    finding('healthy', voters, isHealthy(info) && down.length === 0 ? undefined : sickness),
    finding('operator', 'none is running', busy),
  ];
  if (info.versionedFor !== undefined) {
    findings.push(fine('versioned', `${VERSIONING_REASONS[info.versionedFor]}, so its writes are slower and need PD`));
  }
  findings.push(sizeFinding(cluster, info, affinity.length > 0, frozen), ...affinity, ...ruleFindings(cluster, info));
  const merge = coordinator.mergeContext();
  const checker: CheckerContext = { cluster, factory: context.factory, nowMs: context.nowMs, merge };
  for (const one of CHECKERS) {
    const stopped = coordinator.stoppedReason(one.name) ?? (one.name === 'joint-state-checker' ? undefined : paused);
    const verdict = stopped === undefined ? one.check(info, checker) : undefined;
    findings.push(
      verdict?.type !== 'operator'
        ? finding(one.name, 'nothing to do', verdict?.type === 'blocked' ? verdict.refusal : stopped)
        : busy === undefined
          ? finding(one.name, `would ${verdict.group[0].brief}`, controller.limitRefusal(one.name, one.kind))
          : fine(one.name, 'nothing to do until the running change has ended'),
    );
  }
  findings.push(
    finding('balance-region', coordinator.explainBalance(info), coordinator.stoppedReason('balance-region')),
  );
  const blocked = coordinator.blockedReason(id);
  if (blocked !== undefined) {
    findings.push({ name: 'latest-attempt', detail: '', refusal: blocked });
  }
  const { previous, next } = cluster.tree.neighbours(info);
  for (const other of [previous, next]) {
    if (other !== undefined) {
      const refusal = context.mergeRefusal(id, other.region.id);
      findings.push(finding(`merge-into-${other.region.id}`, 'possible as a manual merge', refusal));
    }
  }
  return findings;
}

/** What people have made of it, and what that keeps the service from. */
function maintenanceFinding(info: RegionInfo): Finding {
  const { mode } = maintenanceOf(info.region);
  const refusal = lockedByPeople(info) ?? (mode === 'unavailable' ? leftAsItIs(info) : undefined);
  const detail = mode === 'available' ? mode : `${mode}: it is split and merged on request only`;
  return finding('maintenance', detail, refusal);
}

/** The leader splits a region by the limits of its own store, and PD only allows or refuses that. */
function sizeFinding(cluster: Cluster, info: RegionInfo, hasAffinity: boolean, frozen: Refusal | undefined): Finding {
  const { claims } = cluster;
  const stores = info.leader ? [info.leader.storeId] : info.region.peers.map(({ storeId }) => storeId);
  const { bytes, keys } = unsplitLimits(cluster, stores, 0);
  const limit = `the maximum size of ${formatBytes(bytes)} or ${formatNumberOf(keys, 'key')}`;
  if (liveBytesOf(info) <= bytes && info.keys <= keys) {
    const old = info.sizeBytes > bytes ? ', because old values do not count' : '';
    return fine('size', info.sizeBytes === 0 ? 'it is not measured yet' : `it is within ${limit}${old}`);
  }
  const oneKey = info.keys <= 1 ? refuse('OneKey', 'it has only one key', 'store smaller values') : undefined;
  const obstacle =
    oneKey ??
    frozen ??
    claims.pausedReason(info) ??
    claims.pinnedReason(info) ??
    claims.heldReason(info) ??
    leftAsItIs(info);
  // A limit that depends on the number of regions can fall below the size of an idle region, which is not measured again.
  const outlook = 'its leader splits it after further writes, or within half a minute if PD has refused that before';
  return obstacle === undefined
    ? fine('size', `it is above ${limit}, so ${outlook}${hasAffinity ? ', unless its affinity keeps it whole' : ''}`)
    : { name: 'size', detail: '', refusal: { ...obstacle, message: `it is above ${limit}, but ${obstacle.message}` } };
}

/** A split by load needs a key, which the leader looks for, and a store that it would relieve. */
function loadFindings({ cluster, coordinator }: ExplainContext, info: RegionInfo): Finding[] {
  const { leader, follower } = costOf(cluster, info);
  const load = `${info.keysPerSecond} keys and ${formatBytes(trafficOf(info))} per second, which take about ${Math.round(leader)} % of the leader's time and ${Math.round(follower)} % of each follower's`;
  const isBusy = !isQuiet(cluster.config, usageOf({ ...info, loadPeaks: [] }, 0));
  if (info.hotKey !== undefined && (isBusy || leader >= BUSY_PERCENT)) {
    const message = `one key is hot, and no split can divide it: ${keyLabel(info.hotKey)} gets most of the region's ${load}; ${coordinator.explainHotRegion(info)}`;
    return [finding('load', '', refuse('HotKey', message, 'spread its load over several keys'))];
  }
  if (info.loadSplitObstacle === undefined && !isBusy) {
    return workOf(info).leader === 0 ? [] : [fine('load', load)];
  }
  const obstacle = info.loadSplitObstacle ?? coordinator.loadSplitObstacle(info)?.message;
  const rule = 'above raftstore.load-split-qps or load-split-flow, its leader looks for a key that divides the load';
  return [fine('load', `${load}; ${obstacle === undefined ? rule : `it is not split, because ${obstacle}`}`)];
}

function storeLoadText(cluster: Cluster, store: StoreId): string {
  return `the work of reading ${formatBytes(cluster.tree.workOn(store))} a second, busy for ${busyPercentOf(cluster, store)} % of its time`;
}

/** Returns a remark on the leaders of a store that balancing may not move, or an empty string. */
function boundLeaders(cluster: Cluster, store: StoreId): string {
  const isBound = (info: RegionInfo): boolean =>
    (cluster.claims.pinnedReason(info) ?? cluster.claims.pausedReason(info)) !== undefined ||
    (!cluster.rulesOf(info).isDefault &&
      !votersOf(info.region).some(({ storeId }) => storeId !== store && cluster.rulesWantLeadOn(info, storeId)));
  const { length } = [...cluster.tree.ofStore(store).leaders]
    .flatMap((id) => cluster.tree.get(id) ?? [])
    .filter(isBound);
  return length === 0 ? '' : `; ${length} bound by rules, pins or pauses`;
}

/** Which rules hold for a region, and what each has. */
function ruleFindings(cluster: Cluster, info: RegionInfo): Finding[] {
  const [border] = cluster.rules.bordersIn(info.region.range);
  const { rules } = cluster.rulesOf(info);
  const fit = cluster.fit(info);
  const details = { region_id: info.region.id };
  const findings = rules.map((rule): Finding => {
    const slots = fit.slots.filter((slot) => slot.rule === rule);
    const held = slots.filter(({ peer }) => peer !== undefined && hasRole(peer, rule));
    const name = `rule ${ruleName(rule)}`;
    const where = rule.constraints.length === 0 ? '' : ` where ${rule.constraints.map(formatConstraint).join(' and ')}`;
    const text = `${held.length} of ${rule.count} ${rule.role}${rule.count === 1 ? '' : 's'}${where}, on stores ${held.map(({ peer }) => peer?.storeId).join(', ') || 'none'}`;
    const unmet = refuse('NotFullyReplicated', text, 'see the replica-checker for the planned repair', details);
    return finding(name, text, held.length === rule.count ? undefined : unmet);
  });
  if (border !== undefined) {
    const text = `placement rules change at ${keyLabel(border)}`;
    findings.push(finding('rule-border', '', refuse('RuleBorder', text, 'the split-checker splits it there', details)));
  }
  return findings;
}

/** What a store may be given, what it holds, and what keeps it from being removed. */
export function explainStore(context: ExplainContext, id: StoreId, blockers: readonly Refusal[]): Finding[] {
  const { cluster, controller, nowMs } = context;
  const info = cluster.store(id);
  const { leadersEvicted, leaderWeight, regionWeight, limitPerMinute } = settingsOf(info);
  const load = projectedLoads(cluster, controller).find((one) => one.storeId === id);
  const usable = checkPeerTarget(cluster, id, nowMs) ?? checkConnected(cluster, id);
  if (usable?.code === 'StoreRemoved') {
    return [finding('usable', '', usable)];
  }
  const lack = checkRoom(cluster, id);
  const room = lack?.code === 'StoreLowOnSpace' ? { ...lack, hint: lowSpaceHint(context, id, nowMs) } : lack;
  const leads = checkOptionalLeaderTarget(cluster, id, nowMs);
  const limit = limitPerMinute ?? cluster.config.storeLimitPerMinute;
  return [
    finding('usable', 'up and sending heartbeats', usable),
    finding('has-room', 'space, snapshots and pending peers are within their limits', room),
    finding('may-lead', leadersEvicted ? '' : 'leaders may move there', leads),
    fine(
      'limits',
      `${limit === 0 ? 'no limit' : `${limit} large peers per minute`}, ${controller.isWithinLimit(id, 'add', LARGE_BYTES) ? 'available now' : 'currently exhausted'}`,
    ),
    fine(
      'leaders',
      `${load?.leaders ?? 0}, weight ${leaderWeight}, score ${load === undefined ? 0 : round(leaderScore(load))}${boundLeaders(cluster, id)}`,
    ),
    fine(
      'data',
      `${formatNumberOf(load?.regions ?? 0, 'replica')}, ${formatBytes(load?.sizeBytes ?? 0)}, weight ${round(load?.regionWeight ?? regionWeight)}, score ${load === undefined ? 0 : formatBytes(regionScore(load))}`,
    ),
    fine('traffic', storeLoadText(cluster, id)),
    ...blockers.map((refusal) => ({ name: 'keeps-it-from-being-removed', detail: '', refusal })),
  ];
}

const LARGE_BYTES = 32 * 1024 * 1024;
const round = (n: number): string => String(Math.round(n * 100) / 100);

/** Whether a scheduler runs, what it compares, and how much room it has. Undefined for an unknown name. */
export function explainScheduler(context: ExplainContext, name: string): Finding[] | undefined {
  const known = SWITCHES.find((one) => one.name === name);
  if (known === undefined) {
    return undefined;
  }
  const { cluster, controller } = context;
  const findings = [finding('switched-on', 'it is running', context.coordinator.stoppedReason(known.name))];
  const kind =
    name === 'balance-region' || name === 'shuffle-region'
      ? 'region'
      : name === 'merge-checker' || name === 'random-merge'
        ? 'merge'
        : name.endsWith('checker')
          ? 'replica'
          : 'leader';
  const count = controller.countOf(kind);
  const limit = controller.limitRefusal(name, kind);
  findings.push(finding('limit', `${count} operators of kind ${kind} are running`, limit));
  const describe: Readonly<Partial<Record<SwitchName, (load: ReturnType<typeof projectedLoads>[number]) => string>>> = {
    'balance-leader': (load) =>
      `${formatNumberOf(load.leaders, 'leader')}, score ${round(leaderScore(load))}${boundLeaders(cluster, load.storeId)}`,
    'balance-region': (load) =>
      `${formatNumberOf(load.regions, 'replica')}, ${formatBytes(load.sizeBytes)}, score ${formatBytes(regionScore(load))}`,
    'evict-leader': (load) =>
      `${settingsOf(cluster.store(load.storeId)).leadersEvicted ? 'leaders are evicted' : 'can hold leaders'}, ${formatNumberOf(load.leaders, 'leader')}`,
    'hot-region': (load) => storeLoadText(cluster, load.storeId),
    'grant-leader': (load) =>
      `${cluster.schedulers.record('grant-leader').stores.includes(load.storeId) ? 'receives all leaders that it can' : 'holds the remaining leaders'}, leader of ${load.leaders} of ${load.regions} regions`,
    'shuffle-leader': (load) => `leader of ${load.leaders} of ${load.regions} regions`,
    'shuffle-region': (load) => formatNumberOf(load.regions, 'replica'),
  };
  const text = describe[known.name];
  if (text !== undefined) {
    for (const load of projectedLoads(cluster, controller)) {
      const refusal =
        kind === 'region'
          ? (checkPeerTarget(cluster, load.storeId, context.nowMs) ??
            checkRoom(cluster, load.storeId) ??
            checkStable(cluster, load.storeId))
          : checkOptionalLeaderTarget(cluster, load.storeId, context.nowMs);
      findings.push({ name: `store-${load.storeId}`, detail: text(load), refusal });
    }
  }
  findings.push(...parameterFindings(cluster, known.name));
  return findings;
}

/** The parameters in force, and which of them are not as by default. */
function parameterFindings({ schedulers }: Cluster, name: SwitchName): Finding[] {
  return parametersOf(name).map((spec) => {
    const value = schedulers.valueOf(name, spec);
    const initial = spec.defaultOf(schedulers.configured);
    const note = value === initial ? 'the default' : `by default ${FORMATS[spec.unit](initial)}`;
    return fine(`parameter ${spec.name}`, `${FORMATS[spec.unit](value)}, ${note}: ${spec.description}`);
  });
}

const FORMATS: Readonly<Record<ParameterUnit, (value: number) => string>> = {
  count: String,
  ratio: String,
  bytes: formatBytes,
  'bytes-per-second': (value) => `${formatBytes(value)} a second`,
  milliseconds: formatDurationMs,
};
