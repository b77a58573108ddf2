/**
 * What a Raft entry of a region carries (the replicated command), in domain form. `command-record.ts` turns it into
 * bytes. Apply must be deterministic: everything that depends on time (expiry) is decided by the proposer and carried.
 */
import type { KeyRange } from '../base/key-range.ts';
import type { PeerChange } from '../meta/heartbeat.ts';
import type { CaptureWish, HistoryPart } from '../meta/capture.ts';
import type { Maintenance } from '../meta/maintenance.ts';
import type { Region, RegionEpoch } from '../meta/region.ts';
import type { Revision } from '../meta/revision.ts';
import type { Entry } from '../raft/types.ts';
import type { SafePoints, VersionReader } from '../meta/versioning.ts';
import type { TxnCommand } from './txn-command.ts';

/** Unix milliseconds of cluster time; 0 means the value never ends. Entries of format 1 hold whole seconds. */
export type ExpireAtMs = number;

/** What a request asks of a value before it changes anything. */
export type Expectation =
  | { readonly type: 'absent' }
  | { readonly type: 'present' }
  /** The key is absent or has a counter, to which this amount can be added. */
  | { readonly type: 'counter'; readonly by: number }
  | { readonly type: 'value'; readonly value: Uint8Array }
  | { readonly type: 'revision'; readonly revision: Revision };

/** When a written value expires. */
export interface Lifetime {
  readonly expireAtMs: ExpireAtMs;
  /** A request may give a TTL instead, which counts from the time of its log entry. */
  readonly ttlMs?: number;
}

/** Changes the present value without the client having read it. */
export type Adjustment = Lifetime & { readonly key: Uint8Array } & (
    | /** Adds to a decimal integer, or to 0 if the key is absent. A value that already has an expiry time keeps it. */
    { readonly type: 'increment'; readonly by: number }
    /** Replaces the expiry time, if the key has a value. */
    | { readonly type: 'touch' }
  );

/** The result of these operations depends on whether the value of their key has expired. */
export type ConditionalOp =
  /** Writes (or deletes) only if the current value equals `expected`; undefined expects absence. */
  | (Lifetime & {
      readonly type: 'compare-and-swap';
      readonly key: Uint8Array;
      readonly expected: Uint8Array | undefined;
      readonly value: Uint8Array;
      readonly deletes: boolean;
    })
  /**
   * Only in stamped entries, before the other operations of its request, none of which is a delete-range: unless every
   * check of the request holds, the others change nothing.
   */
  | { readonly type: 'check'; readonly key: Uint8Array; readonly expects: Expectation }
  | Adjustment;

/** The expiry time of the value that a write replaces. The leader adds it if it can, so that no other replica must look it up. */
export type OldValue = ExpireAtMs | 'absent';

type OtherOp =
  | (Lifetime & { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array; readonly old?: OldValue })
  | { readonly type: 'delete'; readonly key: Uint8Array; readonly old?: OldValue }
  /** Not atomic against reads: keys may disappear page by page. Both bounds lie inside the region. */
  | { readonly type: 'delete-range'; readonly range: KeyRange }
  /** Removes the key only if it still holds a value with exactly this expiry (background removal of expired values). */
  | { readonly type: 'expire'; readonly key: Uint8Array; readonly expireAtMs: ExpireAtMs }
  /**
   * Only in a versioned region, and as the only operation of its request. `timeMs` is the cluster time of the timestamp at which the
   * command reads or commits.
   */
  | { readonly type: 'txn'; readonly command: TxnCommand; readonly timeMs?: number };

/** An operation of a request. It has no time until it enters the log (`region/write/entry-time.ts`). */
export type WriteOp = ConditionalOp | OtherOp;

/** An operation of a log entry. Values that have expired by `nowMs` count as absent. It is 0 if the leader did not know the time. */
export type LoggedOp = (ConditionalOp & { readonly nowMs: number }) | OtherOp;

export const isConditional = (op: WriteOp): op is ConditionalOp =>
  op.type === 'check' || op.type === 'increment' || op.type === 'touch' || op.type === 'compare-and-swap';

/** A read sends this on a full disk, and then reports expired values as absent. It changes nothing (`kv/region-access.ts`). */
export const standsForRemoval = (op: WriteOp): boolean => op.type === 'expire' && op.expireAtMs === 0;

/** `region/txn/switching.ts` has the states that these changes lead through. */
export type VersioningChange =
  | {
      readonly type: 'start';
      readonly sinceTs: bigint;
      readonly floorTs?: bigint | undefined;
      readonly safePoints: SafePoints;
      readonly onlyFor?: VersionReader | undefined;
    }
  | { readonly type: 'wind-down' | 'stop' };

