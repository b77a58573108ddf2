/**
 * Checksums of stored values. LevelDB neither verifies nor reports bit rot in blocks and in the log, so every value
 * is stored as `crc32 (4 bytes, little-endian) ‖ payload`. The checksum covers the length of the key, the key and the
 * payload: a value that ends up under another key does not pass.
 */
import type { RetryKind } from '../base/app-error.ts';
import { toHex } from '../base/bytes.ts';
import { Scratch } from '../base/scratch.ts';
import { KIB, MIB } from '../base/units.ts';
import { CorruptionError } from '../env/engine.ts';
import { crcFrom, crcOf } from './crc.ts';

/** Bytes that {@link seal} puts in front of a value. */
export const SEAL_BYTES = 4;

const KEY_BYTES_IN_ERROR_MAX = 64;

export function checksumOf(key: Uint8Array, payload: Uint8Array): number {
  return crcOf(payload, crcOf(key, key.length));
}

/** Returns the checksum that belongs in the first bytes of a short record. */
export const checksumOfShort = (key: Uint8Array, record: Uint8Array): number =>
  crcFrom(record, SEAL_BYTES, crcOf(key, key.length));

/** A new buffer with the checksum in front of `value`. */
export function seal(key: Uint8Array, value: Uint8Array): Uint8Array {
  const out = new Uint8Array(SEAL_BYTES + value.length);
  sealInto(out, 0, key, value);
  return out;
}

export function sealInto(out: Uint8Array, at: number, key: Uint8Array, value: Uint8Array): void {
  writeChecksum(out, at, checksumOf(key, value));
  out.set(value, at + SEAL_BYTES);
}

const readChecksum = (sealed: Uint8Array): number =>
  ((sealed[0] as number) |
    ((sealed[1] as number) << 8) |
    ((sealed[2] as number) << 16) |
    ((sealed[3] as number) << 24)) >>>
  0;

export const isSealed = (key: Uint8Array, sealed: Uint8Array): boolean =>
  sealed.length >= SEAL_BYTES && checksumOf(key, sealed.subarray(SEAL_BYTES)) === readChecksum(sealed);

function writeChecksum(out: Uint8Array, at: number, crc: number): void {
  out[at] = crc;
  out[at + 1] = crc >>> 8;
  out[at + 2] = crc >>> 16;
  out[at + 3] = crc >>> 24;
}

/** Takes copies of keys and sealed values before it returns. */
export interface CopyingBatch {
  put(key: Uint8Array, sealed: Uint8Array): void;
  del(key: Uint8Array): void;
}

/** Memory outside the heap for every key and value would cost more than writing them; larger records are rare. */
const keyScratch = new Scratch(64 * KIB);
const valueScratch = new Scratch(2 * MIB);

/** Adds what {@link seal} would make, or a deletion, through memory that the next call uses again. */
export function addSealed(batch: CopyingBatch, key: Uint8Array, value: Uint8Array | undefined): void {
  if (value === undefined) {
    return batch.del(keyForNativeCall(key));
  }
  const sealed = valueScratch.take(SEAL_BYTES + value.length);
  sealInto(sealed, 0, key, value);
  batch.put(keyForNativeCall(key), sealed);
}

/** Returns a copy that is valid until the next call of this module. Native code would have memory allocated for a small key. */
export function keyForNativeCall(key: Uint8Array): Uint8Array {
  const copy = keyScratch.take(key.length);
  copy.set(key);
  return copy;
}

/** Adds a value that has its seal. */
export function addAsItIs(batch: CopyingBatch, key: Uint8Array, sealed: Uint8Array): void {
  batch.put(keyForNativeCall(key), sealed);
}

/**
 * The payload of a sealed value, as a plain view of the same memory.
 * @throws CorruptionError if it is too short or does not match its checksum.
 */
export function unseal(key: Uint8Array, sealed: Uint8Array): Uint8Array {
  if (sealed.length < SEAL_BYTES) {
    throw corruption(key, 'the stored value is shorter than its checksum');
  }
  // Not `subarray`: LevelDB hands out Buffers, and a Buffer's views are Buffers again.
  const payload = new Uint8Array(sealed.buffer, sealed.byteOffset + SEAL_BYTES, sealed.length - SEAL_BYTES);
  if (checksumOf(key, payload) !== readChecksum(sealed)) {
    throw corruption(key, 'the stored value does not match its checksum');
  }
  return payload;
}

/** The error for damage at a key; it names the key in hex, cut to a printable length, and never the value. */
export function corruption(key: Uint8Array, what: string, retry: RetryKind = 'never'): CorruptionError {
  const shown = key.subarray(0, KEY_BYTES_IN_ERROR_MAX);
  return new CorruptionError(what, { key: toHex(shown), keyBytes: key.length }, retry);
}
