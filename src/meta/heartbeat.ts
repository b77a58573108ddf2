/** What stores tell the placement service and what it answers (the domain form of pdpb heartbeats). */
import type { PeerId, RegionId, StoreId, Term } from '../base/ids.ts';
import type { MaintenanceChange } from './maintenance.ts';
import type { Peer, Region, RegionEpoch } from './region.ts';
import type { ReplicaCopy } from './replica-copy.ts';
import type { HealthReport } from './store-health.ts';
import type { SplitSettings } from './split-phases.ts';
import type { StepRefusal } from './step-refusal.ts';
import type { HistoryOrders, ListedPart } from './capture.ts';
import type { TimestampReason } from './txn.ts';
import type { VersioningReason } from './versioning.ts';
import type { TransactionSample } from './transaction-sample.ts';

/** Report about one region by its leader; sent periodically and at once after every change. */
export interface RegionHeartbeat {
  readonly region: Region;
  readonly leader: Peer;
  readonly term: Term;
  readonly downPeers: readonly { readonly peer: Peer; readonly downSeconds: number }[];
  /** Peers whose log position is unknown or below the leader's first log index. */
  readonly pendingPeers: readonly Peer[];
  /** The replicas that have been catching up for a while. */
  readonly copies?: readonly ReplicaCopy[];
  /** 0 means unknown. */
  readonly approximateSizeBytes: number;
  /** The part of that size which is not live data, but old values and other records of finished transactions. */
  readonly oldBytes?: number | undefined;
  readonly approximateKeys: number;
  readonly bytesWritten: number;
  readonly keysWritten: number;
  readonly bytesRead: number;
  readonly keysRead: number;
  /** Merge phase of the region on the reporting store. */
  readonly merging: boolean;
  /** The target that PrepareMerge named, while `merging` is set. Older stores do not send it. */
  readonly mergeTarget?: Region | undefined;
  /** The last step that was refused since the report before; every refusal is reported once. */
  readonly refusal?: StepRefusal;
  /** The region drains, and no key is left: that stays so. */
  readonly isDrained?: boolean;
  /** Why the region is not split although its load is above the limits. */
  readonly loadSplitObstacle?: string | undefined;
  /** The key that most of the recent requests name. */
  readonly hotKey?: Uint8Array | undefined;
  /** It is absent if no transaction has used the region since the last sample. */
  readonly transactions?: TransactionSample | undefined;
  /** Set on PD's side of the wire, which does not carry `region.versioning`. */
  readonly versionedFor?: VersioningReason;
  /** Why the last transaction that wrote to the versioned region under this leader took timestamps. */
  readonly timestampReason?: TimestampReason | undefined;
  /** The history that a recorded region holds; empty until this leader has read it. */
  readonly parts?: readonly ListedPart[];
  /** Undefined until this leader has finished a check. */
  readonly consistency?: ConsistencyReport;
  /** Interval the flow figures cover, Unix seconds. */
  readonly intervalStartSeconds: number;
  readonly intervalEndSeconds: number;
}

/** A replica whose data were found to differ from the others': it serves nothing and waits to be replaced. */
export interface DamagedPeer {
  readonly regionId: RegionId;
  readonly peerId: PeerId;
  /** Log index behind which it differs. */
  readonly index: number;
  /** `divergent`: a majority agrees on other data. `unclear`: nobody can say whose data are right. */
  readonly reason: 'divergent' | 'unclear';
}

/** The latest comparison of a region's replicas, as its leader knows. */
export interface ConsistencyReport {
  /** Log index behind which they were compared. */
  readonly index: number;
  readonly wallMs: number;
  readonly result: 'consistent' | 'divergent' | 'unclear' | 'incomplete';
}

/** How much of a snapshot has arrived, and in which time. */
export interface IncomingSnapshot {
  readonly regionId: number;
  readonly bytes: number;
  readonly elapsedMs: number;
}

