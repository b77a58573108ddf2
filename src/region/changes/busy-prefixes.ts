/**
 * Finds the prefixes that receive many different keys. Random keys never join into runs, so noting each one in a summary is expensive and
 * proves nothing about their prefix. All keys of such a prefix count as written instead, for as long as the region stays busy.
 */
import { commonPrefixLength, compareBytes, copyBytes, EMPTY_BYTES, prefixEnd, startsWith } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange, rangeCovers } from '../../base/key-range.ts';
import type { Activity, Period } from '../../codec/summary-record.ts';
import { tsAt } from '../../meta/timestamp.ts';

/** A write that follows the previous one more closely than this extends its period. It is far less than any retention. */
export const PAUSE_MIN: bigint = tsAt(5_000);
/** A region is busy if it gets this many keys within this time. A prefix is busy if it has this many of them. */
const SAMPLE_KEYS = 256;
const SAMPLE_TIME: bigint = tsAt(20_000);
const PREFIX_KEYS = 32;
const PREFIXES_MAX = 8;
/** After this time the keys are noted again, so that a prefix that has become quiet regains its proofs. */
const BUSY_MAX: bigint = tsAt(300_000);

const rangeOf = (prefix: Uint8Array): KeyRange => ({ start: prefix, end: prefixEnd(prefix) });

/** Returns the longest prefix that enough of the keys share. */
function busiestPrefix(keys: readonly Uint8Array[]): Uint8Array {
  const sorted = keys.toSorted(compareBytes);
  return sorted.slice(PREFIX_KEYS).reduce((longest, key, i) => {
    const length = commonPrefixLength(key, sorted[i] as Uint8Array);
    return length > longest.length ? key.subarray(0, length) : longest;
  }, EMPTY_BYTES);
}

export class BusyPrefixes {
  coversAll = false;
  readonly #region: KeyRange;
  readonly #busy: (Activity & { readonly prefix: Uint8Array })[] = [];
  /** The commits from the start of the sample, or from the first busy prefix on. */
  #period: Period;
  #sample: Uint8Array[] = [];
  #sampledFromTs: bigint;

  constructor(region: KeyRange, ts: bigint) {
    this.#region = region;
    this.#period = { fromTs: ts, toTs: ts };
    this.#sampledFromTs = ts;
  }

  /** Their periods grow with each commit. */
  get activities(): readonly Activity[] {
    return this.#busy;
  }

  /** Returns false if the commit ends the busy time. */
  extendTo(ts: bigint): boolean {
    const period = this.#period;
    const continues = ts <= period.toTs + PAUSE_MIN && ts <= period.fromTs + BUSY_MAX;
    period.toTs = continues ? ts : period.toTs;
    return continues;
  }

  has(key: Uint8Array): boolean {
    return this.#busy.some(({ prefix }) => startsWith(key, prefix));
  }

  /** Returns a range that has become busy with this key, if any. */
  noteKey(key: Uint8Array): KeyRange | undefined {
    const { toTs } = this.#period;
    if (toTs > this.#sampledFromTs + SAMPLE_TIME) {
      [this.#sample, this.#sampledFromTs] = [[], toTs];
    }
    if (this.#busy.length === PREFIXES_MAX || this.#sample.push(copyBytes(key)) < SAMPLE_KEYS) {
      return undefined;
    }
    const prefix = busiestPrefix(this.#sample.splice(0));
    const range = intersectRanges(rangeOf(prefix), this.#region) as KeyRange;
    if (this.#busy.length === 0) {
      this.#period = { fromTs: toTs, toTs };
    }
    this.#busy.push({ ...range, prefix, periods: [this.#period] });
    this.coversAll ||= rangeCovers(range, this.#region);
    return range;
  }
}
