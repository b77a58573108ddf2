/**
 * What the placement service believes about one region: the descriptor plus what its leader last said. Values are
 * immutable. Only heartbeats and the persisted map make them; nothing here decides.
 */
import type { StoreId } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import type { ListedPart } from '../../meta/capture.ts';
import type { ConsistencyReport, RegionHeartbeat } from '../../meta/heartbeat.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import type { PlanRegion } from '../../meta/merge-plan.ts';
import { type Peer, type Region, findPeerOnStore, isInJointState, regionsEqual } from '../../meta/region.ts';
import type { ReplicaCopy } from '../../meta/replica-copy.ts';
import type { TimestampReason } from '../../meta/txn.ts';
import { reasonOf, type VersioningReason } from '../../meta/versioning.ts';
import { type LoadPeak, addLoad, sumPeaks } from './peak-load.ts';

export interface DownPeer {
  readonly peer: Peer;
  readonly downSeconds: number;
}

export interface RegionInfo {
  readonly region: Region;
  /** Undefined while unknown, e.g. after a restart. */
  readonly leader: Peer | undefined;
  /** Who most likely leads, for clients, until a leader has reported. Proves nothing. */
  readonly expectedLeader: Peer | undefined;
  /** 0 while unknown. */
  readonly term: number;
  readonly downPeers: readonly DownPeer[];
  readonly pendingPeers: readonly Peer[];
  /** The replicas that have been catching up for a while. */
  readonly copies?: readonly ReplicaCopy[] | undefined;
  /** 0 while unknown; a region whose leader measured it has at least 1. */
  readonly sizeBytes: number;
  /** The part of that size which is not live data. Read it through `liveBytesOf`. */
  readonly oldBytes?: number | undefined;
  readonly keys: number;
  /** The leader said that PrepareMerge was applied and neither committed nor rolled back yet. */
  readonly merging: boolean;
  /** The monotonic time of the first report of that merge. */
  readonly mergingSinceMs?: number | undefined;
  /** The latest comparison of its replicas that a leader told of. */
  readonly consistency: ConsistencyReport | undefined;
  /** It drains, and no key is left. */
  readonly isDrained: boolean;
  readonly loadSplitObstacle?: string | undefined;
  readonly hotKey?: Uint8Array | undefined;
  /** Its leader has reported that transactions use it. */
  readonly versionedFor: VersioningReason | undefined;
  readonly timestampReason?: TimestampReason | undefined;
  /** The history that it holds, as a leader last listed it. */
  readonly parts: readonly ListedPart[] | undefined;
  readonly bytesWrittenPerSecond: number;
  readonly bytesReadPerSecond: number;
  /** Keys read and written. */
  readonly keysPerSecond: number;
  readonly keysWrittenPerSecond: number;
  /** Its highest loads during the last `split-merge-interval`. */
  readonly loadPeaks: readonly LoadPeak[];
  /** Monotonic time of the leader's last accepted report in this process; undefined before the first. */
  readonly reportedAtMs: number | undefined;
}

/** Flow figures at or above this are garbage from a counter that went backwards. */
const FLOW_BYTES_MAX = 2 ** 50;

/** A second report within one second says nothing about a rate, so the rate that is `known` stays. */
function perSecond(bytes: number, seconds: number, known: number = 0): number {
  if (seconds <= 0) {
    return known;
  }
  return bytes >= FLOW_BYTES_MAX ? 0 : Math.round(bytes / seconds);
}

/** A descriptor that came with TiKV's protocol says nothing of maintenance, whatever its epoch. */
const isSameRegion = (a: Region, b: Region): boolean =>
  regionsEqual(a, b) && maintenanceOf(a).version === maintenanceOf(b).version;

