/**
 * Which keys a part of the history records, and since when. Only the ranges that somebody has asked for are recorded, so
 * writes to other keys of the region cost almost nothing. Ranges are added but never removed, until the recording ends.
 */
import { EMPTY_BYTES, prefixEnd, toLatin1 } from '../../base/bytes.ts';
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { type AddedRanges, decodeAddedRanges, rangesRest } from '../../codec/change-record.ts';
import type { PartName } from '../../codec/command.ts';
import { historyKey } from '../../engine/keyspace.ts';
import type { Engine } from '../../env/engine.ts';
import { laterTs } from '../../meta/timestamp.ts';

/** A longer bound stands for all keys that begin with the same bytes. This limits the memory of a range. */
const BOUND_BYTES_MAX = 128;
/** It sorts after the text of every key. */
const NO_END = '\u0100';
/** A coverage with fewer records and ranges is read from the engine each time. */
const CACHED_SIZE_MIN = 6;
const CACHED_MAX = 256;

const endText = (end: Uint8Array): string => (end.length === 0 ? NO_END : toLatin1(end));
const bytesOf = (text: string): Uint8Array => (text === NO_END ? EMPTY_BYTES : Buffer.from(text, 'latin1'));

/** Returns a range with short bounds that contains the given one. */
export const withShortBounds = ({ start, end }: KeyRange): KeyRange => ({
  start: start.subarray(0, BOUND_BYTES_MAX),
  end: end.length <= BOUND_BYTES_MAX ? end : prefixEnd(end.subarray(0, BOUND_BYTES_MAX)),
});

export class Coverage {
  /** The number of stored records that were added. A part without any records all of its keys. */
  records = 0;
  /** The bounds divide the key space into spans. They are kept as text, which compares much faster than bytes. */
  readonly #bounds: string[] = ['', NO_END];
  /** For the span that begins at each bound: changes after this timestamp are recorded. */
  readonly #sinceTs: (bigint | undefined)[] = [undefined, undefined];

  /** About the number of different ranges that were added. */
  get ranges(): number {
    return (this.#bounds.length >> 1) - 1;
  }

  add({ sinceTs, ranges }: AddedRanges): void {
    this.records++;
    for (const { start, end } of ranges) {
      const first = this.#divideAt(toLatin1(start));
      const last = this.#divideAt(endText(end));
      for (let at = first; at < last; at++) {
        this.#sinceTs[at] ??= sinceTs;
      }
    }
  }

  includes(key: Uint8Array): boolean {
    return this.records === 0 || this.#sinceTs[this.#spanOf(toLatin1(key))] !== undefined;
  }

  /** Returns the timestamp after which all changes of the range are recorded. It is undefined if some keys are not recorded. */
  sinceTs({ start, end }: KeyRange): bigint | undefined {
    if (this.records === 0) {
      return 0n;
    }
    const last = endText(end);
    let latest = 0n;
    for (let at = this.#spanOf(toLatin1(start)); (this.#bounds[at] as string) < last; at++) {
      const sinceTs = this.#sinceTs[at];
      if (sinceTs === undefined) {
        return undefined;
      }
      latest = laterTs(latest, sinceTs);
    }
    return latest;
  }

  /** Returns the recorded ranges that overlap a range. Neighbors are joined, and none is cut at the ends of that range. */
  overlapping(range: KeyRange): KeyRange[] {
    const found: KeyRange[] = [];
    let start: Uint8Array | undefined;
    for (const [at, bound] of this.#bounds.entries()) {
      if (this.#sinceTs[at] !== undefined) {
        start ??= bytesOf(bound);
      } else if (start !== undefined) {
        found.push({ start, end: bytesOf(bound) });
        start = undefined;
      }
    }
    return found.filter((one) => rangesOverlap(one, range));
  }

  #spanOf(text: string): number {
    let low = 0;
    for (let high = this.#bounds.length - 1; low < high; ) {
      const middle = (low + high + 1) >>> 1;
      if (text < (this.#bounds[middle] as string)) {
        high = middle - 1;
      } else {
        low = middle;
      }
    }
    return low;
  }

  /** Returns the span that begins at a bound. */
  #divideAt(bound: string): number {
    const at = this.#spanOf(bound);
    if (this.#bounds[at] === bound) {
      return at;
    }
    this.#bounds.splice(at + 1, 0, bound);
    this.#sinceTs.splice(at + 1, 0, this.#sinceTs[at]);
    return at + 1;
  }
}

/** Reads the coverage of parts from the engine. A stored record never changes, so a cached coverage only needs the newer ones. */
export class Coverages {
  /** The most recently used one comes last. */
  readonly #cached: Map<string, Coverage> = new Map();

  of(engine: Engine, { start, openTs }: PartName): Coverage {
    const name = `${openTs} ${toLatin1(start)}`;
    const coverage = this.#cached.get(name) ?? new Coverage();
    const next = (): Uint8Array | undefined => engine.getSync(historyKey(start, openTs, rangesRest(coverage.records)));
    for (let bytes = next(); bytes !== undefined; bytes = next()) {
      coverage.add(decodeAddedRanges(bytes));
    }
    if (coverage.records + coverage.ranges >= CACHED_SIZE_MIN) {
      this.#cached.delete(name);
      this.#cached.set(name, coverage);
      if (this.#cached.size > CACHED_MAX) {
        this.#cached.delete(this.#cached.keys().next().value as string);
      }
    }
    return coverage;
  }
}
