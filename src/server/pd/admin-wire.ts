/** Domain -> braid.admin.v1. Ids stay numbers, absent times are 0, ages are relative to `nowMs`. */
import type { StoreId } from '../../base/ids.ts';
import {
  type GetStoreResponse,
  OperatorPriority,
  OperatorStatus,
  StepState,
  type StoresSummary,
  StoreState,
  type AuditEntry as WireAuditEntry,
  type Check as WireCheck,
  type Event as WireEvent,
  type Finding as WireFinding,
  type Operator as WireOperator,
  type Peer as WirePeer,
  PeerRole as WirePeerRole,
  type Problem as WireProblem,
  type Processes as WireProcesses,
  type Refusal as WireRefusal,
  type Region as WireRegion,
  type Step as WireStep,
  type StepRefusal as WireStepRefusal,
  type Store as WireStore,
} from '../../gen/braid/admin/v1/admin.ts';
import type { Peer, PeerRole } from '../../meta/region.ts';
import { versioningText } from '../../meta/versioning.ts';
import type { ClusterEvent } from '../../pd/cluster/events.ts';
import type { RegionPause } from '../../pd/cluster/pauses.ts';
import type { RegionInfo } from '../../pd/cluster/region-info.ts';
import { conditionsOf, downPeersOf, regionFault } from '../../pd/cluster/statistics.ts';
import { absentMs, type StoreInfo, settingsOf } from '../../pd/cluster/store-info.ts';
import type { Cluster } from '../../pd/cluster/cluster.ts';
import type { PlacementConfig } from '../../pd/defaults.ts';
import type { Placement } from '../../pd/placement.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { leadersLeft } from '../../pd/stores/store-pause.ts';
import type { Check } from '../../pd/schedule/checker/merge-checks.ts';
import type { Finding } from '../../pd/schedule/explain.ts';
import type { Operator, OperatorRefusal, Priority } from '../../pd/schedule/operator/operator.ts';
import {
  type ProgressState,
  type StepProgress,
  phaseProgress,
  type StoreReports,
  stepProgress,
} from '../../pd/schedule/operator/progress.ts';
import type { OperatorStatus as DomainStatus } from '../../pd/schedule/operator/status.ts';
import type { Refusal } from '../../pd/schedule/verdict.ts';
import type { AuditEntry } from '../../pd/state/audit-log.ts';
import type { CheckFinding } from './checks/checks.ts';
import type { ProcessesStatus } from '../../pd/time/process-problems.ts';
import type { ServiceContext } from './context.ts';

const ROLES: Readonly<Record<PeerRole, WirePeerRole>> = {
  voter: WirePeerRole.PEER_ROLE_VOTER,
  learner: WirePeerRole.PEER_ROLE_LEARNER,
  'incoming-voter': WirePeerRole.PEER_ROLE_INCOMING_VOTER,
  'demoting-voter': WirePeerRole.PEER_ROLE_DEMOTING_VOTER,
};

const STATUSES: Readonly<Record<DomainStatus, OperatorStatus>> = {
  created: OperatorStatus.OPERATOR_STATUS_CREATED,
  started: OperatorStatus.OPERATOR_STATUS_RUNNING,
  success: OperatorStatus.OPERATOR_STATUS_SUCCESS,
  canceled: OperatorStatus.OPERATOR_STATUS_CANCELED,
  replaced: OperatorStatus.OPERATOR_STATUS_REPLACED,
  expired: OperatorStatus.OPERATOR_STATUS_EXPIRED,
  timeout: OperatorStatus.OPERATOR_STATUS_TIMEOUT,
};

const PRIORITIES: Readonly<Record<Priority, OperatorPriority>> = {
  low: OperatorPriority.OPERATOR_PRIORITY_LOW,
  medium: OperatorPriority.OPERATOR_PRIORITY_MEDIUM,
  high: OperatorPriority.OPERATOR_PRIORITY_HIGH,
  urgent: OperatorPriority.OPERATOR_PRIORITY_URGENT,
};

const STEP_STATES: Readonly<Record<ProgressState, StepState>> = {
  waiting: StepState.STEP_STATE_WAITING,
  running: StepState.STEP_STATE_RUNNING,
  done: StepState.STEP_STATE_DONE,
  failed: StepState.STEP_STATE_FAILED,
  skipped: StepState.STEP_STATE_SKIPPED,
};

const wallMs = (ms: number): number => Math.max(0, Math.floor(ms));

