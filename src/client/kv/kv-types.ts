/** Options and results of the data interface. */
import type { PeerId, RegionId, StoreId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { PeerRole, RegionEpoch } from '../../meta/region.ts';
import type { ReadMode } from '../core/call.ts';
import type { BraidError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';

/** What may be passed where a `T` is stored: where bytes are stored, a string stands for its UTF-8 bytes. */
export type Input<T> = Uint8Array extends T ? T | string : T;

export interface ReadOptions extends CallOptions {
  /** `leader` (default) reads at the leader; `follower` at another replica when one can serve. Both are linearizable. */
  readonly read?: ReadMode;
}

/** Asks a read for entries with their revision and expiry, and a write for its revision. */
export interface WithDetails {
  readonly details: true;
}

/** What a write adds to its result with `details: true`. */
export interface WriteRevision {
  /**
   * The revision of the write, which its change has in a watch. If a condition failed, it is the revision of the value that the key
   * holds. It is undefined if there is no such value, or if the cluster has not reached feature level 2.
   */
  readonly revision: bigint | undefined;
}

/** An entry with what is known of it besides its value. */
export interface DetailedEntry<K, V> {
  readonly key: K;
  readonly value: V;
  /** Grows with every change of the key; undefined for a value that was written before values had revisions. */
  readonly revision: bigint | undefined;
  /** When it disappears, Unix milliseconds of cluster time; undefined = never. */
  readonly expireAtMs: number | undefined;
}

export interface PutOptions extends CallOptions {
  /** The entry lives this long, ms, and not longer than the next whole second where stores count in seconds. */
  readonly ttlMs?: number;
  /** Write only if the key has no value. */
  readonly ifAbsent?: boolean;
}

export interface PutResult {
  /** False only with `ifAbsent`, when the key had a value. */
  readonly written: boolean;
}

export interface CompareAndSwapOptions<V> extends CallOptions {
  /**
   * The value the key must have; undefined = it must have none. It is the same value if the view's codec writes the same
   * bytes for it, however another program spelled it.
   */
  readonly expected: Input<V> | undefined;
  /** The value to write; undefined deletes the key. */
  readonly value: Input<V> | undefined;
  readonly ttlMs?: number;
}

export interface CompareAndSwapResult<V> {
  readonly swapped: boolean;
  /** What the key held before; undefined = nothing. */
  readonly previous: V | undefined;
}

export interface SwapByRevisionOptions<V> extends CallOptions {
  /** The revision the key's value must have. */
  readonly ifRevision: bigint;
  /** The value to write; undefined deletes the key. */
  readonly value: Input<V> | undefined;
  readonly ttlMs?: number;
}

export interface SwapByRevisionResult<V> extends CompareAndSwapResult<V> {
  /** What the key's value has now, for the next try or change; undefined if there is none. */
  readonly revision: bigint | undefined;
}

export interface DeleteByRevisionOptions extends CallOptions {
  /** Delete only if the key's value has this revision. */
  readonly ifRevision: bigint;
}

export interface DeleteByRevisionResult {
  /** False: the key had no value, or one with another revision. */
  readonly deleted: boolean;
  /** Of the value that is still there. */
  readonly revision: bigint | undefined;
}

export interface UpdateOptions extends CallOptions {
  /** Without it the entry goes on to expire when it would have. */
  readonly ttlMs?: number;
}

export interface UpdateResult<V> {
  /** What the key holds now; undefined = nothing. */
  readonly value: V | undefined;
  readonly revision: bigint | undefined;
}

export type WriteOp<K, V> =
  | { readonly type: 'put'; readonly key: Input<K>; readonly value: Input<V>; readonly ttlMs?: number }
  | { readonly type: 'delete'; readonly key: Input<K> };

export interface WriteManyOptions extends CallOptions {
  /** `region`: writes in one region happen together or not at all. `none` (default): each for itself. Never across regions. */
  readonly atomic?: 'region' | 'none';
}

export interface DeleteRangeProgress {
  readonly regionsDone: number;
  /** Everything of the range below this raw key is deleted; undefined = the whole range. */
  readonly doneBelow: Uint8Array | undefined;
}

export interface DeleteRangeResult {
  readonly regionsDone: number;
}

export interface DeleteRangeOptions extends CallOptions {
  /** Called after each region. */
  readonly onProgress?: (progress: DeleteRangeProgress) => void;
}

export interface ScanOptions<K> extends ReadOptions {
  /** Descending order. */
  readonly reverse?: boolean;
  /** Values are not read; `value` is undefined in every entry. */
  readonly keysOnly?: boolean;
  /** Entries in all. */
  readonly limit?: number;
  /** Entries fetched at a time, 1 to 10240. Fewer when values are large. Default: pages of 256, of which a long scan fetches up to eight at a time. */
  readonly pageSize?: number;
  /** Go on behind this key, the last one an earlier scan returned. */
  readonly resume?: Input<K>;
  /**
   * False is faster: the bytes of keys and values are views of the received message, and any that is kept keeps all of it in
   * memory. Default true.
   */
  readonly copy?: boolean;
  /**
   * Called for each entry that the codecs cannot read, which the scan then leaves out. Without it such an entry ends the
   * scan with a CodecError.
   */
  readonly onBadEntry?: (entry: BadEntry) => void;
}

/** An entry that the codecs of a view cannot read, as it is stored; the key without the view's prefix. */
export interface BadEntry {
  readonly key: Uint8Array;
  /** Empty in a scan of keys. */
  readonly value: Uint8Array;
  readonly error: BraidError;
}

export interface KeyValue<K, V> {
  readonly key: K;
  readonly value: V;
}

/** A region as the routing sees it. Keys are raw: prefixes and codecs of a view do not apply. */
export interface RegionInfo {
  readonly id: RegionId;
  readonly range: KeyRange;
  readonly epoch: RegionEpoch;
  readonly peers: readonly PeerInfo[];
  /** Undefined while unknown. */
  readonly leader: PeerInfo | undefined;
}

export interface PeerInfo {
  readonly id: PeerId;
  readonly storeId: StoreId;
  readonly role: PeerRole;
}
