/**
 * Fingerprint64 of FarmHash, the hash function by Geoff Pike (google/farmhash). TiKV's clients recognize the keys of a deadlock by
 * it. It runs only for such a report, so it uses bigints. Sums and products are reduced to 64 bits only before a shift.
 */

const K0 = 0xc3a5c85c97cb3127n;
const K1 = 0xb492b66fbe98f273n;
const K2 = 0x9ae16a3b2f90404fn;

type Pair = readonly [bigint, bigint];
/** Reads the eight bytes at an offset. */
type Words = (offset: number) => bigint;

const u64 = (value: bigint): bigint => BigInt.asUintN(64, value);
const rotate = (value: bigint, bits: bigint): bigint => u64((u64(value) >> bits) | (value << (64n - bits)));
const fold = (value: bigint): bigint => u64(value) ^ (u64(value) >> 47n);
const mix = (a: bigint, b: bigint, factor: bigint): bigint => u64(fold((b ^ fold((a ^ b) * factor)) * factor) * factor);

export function fingerprint64(bytes: Uint8Array): bigint {
  const { length } = bytes;
  const view = new DataView(bytes.buffer, bytes.byteOffset, length);
  const word: Words = (offset) => view.getBigUint64(offset, true);
  const factor = K2 + BigInt(2 * length);
  if (length > 64) {
    return hashBlocks(word, length);
  }
  if (length > 16) {
    return hashMedium(word, length, factor);
  }
  if (length >= 8) {
    const [first, last] = [word(0) + K2, word(length - 8)];
    return mix(rotate(last, 37n) * factor + first, (rotate(first, 25n) + last) * factor, factor);
  }
  if (length >= 4) {
    return mix(BigInt(length + 8 * view.getUint32(0, true)), BigInt(view.getUint32(length - 4, true)), factor);
  }
  if (length === 0) {
    return K2;
  }
  const head = BigInt(view.getUint8(0) + 256 * view.getUint8(length >> 1));
  return u64(fold((head * K2) ^ (BigInt(length + 4 * view.getUint8(length - 1)) * K0)) * K2);
}

function hashMedium(word: Words, length: number, factor: bigint): bigint {
  const round = ([a, b]: Pair, [c, d]: Pair, seed: bigint): Pair => {
    const sum = rotate(a + b, 43n) + rotate(c, 30n) + d;
    return [sum, mix(sum, a + rotate(b + seed, 18n) + c, factor)];
  };
  const first = word(0) * (length > 32 ? K2 : K1);
  const [sum, hash] = round([first, word(8)], [word(length - 8) * factor, word(length - 16) * K2], K2);
  if (length <= 32) {
    return hash;
  }
  const tail: Pair = [(sum + word(length - 32)) * factor, (hash + word(length - 24)) * factor];
  return round([word(16) * factor, word(24)], tail, first)[1];
}

function hashBlocks(word: Words, length: number): bigint {
  let x = 81n * K2 + word(0);
  let y = 81n * K1 + 113n;
  let z = fold(y * K2 + 113n) * K2;
  let v: Pair = [0n, 0n];
  let w: Pair = [0n, 0n];
  const half = (offset: number, a: bigint, b: bigint): Pair => {
    const [start, last] = [a + word(offset), word(offset + 24)];
    const sum = start + word(offset + 8) + word(offset + 16);
    return [u64(sum + last), u64(rotate(b + start + last, 21n) + rotate(sum, 44n) + start)];
  };
  const block = (offset: number, factor: bigint, weight: bigint): void => {
    const next = (rotate(x + y + v[0] + word(offset + 8), 37n) * factor) ^ (w[1] * weight);
    y = rotate(y + v[1] + word(offset + 48), 42n) * factor + v[0] * weight + word(offset + 40);
    x = rotate(z + w[0], 33n) * factor;
    z = next;
    v = half(offset, v[1] * factor, z + w[0]);
    w = half(offset + 32, x + w[1], y + word(offset + 16));
  };
  for (let offset = 0; offset + 64 < length; offset += 64) {
    block(offset, K1, 1n);
  }
  const factor = K1 + 2n * (z & 0xffn);
  const rest = w[0] + BigInt((length - 1) % 64);
  v = [v[0] + rest, v[1]];
  w = [v[0] + rest, w[1]];
  block(length - 64, factor, 9n);
  return mix(mix(v[0], w[0], factor) + fold(y) * K0 + z, mix(v[1], w[1], factor) + x, factor);
}
