/** pdpb <-> heartbeats, operator steps and routes of `meta/`. */
import { unreachable } from '../base/assert.ts';
import { copyBytes } from '../base/bytes.ts';
import { term } from '../base/ids.ts';
import type {
  ClusterReport as WireClusterReport,
  ConsistencyReport as WireConsistencyReport,
  RegionOrder,
  RegionReport,
  StepRefusal as WireStepRefusal,
  StoreReport,
} from '../gen/braid/placement/v1/placement.ts';
import { ConfChangeType } from '../gen/eraftpb.ts';
import type { Peer as WirePeer, Region as WireRegion } from '../gen/metapb.ts';
import {
  type ChangePeer,
  CheckPolicy,
  type PeerStats,
  type RegionHeartbeatResponse,
  type RequestHeader,
  type ResponseHeader,
  type SplitID,
  type StoreStats,
} from '../gen/pdpb.ts';
import type {
  ClusterReport,
  ConsistencyReport,
  PeerChange,
  RegionHeartbeat,
  RegionHeartbeatReply,
  RegionRoute,
  RegionStep,
  SplitIds,
  StoreHeartbeat,
} from '../meta/heartbeat.ts';
import { parseCopies } from '../meta/replica-copy.ts';
import { REFUSED_STEPS, type StepRefusal } from '../meta/step-refusal.ts';
import { BadMessageError } from './bad-message-error.ts';
import {
  fromWireMaintenance,
  fromWireMaintenanceChange,
  toWireMaintenance,
  toWireMaintenanceChange,
} from './maintenance-wire.ts';
import {
  fromWireEpoch,
  fromWirePeer,
  fromWirePeerOrNone,
  fromWireRegion,
  safeNumber,
  toPeerId,
  toRegionId,
  toStoreId,
  toWireEpoch,
  toWirePeer,
  toWireRegion,
} from './meta-wire.ts';
import { fromWirePart, toWirePart } from './listed-part-wire.ts';
import { parseReason, parseTimestampReason, reasonOf, versioningText } from '../meta/versioning.ts';

// ------------------------------------------------------------------------------------------------------------ headers

/** @param senderId the caller's store or member id; 0 for clients */
export const toRequestHeader = (clusterId: bigint, senderId: number): RequestHeader => ({
  clusterId: clusterId.toString(),
  senderId,
  callerId: '',
  callerComponent: '',
});

// ---------------------------------------------------------------------------------------------------------- heartbeats

const required = <T>(value: T | undefined, what: string): T => {
  if (value === undefined) {
    throw new BadMessageError(what, new Error('a required part is missing'));
  }
  return value;
};

export const toWireReport = (header: RequestHeader, heartbeat: RegionHeartbeat): RegionReport => ({
  heartbeat: {
    header,
    region: toWireRegion(heartbeat.region),
    leader: toWirePeer(heartbeat.leader),
    downPeers: heartbeat.downPeers.map(({ peer, downSeconds }) => ({ peer: toWirePeer(peer), downSeconds })),
    pendingPeers: heartbeat.pendingPeers.map(toWirePeer),
    bytesWritten: heartbeat.bytesWritten,
    bytesRead: heartbeat.bytesRead,
    keysWritten: heartbeat.keysWritten,
    keysRead: heartbeat.keysRead,
    approximateSize: heartbeat.approximateSizeBytes,
    interval: { startTimestamp: heartbeat.intervalStartSeconds, endTimestamp: heartbeat.intervalEndSeconds },
    approximateKeys: heartbeat.approximateKeys,
    term: heartbeat.term,
  },
  merging: heartbeat.merging,
  mergeTarget: heartbeat.mergeTarget && toWireRegion(heartbeat.mergeTarget),
  refusal: heartbeat.refusal === undefined ? undefined : toWireRefusal(heartbeat.refusal),
  consistency: heartbeat.consistency === undefined ? undefined : toWireConsistency(heartbeat.consistency),
  maintenance: heartbeat.region.maintenance === undefined ? undefined : toWireMaintenance(heartbeat.region.maintenance),
  isDrained: heartbeat.isDrained ?? false,
  loadSplitObstacle: heartbeat.loadSplitObstacle,
  hotKey: heartbeat.hotKey,
  oldBytes: heartbeat.oldBytes,
  transactions: heartbeat.transactions && { ...heartbeat.transactions, spans: [...heartbeat.transactions.spans] },
  copies: [...(heartbeat.copies ?? [])],
  ...(heartbeat.region.versioning === undefined
    ? {}
    : {
        isVersioned: true,
        versionedFor: versioningText(reasonOf(heartbeat.region.versioning), heartbeat.timestampReason),
      }),
  history: heartbeat.parts === undefined ? undefined : { parts: heartbeat.parts.map(toWirePart) },
});

