/**
 * H1–H3: what a watch has told, compared with the committed logs alone. Nothing here asks the product how history is stored
 * or read.
 */
import { fromUtf8 } from '../../../src/base/bytes.ts';
import type { RawChange } from '../../../src/changestream/change.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import type { ClientOracle } from './client-oracle.ts';
import { textOf, type Tally, violated } from './observed.ts';
import { PartitionOracle } from './partitions.ts';
import type { RegionModel, Version } from './region-model.ts';

/** One watch, restarts from remembered positions included. */
export interface WatchLife {
  readonly name: string;
  /** Of the watched range; an empty end is the end of all keys. */
  readonly start: string;
  readonly end: string;
  /** Versions behind this place among all effective operations must be seen … */
  fromSeq: number;
  /** … and those that were committed behind this timestamp. */
  readonly fromTs: bigint | undefined;
  readonly keepsPrevious: boolean;
  readonly seen: RawChange[];
  /** The running watch has reported that it has delivered every change up to this revision. */
  completeTs: bigint;
}

interface KeyCourse {
  readonly versions: readonly Version[];
  /** Place of the next version; undefined before the first one. */
  next: number | undefined;
}

const nameOf = ({ key, value, ts }: Version): string => `${key} ${value === undefined ? 'gone' : `= ${value}`} @${ts}`;

export class WatchOracle {
  readonly #model: RegionModel;
  readonly #tally: Tally;
  readonly #reads: ClientOracle;
  readonly partitions: PartitionOracle;

  constructor(model: RegionModel, tally: Tally, reads: ClientOracle) {
    this.#reads = reads;
    this.#model = model;
    this.#tally = tally;
    this.partitions = new PartitionOracle(model, tally);
  }

  /** Notes what a watch tells, at the moment it does: reads that begin later must show it (I21). */
  onChange(life: WatchLife, change: RawChange): void {
    if (change.ts <= life.completeTs) {
      violated('H7', `${life.name} was told a change at ${change.ts} after its progress to ${life.completeTs}`);
    }
    life.seen.push(change);
    if (change.type === 'put') {
      this.#reads.onWatched(textOf(change.key), fromUtf8(change.value));
    }
  }

  /** H7: no change follows at or below a revision that was reported as progress. */
  onProgress(life: WatchLife, revision: bigint): void {
    this.#tally.add('progress of watches');
    life.completeTs = revision;
  }

  /** H1: for each key every version once, in order. @returns what is still missing at the end; undefined if nothing is */
  judge(life: WatchLife): string | undefined {
    const courses = this.#coursesOf(life);
    for (const change of life.seen) {
      this.#tally.add('watched changes');
      if (change.type === 'delete-range') {
        const [start, end] = [textOf(change.key), textOf(change.end)];
        for (const [key, course] of courses) {
          if (key >= start && (end === '' || key < end)) {
            this.#removed(life, course, change.ts);
          }
        }
      } else {
        this.#changed(life, courses, change);
      }
    }
    for (const course of courses.values()) {
      const next = course.next ?? course.versions.findIndex((version) => this.#mustSee(life, version));
      const missing = next < 0 ? undefined : course.versions[next];
      if (missing !== undefined) {
        return `${life.name} has not seen ${nameOf(missing)}`;
      }
    }
    return undefined;
  }

  /** Removals of what was not there are no changes. */
  #coursesOf({ start, end }: WatchLife): Map<string, KeyCourse> {
    const courses = new Map<string, KeyCourse>();
    for (const [key, versions] of this.#model.versions) {
      if (key >= start && (end === '' || key < end)) {
        const effective = versions.filter(
          ({ value }, i) => value !== undefined || versions[i - 1]?.value !== undefined,
        );
        courses.set(key, { versions: effective, next: undefined });
      }
    }
    return courses;
  }

  #mustSee = ({ fromSeq, fromTs }: WatchLife, { seq, ts }: Version): boolean =>
    seq > fromSeq || (fromTs !== undefined && ts > fromTs);

  /** The first change of a key may be one from before the watch began, but none may be left out behind it. */
  #begin(life: WatchLife, course: KeyCourse, at: number): void {
    const missed = course.versions.slice(0, at).find((version) => this.#mustSee(life, version));
    if (missed !== undefined) {
      violated('H1', `${life.name} was not told ${nameOf(missed)}`);
    }
    course.next = at + 1;
  }

  #removed(life: WatchLife, course: KeyCourse, ts: bigint): void {
    const isIt = (version: Version | undefined): boolean => version?.value === undefined && version?.ts === ts;
    if (course.next === undefined) {
      const at = course.versions.findIndex(isIt);
      if (at >= 0) {
        this.#begin(life, course, at);
      }
    } else if (isIt(course.versions[course.next])) {
      course.next++;
    }
  }

  #changed(life: WatchLife, courses: ReadonlyMap<string, KeyCourse>, change: RawChange): void {
    const key = textOf(change.key);
    const course = courses.get(key);
    const value = change.type === 'put' ? fromUtf8(change.value) : undefined;
    const what = `${key} ${value === undefined ? 'gone' : `= ${value}`} @${change.ts}.${change.number}`;
    if (course === undefined) {
      return violated('H1', `${life.name} was told ${what}, which nobody wrote`);
    }
    const isIt = (version: Version | undefined): boolean =>
      version !== undefined && version.value === value && version.ts === change.ts;
    if (course.next === undefined) {
      const at = course.versions.findIndex(isIt);
      if (at < 0) {
        violated('H1', `${life.name} was told ${what}, which nobody wrote`);
      }
      this.#begin(life, course, at);
    } else {
      const expected = course.versions[course.next];
      if (!isIt(expected)) {
        const known = course.versions.slice(0, course.next).some(isIt) ? ' once more' : '';
        violated(
          'H1',
          `${life.name} was told ${what}${known}; next is ${expected === undefined ? 'nothing' : nameOf(expected)}`,
        );
      }
      course.next++;
    }
    this.#checkPrevious(life, course, change, what);
  }

  /** H4: the value before, from the first moment of the watch on. A put over an expired value has none. */
  #checkPrevious(
    life: WatchLife,
    { versions, next = 1 }: KeyCourse,
    { type, ts, previous, existed }: RawChange,
    what: string,
  ): void {
    const { value, stored } = versions[next - 2] ?? {};
    const expireAtMs = stored === undefined ? 0 : (decodeDataValue(stored)?.expireAtMs ?? 0);
    const before = type === 'put' && expireAtMs !== 0 && expireAtMs <= Number(ts >> 18n) ? undefined : value;
    if (type === 'put' && existed !== (before !== undefined)) {
      violated('H4', `${life.name} was told ${what} with existed ${existed}; it was ${before}`);
    }
    const told = previous === undefined ? undefined : fromUtf8(previous);
    const mustTell = life.keepsPrevious && (versions[next - 1]?.seq ?? 0) > life.fromSeq;
    if ((mustTell || told !== undefined) && told !== before) {
      violated('H4', `${life.name} was told ${what} in the place of ${told}; it was ${before}`);
    }
  }
}
