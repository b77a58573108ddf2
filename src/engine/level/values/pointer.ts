/** What the database holds in the place of a large value. Its checksum is inverted, so that no value can look like one. */
import type { KeyRange } from '../../../base/key-range.ts';
import type { RecordNeed } from '../../../env/engine.ts';
import { checksumOfShort } from '../../checksum.ts';
import { type NativeDatabase, walk } from '../native.ts';

const PLAIN_BYTES = 16;
const EXPIRY_BYTES = 6;
/** The size of a pointer with an expiry time. */
export const POINTER_BYTES_MAX: number = PLAIN_BYTES + EXPIRY_BYTES;

/** Where a sealed value lies. */
export interface Pointer {
  readonly file: number;
  readonly offset: number;
  readonly length: number;
  /** From format 3 on, a pointer to a user's value has its expiry time, or 0 if it never expires. */
  readonly expireAtMs?: number | undefined;
}

export const pointerBytes = ({ expireAtMs }: Pointer): number =>
  expireAtMs === undefined ? PLAIN_BYTES : POINTER_BYTES_MAX;

/** Whether a read can do without the value file. */
export const answers = ({ expireAtMs }: Pointer, need: RecordNeed): boolean =>
  need === 'length' || (need === 'expiry' && expireAtMs !== undefined);

export function encodePointer(key: Uint8Array, pointer: Pointer): Uint8Array {
  const { file, offset, length, expireAtMs } = pointer;
  const out = Buffer.allocUnsafe(pointerBytes(pointer));
  out.writeUInt32LE(file, 4);
  out.writeUInt32LE(offset, 8);
  out.writeUInt32LE(length, 12);
  if (expireAtMs !== undefined) {
    out.writeUIntLE(expireAtMs, PLAIN_BYTES, EXPIRY_BYTES);
  }
  out.writeInt32LE(~checksumOfShort(key, out), 0);
  return out;
}

/** Undefined for anything else, also for a damaged one. */
export function decodePointer(key: Uint8Array, stored: Uint8Array): Pointer | undefined {
  const hasExpiry = stored.length === POINTER_BYTES_MAX;
  if (!(hasExpiry || stored.length === PLAIN_BYTES) || wordAt(stored, 0) !== ~checksumOfShort(key, stored)) {
    return undefined;
  }
  return {
    file: wordAt(stored, 4) >>> 0,
    offset: wordAt(stored, 8) >>> 0,
    length: wordAt(stored, 12) >>> 0,
    expireAtMs: hasExpiry ? (wordAt(stored, 16) & 0xffff) + (wordAt(stored, 18) >>> 0) * 2 ** 16 : undefined,
  };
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
