/**
 * Ranges of user data that hold only deleted keys. LevelDB steps over those one by one until it has compacted them, so a scan
 * begins after the empty ranges at its start. Forgetting a range only costs time. Marks are those of `row-cache.ts`.
 *
 * A range deletion names its range. Keys that are deleted one by one, as at the head of a queue, are found by scans: the first
 * scan that crosses them makes their range a candidate, which puts shorten from then on, and a scan of a later view confirms it.
 */
import { compareBytes, copyBytes, equalBytes, keyAfter } from '../../../base/bytes.ts';
import { KeyMap } from '../../../base/key-map.ts';
import { isEmptyRange, type KeyRange, rangeContains, rangeCovers, rangesOverlap } from '../../../base/key-range.ts';

const RANGES_MAX = 4096;
/** One in so many deleted keys is remembered. It is a prime, so that deletions which take turns are all sampled. */
const SAMPLE_EVERY = 61;
const SAMPLES_MAX = 1024;
const PROBES_MAX = 32;

/** Returns the first key of a range in one direction, as of the moment of the call. */
export type FirstKey = (range: KeyRange, reverse: boolean) => Promise<Uint8Array | undefined>;

/** Returns what a scan crosses before it arrives at a key. */
const gapBefore = ({ start, end }: KeyRange, reverse: boolean, key: Uint8Array | undefined): KeyRange =>
  reverse ? { start: key === undefined ? start : keyAfter(key), end } : { start, end: key ?? end };

interface Empty {
  readonly start: Uint8Array;
  end: Uint8Array;
  /** Views from this mark on show the range empty. */
  mark: number;
  /** Is set for a candidate. Views from this mark on show every put into it. */
  candidateFrom: number | undefined;
}

export class EmptyRanges {
  /** By their starts. They do not overlap, and each has an end. */
  readonly #ranges = new KeyMap<Empty>();
  /** Oldest first. */
  readonly #ages = new Set<Empty>();
  #unsettled: Empty[] = [];
  readonly #samples = new KeyMap<true>();
  #deletes = 0;
  /** Each running probe is told of the puts that it cannot see. */
  readonly #probes = new Set<(key: Uint8Array | undefined) => void>();

  /** Call this before the puts of the same batch are noted. */
  add(range: KeyRange): void {
    if (compareBytes(range.start, range.end) < 0) {
      this.#unsettled.push(this.#insert(range, Infinity));
    }
  }

  /**
   * Finds out how far the keys next to a deleted range are empty, because scans seldom begin exactly at its boundary. Call this
   * while the database shows all that was noted, and does not show the deletion yet.
   * @param side all user data before the deleted range if `reverse` is set, and otherwise after it
   */
  async probe(side: KeyRange, reverse: boolean, mark: number, firstKey: FirstKey): Promise<void> {
    if (this.#probes.size >= PROBES_MAX || isEmptyRange(side) || this.#isKnownFrom(side, reverse)) {
      return;
    }
    let gap = side;
    const stopAt = (key: Uint8Array | undefined): void => {
      gap = key !== undefined && rangeContains(gap, key) ? gapBefore(gap, reverse, copyBytes(key)) : gap;
    };
    this.#probes.add(stopAt);
    try {
      stopAt(await firstKey(side, reverse));
      if (!isEmptyRange(gap) && !this.#isKnownFrom(gap, reverse)) {
        this.#insert(gap, mark);
      }
    } catch {
      // A reader of those keys meets the same failure, and reports it.
    } finally {
      this.#probes.delete(stopAt);
    }
  }

  noteDelete(key: Uint8Array): void {
    if (++this.#deletes % SAMPLE_EVERY === 0) {
      if (this.#samples.size >= SAMPLES_MAX) {
        this.#samples.clear();
      }
      this.#samples.set(copyBytes(key), true);
    }
  }

