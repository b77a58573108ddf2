/** Halves a range of keys of which nothing is known but the ends. */
import type { KeyRange } from '../../base/key-range.ts';

/** Bytes behind the common beginning of both ends that are taken for a number; 48 bits are exact. */
const DIGITS = 6;

function numberAt(key: Uint8Array, from: number): number {
  let value = 0;
  for (let i = 0; i < DIGITS; i++) {
    value = value * 256 + (key[from + i] ?? 0);
  }
  return value;
}

/** A key in the middle of a range with an end, as if keys were fractions; undefined if the range is too narrow. */
export function middleOf({ start, end }: KeyRange): Uint8Array | undefined {
  let common = 0;
  while (common < end.length && (start[common] ?? 0) === end[common]) {
    common++;
  }
  const low = numberAt(start, common);
  const high = numberAt(end, common);
  if (high - low < 2) {
    return undefined;
  }
  const middle = new Uint8Array(common + DIGITS);
  middle.set(end.subarray(0, common));
  for (let value = Math.floor(low + (high - low) / 2), i = common + DIGITS - 1; i >= common; i--) {
    middle[i] = value % 256;
    value = Math.floor(value / 256);
  }
  return middle;
}