const toWireConsistency = ({ index, wallMs, result }: ConsistencyReport): WireConsistencyReport => ({
  index,
  unixMs: Math.max(0, Math.floor(wallMs)),
  result,
});

const RESULTS: readonly ConsistencyReport['result'][] = ['consistent', 'divergent', 'unclear', 'incomplete'];

const fromWireConsistency = (wire: WireConsistencyReport): ConsistencyReport => ({
  index: safeNumber(wire.index, 'index'),
  wallMs: safeNumber(wire.unixMs, 'unix_ms'),
  result: RESULTS.find((word) => word === wire.result) ?? 'incomplete',
});

const toWireRefusal = ({ step, code, message, hint, outlook, epoch }: StepRefusal): WireStepRefusal => ({
  step,
  code,
  message,
  hint,
  lasting: outlook === 'lasting',
  epoch: toWireEpoch(epoch),
});

/** A step this program does not know is no step it has sent. */
function fromWireRefusal(wire: WireStepRefusal): StepRefusal | undefined {
  const step = REFUSED_STEPS.find((word) => word === wire.step);
  return step === undefined
    ? undefined
    : {
        step,
        code: wire.code,
        message: wire.message,
        hint: wire.hint,
        outlook: wire.lasting ? 'lasting' : 'passing',
        epoch: fromWireEpoch(required(wire.epoch, 'step refusal')),
      };
}

/** @throws BadMessageError when region or leader is missing */
export function fromWireReport(report: RegionReport): RegionHeartbeat {
  const wire = required(report.heartbeat, 'region report');
  const refusal = report.refusal === undefined ? undefined : fromWireRefusal(report.refusal);
  return {
    region: {
      ...fromWireRegion(required(wire.region, 'region heartbeat')),
      ...(report.maintenance === undefined ? {} : { maintenance: fromWireMaintenance(report.maintenance) }),
    },
    leader: fromWirePeer(required(wire.leader, 'region heartbeat')),
    term: term(safeNumber(wire.term, 'term')),
    downPeers: wire.downPeers.map(({ peer, downSeconds }) => ({
      peer: fromWirePeer(required(peer, 'down peer')),
      downSeconds: safeNumber(downSeconds, 'down_seconds'),
    })),
    pendingPeers: wire.pendingPeers.map(fromWirePeer),
    approximateSizeBytes: safeNumber(wire.approximateSize, 'approximate_size'),
    approximateKeys: safeNumber(wire.approximateKeys, 'approximate_keys'),
    bytesWritten: safeNumber(wire.bytesWritten, 'bytes_written'),
    keysWritten: safeNumber(wire.keysWritten, 'keys_written'),
    bytesRead: safeNumber(wire.bytesRead, 'bytes_read'),
    keysRead: safeNumber(wire.keysRead, 'keys_read'),
    merging: report.merging,
    ...(report.mergeTarget && { mergeTarget: fromWireRegion(report.mergeTarget) }),
    ...(report.loadSplitObstacle === undefined ? {} : { loadSplitObstacle: report.loadSplitObstacle }),
    ...(report.hotKey && { hotKey: copyBytes(report.hotKey) }),
    ...(report.oldBytes === undefined ? {} : { oldBytes: report.oldBytes }),
    ...(report.transactions && { transactions: report.transactions }),
    ...(report.copies.length > 0 && { copies: parseCopies(report.copies) }),
    ...(report.isDrained ? { isDrained: true } : {}),
    ...(report.isVersioned === true
      ? { versionedFor: parseReason(report.versionedFor), ...parseTimestampReason(report.versionedFor) }
      : {}),
    ...(report.history === undefined ? {} : { parts: report.history.parts.map(fromWirePart) }),
    ...(refusal === undefined ? {} : { refusal }),
    ...(report.consistency === undefined ? {} : { consistency: fromWireConsistency(report.consistency) }),
    intervalStartSeconds: safeNumber(wire.interval?.startTimestamp ?? 0, 'interval'),
    intervalEndSeconds: safeNumber(wire.interval?.endTimestamp ?? 0, 'interval'),
  };
}

