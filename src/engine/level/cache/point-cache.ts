/**
 * Small values of user data that were read by their keys, and keys that were found missing. From here a read needs neither a
 * thread of the pool nor a buffer of the `level` package. The collector sees none of it: records lie in a ring of bytes, where
 * new ones replace the oldest, and a table of numbers finds them by the hash of their keys.
 * Of a large value, a record may hold only the pointer. Its length and expiry are valid, but the value may have moved since.
 *
 * A write removes the record of its key, and leaves its number in the bucket. Marks are those of `row-cache.ts`.
 */
import { Slab } from '../../../base/slab.ts';

/** A record is the lengths of key and value, 16 bits each, then both. */
const HEAD_BYTES = 4;
const VALUE_BYTES_MAX = 2048;
/** A value that was read ahead may be larger, because it is about to be used. */
export const AHEAD_BYTES_MAX = 32_768;
/** In the place of a value's length. */
const MISSING = 0xffff;
/** The length of a pointer is stored with this added. */
const POINTER = 0xff00;
/** A bucket is the number of its last write, then the positions of records, newest first; 0 for none. */
const BUCKET_CELLS = 4;
const RING_BYTES_PER_BUCKET = 256;

/** A view of a shorter value, such as a key state, would cost more than copying it byte by byte. */
const SHORT_BYTES_MAX = 64;
/** A copy keeps its block alive, so the blocks are small. */
const copies = new Slab(8192);

const FNV_BASIS = 0x811c_9dc5 | 0;
const FNV_PRIME = 0x0100_0193;

/** The database has to be asked. */
export const UNKNOWN = null;

export type KeptKind = 'value' | 'value-ahead' | 'pointer';

class Table {
  readonly ring: Uint8Array;
  readonly cells: Float64Array;
  /** Bytes that the ring has taken; begins a lap ahead, so that position 0 is one that was overwritten. */
  end: number;
  readonly #buckets: number;

