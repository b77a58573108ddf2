/**
 * One write to the journal. Numbers are little-endian; every record begins in a sector of its own.
 *
 * ```text
 * header  checksum u32 │ length u32 │ digest of the items u32 │ number f64 │ last acknowledged batch of the database f64
 * item    length of the key u8 │ length of the sealed value u32 │ key │ sealed value
 * ```
 *
 * Segments are used again, so a torn record may show sound items of an earlier life: the digest ties them to the header.
 * The header's checksum starts from a random salt, so that no value of a user can pass for a record.
 */
import { crc32 } from 'node:zlib';
import { isSealed, SEAL_BYTES, sealInto } from '../../checksum.ts';

export const SECTOR_BYTES = 512;
const LENGTH_AT = 4;
const DIGEST_AT = 8;
const NUMBER_AT = 12;
const BATCH_AT = 20;
const HEADER_BYTES = 28;
const ITEM_HEADER_BYTES = 5;
const FNV_PRIME = 0x0100_0193;

export interface Puts {
  readonly keys: readonly Uint8Array[];
  readonly values: readonly (Uint8Array | undefined)[];
  readonly bytes: number;
}

export interface Header {
  readonly number: number;
  readonly databaseBatch: number;
}

/** A key, and where its sealed value lies. */
export interface Item {
  readonly key: Uint8Array;
  readonly offset: number;
  readonly length: number;
}

export interface JournalRecord extends Header {
  readonly items: readonly Item[];
  /** Where the next one begins. */
  readonly end: number;
}

const toSectors = (bytes: number): number => Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;
const digested = (digest: number, checksum: number): number => Math.imul(digest ^ checksum, FNV_PRIME);

export const recordBytes = (batches: readonly Puts[]): number =>
  toSectors(
    batches.reduce(
      (sum, { keys, bytes }) => sum + bytes + keys.length * (ITEM_HEADER_BYTES + SEAL_BYTES),
      HEADER_BYTES,
    ),
  );

/** Fills all of `out`: zeros follow the record. */
export function writeRecord(out: Buffer, salt: number, header: Header, batches: readonly Puts[]): Item[] {
  const items: Item[] = [];
  let at = HEADER_BYTES;
  let digest = 0;
  for (const { keys, values } of batches) {
    for (let i = 0; i < keys.length; i++) {
      const key = keys[i] as Uint8Array;
      const value = values[i] as Uint8Array;
      const offset = at + ITEM_HEADER_BYTES + key.length;
      const length = SEAL_BYTES + value.length;
      out[at] = key.length;
      out.set(key, out.writeUInt32LE(length, at + 1));
      sealInto(out, offset, key, value);
      digest = digested(digest, out.readInt32LE(offset));
      items.push({ key, offset, length });
      at = offset + length;
    }
  }
  out.fill(0, at);
  out.writeUInt32LE(at, LENGTH_AT);
  out.writeInt32LE(digest, DIGEST_AT);
  out.writeDoubleLE(header.number, NUMBER_AT);
  out.writeDoubleLE(header.databaseBatch, BATCH_AT);
  out.writeUInt32LE(crc32(out.subarray(LENGTH_AT, HEADER_BYTES), salt), 0);
  return items;
}

/** Undefined unless a sound one lies there. */
export function readHeader(segment: Buffer, start: number, salt: number): Header | undefined {
  const end = start + HEADER_BYTES;
  return end <= segment.length && crc32(segment.subarray(start + LENGTH_AT, end), salt) === segment.readUInt32LE(start)
    ? { number: segment.readDoubleLE(start + NUMBER_AT), databaseBatch: segment.readDoubleLE(start + BATCH_AT) }
    : undefined;
}

/** Undefined unless a whole one lies there. */
export function readRecord(segment: Buffer, start: number, salt: number): JournalRecord | undefined {
  const header = readHeader(segment, start, salt);
  if (header === undefined) {
    return undefined;
  }
  const end = start + segment.readUInt32LE(start + LENGTH_AT);
  const items: Item[] = [];
  let digest = 0;
  let at = start + HEADER_BYTES;
  while (end <= segment.length && at + ITEM_HEADER_BYTES <= end) {
    const offset = at + ITEM_HEADER_BYTES + (segment[at] as number);
    const length = segment.readUInt32LE(at + 1);
    const key = segment.subarray(at + ITEM_HEADER_BYTES, offset);
    at = offset + length;
    if (at > end || !isSealed(key, segment.subarray(offset, at))) {
      return undefined;
    }
    digest = digested(digest, segment.readInt32LE(offset));
    items.push({ key, offset, length });
  }
  return at === end && digest === segment.readInt32LE(start + DIGEST_AT)
    ? { ...header, items, end: toSectors(end) }
    : undefined;
}