/** The belief that follows from a leader's report; `previous` is the belief about the same id, if any. */
export function regionInfoFromHeartbeat(
  heartbeat: RegionHeartbeat,
  previous: RegionInfo | undefined,
  nowMs: number,
  peakPeriodMs: number = 0,
): RegionInfo {
  const same = previous?.region.epoch.version === heartbeat.region.epoch.version ? previous : undefined;
  // The first report of a new leader covers a time in which it served nothing.
  const isNewLeader = same?.leader !== undefined && same.leader.id !== heartbeat.leader.id;
  const seconds = isNewLeader ? 0 : heartbeat.intervalEndSeconds - heartbeat.intervalStartSeconds;
  const bytesWrittenPerSecond = perSecond(heartbeat.bytesWritten, seconds, same?.bytesWrittenPerSecond);
  const bytesReadPerSecond = perSecond(heartbeat.bytesRead, seconds, same?.bytesReadPerSecond);
  const keysPerSecond = perSecond(heartbeat.keysRead + heartbeat.keysWritten, seconds, same?.keysPerSecond);
  const load = { keys: keysPerSecond, bytes: bytesWrittenPerSecond + bytesReadPerSecond };
  return {
    // Unchanged descriptors are shared, so that a million reports of the same regions keep no bytes.
    region:
      previous !== undefined && isSameRegion(previous.region, heartbeat.region) ? previous.region : heartbeat.region,
    leader: heartbeat.leader,
    expectedLeader: undefined,
    term: heartbeat.term,
    downPeers: heartbeat.downPeers,
    pendingPeers: heartbeat.pendingPeers,
    copies: heartbeat.copies,
    sizeBytes: heartbeat.approximateSizeBytes > 0 ? heartbeat.approximateSizeBytes : (previous?.sizeBytes ?? 1),
    oldBytes: heartbeat.approximateSizeBytes > 0 ? heartbeat.oldBytes : previous?.oldBytes,
    keys: heartbeat.approximateSizeBytes > 0 ? heartbeat.approximateKeys : (previous?.keys ?? 0),
    merging: heartbeat.merging,
    mergingSinceMs: heartbeat.merging ? (same?.mergingSinceMs ?? nowMs) : undefined,
    consistency: heartbeat.consistency ?? previous?.consistency,
    isDrained: heartbeat.isDrained ?? false,
    loadSplitObstacle: heartbeat.loadSplitObstacle,
    hotKey: heartbeat.hotKey,
    versionedFor: heartbeat.versionedFor ?? (heartbeat.region.versioning && reasonOf(heartbeat.region.versioning)),
    timestampReason: heartbeat.timestampReason,
    parts: heartbeat.parts?.length === 0 ? previous?.parts : heartbeat.parts,
    bytesWrittenPerSecond,
    bytesReadPerSecond,
    keysPerSecond,
    keysWrittenPerSecond: perSecond(heartbeat.keysWritten, seconds, same?.keysWrittenPerSecond),
    loadPeaks: addLoad(previous?.loadPeaks ?? NO_ITEMS, load, nowMs, peakPeriodMs),
    reportedAtMs: nowMs,
  };
}

/** Adds the size and the load of a merged source to its target, whose leader reports no size until it has measured the result. */
export function withAbsorbed(target: RegionInfo, source: RegionInfo): RegionInfo {
  const isKnown = target.sizeBytes > 0 && source.sizeBytes > 0;
  const dataBytes = ({ sizeBytes }: RegionInfo): number => (sizeBytes > 1 ? sizeBytes : 0);
  return {
    ...target,
    sizeBytes: isKnown ? Math.max(1, dataBytes(target) + dataBytes(source)) : 0,
    oldBytes: isKnown ? (target.oldBytes ?? 0) + (source.oldBytes ?? 0) : 0,
    keys: target.keys + source.keys,
    loadPeaks: sumPeaks(target.loadPeaks, source.loadPeaks),
  };
}

/** Decisions about boundaries use this size, and those about copies and space use `sizeBytes`. It is 0 while unknown. */
export const liveBytesOf = ({ sizeBytes, oldBytes = 0 }: RegionInfo): number =>
  sizeBytes && Math.max(1, sizeBytes - oldBytes);

export interface PlannedRegion extends PlanRegion {
  /** The region as it was when the plan was made. */
  readonly info: RegionInfo;
}

export const toPlanRegion = (info: RegionInfo, canAnchor: boolean, safety = 0): PlannedRegion => ({
  info,
  id: info.region.id,
  bytes: info.sizeBytes,
  keys: info.keys,
  stores: info.region.peers.map(({ storeId }) => storeId),
  canAnchor,
  safety,
  joinsNext: true,
});

/** A region that is known by its descriptor only: loaded from disk, or named by a store in a split report. */
export function unreportedRegion(region: Region): RegionInfo {
  return {
    region,
    leader: undefined,
    expectedLeader: undefined,
    term: 0,
    downPeers: [],
    pendingPeers: [],
    sizeBytes: 0,
    keys: 0,
    merging: false,
    consistency: undefined,
    isDrained: false,
    versionedFor: undefined,
    parts: undefined,
    bytesWrittenPerSecond: 0,
    bytesReadPerSecond: 0,
    keysPerSecond: 0,
    keysWrittenPerSecond: 0,
    loadPeaks: NO_ITEMS,
    reportedAtMs: undefined,
  };
}

export const votersOf = (region: Region): readonly Peer[] =>
  region.peers.filter((p) => p.role === 'voter' || p.role === 'incoming-voter');

export const learnersOf = (region: Region): readonly Peer[] => region.peers.filter((p) => p.role === 'learner');

export const peerOn = (info: RegionInfo, store: StoreId): Peer | undefined => findPeerOnStore(info.region, store);

export const isPending = (info: RegionInfo, peer: Peer): boolean => info.pendingPeers.some((p) => p.id === peer.id);

export const isDown = (info: RegionInfo, peer: Peer): boolean => info.downPeers.some((d) => d.peer.id === peer.id);

/** No down peer, no pending peer, not between two memberships, leader known. */
export const isHealthy = (info: RegionInfo): boolean =>
  info.leader !== undefined &&
  info.downPeers.length === 0 &&
  info.pendingPeers.length === 0 &&
  !isInJointState(info.region);

/** Returns the bytes that are read and written per second. */
export const trafficOf = (info: RegionInfo): number => info.bytesReadPerSecond + info.bytesWrittenPerSecond;
