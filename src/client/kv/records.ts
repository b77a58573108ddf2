/** The entries and writes that the key-value calls send and receive. */

export interface PutEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Seconds; 0 = never expires. */
  readonly ttlSeconds: number;
}

/** A raw entry with its expiry and revision. */
export interface StoredEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** When the entry expires, in Unix milliseconds of cluster time, or undefined if it never expires. */
  readonly expireAtMs: number | undefined;
  /** Undefined for a value that was written before values had revisions. */
  readonly revision: bigint | undefined;
}

/** What the current value of a key must be for a write to happen. */
export type WriteCondition =
  | { readonly type: 'revision'; readonly revision: bigint }
  | { readonly type: 'value'; readonly value: Uint8Array }
  | { readonly type: 'absent' };

export interface DataWrite {
  readonly key: Uint8Array;
  /** Undefined deletes. */
  readonly value: Uint8Array | undefined;
  /** How long the entry lives from now on; at most one of this and `expireAtMs`. */
  readonly ttlMs?: number | undefined;
  readonly expireAtMs?: number | undefined;
  readonly condition?: WriteCondition | undefined;
}

export type Entry = readonly [key: Uint8Array, value: Uint8Array];
