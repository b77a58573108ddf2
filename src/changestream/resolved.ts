/**
 * The resolved timestamp of a reader: it has been given every change with a commit timestamp up to that one. The reader asks all of
 * its regions for a mark, and the timestamp of the mark is resolved once its positions have passed the revisions of the mark. No
 * clock is involved, and splits and merges need no special case, because the revisions of a key only grow.
 */
import { compareBytes } from '../base/bytes.ts';
import { type KeyRange, rangesOverlap } from '../base/key-range.ts';
import { laterTs } from '../meta/timestamp.ts';

export interface MarkedRange extends KeyRange {
  /** No change of these keys up to the timestamp of the mark has a later revision. */
  readonly revision: bigint;
}

export interface Mark {
  /** The timestamp at which the regions were asked. */
  readonly askedTs: bigint;
  /** That timestamp, or the start of the oldest transaction that may still commit before it. */
  readonly ts: bigint;
  /** In key order. */
  readonly ranges: readonly MarkedRange[];
  /** Whether transactions use any of the regions. */
  readonly isVersioned: boolean;
}

/** A mark takes a call to each region, so marks get rarer as regions get more. */
const PAUSE_MS_PER_REGION = 10;
/** An archive's newest point must stay less than five seconds old, however many regions there are. */
const PAUSE_MS_MAX = 2_000;

export const pauseAfter = ({ ranges }: Pick<Mark, 'ranges'>, leastMs: number): number =>
  Math.max(leastMs, Math.min(PAUSE_MS_MAX, ranges.length * PAUSE_MS_PER_REGION));

/** Returns the revision up to which a partition must be read. */
export function revisionFor({ ranges }: Pick<Mark, 'ranges'>, keys: KeyRange): bigint {
  let first = 0;
  for (let last = ranges.length - 1; first < last;) {
    const middle = Math.ceil((first + last) / 2);
    if (compareBytes((ranges[middle] as MarkedRange).start, keys.start) <= 0) {
      first = middle;
    } else {
      last = middle - 1;
    }
  }
  let revision = 0n;
  for (let range = ranges[first]; range !== undefined && rangesOverlap(range, keys); range = ranges[++first]) {
    revision = laterTs(revision, range.revision);
  }
  return revision;
}

export class ResolvedTs {
  value: bigint | undefined;
  /** An initial scan may have shown part of any commit before the first mark, and an earlier reader may have resolved up to there. */
  #leastTs: bigint | undefined;

  /** Call this when the reader has passed a mark that it took after its initial scan. Returns whether the value has moved. */
  pass({ askedTs, ts }: Mark): boolean {
    this.#leastTs ??= askedTs;
    if (ts < this.#leastTs) {
      return false;
    }
    this.value = ts;
    this.#leastTs = ts + 1n;
    return true;
  }
}
