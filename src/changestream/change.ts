/** One change as readers get it, and places between changes. */
import { intersectRanges, type KeyRange, rangeContains } from '../base/key-range.ts';

/** Behind a change: its commit, and its number within that. */
export interface ChangePosition {
  readonly ts: bigint;
  readonly number: number;
}

/** Behind everything of a commit. */
export const LAST_NUMBER: number = 2 ** 32 - 1;

export interface RawChange extends ChangePosition {
  readonly type: 'put' | 'delete' | 'delete-range';
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Of a deleted range; exclusive. */
  readonly end: Uint8Array;
  readonly expireAtMs: number | undefined;
  readonly previous: Uint8Array | undefined;
  /** Of a put: the key had a value before. */
  readonly existed?: boolean;
  /** A delete because the time of the value was over. */
  readonly isExpiry: boolean;
  /** The timestamp that all changes of a transaction share. Only changes in versioned regions have one. */
  readonly commitTs?: bigint | undefined;
}

export const behind = (ts: bigint): ChangePosition => ({ ts, number: LAST_NUMBER });

/** What of a change lies in a range: regions reach beyond what is read. */
export function clip(change: RawChange, range: KeyRange): RawChange | undefined {
  if (change.type !== 'delete-range') {
    return rangeContains(range, change.key) ? change : undefined;
  }
  const part = intersectRanges({ start: change.key, end: change.end }, range);
  return part === undefined ? undefined : { ...change, key: part.start, end: part.end };
}
