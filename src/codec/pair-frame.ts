/** Keys and values in one flat buffer: a zero byte, and for each pair its two lengths as 32 bits, the key and the value. */
import { RecordError } from './record.ts';

/** Stored key and stored value, as the engine holds them. */
export type StoredPair = readonly [Uint8Array, Uint8Array];

/** No MessagePack array begins with this byte. */
const TAG = 0;
const LENGTH_BYTES = 4;

export const isPairFrame = (bytes: Uint8Array): boolean => bytes[0] === TAG;

export function encodePairFrame(pairs: readonly StoredPair[]): Uint8Array {
  const out = Buffer.allocUnsafeSlow(
    pairs.reduce((sum, pair) => sum + 2 * LENGTH_BYTES + pair[0].length + pair[1].length, 1),
  );
  let at = out.writeUInt8(TAG);
  for (const { 0: key, 1: value } of pairs) {
    at = out.writeUInt32LE(value.length, out.writeUInt32LE(key.length, at));
    out.set(key, at);
    out.set(value, at + key.length);
    at += key.length + value.length;
  }
  return out;
}

/** Returns views of the frame's memory. @throws RecordError */
export function decodePairFrame({ buffer, byteOffset, length }: Uint8Array): StoredPair[] {
  const view = new DataView(buffer);
  const pairs: StoredPair[] = [];
  const end = byteOffset + length;
  let at = byteOffset + 1;
  while (at + 2 * LENGTH_BYTES <= end) {
    const keyAt = at + 2 * LENGTH_BYTES;
    const valueAt = keyAt + view.getUint32(at, true);
    at = valueAt + view.getUint32(at + LENGTH_BYTES, true);
    if (at <= end) {
      pairs.push([new Uint8Array(buffer, keyAt, valueAt - keyAt), new Uint8Array(buffer, valueAt, at - valueAt)]);
    }
  }
  if (at !== end) {
    throw new RecordError('a frame of keys and values is truncated');
  }
  return pairs;
}
