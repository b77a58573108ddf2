/**
 * Which keys a part of the history records, and since when. Only the ranges that somebody has asked for are recorded, so
 * writes to other keys of the region cost almost nothing. Ranges are added but never removed, until the recording ends.
 */
import { EMPTY_BYTES, equalBytes, prefixEnd, toLatin1 } from '../../base/bytes.ts';
import { intersectRanges, isBeforeEnd, type KeyRange } from '../../base/key-range.ts';
import type { AddedRanges } from '../../codec/change-record.ts';
import type { PartName } from '../../codec/command.ts';
import type { ReadEngine } from '../../env/engine.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { addedRanges, closings } from '../../storage/history.ts';
import { Bounds } from './bounds.ts';

/** A longer bound stands for all keys that begin with the same bytes. This limits the memory of a range. */
const BOUND_BYTES_MAX = 128;
/** A coverage with fewer records and ranges is read from the engine each time. */
const CACHED_SIZE_MIN = 6;
const CACHED_MAX = 256;

/** Returns a range with short bounds that contains the given one. */
export const withShortBounds = ({ start, end }: KeyRange): KeyRange => ({
  start: start.subarray(0, BOUND_BYTES_MAX),
  end: end.length <= BOUND_BYTES_MAX ? end : prefixEnd(end.subarray(0, BOUND_BYTES_MAX)),
});

export class Coverage {
  /** The number of stored records that were added. If there are none, the part records all of its keys. */
  records = 0;
  /** The bounds divide the key space into spans. */
  readonly #bounds: Bounds = new Bounds([EMPTY_BYTES, undefined]);
  /** For the span that begins at each bound: changes after this timestamp are recorded. */
  readonly #sinceTs: (bigint | undefined)[] = [undefined, undefined];

  /** About the number of different ranges that were added. */
  get ranges(): number {
    return (this.#bounds.length >> 1) - 1;
  }

  add({ sinceTs, ranges }: AddedRanges): void {
    this.records++;
    for (const { start, end } of ranges) {
      const first = this.#divideAt(start);
      const last = end.length === 0 ? this.#bounds.length - 1 : this.#divideAt(end);
      for (let at = first; at < last; at++) {
        this.#sinceTs[at] ??= sinceTs;
      }
    }
  }

  includes(key: Uint8Array): boolean {
    return this.records === 0 || this.#sinceTs[this.#spanOf(key)] !== undefined;
  }

  /** Returns the timestamp after which all changes of the range are recorded. It is undefined if some keys are not recorded. */
  sinceTs({ start, end }: KeyRange): bigint | undefined {
    if (this.records === 0) {
      return 0n;
    }
    let latest = 0n;
    for (let at = this.#spanOf(start); this.#beginsBefore(at, end); at++) {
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
    let at = this.#spanOf(range.start);
    while (this.#sinceTs[at] !== undefined && this.#sinceTs[at - 1] !== undefined) {
      at--;
    }
    for (; this.#beginsBefore(at, range.end); at++) {
      const start = this.#bounds.at(at) as Uint8Array;
      const first = at;
      while (this.#sinceTs[at] !== undefined) {
        at++;
      }
      if (at > first) {
        found.push({ start, end: this.#bounds.at(at) ?? EMPTY_BYTES });
      }
    }
    return found;
  }

  #spanOf(key: Uint8Array): number {
    return this.#bounds.countUpTo(key) - 1;
  }

  #beginsBefore(span: number, end: Uint8Array): boolean {
    const start = span < this.#bounds.length ? this.#bounds.at(span) : undefined;
    return start !== undefined && isBeforeEnd(start, end);
  }

  /** Returns the span that begins at a key. */
  #divideAt(key: Uint8Array): number {
    const at = this.#spanOf(key);
    if (equalBytes(this.#bounds.at(at) as Uint8Array, key)) {
      return at;
    }
    this.#bounds.insert(at + 1, key);
    this.#sinceTs.splice(at + 1, 0, this.#sinceTs[at]);
    return at + 1;
  }
}

/** Reads the coverage of parts from the engine. A stored record never changes, so a cached coverage only needs the newer ones. */
export class Coverages {
  /** The most recently used one comes last. */
  readonly #cached: Map<string, Coverage> = new Map();

  /** @param records how many the part has, if the caller knows it, which saves a read */
  of(engine: ReadEngine, { start, openTs }: PartName, records: number = Infinity): Coverage {
    const name = `${openTs} ${toLatin1(start)}`;
    const coverage = this.#cached.get(name) ?? new Coverage();
    const next = (): AddedRanges | undefined =>
      coverage.records < records ? addedRanges.read(engine, { start, openTs, number: coverage.records }) : undefined;
    for (let added = next(); added !== undefined; added = next()) {
      coverage.add(added);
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

/**
 * Returns the timestamp after which the part has recorded all changes of a range, or 0 if it did so from its opening. For
 * keys that it never recorded, this is its end. It is undefined if the part is still open and does not record them.
 */
export function recordedSince(
  engine: ReadEngine,
  coverages: Coverages,
  part: PartName & KeyRange,
  range: KeyRange,
): bigint | undefined {
  const keys = intersectRanges(part, range);
  const sinceTs = keys === undefined ? 0n : coverages.of(engine, part).sinceTs(keys);
  return sinceTs ?? closings.read(engine, part)?.endTs;
}