export const refusalToWire = (refusal: Refusal): WireRefusal => ({
  code: refusal.code,
  message: refusal.message,
  hint: refusal.hint,
  details: new Map(Object.entries(refusal.details)),
});

const peerToWire = (peer: Peer): WirePeer => ({ id: peer.id, storeId: peer.storeId, role: ROLES[peer.role] });

export function regionToWire(info: RegionInfo, placement: Placement, nowMs: number): WireRegion {
  const { region, consistency: check } = info;
  const downPeers = downPeersOf(info, placement.cluster, nowMs);
  return {
    id: region.id,
    startKey: region.range.start,
    endKey: region.range.end,
    epoch: { confVer: region.epoch.confVer, version: region.epoch.version },
    peers: region.peers.map(peerToWire),
    leader: info.leader === undefined ? undefined : peerToWire(info.leader),
    term: info.term,
    sizeBytes: info.sizeBytes,
    keys: info.keys,
    downPeers: downPeers.map((down) => ({ ...down, peer: peerToWire(down.peer) })),
    pendingPeers: info.pendingPeers.map(peerToWire),
    copies: [...(info.copies ?? [])],
    operatorId: placement.controller.runningOn(region.id)?.id ?? 0,
    merging: info.merging,
    versionedFor: info.versionedFor && versioningText(info.versionedFor, info.timestampReason),
    bytesWrittenPerSecond: info.bytesWrittenPerSecond,
    bytesReadPerSecond: info.bytesReadPerSecond,
    lastReportAgeMs: info.reportedAtMs === undefined ? 0 : wallMs(nowMs - info.reportedAtMs),
    reportSeen: info.reportedAtMs !== undefined,
    pinned: placement.resources.pinnedReason(info) !== undefined,
    hasAffinity: placement.affinities.protectedIn(info).length > 0 || undefined,
    partition: placement.resources.partitionOf(info)?.meta.name ?? '',
    consistency: check && { index: check.index, unixMs: wallMs(check.wallMs), result: check.result },
    damagedPeerIds: region.peers
      .filter((peer) => placement.cluster.damageOf(region.id, peer) !== undefined)
      .map((peer) => peer.id),
    pause: pauseToWire(placement.resources.pauses.on(info)),
    maintenance: maintenanceToWire(info),
    fault: regionFault(info, placement.cluster),
    conditions: conditionsOf(info, placement.cluster, downPeers),
  };
}

function maintenanceToWire({ region, isDrained }: RegionInfo): WireRegion['maintenance'] {
  const { maintenance } = region;
  return (
    maintenance && {
      mode: maintenance.mode,
      version: maintenance.version,
      sinceUnixMs: maintenance.sinceMs,
      untilUnixMs: maintenance.resumeAtMs,
      by: maintenance.by,
      reason: maintenance.reason,
      lock: maintenance.lock && { kind: maintenance.lock.kind, holder: maintenance.lock.holder },
      draining: maintenance.isDraining,
      keysAtStart: maintenance.keysAtStart,
      drained: isDrained,
      afterDrain: maintenance.afterDrain ?? '',
    }
  );
}

const pauseToWire = (pause: RegionPause | undefined): WireRegion['pause'] =>
  pause && {
    reason: pause.reason,
    actor: pause.actor,
    sinceUnixMs: pause.sinceWallMs,
    untilUnixMs: pause.untilWallMs ?? 0,
    regionId: pause.regionId,
  };

const STORE_STATES = {
  tombstone: StoreState.STORE_STATE_REMOVED,
  offline: StoreState.STORE_STATE_REMOVING,
  up: StoreState.STORE_STATE_UP,
  disconnected: StoreState.STORE_STATE_DISCONNECTED,
  down: StoreState.STORE_STATE_DOWN,
} as const;

const storeState = ({ record: { store } }: StoreInfo, cluster: Cluster, nowMs: number): StoreState =>
  STORE_STATES[store.state === 'up' ? (cluster.liveness(store.id, nowMs) ?? 'down') : store.state];

export const processesToWire = ({ timeMs, featureLevel, processes }: ProcessesStatus): WireProcesses => ({
  clusterUnixMs: timeMs ?? 0,
  featureLevel,
  list: processes.map(({ name, role, id, sight, differenceMs }) => ({
    name,
    role,
    id,
    featureLevel: sight?.featureLevel ?? 0,
    version: sight?.version ?? '',
    clockDifferenceMs: differenceMs,
  })),
});

