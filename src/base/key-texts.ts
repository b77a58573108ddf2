/** Keys as strings in Latin-1. They sort like their bytes, and maps and comparisons handle them faster than arrays. */
import { toLatin1 } from './bytes.ts';
import type { KeyRange } from './key-range.ts';

/** An empty end means no upper bound. */
export interface TextRange {
  readonly start: string;
  readonly end: string;
}

export const textRangeOf = ({ start, end }: KeyRange): TextRange => ({ start: toLatin1(start), end: toLatin1(end) });

export const keyOfText = (text: string): Uint8Array => Buffer.from(text, 'latin1');

const isBefore = (key: string, end: string): boolean => end === '' || key < end;

export function isInRanges(ranges: readonly TextRange[], key: string): boolean {
  for (const { start, end } of ranges) {
    if (key >= start && isBefore(key, end)) {
      return true;
    }
  }
  return false;
}

export const overlapsRanges = (ranges: readonly TextRange[], { start, end }: TextRange): boolean =>
  ranges.some((range) => isBefore(range.start, end) && isBefore(start, range.end));
