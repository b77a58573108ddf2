/** What the database holds in the place of a large value. Its checksum is inverted, so that no value can look like one. */
import type { KeyRange } from '../../../base/key-range.ts';
import { checksumOfShort } from '../../checksum.ts';
import { type NativeDatabase, walk } from '../native.ts';

export const POINTER_BYTES = 16;

/** Where a sealed value lies. */
export interface Pointer {
  readonly file: number;
  readonly offset: number;
  readonly length: number;
}

export function encodePointer(key: Uint8Array, { file, offset, length }: Pointer): Uint8Array {
  const out = Buffer.allocUnsafe(POINTER_BYTES);
  out.writeUInt32LE(file, 4);
  out.writeUInt32LE(offset, 8);
  out.writeUInt32LE(length, 12);
  out.writeInt32LE(~checksumOfShort(key, out), 0);
  return out;
}

/** Undefined for anything else, also for a damaged one. */
export function decodePointer(key: Uint8Array, stored: Uint8Array): Pointer | undefined {
  if (stored.length !== POINTER_BYTES) {
    return undefined;
  }
  return wordAt(stored, 0) === ~checksumOfShort(key, stored)
    ? { file: wordAt(stored, 4) >>> 0, offset: wordAt(stored, 8) >>> 0, length: wordAt(stored, 12) >>> 0 }
    : undefined;
}

/** Reads a signed little-endian number of 32 bits, without the cost of a `Buffer` for each pointer. */
const wordAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at] as number) |
  ((bytes[at + 1] as number) << 8) |
  ((bytes[at + 2] as number) << 16) |
  ((bytes[at + 3] as number) << 24);

/** What the pointers of a range stand for. */
export async function pointedBytes(database: NativeDatabase, range: KeyRange): Promise<number> {
  let bytes = 0;
  await walk(database, range, (key, stored) => (bytes += decodePointer(key, stored)?.length ?? 0));
  return bytes;
}