export function storeToWire(info: StoreInfo, node: PdNode, nowMs: number): WireStore {
  const { placement } = node;
  const { store } = info.record;
  const { leadersEvicted, leaderWeight, regionWeight, limitPerMinute, removal, version, pause } = settingsOf(info);
  const { stats } = info;
  const sets = placement.cluster.tree.ofStore(store.id);
  return {
    id: store.id,
    address: store.address,
    statusAddress: store.statusAddress,
    state: storeState(info, placement.cluster, nowMs),
    labels: store.labels.map((label) => ({ key: label.key, value: label.value })),
    // `store.version` is the TiKV version that the store claims to TiKV clients.
    version: node.processes.versionOfStore(store.id) ?? '',
    capacityBytes: stats?.capacityBytes ?? 0,
    availableBytes: stats?.availableBytes ?? 0,
    usedBytes: stats?.usedBytes ?? 0,
    regionCount: sets.peers.size,
    leaderCount: sets.leaders.size,
    learnerCount: sets.learners.size,
    pendingPeerCount: sets.pending.size,
    regionSizeBytes: placement.cluster.tree.sizeOfStoreBytes(store.id),
    unmeasuredRegions: placement.cluster.tree.unmeasuredOn(store.id),
    lastHeartbeatAgeMs: wallMs(nowMs - info.seenAtMs),
    heartbeatSeen: stats !== undefined,
    startUnixMs: store.startTimestamp * 1000,
    isBusy: stats?.isBusy ?? false,
    isStopping: stats?.isStopping ?? false,
    sendingSnapshots: stats?.sendingSnapshots ?? 0,
    receivingSnapshots: stats?.receivingSnapshots ?? 0,
    applyingSnapshots: stats?.applyingSnapshots ?? 0,
    blockers: placement.stores.removalBlockers(store.id).map((refusal) => blockerToWire(refusal, store.id)),
    leadersEvicted,
    leaderWeight,
    regionWeight,
    limitPerMinute: limitPerMinute ?? placement.cluster.config.storeLimitPerMinute,
    limitIsOwn: limitPerMinute !== undefined,
    removingSinceUnixMs: removal?.sinceWallMs ?? 0,
    removingPeers: removal?.peers ?? 0,
    removingSizeBytes: removal?.sizeBytes ?? 0,
    settingsVersion: version,
    clockDifferenceMs: node.processes.differenceOfStore(store.id),
    engine: stats?.engine ?? '',
    isClosed: stats?.isClosed,
    pause: pause && {
      sinceUnixMs: pause.sinceWallMs,
      untilUnixMs: pause.untilWallMs,
      actor: pause.actor,
      reason: pause.reason,
      unavailable: pause.isUnavailable,
      leadersLeft: leadersLeft(placement.cluster, store.id),
    },
    storageError: stats?.storageError && { ...stats.storageError, forMs: wallMs(absentMs(info, nowMs)) },
  };
}

/** Returns the answer to a change of a store, which shows the store as it is now. */
export function storeReply(
  { node, clock }: ServiceContext,
  id: StoreId,
  refusal: Refusal | undefined,
): GetStoreResponse {
  const info = node.placement.cluster.store(id);
  return { refusal: refusal && refusalToWire(refusal), store: info && storeToWire(info, node, clock.monoMs()) };
}

function blockerToWire(refusal: Refusal, store: StoreId): WireProblem {
  return {
    code: refusal.code,
    message: refusal.message,
    hint: refusal.hint,
    storeId: store,
    regionId: Number(refusal.details['region_id'] ?? 0),
  };
}

export function storesSummary(placement: Placement, nowMs: number): StoresSummary {
  const { cluster } = placement;
  const states = cluster.stores().map((info) => storeState(info, cluster, nowMs));
  const count = (state: StoreState): number => states.filter((one) => one === state).length;
  const members = cluster.stores().filter(({ record }) => record.store.state !== 'tombstone');
  const sum = (of: `${'capacity' | 'used' | 'available'}Bytes`): number =>
    members.reduce((bytes, { stats }) => bytes + (stats?.[of] ?? 0), 0);
  return {
    up: count(StoreState.STORE_STATE_UP),
    disconnected: count(StoreState.STORE_STATE_DISCONNECTED),
    down: count(StoreState.STORE_STATE_DOWN),
    removing: count(StoreState.STORE_STATE_REMOVING),
    removed: count(StoreState.STORE_STATE_REMOVED),
    capacityBytes: sum('capacityBytes'),
    usedBytes: sum('usedBytes'),
    availableBytes: sum('availableBytes'),
  };
}