export const toWireStats = (heartbeat: StoreHeartbeat): StoreStats => ({
  storeId: heartbeat.storeId,
  capacity: heartbeat.capacityBytes,
  available: heartbeat.availableBytes,
  regionCount: heartbeat.regionCount,
  sendingSnapCount: heartbeat.sendingSnapshots,
  receivingSnapCount: heartbeat.receivingSnapshots,
  startTime: heartbeat.startTimeSeconds,
  applyingSnapCount: heartbeat.applyingSnapshots,
  isBusy: heartbeat.isBusy,
  usedSize: heartbeat.usedBytes,
  bytesWritten: 0,
  keysWritten: 0,
  bytesRead: 0,
  keysRead: 0,
  slowScore: 0,
  isStopping: heartbeat.isStopping,
});

export const fromWireStats = (stats: StoreStats): StoreHeartbeat => ({
  storeId: toStoreId(stats.storeId),
  capacityBytes: safeNumber(stats.capacity, 'capacity'),
  availableBytes: safeNumber(stats.available, 'available'),
  usedBytes: safeNumber(stats.usedSize, 'used_size'),
  regionCount: stats.regionCount,
  sendingSnapshots: stats.sendingSnapCount,
  receivingSnapshots: stats.receivingSnapCount,
  applyingSnapshots: stats.applyingSnapCount,
  startTimeSeconds: stats.startTime,
  isBusy: stats.isBusy,
  isStopping: stats.isStopping,
});

export const toWireStoreReport = (header: RequestHeader, heartbeat: StoreHeartbeat): StoreReport => ({
  heartbeat: { header, stats: toWireStats(heartbeat) },
  damagedPeers: (heartbeat.damagedPeers ?? []).map(({ regionId, peerId, index, reason }) => ({
    regionId,
    peerId,
    index,
    unclear: reason === 'unclear',
  })),
  redirects: heartbeat.redirectedRegions === undefined ? undefined : { regionIds: [...heartbeat.redirectedRegions] },
  process:
    heartbeat.process === undefined
      ? undefined
      : {
          unixMs: Math.max(0, Math.floor(heartbeat.process.wallMs)),
          featureLevel: heartbeat.process.featureLevel,
          version: heartbeat.process.version,
          starts: heartbeat.process.starts,
        },
  storageError:
    heartbeat.storageError === undefined
      ? undefined
      : { ...heartbeat.storageError, forMs: Math.max(0, Math.round(heartbeat.storageError.forMs)) },
  engine: heartbeat.engine ?? '',
  historyCutUnixMs: heartbeat.historyCutMs ?? 0,
  storesWithoutPd: [...(heartbeat.storesWithoutPd ?? [])],
  health: heartbeat.health,
  splitSettings: heartbeat.splitSettings,
  ...(heartbeat.reclaimableBytes === undefined ? {} : { reclaimableBytes: heartbeat.reclaimableBytes }),
  ...(heartbeat.allowanceBytes === undefined ? {} : { allowance: heartbeat.allowanceBytes }),
  ...(heartbeat.isFull === true ? { isFull: true } : {}),
  isClosed: heartbeat.isClosed ?? false,
});

