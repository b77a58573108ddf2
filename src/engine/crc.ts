/** CRC-32 as zlib computes it. Keys and states are so short that the call into zlib would take longer than the sum. */
import { crc32 } from 'node:zlib';

const SUMMED_HERE_BYTES_MAX = 32;
const POLYNOMIAL = 0xedb8_8320;

const OF_BYTE: Int32Array = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) {
    crc = (crc >>> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
  }
  return crc;
});

/** Also right for no bytes, where zlib gives 0 instead of `before`, depending on where they lie in memory. */
export function crcOf(bytes: Uint8Array, before: number): number {
  if (bytes.length > SUMMED_HERE_BYTES_MAX) {
    return crc32(bytes, before);
  }
  let crc = ~before;
  for (let i = 0; i < bytes.length; i++) {
    crc = (crc >>> 8) ^ (OF_BYTE[(crc ^ (bytes[i] as number)) & 0xff] as number);
  }
  return ~crc >>> 0;
}
