/**
 * Keys that are too long for LMDB, which takes 4,026 bytes. All keys with the same first bytes share one record, the
 * bucket of that head, and lie in it by their tails. Shorter keys stand for themselves, so the order of the records is
 * that of the keys: a key is either shorter than a head, or in its bucket.
 */
import { compareBytes, concatBytes } from '../../base/bytes.ts';

/** Keys from this length on lie in the bucket of their first bytes. */
export const HEAD_BYTES = 4000;
const LENGTH_BYTES = 4;

/** Tail and sealed value, in order of the tails. */
export type Bucket = readonly (readonly [tail: Uint8Array, value: Uint8Array])[];

export const isLong = (key: Uint8Array): boolean => key.length >= HEAD_BYTES;

/** The key under which a record lies that holds `key`. */
export const recordKey = (key: Uint8Array): Uint8Array => (isLong(key) ? key.subarray(0, HEAD_BYTES) : key);

export const tailOf = (key: Uint8Array): Uint8Array => key.subarray(HEAD_BYTES);

export function encodeBucket(bucket: Bucket): Uint8Array {
  const parts = bucket.flatMap(([tail, value]) => {
    const lengths = new Uint8Array(2 * LENGTH_BYTES);
    const view = new DataView(lengths.buffer);
    view.setUint32(0, tail.length);
    view.setUint32(LENGTH_BYTES, value.length);
    return [lengths, tail, value];
  });
  return concatBytes(...parts);
}

/** @throws RangeError if the bytes are no bucket; their checksum was right, so that is a fault of this program */
export function decodeBucket(bytes: Uint8Array): Bucket {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const bucket: [Uint8Array, Uint8Array][] = [];
  for (let at = 0; at < bytes.length;) {
    const tailEnd = at + 2 * LENGTH_BYTES + view.getUint32(at);
    const valueEnd = tailEnd + view.getUint32(at + LENGTH_BYTES);
    if (valueEnd > bytes.length) {
      throw new RangeError('a bucket of long keys ends early');
    }
    bucket.push([bytes.subarray(at + 2 * LENGTH_BYTES, tailEnd), bytes.subarray(tailEnd, valueEnd)]);
    at = valueEnd;
  }
  return bucket;
}

/** The bucket with one entry put in, replaced or, without a value, taken out. */
export function changeBucket(bucket: Bucket, tail: Uint8Array, value: Uint8Array | undefined): Bucket {
  const at = bucket.findIndex(([other]) => compareBytes(other, tail) >= 0);
  const from = at < 0 ? bucket.length : at;
  const found = bucket[from];
  const isThere = found !== undefined && compareBytes(found[0], tail) === 0;
  return bucket.toSpliced(from, isThere ? 1 : 0, ...(value === undefined ? [] : [[tail, value] as const]));
}