export const fromWireStoreReport = (report: StoreReport): StoreHeartbeat => ({
  ...fromWireStats(required(required(report.heartbeat, 'store report').stats, 'store report')),
  damagedPeers: report.damagedPeers.map((wire) => ({
    regionId: toRegionId(wire.regionId),
    peerId: toPeerId(wire.peerId),
    index: safeNumber(wire.index, 'index'),
    reason: wire.unclear ? 'unclear' : 'divergent',
  })),
  ...(report.redirects === undefined ? {} : { redirectedRegions: report.redirects.regionIds.map(toRegionId) }),
  ...(report.process === undefined
    ? {}
    : {
        process: {
          wallMs: safeNumber(report.process.unixMs, 'unix_ms'),
          featureLevel: report.process.featureLevel,
          version: report.process.version,
          ...(report.process.starts !== undefined && { starts: report.process.starts }),
        },
      }),
  ...(report.storageError === undefined
    ? {}
    : { storageError: { ...report.storageError, forMs: safeNumber(report.storageError.forMs, 'for_ms') } }),
  ...(report.engine === '' ? {} : { engine: report.engine }),
  ...(report.historyCutUnixMs === 0 ? {} : { historyCutMs: report.historyCutUnixMs }),
  ...(report.storesWithoutPd.length > 0 && { storesWithoutPd: report.storesWithoutPd }),
  ...(report.health !== undefined && { health: report.health }),
  ...(report.splitSettings !== undefined && { splitSettings: report.splitSettings }),
  ...(report.reclaimableBytes === undefined ? {} : { reclaimableBytes: report.reclaimableBytes }),
  ...(report.allowance === undefined ? {} : { allowanceBytes: report.allowance }),
  ...(report.isFull === true ? { isFull: true } : {}),
  ...(report.isClosed ? { isClosed: true } : {}),
});

export const toWireCluster = ({ timeMs, featureLevel, history }: ClusterReport): WireClusterReport => ({
  unixMs: timeMs ?? 0,
  featureLevel,
  streams: (history?.streams ?? []).map(({ range, keepsPrevious, keepsMs }) => ({
    startKey: range.start,
    endKey: range.end,
    keepPrevious: keepsPrevious,
    keepMs: keepsMs,
  })),
  crowdedStores: new Map(history?.crowded),
});

export function fromWireCluster(wire: WireClusterReport): ClusterReport {
  const { unixMs, featureLevel, crowdedStores: crowded } = wire;
  const streams = wire.streams.map(({ startKey, endKey, keepPrevious, keepMs }) => ({
    range: { start: copyBytes(startKey), end: copyBytes(endKey) },
    keepsPrevious: keepPrevious,
    keepsMs: keepMs,
  }));
  return {
    timeMs: unixMs === 0 ? undefined : safeNumber(unixMs, 'unix_ms'),
    featureLevel,
    ...(streams.length + crowded.size === 0 ? {} : { history: { streams, crowded } }),
  };
}

// --------------------------------------------------------------------------------------------------------------- steps

const TO_WIRE_CHANGE: Readonly<Record<PeerChange['type'], ConfChangeType>> = {
  'add-voter': ConfChangeType.AddNode,
  'add-learner': ConfChangeType.AddLearnerNode,
  remove: ConfChangeType.RemoveNode,
};

/** By number of ConfChangeType. */
const CHANGES: readonly PeerChange['type'][] = ['add-voter', 'remove', 'add-learner'];

const toWireChange = (change: PeerChange): ChangePeer => ({
  peer: toWirePeer(change.peer),
  changeType: TO_WIRE_CHANGE[change.type],
});

function fromWireChange(change: ChangePeer): PeerChange {
  return {
    type: required(CHANGES[change.changeType], 'change type'),
    peer: fromWirePeer(required(change.peer, 'peer change')),
  };
}

function toWireStep(step: RegionStep): Partial<RegionHeartbeatResponse> {
  switch (step.type) {
    case 'change-peer':
      return { changePeer: toWireChange(step.change) };
    case 'change-peer-joint':
      return { changePeerV2: { changes: step.changes.map(toWireChange) } };
    case 'transfer-leader':
      return { transferLeader: { peer: toWirePeer(step.peer), peers: step.candidates.map(toWirePeer) } };
    case 'merge':
      return { merge: { target: toWireRegion(step.target) } };
    case 'split': {
      const policy = step.keys.length === 0 ? CheckPolicy.APPROXIMATE : CheckPolicy.USEKEY;
      return { splitRegion: { policy, keys: [...step.keys] } };
    }
    case 'set-maintenance':
      return {};
    default:
      return unreachable(step);
  }
}

