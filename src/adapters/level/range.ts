/** Converts the range options of abstract-level to half-open key ranges. Undefined stands for a range without keys. */
import { copyBytes, EMPTY_BYTES, keyAfter } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange, rangeContains } from '../../base/key-range.ts';

export interface RangeOptions {
  readonly gt?: Uint8Array;
  readonly gte?: Uint8Array;
  readonly lt?: Uint8Array;
  readonly lte?: Uint8Array;
  readonly reverse: boolean;
  /** -1 means no limit. */
  readonly limit: number;
}

/** `gte` takes precedence over `gt`, and `lte` over `lt`. */
export function rangeOf({ gt, gte, lt, lte }: RangeOptions): KeyRange | undefined {
  const start = gte ?? (gt === undefined ? EMPTY_BYTES : keyAfter(gt));
  const end = lte === undefined ? lt : keyAfter(lte);
  const range = { start: copyBytes(start), end: copyBytes(end ?? EMPTY_BYTES) };
  // No key is less than the empty key, whereas an empty end means "unbounded" in braid.
  return end?.length === 0 || isEmptyRange(range) ? undefined : range;
}

/** Returns what remains to be read after a seek. A target outside the range ends the iteration, as in classic-level. */
export function rangeFrom(range: KeyRange | undefined, target: Uint8Array, reverse: boolean): KeyRange | undefined {
  if (range === undefined || !rangeContains(range, target)) {
    return undefined;
  }
  return reverse ? { start: range.start, end: keyAfter(target) } : { start: copyBytes(target), end: range.end };
}

export const scanOptionsOf = ({ reverse, limit }: RangeOptions): { reverse: boolean; limit?: number } =>
  limit < 0 ? { reverse } : { reverse, limit };