  /**
   * Learns from the keys that a scan has crossed before its first row.
   * @param mark of the view that was scanned
   * @param written the mark of a view that shows all writes so far, some of which the scan may have seen
   */
  noteScan(range: KeyRange, reverse: boolean, firstKey: Uint8Array | undefined, mark: number, written: number): void {
    if (this.#samples.size === 0) {
      return;
    }
    const gap = gapBefore(range, reverse, firstKey);
    const sample = this.#samples.ceiling(gap.start)?.[0];
    if (sample === undefined || compareBytes(sample, gap.end) >= 0) {
      return;
    }
    const last = this.#before(gap.end);
    const known = last !== undefined && rangesOverlap(last, gap) ? last : undefined;
    if (known !== undefined && (known.candidateFrom ?? known.mark) > mark) {
      return;
    }
    if (known?.candidateFrom !== undefined && rangeCovers(gap, known)) {
      known.candidateFrom = undefined;
      known.mark = written;
    } else if (!this.#isKnownFrom(gap, reverse)) {
      this.#insert({ start: copyBytes(gap.start), end: copyBytes(gap.end) }, Infinity).candidateFrom = written;
    }
  }

  /** Whether a scan of the range begins in a range that is known to be empty. */
  #isKnownFrom({ start, end }: KeyRange, reverse: boolean): boolean {
    const first = reverse ? this.#reaching(end) : this.#at(start);
    return first !== undefined && first.candidateFrom === undefined;
  }

  #insert({ start, end }: KeyRange, mark: number): Empty {
    for (let old = this.#before(end); old !== undefined && compareBytes(old.end, start) > 0; old = this.#before(end)) {
      this.#forget(old);
    }
    const empty = { start, end, mark, candidateFrom: undefined };
    this.#ranges.set(start, empty);
    this.#ages.add(empty);
    if (this.#ages.size > RANGES_MAX) {
      this.#forget(this.#ages.values().next().value as Empty);
    }
    return empty;
  }

  /** Call this before the database may show the key. */
  notePut(key: Uint8Array): void {
    if (this.#probes.size > 0) {
      this.#probes.forEach((stopAt) => stopAt(key));
    }
    const empty = this.#ages.size === 0 ? undefined : this.#at(key);
    if (empty !== undefined && equalBytes(empty.start, key)) {
      this.#forget(empty);
    } else if (empty !== undefined) {
      // A queue that was empty gets its next job after all the deleted ones.
      empty.end = copyBytes(key);
    }
  }

  /** The database shows all that was noted, and so do views from this mark on. */
  settle(mark: number): void {
    if (this.#unsettled.length > 0) {
      this.#unsettled.forEach((empty) => (empty.mark = mark));
      this.#unsettled = [];
    }
  }

  /** Returns the range without the empty ranges at both of its ends, or undefined if nothing is left. */
  trim(range: KeyRange, mark: number): KeyRange | undefined {
    if (this.#ages.size === 0 || range.end.length === 0) {
      return range;
    }
    let { start, end } = range;
    const isLeft = (): boolean => !isEmptyRange({ start, end });
    let passed: Empty | undefined;
    for (let at = this.#at(start); at !== undefined && at.mark <= mark && isLeft(); at = this.#at(start)) {
      passed = passed === undefined ? at : this.#join(passed, at);
      start = at.end;
    }
    passed = undefined;
    for (let at = this.#reaching(end); at !== undefined && at.mark <= mark && isLeft(); at = this.#reaching(end)) {
      passed = passed === undefined ? at : this.#join(at, passed);
      end = at.start;
    }
    return isLeft() ? { start, end } : undefined;
  }

  #join(left: Empty, right: Empty): Empty {
    return this.#insert({ start: left.start, end: right.end }, Math.max(left.mark, right.mark));
  }

  #reaching(end: Uint8Array): Empty | undefined {
    const empty = this.#before(end);
    return empty !== undefined && compareBytes(empty.end, end) >= 0 ? empty : undefined;
  }

  #at(key: Uint8Array): Empty | undefined {
    const empty = this.#ranges.floor(key)?.[1];
    return empty !== undefined && compareBytes(key, empty.end) < 0 ? empty : undefined;
  }

  #before(key: Uint8Array): Empty | undefined {
    return this.#ranges.lower(key)?.[1];
  }

  #forget(empty: Empty): void {
    this.#ranges.delete(empty.start);
    this.#ages.delete(empty);
  }
}