export const toWireReply = (header: ResponseHeader, reply: RegionHeartbeatReply): RegionHeartbeatResponse => ({
  header,
  regionId: reply.regionId,
  regionEpoch: toWireEpoch(reply.epoch),
  targetPeer: toWirePeer(reply.targetPeer),
  ...toWireStep(reply.step),
});

/** As {@link toWireReply}, with what pdpb has no word for. */
export const toWireOrder = (header: ResponseHeader, reply: RegionHeartbeatReply): RegionOrder => ({
  ...toWireReply(header, reply),
  setMaintenance: reply.step.type === 'set-maintenance' ? toWireMaintenanceChange(reply.step.change) : undefined,
});

function fromWireStep(wire: RegionOrder): RegionStep | undefined {
  if (wire.setMaintenance !== undefined) {
    return { type: 'set-maintenance', change: fromWireMaintenanceChange(wire.setMaintenance) };
  }
  if (wire.changePeer !== undefined) {
    return { type: 'change-peer', change: fromWireChange(wire.changePeer) };
  }
  if (wire.changePeerV2 !== undefined) {
    return { type: 'change-peer-joint', changes: wire.changePeerV2.changes.map(fromWireChange) };
  }
  if (wire.transferLeader !== undefined) {
    return {
      type: 'transfer-leader',
      peer: fromWirePeer(required(wire.transferLeader.peer, 'leader transfer')),
      candidates: wire.transferLeader.peers.map(fromWirePeer),
    };
  }
  if (wire.merge !== undefined) {
    return { type: 'merge', target: fromWireRegion(required(wire.merge.target, 'merge')) };
  }
  if (wire.splitRegion !== undefined) {
    // Any policy without keys leaves the choice to the store.
    const { policy, keys } = wire.splitRegion;
    return { type: 'split', keys: policy === CheckPolicy.USEKEY ? keys.map((key) => copyBytes(key)) : [] };
  }
  return undefined;
}

/** Undefined for an answer that asks for nothing. @throws BadMessageError */
export function fromWireReply(wire: RegionOrder): RegionHeartbeatReply | undefined {
  const step = fromWireStep(wire);
  if (step === undefined) {
    return undefined;
  }
  return {
    regionId: toRegionId(wire.regionId),
    epoch: fromWireEpoch(wire.regionEpoch),
    targetPeer: fromWirePeer(required(wire.targetPeer, 'operator step')),
    step,
  };
}

// -------------------------------------------------------------------------------------------------------------- splits

export const toWireSplitIds = (ids: SplitIds): SplitID => ({
  newRegionId: ids.newRegionId,
  newPeerIds: [...ids.newPeerIds],
});

export const fromWireSplitIds = (ids: SplitID): SplitIds => ({
  newRegionId: toRegionId(ids.newRegionId),
  newPeerIds: ids.newPeerIds.map(toPeerId),
});

// -------------------------------------------------------------------------------------------------------------- routes

/** What all answers about one region have in common. */
export interface WireRouteLike {
  readonly region?: WireRegion | undefined;
  readonly leader?: WirePeer | undefined;
  readonly downPeers: readonly PeerStats[];
  readonly pendingPeers: readonly WirePeer[];
}

/** Undefined when the answer names no region. @throws BadMessageError */
export function fromWireRoute(route: WireRouteLike): RegionRoute | undefined {
  if (route.region === undefined || route.region.id === 0) {
    return undefined;
  }
  return {
    region: fromWireRegion(route.region),
    leader: fromWirePeerOrNone(route.leader),
    downPeers: route.downPeers.map(({ peer }) => fromWirePeer(required(peer, 'down peer'))),
    pendingPeers: route.pendingPeers.map(fromWirePeer),
  };
}