export const problemToWire = (problem: CheckFinding): WireProblem => ({
  ...problem,
  storeId: problem.storeId ?? 0,
  regionId: problem.regionId ?? 0,
});

export const checkToWire = (check: Check): WireCheck => ({
  name: check.name,
  passed: check.refusal === undefined,
  refusal: check.refusal === undefined ? undefined : refusalToWire(check.refusal),
});

export const findingToWire = ({ name, detail, refusal }: Finding): WireFinding => ({
  name,
  detail,
  refusal: refusal === undefined ? undefined : refusalToWire(refusal),
});

export const eventToWire = (event: ClusterEvent): WireEvent => ({
  sequence: event.sequence,
  unixMs: wallMs(event.wallMs),
  type: event.type,
  message: event.message,
  regionId: event.regionId ?? 0,
  sourceRegionId: event.sourceRegionId,
  storeId: event.storeId ?? 0,
  operatorId: event.operatorId ?? 0,
  actor: event.actor ?? '',
  reason: event.reason ?? '',
  certificate: event.certificate ?? '',
  auditSequence: event.audit ?? 0,
});

export const auditToWire = ({ wallMs: unixMs, ...entry }: AuditEntry): WireAuditEntry => ({
  certificate: '',
  ...entry,
  unixMs,
});

const stepToWire = (step: StepProgress): WireStep => ({
  ...step,
  state: STEP_STATES[step.state],
  startedUnixMs: wallMs(step.startedWallMs),
  finishedUnixMs: wallMs(step.finishedWallMs),
  timeoutMs: wallMs(step.timeoutMs),
});

export const stepsToWire = (operator: Operator, config: PlacementConfig): WireStep[] =>
  stepProgress(operator, config).map(stepToWire);

export const stepRefusalToWire = (refusal: OperatorRefusal): WireStepRefusal => ({
  code: refusal.code,
  message: refusal.message,
  hint: refusal.hint,
  storeId: refusal.storeId,
  regionId: refusal.regionId,
  unixMs: wallMs(refusal.wallMs),
  count: refusal.count,
  lasting: refusal.outlook === 'lasting',
  step: refusal.step,
});

/** A planned operator that was not started is shown with id 0. */
export function operatorToWire(
  operator: Operator,
  config: PlacementConfig,
  planned = false,
  reports?: StoreReports,
): WireOperator {
  // CatchUpLogs can outlast its operator, so only the stores can say that it is done.
  const phases = phaseProgress(operator, config, reports).filter(
    ({ name, state }) => reports !== undefined || name !== 'catch-up' || state !== 'done',
  );
  return {
    id: planned ? 0 : operator.id,
    regionId: operator.regionId,
    relatedRegionId: operator.related?.regionId ?? 0,
    relatedOperatorId: planned ? 0 : (operator.related?.id ?? 0),
    desc: operator.maker,
    brief: operator.brief,
    kinds: [...operator.kinds],
    priority: PRIORITIES[operator.priority],
    status: STATUSES[operator.status],
    outcome: (operator.isMergeTarget ? operator.related : operator)?.outcome,
    reasonCode: operator.reason?.code ?? '',
    reason: operator.reason?.text ?? '',
    hint: operator.reason?.hint ?? '',
    createdUnixMs: wallMs(operator.created.wallMs),
    startedUnixMs: wallMs(operator.startedWallMs),
    finishedUnixMs: wallMs(operator.finishedWallMs),
    timeoutMs: wallMs(operator.timeoutMs),
    epoch: { confVer: operator.epoch.confVer, version: operator.epoch.version },
    steps: stepsToWire(operator, config),
    phases: phases.map((phase) => ({
      ...phase,
      state: STEP_STATES[phase.state],
      startedUnixMs: wallMs(phase.startedWallMs),
      finishedUnixMs: wallMs(phase.finishedWallMs),
    })),
    cancelable: operator.isCancelable,
    isMergeSource: operator.isMergeSource,
    isMergeTarget: operator.isMergeTarget,
    note: operator.note,
    lastRefusal: operator.lastRefusal === undefined ? undefined : stepRefusalToWire(operator.lastRefusal),
  };
}
