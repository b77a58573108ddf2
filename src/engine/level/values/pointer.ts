/** What the database holds in the place of a large value. Its checksum is inverted, so that no value can look like one. */
import type { KeyRange } from '../../../base/key-range.ts';
import { checksumOf, SEAL_BYTES } from '../../checksum.ts';
import { type NativeDatabase, walk } from '../native.ts';
import { bufferOf } from '../own-records.ts';

const POINTER_BYTES = 16;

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
  out.writeInt32LE(~checksumOf(key, out.subarray(SEAL_BYTES)), 0);
  return out;
}

/** Undefined for anything else, also for a damaged one. */
export function decodePointer(key: Uint8Array, stored: Uint8Array): Pointer | undefined {
  if (stored.length !== POINTER_BYTES) {
    return undefined;
  }
  const bytes = bufferOf(stored);
  return bytes.readInt32LE(0) === ~checksumOf(key, stored.subarray(SEAL_BYTES))
    ? { file: bytes.readUInt32LE(4), offset: bytes.readUInt32LE(8), length: bytes.readUInt32LE(12) }
    : undefined;
}

/** What the pointers of a range stand for. */
export async function pointedBytes(database: NativeDatabase, range: KeyRange): Promise<number> {
  let bytes = 0;
  await walk(database, range, (key, stored) => (bytes += decodePointer(key, stored)?.length ?? 0));
  return bytes;
}
