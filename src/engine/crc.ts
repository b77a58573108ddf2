/** CRC-32 as zlib computes it. Keys, states and most rows are so short that the call into zlib would take longer than the sum. */
import { crc32 } from 'node:zlib';

const SUMMED_HERE_BYTES_MAX = 128;
const POLYNOMIAL = 0xedb8_8320;
/** Bytes of one step; their look-ups do not wait for each other. */
const STEP_BYTES = 8;

/** For each byte, and each number of zero bytes behind it within a step. */
const SUMS: Int32Array = Int32Array.from({ length: 256 * STEP_BYTES }, (_, at) => {
  let crc = at & 0xff;
  for (let bits = 8 * (1 + (at >> 8)); bits > 0; bits--) {
    crc = (crc >>> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
  }
  return crc;
});

/** Also right for no bytes, where zlib gives 0 instead of `before`, depending on where they lie in memory. */
export function crcOf(bytes: Uint8Array, before: number): number {
  return bytes.length > SUMMED_HERE_BYTES_MAX ? crc32(bytes, before) : crcFrom(bytes, 0, before);
}

/** Sums a short array from an offset on. A view of that part would cost more than the sum. */
export function crcFrom(bytes: Uint8Array, offset: number, before: number): number {
  const { length } = bytes;
  const sums = SUMS;
  let crc = ~before;
  let i = offset;
  for (; i + STEP_BYTES <= length; i += STEP_BYTES) {
    crc =
      (sums[0x700 | ((crc ^ (bytes[i] as number)) & 0xff)] as number) ^
      (sums[0x600 | (((crc >> 8) ^ (bytes[i + 1] as number)) & 0xff)] as number) ^
      (sums[0x500 | (((crc >> 16) ^ (bytes[i + 2] as number)) & 0xff)] as number) ^
      (sums[0x400 | ((crc >>> 24) ^ (bytes[i + 3] as number))] as number) ^
      (sums[0x300 | (bytes[i + 4] as number)] as number) ^
      (sums[0x200 | (bytes[i + 5] as number)] as number) ^
      (sums[0x100 | (bytes[i + 6] as number)] as number) ^
      (sums[bytes[i + 7] as number] as number);
  }
  for (; i < length; i++) {
    crc = (crc >>> 8) ^ (sums[(crc ^ (bytes[i] as number)) & 0xff] as number);
  }
  return ~crc >>> 0;
}
