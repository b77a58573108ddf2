/**
 * Every message in one place: what replicas, their appliers and the store receive. Mailboxes are FIFO. Only `peer-message` and
 * client commands may be refused for back-pressure; all others are never dropped.
 */
import type { PeerId, RegionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { PartName, WriteCommand, WriteOp } from '../codec/command.ts';
import type { DataValue } from '../codec/data-value.ts';
import type { PeerMessage } from '../codec/peer-message.ts';
import type { RegionError } from '../codec/region-error.ts';
import type { ApplyState, Fence } from '../codec/store-record.ts';
import type { PeerChange } from '../meta/heartbeat.ts';
import type { CaptureWish } from '../meta/capture.ts';
import type { MaintenanceChange } from '../meta/maintenance.ts';
import type { Peer, Region, RegionEpoch } from '../meta/region.ts';
import type { Revision } from '../meta/revision.ts';
import type { RefusedStep, StepRefusalCode } from '../meta/step-refusal.ts';
import type { ConfChangeV2, Entry, Message, Snapshot } from '../raft/types.ts';
import type { Outdated } from './changes/outdated.ts';
import type { MergeExecuted, MergeMsg, MergeTask } from './merge/messages.ts';
import type { MeasuredPart } from './split/size.ts';
import type { TxnResult } from '../codec/txn-command.ts';
import type { LockInfo } from '../meta/txn.ts';
import type { SafePoints, VersionReader } from '../meta/versioning.ts';
import type { WriteBuffer } from '../storage/values.ts';
import type { StartPoints } from './txn/services.ts';

// ---------------------------------------------------------------------------------------------------- requests

/** Routing part of a client request. */
export interface RequestHeader {
  readonly regionId: RegionId;
  /** Epoch the client believes in; only `version` is compared for data requests. */
  readonly epoch: RegionEpoch;
  readonly peerId: PeerId;
  /** Term the client saw; 0 if none. */
  readonly term: number;
  /** Monotonic time (clock.monoMs) after which the request must not start any more. */
  readonly deadlineMonoMs: number;
  /** The id and the token of a write whose client may ask for its outcome later. See `write/write-tokens.ts`. */
  readonly writeId?: number | undefined;
  readonly writeToken?: number | undefined;
  /** The write commits a transaction that has no start timestamp. It has an id. */
  readonly isCommit?: true;
  readonly reads?: EarlierReads | undefined;
}

/** When a transaction has read, and which ranges. See `conflicts/write-memory.ts`. */
export interface EarlierReads {
  /** The id of the leader's memory, and a revision up to which the reads have seen every write. */
  readonly memory: number;
  readonly revision: bigint;
  /** The timestamp of the reads in a versioned region, and 0 otherwise. */
  readonly ts: bigint;
  readonly ranges: readonly KeyRange[];
  /** So many of a commit's first operations are checks that hold if their keys were not written since. */
  readonly optionalChecks?: number | undefined;
}

/** Result of one WriteOp. */
export type OpResult =
  | { readonly type: 'done' }
  | { readonly type: 'compared'; readonly swapped: boolean; readonly previous: DataValue | undefined }
  | { readonly type: 'checked'; readonly holds: boolean; readonly previous: DataValue | undefined }
  /** An expiry removed nothing, because the key has a newer value. */
  | { readonly type: 'kept' }
  /** `count` is the new value after an increment. */
  | { readonly type: 'adjusted'; readonly count: number }
  | { readonly type: 'not-adjusted'; readonly reason: 'absent' | 'not-a-counter' | 'overflow' }
  /** The plain request did nothing. The leader repeats it, so its client never gets this result. */
  | { readonly type: 'locked'; readonly locks: readonly LockInfo[] }
  | { readonly type: 'txn'; readonly result: TxnResult };

export type WriteOutcome =
  | {
      readonly type: 'ok';
      readonly results: readonly OpResult[];
      /** The revision of the request; 0 if the cluster does not write them yet. */
      readonly revision: Revision;
    }
  | { readonly type: 'refused'; readonly error: RegionError };

export interface WriteRequest {
  readonly header: RequestHeader;
  readonly ops: readonly WriteOp[];
  /** The leader of a versioned region sets these: PD's timestamp, its cluster time, and the monotonic time when the request first met a lock. */
  readonly ts?: bigint | undefined;
  readonly timeMs?: number | undefined;
  readonly blockedSinceMs?: number;
  /** PD's timestamp for a commit in a plain region that is recorded. See `store/commit-timestamps.ts`. */
  readonly commitTs?: bigint | undefined;
  /** A one-phase prewrite commits only before this cluster time. */
  readonly commitBeforeMs?: number | undefined;
  /** The store sets these refusals if the write does not fit on the disks, or fits only while no reader needs old values. */
  readonly noSpace?: RegionError | undefined;
  readonly noSpaceForOldValues?: RegionError | undefined;
  /** Called exactly once. */
  readonly respond: (outcome: WriteOutcome) => void;
}

/** No write that the leader has yet to answer is judged before `ms`, as long as its term lasts. */
export interface OpenWrites {
  readonly ms: number;
  isSameTerm(): boolean;
}

export type ReadOutcome =
  /** The engine may be read now, in the same synchronous turn: getMany, scan or snapshot taken here is linearizable. */
  | {
      readonly type: 'ok';
      readonly region: Region;
      /** Applied writes that the engine may not show yet, oldest first. See {@link ReadRequest.acceptsUnwritten}. */
      readonly unwritten?: readonly WriteBuffer[];
    }
  | { readonly type: 'refused'; readonly error: RegionError };

export interface ReadRequest {
  readonly header: RequestHeader;
  /** Keys that must lie in the region. */
  readonly keys: readonly Uint8Array[];
  /** Serve from a follower after a read index. */
  readonly replicaRead: boolean;
  /** The reader needs this very replica, so a follower that lags lets it wait instead of refusing it. */
  readonly waitsForReplica?: true;
  /** It is asked before the read wakes a hibernating leader that has no lease. If it returns false, the read is refused. */
  readonly mayWake?: () => boolean;
  /** Any replica serves the read immediately if its data are at most this old. It may be Infinity. */
  readonly maxStaleMs?: number | undefined;
  /** Nothing but `keys` is read. Default false: anything of the region may be. */
  readonly isPointRead?: boolean;
  /** Nothing but this range is read, so the read need not wait until other writes are in the engine. */
  readonly range?: KeyRange | undefined;
  /** The point read looks into the outcome's `unwritten` before the engine, so it need not wait for the database. */
  readonly acceptsUnwritten?: boolean;
  /** Only the history is read, which a paused region still shows. */
  readonly isHistory?: boolean;
  /** The garbage collection reads the descriptor of a region in any state, and the locks of a paused one. */
  readonly ignoresMaintenance?: boolean;
  /** The reader waits for what follows, and so is content with what a sleeper has: that need not wake for it. */
  readonly isPatient?: boolean;
  /** Of a scan that goes on: the version of the epoch in which the region gave it its first page. */
  readonly openedAt?: number;
  /** The read belongs to a transaction, so the region must stay versioned. */
  readonly isTransactional?: boolean;
  /** The leader sets this when the writes that were queued before the read are settled. */
  readonly hasWaited?: boolean;
  /** The answer only says that the leader has applied everything that it had accepted. It does not confirm the leadership. */
  readonly awaitsLog?: boolean;
  /** The client waits for an election, so a follower holds the read until it knows a leader on another store than these. */
  readonly unreachableStores?: readonly number[] | undefined;
  /** Called exactly once. */
  readonly respond: (outcome: ReadOutcome) => void;
}

export type VersioningStep =
  | { readonly type: 'start'; readonly reader?: VersionReader | undefined }
  | { readonly type: 'stop' }
  | { readonly type: 'advance'; readonly safePoints: SafePoints; readonly isQuick?: boolean | undefined }
  /** It is refused if a transaction may have used the region since this monotonic time. */
  | { readonly type: 'wind-down'; readonly unusedSinceMs: number };

export type AdminRequestBody =
  /** Split at these keys (strictly increasing, inside the region). */
  | { readonly type: 'split'; readonly keys: readonly Uint8Array[] }
  /** Split at about the middle of the data. */
  | { readonly type: 'half-split' }
  /** One change is simple, several enter joint, none leaves joint. */
  | { readonly type: 'change-peer'; readonly changes: readonly PeerChange[] }
  | { readonly type: 'transfer-leader'; readonly peer: Peer }
  | { readonly type: 'merge'; readonly target: Region }
  /** Forgets the log up to `index`, which must be applied here. */
  | { readonly type: 'compact-log'; readonly index: number }
  | { readonly type: 'compute-hash' }
  | { readonly type: 'set-maintenance'; readonly change: MaintenanceChange }
  | { readonly type: 'versioning'; readonly step: VersioningStep }
  /** Record the changes of the region, at least so. */
  | { readonly type: 'capture'; readonly wish: CaptureWish; readonly range?: KeyRange };

/** A named reason why an admin request was not carried out; nothing was changed. */
export interface AdminRefusal {
  readonly code: StepRefusalCode;
  readonly message: string;
}

export type AdminOutcome =
  | { readonly type: 'ok'; readonly regions: readonly Region[] }
  /** An obstacle that clients know a remedy for; `refusal` names it for operators. */
  | { readonly type: 'refused'; readonly error: RegionError; readonly refusal?: AdminRefusal }
  | { readonly type: 'rejected'; readonly refusal: AdminRefusal };

/** The end of the log, and the position of the slowest replica, when a request arrived at the leader. */
export interface Lag {
  readonly atMs: number;
  readonly lastIndex: number;
  readonly matched: number;
  readonly committed: number;
}

export interface AdminRequest {
  readonly regionId: RegionId;
  /** Epoch the sender believes in; undefined skips the check (internal requests). */
  readonly epoch: RegionEpoch | undefined;
  readonly body: AdminRequestBody;
  /** The leader sets this when the request waits for a lagging replica. */
  readonly lag?: Lag;
  /** The leader sets this when a membership change waits for the answers to a round of heartbeats. */
  readonly poll?: { readonly term: number; readonly round: number; readonly atMs: number };
  readonly respond: (outcome: AdminOutcome) => void;
}

// ---------------------------------------------------------------------------------------------------- apply side

export type EntryOutcome =
  | {
      readonly type: 'write-applied';
      readonly results: readonly OpResult[];
      /** The revision of the entry's first request, those of the others follow one by one; 0 if it has none. */
      readonly firstRevision: Revision;
    }
  | { readonly type: 'admin-applied'; readonly regions: readonly Region[] }
  /** The entry had no effect, on all replicas alike. */
  | { readonly type: 'refused'; readonly error: RegionError; readonly refusal?: AdminRefusal }
  /** Another leader's entry took this place in the log. */
  | { readonly type: 'overwritten' }
  | { readonly type: 'region-removed' }
  /** This replica leads no more, and nobody has told it what became of the entry. */
  | { readonly type: 'lead-lost' };

/** A proposal of this peer waiting for its entry to be applied. */
export interface PendingProposal {
  readonly index: number;
  readonly term: number;
  /**
   * Called exactly once. A plain write is complete when its entry was executed: a majority has the entry on disk, so its
   * outcome cannot change. Admin commands and deletions of ranges are complete when their effects are on this disk.
   */
  readonly complete: (outcome: EntryOutcome) => void;
  /** What decoding the entry would give, if the proposer knows that. */
  readonly command?: WriteCommand | undefined;
}

/** What the replica must know about applied admin commands, in log order. */
export type ExecResult =
  | {
      readonly type: 'change-peer';
      readonly index: number;
      readonly confChange: ConfChangeV2;
      readonly changes: readonly PeerChange[];
      readonly region: Region;
      /** False if the command was refused at apply: the raft core must then not apply the conf change either. */
      readonly applied: boolean;
    }
  | {
      readonly type: 'split';
      readonly derived: Region;
      /** All resulting regions in key order, the derived one included. */
      readonly regions: readonly Region[];
      /** Children that must not be created here: another incarnation exists or existed on this store. */
      readonly skipped: ReadonlySet<number>;
    }
  | MergeExecuted
  | { readonly type: 'compact-log'; readonly truncatedIndex: number; readonly truncatedTerm: number }
  | { readonly type: 'set-maintenance'; readonly region: Region }
  | { readonly type: 'set-versioning'; readonly region: Region; readonly isQuick?: boolean | undefined }
  | { readonly type: 'set-capture'; readonly region: Region }
  | {
      readonly type: 'drop-history';
      readonly region: Region;
      readonly dropped: readonly PartName[];
      readonly shortened: readonly (PartName & { readonly upToTs: bigint })[];
    }
  | { readonly type: 'compute-hash'; readonly index: number; readonly hash: Uint8Array; readonly read: MeasuredPart }
  | { readonly type: 'verify-hash'; readonly index: number; readonly matched: boolean; readonly isUnclear: boolean };

/** Sent to the replica after the batch that contains all these effects is durable. */
export interface ApplyResult {
  readonly peerId: number;
  readonly applyState: ApplyState;
  readonly results: readonly ExecResult[];
  readonly keysWritten: number;
  readonly bytesWritten: number;
  /** Part of `keysWritten`. */
  readonly keysDeleted: number;
}

export type ApplyTask =
  | {
      readonly type: 'apply';
      readonly entries: readonly Entry[];
      readonly commitIndex: number;
      readonly commitTerm: number;
      readonly proposals: readonly PendingProposal[];
    }
  /** Take a snapshot of everything applied before this task, for sending. */
  | { readonly type: 'gen-snapshot'; readonly requestId: number; readonly toPeer: number }
  /** Die. Answered with `apply-destroyed`. */
  | { readonly type: 'destroy'; readonly mergeFromSnapshot: boolean }
  | MergeTask
  /** The job or the round that a command waits for has ended (`apply/waits.ts`). */
  | { readonly type: 'retry' }
  /** A batch of this FSM is durable. */
  | { readonly type: 'batch-written'; readonly batchNumber: number }
  /** The hash asked for by a compute-hash entry is ready. */
  | { readonly type: 'hash-computed'; readonly index: number; readonly hash: Uint8Array; readonly read: MeasuredPart }
  /** A page of a range deletion has been read. */
  | { readonly type: 'range-page' };

// ---------------------------------------------------------------------------------------------------- peer side

/** A snapshot whose chunks are staged in the engine, complete and verified. */
export interface StagedSnapshot {
  /** Names the staging area; unique on this store. */
  readonly stagingId: number;
  readonly region: Region;
  readonly sizeBytes: number;
  readonly keys: number;
  /** How much the installation writes. By default, it writes everything once more. */
  readonly installBytes?: number;
  /** It is unknown after a restart. */
  readonly hasTtl?: boolean;
}

export type ReplicaMsg =
  | { readonly type: 'peer-message'; readonly message: PeerMessage }
  | { readonly type: 'write'; readonly request: WriteRequest }
  | { readonly type: 'read'; readonly request: ReadRequest }
  | { readonly type: 'admin'; readonly request: AdminRequest }
  | MergeMsg
  /** `fetch` identifies the call to PD. */
  | {
      readonly type: 'timestamps';
      readonly fetch: object;
      readonly firstTs: bigint;
      readonly safePoints: StartPoints | undefined;
    }
  /** A follower's request for a read index has waited for the queue. */
  | { readonly type: 'read-index'; readonly message: Message }
  | { readonly type: 'timestamps-failed'; readonly fetch: object; readonly failure: string }
  | { readonly type: 'raft-tick'; readonly ticks: number }
  /** With `isLogOld`, it is not periodic: the log has entries in one of the oldest segments of the store. */
  | { readonly type: 'maintenance-tick'; readonly isLogOld?: true }
  /** The hash job of a consistency check has read more pages. */
  | { readonly type: 'hash-progress' }
  | { readonly type: 'pd-heartbeat-tick' }
  /** With `collectedBytes`, the check is not periodic: the store has deleted that many bytes of old versions. */
  | { readonly type: 'split-check-tick'; readonly collectedBytes?: number }
  | { readonly type: 'persisted'; readonly peerId: number; readonly readyNumber: number }
  /** The fast path can execute the entries that have waited for the engine's read-ahead. */
  | { readonly type: 'records-read' }
  | { readonly type: 'applied'; readonly result: ApplyResult }
  | { readonly type: 'apply-destroyed'; readonly peerId: number; readonly mergeFromSnapshot: boolean }
  /** A snapshot of another region needs the range: find out whether this peer still belongs to anyone. */
  | { readonly type: 'region-overlapped' }
  /** Destroy this incarnation (sent to oneself so that committed entries reach apply first). */
  | { readonly type: 'destroy'; readonly peerId: number }
  | { readonly type: 'destroyed-on-disk'; readonly peerId: number }
  | { readonly type: 'snapshot-generated'; readonly requestId: number; readonly snapshot: Snapshot | undefined }
  | { readonly type: 'snapshot-sent'; readonly toPeer: number; readonly index: number; readonly ok: boolean }
  | { readonly type: 'snapshot-received'; readonly message: PeerMessage; readonly staged: StagedSnapshot }
  | { readonly type: 'snapshot-installed'; readonly peerId: number; readonly sizeBytes: number; readonly keys: number }
  | { readonly type: 'log-measured'; readonly peerId: number; readonly sizeBytes: number }
  | {
      readonly type: 'split-checked';
      readonly epoch: RegionEpoch;
      readonly sizeBytes: number;
      readonly keys: number;
      /** The smallest number of records that hold a quarter of the bytes. */
      readonly heavyKeys?: number;
      readonly oldBytes?: number;
      /** The scan stopped at its limit of keys, so the region holds more than this. */
      readonly isPartial?: boolean;
      readonly splitKeys: readonly Uint8Array[];
      /** Before, between and behind the split keys; empty if they were not looked for by size. */
      readonly parts: readonly MeasuredPart[];
      /** Answers an explicit half-split request even when nothing can be split. */
      readonly forced: boolean;
    }
  | {
      readonly type: 'split-ids';
      readonly attempt: number;
      readonly ids: readonly SplitIdsResult[] | undefined;
      readonly failure: string;
    }
  /** What is to be forgotten of the region's history, as it was at this version of its epoch. */
  | {
      readonly type: 'history-listed';
      readonly version: number;
      readonly command: Outdated['command'];
    }
  | { readonly type: 'unreachable'; readonly storeId: number }
  /** PD's view of this region, asked for by a peer without a leader; if there is none, who owns the range. */
  | { readonly type: 'pd-region'; readonly region: Region | undefined; readonly owners: readonly Region[] }
  /** Data of a fenced replica on this store belong to this region now. */
  | { readonly type: 'inherit-fence'; readonly reason: Fence['reason'] }
  /** A step of an operator was not carried out: tell the placement service. */
  | { readonly type: 'step-refused'; readonly step: RefusedStep; readonly refusal: AdminRefusal };

export interface SplitIdsResult {
  readonly newRegionId: number;
  readonly newPeerIds: readonly number[];
}

/** Messages for the store FSM. */
export type StoreMsg =
  /** For a region without a replica here. */
  | { readonly type: 'peer-message'; readonly message: PeerMessage }
  | { readonly type: 'range-cleaned'; readonly range: KeyRange };

/** Whether a message only reports that the disk has finished some work. Such a message does not end the fast path. */
export const isDiskNotice = ({ type }: ReplicaMsg): boolean => type === 'persisted' || type === 'records-read';
