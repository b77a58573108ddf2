/**
 * Everything that a store can be asked about transactions, independent of the wire format. Each request addresses one region,
 * and only its leader answers. The calls of the SDK and those of TiKV's clients are both converted to these types.
 */
import type { KeyRange } from '../base/key-range.ts';
import type { Revision } from '../meta/revision.ts';
import type { KeyError, LockInfo, TimestampReason } from '../meta/txn.ts';
import type { CommandResults, Done, ForgetKeys, TxnCommand, TxnFailure } from './txn-command.ts';
import type { VersionReader } from '../meta/versioning.ts';

/** How a read treats the locks that it meets. */
export interface ReadOptions {
  readonly ts: bigint;
  /** `read-committed` ignores locks. `read-committed-check` fails at any lock and at any change after `ts`. */
  readonly isolation?: 'snapshot' | 'read-committed' | 'read-committed-check';
  /** The start timestamps of transactions that the reader knows to be rolled back or to commit after `ts`. */
  readonly resolvedLocks?: readonly bigint[];
  /** The start timestamps of transactions that the reader knows to be committed at or before `ts`. */
  readonly committedLocks?: readonly bigint[];
  /** The reader can also do without versions, so it neither makes nor keeps the region versioned. A plain one answers `too-early`. */
  readonly isOptional?: true;
}

export interface GetAt extends ReadOptions {
  readonly type: 'get';
  readonly keys: readonly Uint8Array[];
}

/** The range is cut to the region. It is ascending even if the scan is reversed. */
export interface ScanAt extends ReadOptions {
  readonly type: 'scan';
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly limit: number;
  /** The page ends after the entry that reaches this size. `Infinity` means that only `limit` ends it. */
  readonly maxBytes: number;
  readonly keysOnly: boolean;
}

/** Checks that nothing that a transaction has read has changed between its timestamps. Ranges must lie in the region. */
export interface Validate {
  readonly type: 'validate';
  readonly startTs: bigint;
  readonly commitTs: bigint;
  /** When the transaction has read, if that was after it took pessimistic locks. Changes up to then are no conflict. */
  readonly readTs?: bigint;
  readonly keys: readonly Uint8Array[];
  readonly ranges: readonly KeyRange[];
}

/** Lists the locks with a start timestamp of at most `maxTs`, in key order. The range is cut to the region. */
export interface ScanLocks {
  readonly type: 'scan-locks';
  readonly range: KeyRange;
  readonly maxTs: bigint;
  /** 0 means no limit. */
  readonly limit: number;
}

/** Asks up to which timestamp the commits in a range are complete. `ts` must come from PD. The range is cut to the region. */
export interface AskResolvedTs {
  readonly type: 'resolved-ts';
  readonly range: KeyRange;
  readonly ts: bigint;
}

/** Resolves all locks that these transactions have in the region. A `commitTs` of 0 rolls back. */
export interface ResolveRegion {
  readonly type: 'resolve-region';
  readonly transactions: readonly { readonly startTs: bigint; readonly commitTs: bigint }[];
}

/** With `enables`, it makes the region versioned. */
export interface AskVersioning {
  readonly type: 'versioning';
  readonly enables: boolean;
  /** Who asks, unless it is a transaction. Without `enables`, a backup ends the versioning that only it has used. */
  readonly reader?: VersionReader | undefined;
}

/**
 * One step of the garbage collection. A versioned region adopts the safe points, resolves its locks below `safePoint`, removes
 * old key states, and stops versioning if it has been unused for long enough. Any other region only confirms that it is not versioned.
 */
export interface Collect {
  readonly type: 'collect';
  readonly safePoint: bigint;
  readonly outcomeSafePoint: bigint;
  /** A region that stays versioned deletes nothing. */
  readonly isQuick?: boolean;
}

export type TxnRequest =
  | Exclude<TxnCommand, ForgetKeys>
  | GetAt
  | ScanAt
  | Validate
  | ScanLocks
  | AskResolvedTs
  | ResolveRegion
  | AskVersioning
  | Collect;

export interface ValueAt {
  readonly value: Uint8Array;
  /** Unix milliseconds of cluster time, or 0 if the value never expires. */
  readonly expireAtMs: number;
  /** The revision, as plain reads report it. It is 0 for a value that was taken from a lock. */
  readonly revision: Revision;
  /** The timestamp of the change. It is the safe point if the change is older than that. */
  readonly commitTs: bigint;
}

/** A key that could not be read has an error, which is `locked` or `conflict`. */
export type EntryAt =
  | { readonly key: Uint8Array; readonly found: ValueAt; readonly error?: undefined }
  | { readonly key: Uint8Array; readonly found?: undefined; readonly error: KeyError };

/** The entries are in the order of the request or of the scan. Absent keys are left out. */
export interface EntriesAt {
  readonly type: 'entries';
  readonly entries: readonly EntryAt[];
  /** For a scan, the part of the range in this region that has not been read yet. */
  readonly rest: KeyRange | undefined;
  /** A value has a TTL, and all stores of the cluster check `commitBeforeMs`. */
  readonly checksCommitTime?: boolean;
}

export interface Locks {
  readonly type: 'locks';
  readonly locks: readonly LockInfo[];
}

/** `range` is the range for which the answer holds. A walk over the key space continues at its end. */
export interface VersioningState {
  readonly type: 'versioning-state';
  readonly range: KeyRange;
  readonly isVersioned: boolean;
  /** The oldest lock that a step of the garbage collection has left. */
  readonly oldestLock?: LockInfo;
}

/** Every change of the range with a commit timestamp up to `ts` has been made, and has a revision up to `revision`. */
export interface Resolved {
  readonly type: 'resolved';
  readonly ts: bigint;
  readonly revision: bigint;
  readonly isVersioned: boolean;
}

export interface TxnResults extends Omit<CommandResults, 'forget-keys'> {
  readonly get: EntriesAt;
  readonly scan: EntriesAt;
  readonly validate: Done;
  readonly 'scan-locks': Locks;
  readonly 'resolved-ts': Resolved;
  readonly 'resolve-region': Done;
  readonly versioning: VersioningState;
  /** It fails with `locked` if a lock below the safe point could not be resolved. */
  readonly collect: VersioningState;
}

export type TxnResponse<Request extends TxnRequest = TxnRequest> = TxnResults[Request['type']] | TxnFailure;

/** What differs between the SDK and TiKV's clients, which resolve locks themselves. */
export interface TxnCallOptions {
  /**
   * How long a get, scan, validation or prewrite waits at the store for locks, which the store then also resolves. After
   * that time the locks are reported. A pessimistic lock waits too, but leaves resolving to its client. The default is 0.
   */
  readonly lockWaitMs?: number;
  /** Identifies a waiting pessimistic lock in the report of a deadlock. */
  readonly tag?: Uint8Array | undefined;
  /** Fail with `too-early` if the keys were not yet versioned at the timestamp of the request. */
  readonly isStrict?: boolean;
  /** Limits a request for all locks of a region to these keys. The store sets it for a user, and it is never sent. */
  readonly mayWrite?: (key: Uint8Array) => boolean;
  /** A commit or a one-phase prewrite commits only if the cluster time of its commit timestamp is earlier. */
  readonly commitBeforeMs?: number | undefined;
  /** A prewrite says why its transaction needs timestamps. */
  readonly reason?: TimestampReason | undefined;
  /** A get or a prewrite names a key that its transaction uses elsewhere, so that PD can merge their regions. */
  readonly otherKey?: Uint8Array | undefined;
}