  /** @param written writes that were not noted here */
  constructor(bytes: number, written: number) {
    this.ring = new Uint8Array(bytes);
    this.#buckets = Math.ceil(bytes / RING_BYTES_PER_BUCKET);
    this.cells = new Float64Array(this.#buckets * BUCKET_CELLS);
    this.end = 2 * bytes;
    for (let bucket = 0; bucket < this.cells.length; bucket += BUCKET_CELLS) {
      this.cells[bucket] = written;
    }
  }

  bucketOf(key: Uint8Array): number {
    let hash = FNV_BASIS;
    for (let i = 0; i < key.length; i++) {
      hash = Math.imul(hash ^ (key[i] as number), FNV_PRIME);
    }
    return (((hash ^ (hash >>> 15)) & 0x3fff_ffff) % this.#buckets) * BUCKET_CELLS;
  }

  /** Where in the ring the record of a key lies; -1 without one. */
  find(bucket: number, key: Uint8Array): number {
    const { ring, cells } = this;
    for (let cell = bucket + 1; cell < bucket + BUCKET_CELLS; cell++) {
      const position = cells[cell] as number;
      if (position < this.end - ring.length) {
        break;
      }
      // V8 would otherwise compute the offsets in floating point, like the position.
      const at = (position % ring.length) >>> 0;
      if (hasKey(ring, at, key)) {
        return at;
      }
    }
    return -1;
  }

  remove(bucket: number, key: Uint8Array): void {
    const { ring, cells } = this;
    const at = this.find(bucket, key);
    if (at >= 0) {
      let cell = bucket + 1;
      while ((cells[cell] as number) % ring.length !== at) {
        cell++;
      }
      for (; cell < bucket + BUCKET_CELLS - 1; cell++) {
        cells[cell] = cells[cell + 1] as number;
      }
      cells[cell] = 0;
    }
  }

  add(bucket: number, key: Uint8Array, value: Uint8Array | undefined, isPointer: boolean): void {
    const { ring, cells } = this;
    const bytes = HEAD_BYTES + key.length + (value?.length ?? 0);
    const room = ring.length - (this.end % ring.length);
    const position = bytes <= room ? this.end : this.end + room;
    const at = (position % ring.length) >>> 0;
    this.end = position + bytes;
    writeLength(ring, at, key.length);
    writeLength(ring, at + 2, value === undefined ? MISSING : value.length + (isPointer ? POINTER : 0));
    ring.set(key, at + HEAD_BYTES);
    if (value !== undefined) {
      ring.set(value, at + HEAD_BYTES + key.length);
    }
    for (let cell = bucket + BUCKET_CELLS - 1; cell > bucket + 1; cell--) {
      cells[cell] = cells[cell - 1] as number;
    }
    cells[bucket + 1] = position;
  }
}

const readLength = (ring: Uint8Array, at: number): number => (ring[at] as number) | ((ring[at + 1] as number) << 8);

const isPointerLength = (length: number): boolean => length >= POINTER && length !== MISSING;

function writeLength(ring: Uint8Array, at: number, length: number): void {
  ring[at] = length;
  ring[at + 1] = length >>> 8;
}

function hasKey(ring: Uint8Array, at: number, key: Uint8Array): boolean {
  let i = readLength(ring, at) === key.length ? 0 : Infinity;
  while (i < key.length && ring[at + HEAD_BYTES + i] === key[i]) {
    i++;
  }
  return i === key.length;
}

export class PointCache {
  readonly #bytes: number;
  /** It is created on first use, because a follower of plain regions needs none. */
  #table: Table | undefined;
  #written = 0;

  constructor(bytes: number) {
    this.#bytes = Math.floor(bytes);
  }

  /** Before the database may show the change. @param number counts the writes */
  noteWrite(key: Uint8Array, number: number): void {
    const table = this.#table;
    this.#written = number;
    if (table !== undefined) {
      const bucket = table.bucketOf(key);
      table.cells[bucket] = number;
      table.remove(bucket, key);
    }
  }

  /** Whether {@link read} knows the key. */
  has(key: Uint8Array): boolean {
    const at = this.#find(key);
    return at >= 0 && !isPointerLength(this.#lengthAt(at));
  }

  #find(key: Uint8Array): number {
    return this.#table?.find(this.#table.bucketOf(key), key) ?? -1;
  }

  #lengthAt(at: number): number {
    return readLength((this.#table as Table).ring, at + 2);
  }

  /** Returns a view of the stored pointer of a key, which is valid until the next record is added. */
  pointerOf(key: Uint8Array): Uint8Array | undefined {
    const at = this.#find(key);
    const start = at + HEAD_BYTES + key.length;
    return at >= 0 && isPointerLength(this.#lengthAt(at))
      ? this.#table?.ring.subarray(start, start + this.#lengthAt(at) - POINTER)
      : undefined;
  }

  /**
   * A copy of what the database has now; undefined if it has no such key.
   * @param bytesMax by default, it excludes the larger values that were read ahead, for which a client must first be charged
   */
  read(key: Uint8Array, bytesMax: number = VALUE_BYTES_MAX): Uint8Array | undefined | typeof UNKNOWN {
    const table = this.#table;
    const at = this.#find(key);
    if (table === undefined || at < 0) {
      return UNKNOWN;
    }
    const length = this.#lengthAt(at);
    if (length === MISSING) {
      return undefined;
    }
    if (isPointerLength(length) || length > bytesMax) {
      return UNKNOWN;
    }
    const value = copies.take(length);
    const start = at + HEAD_BYTES + key.length;
    if (length > SHORT_BYTES_MAX) {
      value.set(new Uint8Array(table.ring.buffer, start, length));
    } else {
      for (let i = 0; i < length; i++) {
        value[i] = table.ring[start + i] as number;
      }
    }
    return value;
  }

  /** Takes a copy of what the database has just stored. */
  replace(key: Uint8Array, value: Uint8Array | undefined, mark: number): void {
    this.#table?.remove(this.#table.bucketOf(key), key);
    this.keep(key, value, mark);
  }

  /** Takes a copy of what a view with this mark has shown, unless the key may have been written since. */
  keep(key: Uint8Array, value: Uint8Array | undefined, mark: number, kind: KeptKind = 'value'): void {
    const length = value?.length ?? 0;
    const valueBytesMax = kind === 'value' ? VALUE_BYTES_MAX : AHEAD_BYTES_MAX;
    if (length > valueBytesMax || HEAD_BYTES + key.length + length > Math.min(2 * valueBytesMax, this.#bytes)) {
      return;
    }
    const table = (this.#table ??= new Table(this.#bytes, this.#written));
    const bucket = table.bucketOf(key);
    if ((table.cells[bucket] as number) > mark) {
      return;
    }
    const at = table.find(bucket, key);
    if (at >= 0) {
      if (!isPointerLength(this.#lengthAt(at))) {
        return;
      }
      table.remove(bucket, key);
    }
    table.add(bucket, key, value, kind === 'pointer');
  }
}
