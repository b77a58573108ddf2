/** Turns the prefixes of a user into key ranges. */
import { equalBytes, fromHex, prefixEnd } from '../base/bytes.ts';
import { type KeyRange, rangeContains } from '../base/key-range.ts';

/** The ranges are in key order, and neither overlap nor touch. */
export function prefixRanges(hexPrefixes: readonly string[]): KeyRange[] {
  const ranges: KeyRange[] = [];
  for (const hex of hexPrefixes.toSorted()) {
    const start = fromHex(hex) as Uint8Array;
    const last = ranges.at(-1);
    if (last === undefined || !rangeContains(last, start)) {
      const isAdjacent = last !== undefined && equalBytes(last.end, start);
      ranges[ranges.length - Number(isAdjacent)] = { start: isAdjacent ? last.start : start, end: prefixEnd(start) };
    }
  }
  return ranges;
}