export interface StoreHeartbeat {
  readonly storeId: StoreId;
  readonly capacityBytes: number;
  readonly availableBytes: number;
  readonly usedBytes: number;
  readonly regionCount: number;
  readonly sendingSnapshots: number;
  readonly receivingSnapshots: number;
  readonly applyingSnapshots: number;
  /** Undefined from older stores. */
  readonly splitSettings?: SplitSettings;
  readonly startTimeSeconds: number;
  readonly isBusy: boolean;
  readonly isStopping: boolean;
  /** Replicas on this store that differ from the others. */
  readonly damagedPeers?: readonly DamagedPeer[];
  /** Regions for which the store sends old requests on; undefined if it cannot. */
  readonly redirectedRegions?: readonly RegionId[];
  /** Undefined from stores of the first release. */
  readonly process?: ProcessReport;
  /** The store cannot use its disk and serves nothing; the other figures are from before. */
  readonly storageError?: StorageErrorReport;
  /** It has closed its database because people want it so; the other figures are from before. */
  readonly isClosed?: boolean;
  /** Less than its reserve is free on its file system. */
  readonly isFull?: boolean;
  /** What the store may still write for puts and old values. Undefined while it has ample space. */
  readonly allowanceBytes?: number;
  /** The space of deleted replicas that the store is still going to free. */
  readonly reclaimableBytes?: number;
  /** The stores that have just told this one that PD does not answer them. */
  readonly storesWithoutPd?: readonly number[];
  /** What it has measured about other stores. Undefined from older stores. */
  readonly health?: HealthReport;
  /** What keeps its data, such as `level` or `lmdb`; undefined from older stores. */
  readonly engine?: string;
  /** Set while history takes too much of its disk: changes before this cluster time have to go. */
  readonly historyCutMs?: number;
}

export interface StorageErrorReport {
  readonly reason: string;
  /** How long the store has served nothing, or not for long. */
  readonly forMs: number;
  /** How often it has tried to open its database since. */
  readonly attempts: number;
  /** Its files are damaged: it has fenced itself and does not come back. */
  readonly isDamage?: boolean | undefined;
}

/** What a process says of itself, so that the cluster can agree on a time and on what everybody understands. */
export interface ProcessReport {
  /** Its own clock when the report left. */
  readonly wallMs: number;
  /** The newest commands and formats it understands. */
  readonly featureLevel: number;
  /** Of the program; empty if it does not say. */
  readonly version: string;
  /** The start count with which a store has announced itself. */
  readonly starts?: number | undefined;
  /** In how many of the last ten seconds a PD member has stalled. */
  readonly stalledSeconds?: number | undefined;
}

/** What the placement service answers to all of them. */
export interface ClusterReport {
  /** Cluster time in Unix milliseconds when the answer was given; undefined while the service does not know it. */
  readonly timeMs: number | undefined;
  /** The level that every process of the cluster has. */
  readonly featureLevel: number;
  /** Absent if there are none. */
  readonly history?: HistoryOrders;
}

/** Tells a store to take these safe points to every region. */
export interface CollectionOrder {
  readonly safePoint: bigint;
  readonly outcomeSafePoint: bigint;
  /** Regions that stay versioned delete nothing. */
  readonly isQuick?: boolean;
}

export interface PeerChange {
  readonly type: 'add-voter' | 'add-learner' | 'remove';
  readonly peer: Peer;
}

/** One step of an operator, as the placement service sends it to the leader's store. */
export type RegionStep =
  | { readonly type: 'change-peer'; readonly change: PeerChange }
  /** Several changes enter a joint configuration; an empty list leaves it. */
  | { readonly type: 'change-peer-joint'; readonly changes: readonly PeerChange[] }
  | { readonly type: 'transfer-leader'; readonly peer: Peer; readonly candidates: readonly Peer[] }
  | { readonly type: 'merge'; readonly target: Region }
  | { readonly type: 'split'; readonly keys: readonly Uint8Array[] }
  | { readonly type: 'set-maintenance'; readonly change: MaintenanceChange };

/** Command addressed to the leader of a region. */
export interface RegionHeartbeatReply {
  readonly regionId: RegionId;
  /** Epoch as the placement service knows it; the store refuses the step when its own differs where it matters. */
  readonly epoch: RegionEpoch;
  readonly targetPeer: Peer;
  readonly step: RegionStep;
}

/** Ids for one child of a split: a region id and one new peer id for each peer of the parent, in the parent's order. */
export interface SplitIds {
  readonly newRegionId: RegionId;
  readonly newPeerIds: readonly PeerId[];
}

/** A region with its leader, as routing calls return it. */
export interface RegionRoute {
  readonly region: Region;
  /** Undefined while unknown. */
  readonly leader: Peer | undefined;
  readonly downPeers: readonly Peer[];
  readonly pendingPeers: readonly Peer[];
}
