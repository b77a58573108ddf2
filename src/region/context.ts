/**
 * What the FSMs of a store may use: the effects side of "messages in, effects out". All methods return at once; the
 * store loop carries effects out and feeds completions back as messages. FSMs never await.
 */
import type { LeaseClock } from '../raft/lease.ts';
import type { PeerId, RegionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { PeerMessage } from '../codec/peer-message.ts';
import type { ApplyState } from '../codec/store-record.ts';
import type { Clock } from '../env/clock.ts';
import type { CorruptionError, Engine, EngineSnapshot, WriteBatch } from '../env/engine.ts';
import type { Failpoints } from '../env/failpoints.ts';
import type { Logger } from '../env/log.ts';
import type { Rng } from '../env/rng.ts';
import type { RegionHeartbeat, StoreHeartbeat } from '../meta/heartbeat.ts';
import type { Peer, Region } from '../meta/region.ts';
import type { Snapshot } from '../raft/types.ts';
import type { ForgottenHistory } from '../storage/history.ts';
import type { HistoryTail } from './changes/read.ts';
import type { ClusterView } from './cluster-view.ts';
import type { WriteMemories } from './conflicts/memories.ts';
import type { RaftstoreConfig } from './config.ts';
import type { ApplyTask, ReplicaMsg, SplitIdsResult, StagedSnapshot, StoreMsg } from './messages.ts';
import type { SplitCause } from './counters.ts';
import type { RedirectOrders } from './redirect/records.ts';
import type { StoreMeta } from './region-map.ts';
import type { Claims } from './split/claims.ts';
import type { RaftSettings } from '../raft/config.ts';
import type { LeaderWatch } from '../raft/leader-watch.ts';
import type { StoreLiveness } from './hibernation/liveness.ts';
import type { EndingView } from './ending/state.ts';
import type { ReplicaStorage } from './log/storage.ts';
import type { LockWaits } from './txn/lock-waits.ts';
import type { TxnServices } from './txn/services.ts';
import type { RecentWrites } from './write/recent-writes.ts';
import type { WriteTokens } from './write/write-tokens.ts';
import type { ReadKeys, WriteBuffer } from '../storage/values.ts';
import type { Freshness } from './freshness/freshness.ts';

/** A replica, as far as whoever takes its place has to know it. */
export interface LocalReplica {
  readonly regionId: RegionId;
  readonly peer: Peer;
  readonly isInitialized: boolean;
  readonly storage: Pick<ReplicaStorage, 'raftState'>;
  readonly node: { readonly promiseTicks: number };
  readonly ending: EndingView;
  readonly freshness: Freshness | undefined;
}

/** Where the FSM of a region starts from. */
export interface ApplyRegistration {
  /** The replica this FSM applies for. */
  readonly peerId: PeerId;
  /** Initialized. */
  readonly region: Region;
  readonly applyState: ApplyState;
  /** The region is `merging` on disk: log compaction is suspended. */
  readonly isMerging: boolean;
}

/** Mailboxes. Messages are handled in a later round of the store loop, in order. */
export interface Router {
  /** Never refuses; false if there is no such peer FSM (the message is dropped, requests in it are answered). */
  toReplica(region: RegionId, msg: ReplicaMsg): boolean;
  toApply(region: RegionId, task: ApplyTask): boolean;
  toStore(msg: StoreMsg): void;
  hasReplica(region: RegionId): boolean;
  hasApply(region: RegionId): boolean;
  /** See {@link Pipeline.conflictIndex}; 0 without an apply FSM. */
  applyConflict(region: RegionId, keys: ReadKeys | undefined): number;
  /** Returns the answered writes of the region's applier that may not be in the engine yet, oldest first. */
  unwritten(region: RegionId): readonly WriteBuffer[];
  /** See {@link Pipeline.historyTail}; undefined without an apply FSM. */
  historyTail(region: RegionId): HistoryTail | undefined;
  /** Creates the apply FSM of a region, replacing one that is there. */
  registerApply(registration: ApplyRegistration): void;
  /** Removes the peer FSM; what is left in its mailbox is answered with RegionNotFound. */
  closeReplica(region: RegionId, peerId: number): void;
  /** Lets the peer take part in the next round although it has no mail. */
  wake(region: RegionId): void;
  /** For whoever takes the place of a replica; everybody else sends messages. */
  replicaOf(region: RegionId): LocalReplica | undefined;
  /** Takes a new replica into the rounds of the store. */
  addReplica(replica: LocalReplica): void;
}

/** Store-to-store messages. Sending may drop silently: Raft repeats what matters. */
export interface PeerTransport {
  send(message: PeerMessage): void;
  /** Streams a generated snapshot; `done` is called exactly once. The message is the MsgSnap envelope. */
  sendSnapshot(message: PeerMessage, source: SnapshotSource, done: (ok: boolean) => void): void;
  /** Returns the size of all messages that have left for a store. */
  sentBytes?(storeId: number): number;
  /** Store loop calls this at the end of each round: everything sent so far may leave. */
  flush(): void;
}

/** A frozen region to stream: pages of raw (stored) key/value pairs in key order. Closed by whoever finishes with it. */
export interface SnapshotSource {
  readonly region: Region;
  readonly index: number;
  readonly term: number;
  readonly snapshot: EngineSnapshot;
  /** Called by whoever reads the region and finds it damaged; stops the store. */
  readonly onDamage?: (error: CorruptionError) => void;
  /** The leader's estimate of the region's size. It is 0 or undefined if the size is unknown. */
  readonly sizeBytes?: number;
  /** Whether the region is so large that its transfer must leave slots to others. */
  readonly isLong?: boolean;
  /** Returns true once the follower could no longer use the snapshot. */
  readonly isOutdated?: () => boolean;
  readonly onRefused?: (reason: string) => void;
  close(): void;
}

/** The placement service as a store uses it. Failures are reported by rejection; nothing here blocks a round. */
export interface PdClient {
  /** The monotonic time of the first heartbeat or request for timestamps since PD last answered one. */
  readonly unansweredSinceMs?: number | undefined;
  /** Returns whether PD answers now. */
  probe?(): Promise<boolean>;
  regionHeartbeat(heartbeat: RegionHeartbeat): void;
  storeHeartbeat(heartbeat: StoreHeartbeat): Promise<RedirectOrders>;
  askBatchSplit(
    region: Region,
    count: number,
    cause: SplitCause,
    keys?: readonly Uint8Array[],
  ): Promise<readonly SplitIdsResult[]>;
  reportBatchSplit(regions: readonly Region[]): void;
  getRegionById(region: RegionId): Promise<Region | undefined>;
  /** Known regions in key order, from the one that contains the start of the range on. */
  scanRegions(range: KeyRange, limit: number): Promise<readonly Region[]>;
}

/** Snapshots generated for followers and not yet sent. */
export interface SnapshotRegistry {
  /** Keeps a source until it is taken, dropped or too old; returns its id. The registry closes what is not taken. */
  register(source: SnapshotSource): number;
  /** Hands over the source (the taker closes it); undefined if it is unknown, taken or expired. */
  take(snapshotId: number): SnapshotSource | undefined;
  /** Closes and forgets the source behind a snapshot that will not be sent. */
  dropOf(snapshot: Snapshot): void;
}

/** Slow work outside the FSMs, one bounded job at a time per kind; completions come back as messages. */
export interface Workers {
  /** Measures a region and looks for split keys; answers with `split-checked`. */
  checkSplit(region: Region, forced: boolean, canWait?: (isLong: boolean) => boolean, keysMax?: number): void;
  /** Estimates what log entries of an earlier process take on disk; answers with `log-measured`. */
  measureLog(region: RegionId, peerId: number, first: number, last: number): void;
  /** Adds the durable note that `staged` is being installed for `region` to the batch that makes the region `applying`. */
  recordInstall(batch: WriteBatch, region: Region, staged: StagedSnapshot): void;
  /** Installs a staged snapshot (region state is `applying` on disk); answers with `snapshot-installed`. */
  installSnapshot(region: Region, peerId: number, staged: StagedSnapshot): void;
  /** Whether a staged snapshot is being copied into the region's range. */
  isInstalling(region: RegionId): boolean;
  /** How much of the region's snapshot is installed. It is 0 until the first turn of the installation, and grows with each step. */
  installedBytes(region: RegionId): number;
  /** The log index of the snapshot that is arriving for the region, and how much of it has arrived. */
  receiving(region: RegionId): { readonly index: number; readonly bytes: number } | undefined;
  /** Drops a staged snapshot that nobody will install. */
  discardStaged(stagingId: number): void;
  /** Deletes the old values and outcomes in a range of user keys that have become garbage. */
  collectVersions(range: KeyRange): void;
  /** Deletes history that was forgotten. A crash leaves what was not deleted yet. */
  deleteHistory(part: ForgottenHistory): void;
  /**
   * Adds a durable clean task for a range of user keys to `batch`; the deletion itself starts when the caller's batch
   * is durable (`startCleaning`), runs in bounded batches and resumes after a crash.
   */
  addCleanTask(batch: WriteBatch, range: KeyRange): number;
  startCleaning(taskId: number): void;
  /** Whether some pending clean task touches the range. */
  isCleaning(range: KeyRange): boolean;
}

export interface StoreContext {
  readonly storeId: number;
  readonly config: RaftstoreConfig;
  readonly clock: Clock;
  /** For leases alone: it notices suspended machines. */
  readonly leaseClock: LeaseClock;
  readonly cluster: ClusterView;
  readonly rng: Rng;
  readonly log: Logger;
  readonly failpoints: Failpoints;
  readonly engine: Engine;
  readonly meta: StoreMeta;
  readonly claims: Claims;
  readonly liveness: StoreLiveness;
  readonly leaderWatch: LeaderWatch;
  readonly raft: RaftSettings;
  /** Chance for samples of keys, apart from that of the protocol. */
  readonly sampling: Rng;
  readonly router: Router;
  readonly transport: PeerTransport;
  readonly pd: PdClient;
  readonly txn: TxnServices;
  readonly locks: LockWaits;
  readonly writeTokens: WriteTokens;
  readonly recentWrites: RecentWrites;
  readonly memories: WriteMemories;
  readonly workers: Workers;
  readonly snapshots: SnapshotRegistry;
  /** Writes a batch in order with all other writes of the store; `done` runs when it is durable. A failed write stops the process. */
  write(batch: WriteBatch, done: () => void): void;
  /**
   * As `write`, but nobody waits for it soon: `fill` adds to a batch when that leaves, after some milliseconds or with the next
   * write. Only appends to the logs overtake it.
   */
  writeLazily(fill: (batch: WriteBatch) => void, done: () => void): void;
  /** Lets lazy writes leave as early as they would on a quiet store. */
  hurryWrites(): void;
  /** Lets lazy writes leave now. */
  flushWrites(): void;
  /** Fail-stop. */
  abort(reason: string, cause?: unknown): never;
}
