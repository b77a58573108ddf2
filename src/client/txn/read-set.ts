/** What one attempt has read. Its commit must find all of that unchanged. */
import { copyBytes, equalBytes, keyAfter } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import type { StoredEntry } from '../kv/records.ts';

const EXPIRING_KEYS_MAX = 256;
const EXPIRING_VALUE_BYTES_MAX: number = 16 * KIB;

/** Returns 0 for a value that has no revision, and -1 for an absent key. */
export const revisionOf = (found: StoredEntry | undefined): bigint =>
  found === undefined ? -1n : (found.revision ?? 0n);

/** How far a scan has been read. */
export interface ScanProgress {
  readonly range: KeyRange;
  readonly reverse: boolean;
  lastKey: Uint8Array | undefined;
  isFinished: boolean;
}

/** A key with a TTL. The renewal of a lease writes such a key again without changing what the function has seen. */
export interface ExpiringRead {
  readonly key: Uint8Array;
  /** It is undefined if the function has only learned that the key exists. */
  readonly value: Uint8Array | undefined;
  readonly expireAtMs: number;
}

export class ReadSet {
  /** The revision that each key had. An absent key is included, because the transaction may rely on its absence. */
  readonly keys: KeyMap<bigint> = new KeyMap();
  /** When the first of the values that were read expires, in Unix milliseconds of cluster time. */
  firstExpiryMs: number = Infinity;
  /** The number of entries that scans and counts have shown. */
  scannedKeys = 0;
  readonly #scans: ScanProgress[] = [];
  #expiring: KeyMap<ExpiringRead> | undefined;
  #isComparable = true;
  /** The keys whose expiry time the attempt may write, to the same key or to another one. */
  #expiriesUsed: KeyMap<true> | undefined;

  addKey(key: Uint8Array, found: StoredEntry | undefined, hasValue: boolean): void {
    this.keys.set(key, revisionOf(found));
    if (found !== undefined) {
      this.#noteExpiry(found, hasValue);
    }
  }

  addRange(range: KeyRange): void {
    this.addScan(range, false).isFinished = true;
  }

  addScan(range: KeyRange, reverse: boolean): ScanProgress {
    const progress: ScanProgress = { range, reverse, lastKey: undefined, isFinished: false };
    this.#scans.push(progress);
    return progress;
  }

  addScanned(progress: ScanProgress, entry: StoredEntry, hasValue: boolean): void {
    // The key belongs to the caller, who may change it.
    progress.lastKey = copyBytes(entry.key);
    this.scannedKeys++;
    this.#noteExpiry(entry, hasValue);
  }

  addCounted(keys: number, firstExpiryMs: number): void {
    this.scannedKeys += keys;
    this.firstExpiryMs = Math.min(this.firstExpiryMs, firstExpiryMs);
    this.#isComparable &&= firstExpiryMs === Infinity;
  }

  /** The function has seen revisions or expiry times, which a renewal changes. */
  noteDetails(): void {
    this.#isComparable = false;
  }

  noteExpiryUsed(key: Uint8Array): void {
    (this.#expiriesUsed ??= new KeyMap()).set(key, true);
  }

  /** Returns whether the attempt depends only on the value of a key with a TTL, so that a renewal does not concern it. */
  mayRenew(key: Uint8Array): boolean {
    return this.#isComparable && this.#expiriesUsed?.has(key) !== true;
  }

  /**
   * Returns whether a newer entry of a key only renews its time to live, so that the function cannot tell it from the one that it has
   * read. The new entry then counts as the one that was read.
   */
  acceptRenewal(key: Uint8Array, found: StoredEntry | undefined): boolean {
    const read = this.mayRenew(key) ? this.#expiring?.get(key) : undefined;
    if (read === undefined || found?.expireAtMs === undefined || !equalBytes(read.value ?? found.value, found.value)) {
      return false;
    }
    this.keys.set(read.key, revisionOf(found));
    this.#expiring?.set(read.key, { ...read, expireAtMs: found.expireAtMs });
    this.firstExpiryMs = Math.min(...this.expiring().map(({ expireAtMs }) => expireAtMs));
    return true;
  }

  /** Returns what each scan has shown: its range up to the last key that it handed out, or all of it if it ended. */
  ranges(): KeyRange[] {
    return this.#scans.flatMap(({ range, reverse, lastKey, isFinished }) => {
      if (isFinished || lastKey === undefined) {
        return isFinished ? [range] : [];
      }
      return [reverse ? { start: lastKey, end: range.end } : { start: range.start, end: keyAfter(lastKey) }];
    });
  }

  /** Returns all keys with a TTL in key order, or none if comparing their values would not be enough. */
  expiring(): ExpiringRead[] {
    return this.#isComparable ? [...(this.#expiring?.values() ?? [])] : [];
  }

  #noteExpiry({ key, value, expireAtMs }: StoredEntry, hasValue: boolean): void {
    if (expireAtMs === undefined) {
      return;
    }
    this.firstExpiryMs = Math.min(this.firstExpiryMs, expireAtMs);
    const expiring = (this.#expiring ??= new KeyMap());
    this.#isComparable &&= expiring.size < EXPIRING_KEYS_MAX && value.length <= EXPIRING_VALUE_BYTES_MAX;
    if (this.#isComparable && (hasValue || !expiring.has(key))) {
      const own = copyBytes(key);
      expiring.set(own, { key: own, value: hasValue ? copyBytes(value) : undefined, expireAtMs });
    }
  }
}
