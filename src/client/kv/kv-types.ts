/** Options and results of the data interface. */
import type { PeerId, RegionId, StoreId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { PeerRole, RegionEpoch } from '../../meta/region.ts';
import type { ReadMode } from '../core/call.ts';
import type { BraidError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';

/** The type that is accepted where a `T` is stored. Where bytes are stored, a string is also accepted and is encoded as UTF-8. */
export type Input<T> = Uint8Array extends T ? T | string : T;

export interface ReadOptions extends CallOptions {
  /**
   * `leader` (default) reads from the leader. `follower` reads from another replica if one can serve the read. Both are linearizable.
   * `nearest` reads from the nearest replica, and needs `maxStaleMs`.
   */
  readonly read?: ReadMode | undefined;
  /**
   * With `read: 'nearest'`, each key reflects every write that was acknowledged more than this many milliseconds before the call
   * began. `Infinity` accepts any complete replica. There is no snapshot, and a later read may return an older value.
   */
  readonly maxStaleMs?: number | undefined;
}

/** Makes a read return entries with their revision and expiry, and makes a write return its revision. */
export interface WithDetails {
  readonly details: true;
}

/** What a write adds to its result with `details: true`. */
export interface WriteRevision {
  /**
   * The revision of the write, which its change has in a watch. If a condition failed, it is the revision of the value that the key
   * holds. It is undefined if there is no such value, or if that value was stored without a revision.
   */
  readonly revision: bigint | undefined;
}

/** An entry with its revision and expiry. */
export interface DetailedEntry<K, V> {
  readonly key: K;
  readonly value: V;
  /** A number that increases with every change to the key. It is undefined for a value written before the cluster supported revisions. */
  readonly revision: bigint | undefined;
  /** When the entry expires, in Unix milliseconds of cluster time, or undefined if it never expires. */
  readonly expireAtMs: number | undefined;
}

export interface PutOptions extends CallOptions {
  /** The time to live in milliseconds. On stores that support only seconds, it is rounded up to a whole second. */
  readonly ttlMs?: number | undefined;
  /** Write only if the key has no value. */
  readonly ifAbsent?: boolean | undefined;
}

export interface PutResult {
  /** False only with `ifAbsent`, when the key had a value. */
  readonly written: boolean;
}

export interface CompareAndSwapOptions<V> extends CallOptions {
  /**
   * The value that the key must have. Undefined means that the key must have no value. Two values are equal if the view's codec encodes
   * them to the same bytes, even if another program stored the value in a different encoding.
   */
  readonly expected: Input<V> | undefined;
  /** The value to write; undefined deletes the key. */
  readonly value: Input<V> | undefined;
  readonly ttlMs?: number | undefined;
}

export interface CompareAndSwapResult<V> {
  readonly swapped: boolean;
  /** The key's previous value, or undefined if it had none. */
  readonly previous: V | undefined;
}

export interface SwapByRevisionOptions<V> extends CallOptions {
  /** The revision the key's value must have. */
  readonly ifRevision: bigint;
  /** The value to write; undefined deletes the key. */
  readonly value: Input<V> | undefined;
  readonly ttlMs?: number | undefined;
}

export interface SwapByRevisionResult<V> extends CompareAndSwapResult<V> {
  /** The key's current revision, for use in a retry or the next change. It is undefined if there is none. */
  readonly revision: bigint | undefined;
}

export interface DeleteByRevisionOptions extends CallOptions {
  /** Delete only if the key's value has this revision. */
  readonly ifRevision: bigint;
}

export interface DeleteByRevisionResult {
  /** False if the key had no value or had another revision. */
  readonly deleted: boolean;
  /** The revision of the value that was not deleted. After a successful delete with `details`, it is the revision of the delete. */
  readonly revision: bigint | undefined;
}

export interface UpdateOptions extends CallOptions {
  /** The new time to live in milliseconds. If it is omitted, the entry keeps its current expiry. */
  readonly ttlMs?: number | undefined;
}

export interface UpdateResult<V> {
  /** The key's value after the update, or undefined if it has none. */
  readonly value: V | undefined;
  readonly revision: bigint | undefined;
}

export type WriteOp<K, V> =
  | {
      readonly type: 'put';
      readonly key: Input<K>;
      readonly value: Input<V>;
      readonly ttlMs?: number | undefined;
      /** The expiry time, as in an entry that was read with `details`. `ttlMs` takes precedence. */
      readonly expireAtMs?: number | undefined;
    }
  | { readonly type: 'delete'; readonly key: Input<K> };

export interface WriteManyOptions extends CallOptions {
  /**
   * With `true`, all puts and deletes are one transaction, whichever regions they are in. With `false` or `none` (default), each write
   * is independent. With `region`, only the writes that are in the same region at that moment succeed or fail together. A region can
   * split at any time, so use `true` if correctness depends on it.
   */
  readonly atomic?: boolean | 'region' | 'none' | undefined;
}

export interface DeleteRangeProgress {
  readonly regionsDone: number;
  /** All keys of the range below this raw key have been deleted. It is undefined once the whole range has been deleted. */
  readonly doneBelow: Uint8Array | undefined;
  /** About how many keys have been deleted. It is undefined if the answer to a step was lost. */
  readonly keysDeleted?: number | undefined;
}

export interface DeleteRangeResult {
  readonly regionsDone: number;
}

export interface DeleteRangeOptions extends CallOptions {
  /** Called after each step, and so at least once for each region. */
  readonly onProgress?: ((progress: DeleteRangeProgress) => void) | undefined;
}

export interface ScanOptions<K> extends ReadOptions {
  /** Returns the entries in descending key order. */
  readonly reverse?: boolean | undefined;
  /** Values are not read; `value` is undefined in every entry. */
  readonly keysOnly?: boolean | undefined;
  /** The maximum total number of entries. */
  readonly limit?: number | undefined;
  /**
   * The number of entries fetched at a time, from 1 to 10240. Fewer are fetched when values are large. By default, a page has 256 entries,
   * and a long scan fetches up to eight pages at a time.
   */
  readonly pageSize?: number | undefined;
  /** Continues after this key, which is the last key that an earlier scan returned. */
  readonly resume?: Input<K> | undefined;
  /**
   * Whether keys and values are copied. Default: true. False is faster, but the bytes are then views of the received message, so keeping
   * any of them keeps the whole message in memory.
   */
  readonly copy?: boolean | undefined;
  /**
   * Called for each entry that the codecs cannot decode, which the scan then skips. Without this callback, such an entry ends the scan
   * with a CodecError.
   */
  readonly onBadEntry?: ((entry: BadEntry) => void) | undefined;
}

/** The raw bytes of an entry that a view's codecs cannot decode. The key does not include the view's prefix. */
export interface BadEntry {
  readonly key: Uint8Array;
  /** The stored value. It is empty in a `keysOnly` scan. */
  readonly value: Uint8Array;
  readonly error: BraidError;
}

export interface KeyValue<K, V> {
  readonly key: K;
  readonly value: V;
}

/** The routing information of a region. Its keys are raw: the prefix and codecs of a view do not apply. */
export interface RegionInfo {
  readonly id: RegionId;
  readonly range: KeyRange;
  readonly epoch: RegionEpoch;
  readonly peers: readonly PeerInfo[];
  /** The leader, or undefined while it is unknown. */
  readonly leader: PeerInfo | undefined;
}

export interface PeerInfo {
  readonly id: PeerId;
  readonly storeId: StoreId;
  readonly role: PeerRole;
}

/** The live entries of a range. */
export interface CountResult {
  readonly keys: number;
  /** The length of their encoded keys and values. A key includes the prefix of its view. */
  readonly bytes: number;
}