export interface SplitChild {
  readonly splitKey: Uint8Array;
  readonly newRegionId: number;
  /** One new peer id for each peer of the parent, in the parent's order. */
  readonly newPeerIds: readonly number[];
}

/** Admin commands change regions instead of data. `region/epoch.ts` says what they do to its epoch. */
export type AdminCommand =
  /** Keys strictly increasing and inside the region. The derived region keeps id and log and is the rightmost part. */
  | { readonly type: 'batch-split'; readonly children: readonly SplitChild[] }
  | { readonly type: 'prepare-merge'; readonly minIndex: number; readonly target: Region }
  | {
      readonly type: 'commit-merge';
      /** The source's descriptor after its PrepareMerge was applied. */
      readonly source: Region;
      /** Log index of the source's PrepareMerge: the identity of this merge attempt. */
      readonly commit: number;
      /** Source entries that some source replica may lack, ending at `commit`; may be empty. */
      readonly entries: readonly Entry[];
      /** The source's newest revision, that of its PrepareMerge; 0 if it has none. */
      readonly sourceMaxRevision: Revision;
    }
  | { readonly type: 'rollback-merge'; readonly commit: number }
  | { readonly type: 'compact-log'; readonly index: number; readonly term: number }
  | { readonly type: 'compute-hash' }
  | { readonly type: 'verify-hash'; readonly index: number; readonly hash: Uint8Array }
  /** Carried in the context of a ConfChangeV2 entry. One change is simple, several enter joint, none leaves it. */
  | { readonly type: 'change-peer'; readonly changes: readonly PeerChange[] }
  /** The leader has worked out what the change makes of the region; the epoch proves that it is still so. */
  | { readonly type: 'set-maintenance'; readonly maintenance: Maintenance }
  | { readonly type: 'set-versioning'; readonly change: VersioningChange }
  /** Raises the safe points of a versioned region. With `isQuick`, the replicas leave the garbage for a later, larger pass. */
  | { readonly type: 'set-safe-points'; readonly safePoints: SafePoints; readonly isQuick?: boolean | undefined }
  /** The changes of the region are recorded from here on. */
  /** `range` is added to the recorded keys. A recording that begins without one records all keys. */
  | { readonly type: 'set-capture'; readonly wish: CaptureWish; readonly range?: KeyRange }
  | {
      readonly type: 'drop-history';
      /** The region is not recorded any more. */
      readonly ends: boolean;
      readonly dropped: readonly PartName[];
      /** Changes up to `upToTs` go. */
      readonly shortened: readonly (PartName & { readonly upToTs: bigint })[];
    };

export type PartName = Pick<HistoryPart, 'start' | 'openTs'>;

export type AdminType = AdminCommand['type'];

/** Payload of one Raft entry. An entry with empty data is the leader's no-op. */
export type RaftCommand = WriteCommand | AdminEnvelope;

export interface WriteCommand {
  readonly type: 'write';
  readonly epoch: RegionEpoch;
  readonly ops: readonly LoggedOp[];
  readonly stamp?: WriteStamp;
}

export interface AdminEnvelope {
  readonly type: 'admin';
  readonly epoch: RegionEpoch;
  readonly command: AdminCommand;
  readonly stamp?: Stamp;
}

/** An entry with a stamp is encoded in format 2, and one without in format 1. Every new write has one, but old entries may not. */
export interface Stamp {
  /** The leader's cluster time when it proposed the entry; 0 = unknown. */
  readonly nowMs: number;
}

/** The records that the requests of an entry in a versioned region leave out. */
export interface Savings {
  /** No reader needs the values that the plain requests replace. */
  readonly dropsOldValues?: boolean | undefined;
  /** The outcome of a commit stays in its key state, and gets a record only when that state is replaced. */
  readonly defersOutcomes?: boolean | undefined;
  /** No reader needs the values that transactions replace at or before this timestamp. */
  readonly unreadThroughTs?: bigint | undefined;
}

export interface WriteStamp extends Stamp, Savings {
  /** Operations of each request in the entry, in order: every request is a commit of its own. */
  readonly requests: readonly number[];
  /** Only in a versioned region, in format 3: PD's timestamp for each request, or 0 if it needs none. */
  readonly timestamps?: readonly bigint[];
  /** The id of each request, or 0 if it has none. It is absent if no request has one. */
  readonly ids?: readonly number[] | undefined;
  /** The positions of the requests that commit a transaction. They have ids, which the replicas store. */
  readonly commits?: readonly number[] | undefined;
  /** Only in a plain region that is recorded: PD's timestamp for each of those commits. */
  readonly commitTimestamps?: readonly bigint[] | undefined;
}
