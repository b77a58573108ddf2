/**
 * A bounded summary of which keys of a region were written, and when. It can prove that a range had no change during a time
 * whose history was deleted or never recorded. To stay small it merges neighboring keys and close times, so it may report a
 * change that did not happen. It never omits one.
 */
import { commonPrefixLength, compareBytes, copyBytes, keyAfter, prefixEnd, startsWith } from '../../base/bytes.ts';
import {
  compareEnds,
  isBeforeEnd,
  intersectRanges,
  type KeyRange,
  rangeCovers,
  rangesEqual,
  rangesOverlap,
} from '../../base/key-range.ts';
import type { Activity, Period, SummaryContent } from '../../codec/summary-record.ts';
import { earlierTs, laterTs } from '../../meta/timestamp.ts';
import { Bounds, endBound } from './bounds.ts';
import { BusyPrefixes, PAUSE_MIN } from './busy-prefixes.ts';

/** A longer key stands for all keys that begin with the same bytes. */
const KEY_BYTES_MAX = 128;
/** Keys that share fewer bytes probably belong to different prefixes of the application. */
const RUN_PREFIX_MIN = 3;
const RANGES_MAX = 32;
const PERIODS_MAX = 4;

/** The longest pauses remain, because only a pause longer than the retention needs a proof. */
function mergedPeriods(all: readonly Period[]): Period[] {
  const periods: Period[] = [];
  for (const { fromTs, toTs } of all.toSorted((a, b) => Number(a.fromTs - b.fromTs))) {
    const last = periods.at(-1);
    if (last !== undefined && fromTs <= last.toTs + PAUSE_MIN) {
      last.toTs = laterTs(last.toTs, toTs);
    } else {
      periods.push({ fromTs, toTs });
    }
    dropShortestPause(periods);
  }
  return periods;
}

function dropShortestPause(periods: Period[]): void {
  if (periods.length > PERIODS_MAX) {
    const pauses = periods.slice(1).map(({ fromTs }, i) => fromTs - (periods[i] as Period).toTs);
    const at = pauses.indexOf(pauses.reduce(earlierTs));
    const [removed] = periods.splice(at + 1, 1) as [Period];
    (periods[at] as Period).toTs = removed.toTs;
  }
}

/** @param activities sorted by their start keys */
const joined = (activities: readonly Activity[]): Activity => ({
  start: (activities[0] as Activity).start,
  end: activities.map(({ end }) => end).reduce((a, b) => (compareEnds(a, b) >= 0 ? a : b)),
  periods: mergedPeriods(activities.flatMap(({ periods }) => periods)),
});

/**
 * Joins sorted activities until at most `count` remain. The branches of their key tree share that number equally, so a prefix
 * with few keys stays exact beside a prefix with very many.
 */
function reduced(activities: readonly Activity[], count: number): readonly Activity[] {
  if (activities.length <= count) {
    return activities;
  }
  const depth = commonPrefixLength((activities[0] as Activity).start, (activities.at(-1) as Activity).start);
  const branches: Activity[][] = [];
  for (const [i, activity] of activities.entries()) {
    if (i === 0 || activity.start[depth] !== activities[i - 1]?.start[depth]) {
      branches.push([]);
    }
    branches.at(-1)?.push(activity);
  }
  if (branches.length >= count) {
    const boundary = (i: number): number => Math.floor((i * branches.length) / count);
    return Array.from({ length: count }, (_, i) => joined(branches.slice(boundary(i), boundary(i + 1)).flat()));
  }
  const kept = new Map<Activity[], readonly Activity[]>();
  let left = count;
  for (const branch of branches.toSorted((a, b) => a.length - b.length)) {
    const share = reduced(branch, Math.floor(left / (branches.length - kept.size)));
    kept.set(branch, share);
    left -= share.length;
  }
  return branches.flatMap((branch) => kept.get(branch) ?? []);
}

function addWrite(periods: Period[], ts: bigint): void {
  const last = periods.at(-1) as Period;
  if (ts <= last.toTs + PAUSE_MIN) {
    last.toTs = ts;
  } else {
    periods.push({ fromTs: ts, toTs: ts });
    dropShortestPause(periods);
  }
}

/** Ascending keys extend a run of joined keys that is nearly as wide already. Otherwise they would fill the summary again and again. */
function continuesRun({ start, end }: KeyRange, key: Uint8Array): boolean {
  const depth = commonPrefixLength(start, end);
  return depth < start.length && commonPrefixLength(start, key) >= Math.max(depth - 1, RUN_PREFIX_MIN);
}

const boundsOf = (ranges: readonly KeyRange[]): Bounds =>
  new Bounds(ranges.flatMap(({ start, end }) => [start, endBound(end)]));

const isSingleKey = ({ start, end }: KeyRange): boolean =>
  end.length === start.length + 1 && end.at(-1) === 0 && startsWith(end, start);

const byStart = (a: KeyRange, b: KeyRange): number => compareBytes(a.start, b.start);

const clipped = (activities: readonly Activity[], range: KeyRange): Activity[] =>
  activities.flatMap((activity) => {
    const shared = intersectRanges(activity, range);
    return shared === undefined ? [] : { ...shared, periods: activity.periods.map((period) => ({ ...period })) };
  });

export class ChangeSummary {
  readonly range: KeyRange;
  /** The newest commit that the summary covers. */
  throughTs: bigint;
  /** Single keys and runs of keys. They are sorted and do not overlap. */
  #keys: Activity[] = [];
  /** The start and the end of each of them. An odd number of these is not after a key that lies in a run. */
  #bounds: Bounds = new Bounds();
  /**
   * For each of them, the time up to which its last period must still be extended, if any. Most writes change only this array,
   * because reaching the period itself costs several cache misses.
   */
  #extendedTs: (bigint | undefined)[] = [];
  /** Deleted ranges, and ranges whose past is unknown. They may overlap, so they are kept apart from the keys. */
  #ranges: Activity[] = [];
  #busy: BusyPrefixes | undefined;

  private constructor(range: KeyRange, throughTs: bigint) {
    this.range = range;
    this.throughTs = throughTs;
  }

  /** Returns a summary which assumes that every key may have changed up to `unknownTs`. */
  static startingAt(range: KeyRange, throughTs: bigint, unknownTs: bigint): ChangeSummary {
    const summary = new ChangeSummary(range, throughTs);
    summary.#ranges = [{ ...range, periods: [{ fromTs: 0n, toTs: unknownTs }] }];
    return summary;
  }

  /** Returns the summary of a region that a split or a merge has made from others. */
  static inherited(range: KeyRange, throughTs: bigint, parents: readonly ChangeSummary[]): ChangeSummary {
    const summary = new ChangeSummary(range, throughTs);
    for (const parent of parents.toSorted((a, b) => byStart(a.range, b.range))) {
      const shared = intersectRanges(parent.range, range) ?? range;
      summary.#keys.push(...clipped(parent.content.keys, shared));
      clipped(parent.#ranges, shared).forEach((activity) => summary.#addRange(activity));
    }
    summary.#setKeys(summary.#keys);
    return summary;
  }

  static restored(range: KeyRange, { throughTs, keys, ranges }: SummaryContent): ChangeSummary {
    const summary = new ChangeSummary(range, throughTs);
    summary.#setKeys(keys);
    summary.#ranges = [...ranges];
    return summary;
  }

  /** It is valid until the next write is noted. */
  get content(): SummaryContent {
    this.#busyActivities().forEach((activity) => this.#addRange(activity));
    return { throughTs: this.throughTs, keys: this.#keys.map((_, at) => this.#run(at)), ranges: this.#ranges };
  }

  /** The writes that follow belong to this commit. */
  beginCommit(ts: bigint): void {
    if (this.#busy?.extendTo(ts) === false) {
      this.#busyActivities().forEach((activity) => this.#addRange(activity));
      this.#busy = undefined;
    }
    this.throughTs = ts;
  }

  /** Whether every key of the region counts as written by the present commit. */
  get isAllBusy(): boolean {
    return this.#busy?.coversAll === true;
  }

  /** Notes a write of the commit `throughTs`. @param keysMax the number of keys and runs that the summary may hold */
  noteKey(key: Uint8Array, keysMax: number): void {
    if (this.#busy?.has(key) === true) {
      return;
    }
    const bound = this.#bounds.countUpTo(key);
    const run = bound % 2 === 1 ? this.#keys[bound >> 1] : undefined;
    if (run === undefined) {
      this.#addKey(key, bound, keysMax);
    } else {
      this.#noteInRun(bound >> 1, this.throughTs);
    }
    // A few hot keys are cheap to note, and keep the proofs of their neighbors.
    if (run === undefined || !isSingleKey(run)) {
      const busy = (this.#busy ??= new BusyPrefixes(this.range, this.throughTs)).noteKey(
        key.subarray(0, KEY_BYTES_MAX),
      );
      if (busy !== undefined) {
        this.#fold(busy);
      }
    }
  }

  #addKey(key: Uint8Array, bound: number, keysMax: number): void {
    const at = bound >> 1;
    const ts = this.throughTs;
    const next = this.#keys[at];
    const previous = this.#keys[at - 1];
    const start = copyBytes(key.subarray(0, KEY_BYTES_MAX));
    const end = key.length < KEY_BYTES_MAX ? keyAfter(start) : prefixEnd(start);
    // A region boundary may have cut the run of a long key, so the new run takes only the room between its neighbors.
    const run = intersectRanges({ start, end }, { start: previous?.end ?? start, end: next?.start ?? end }) as KeyRange;
    if (previous !== undefined && continuesRun(previous, key)) {
      this.#noteInRun(at - 1, ts);
      this.#keys[at - 1] = { start: previous.start, end: run.end, periods: previous.periods };
      this.#bounds.replace(bound - 1, endBound(run.end));
      return;
    }
    this.#keys.splice(at, 0, { start: run.start, end: run.end, periods: [{ fromTs: ts, toTs: ts }] });
    this.#extendedTs.splice(at, 0, ts);
    this.#bounds.insert(bound, run.start);
    this.#bounds.insert(bound + 1, endBound(run.end));
    if (this.#keys.length > keysMax) {
      this.#setKeys(reduced(this.content.keys, keysMax >> 1));
    }
  }

  /** Replaces the keys of a busy range by that range, because they would only make the summary expensive to store. */
  #fold(range: KeyRange): void {
    const { keys } = this.content;
    const periods = mergedPeriods(keys.flatMap((one) => (rangeCovers(range, one) ? one.periods : [])));
    if (periods.length > 0) {
      this.#addRange({ ...range, periods });
    }
    this.#setKeys(keys.filter((one) => !rangeCovers(range, one)));
  }

  #busyActivities(): Activity[] {
    return clipped(this.#busy?.activities ?? [], this.range);
  }

  /** Notes that the commit `throughTs` deleted a range. */
  noteRange({ start, end }: KeyRange): void {
    const ts = this.throughTs;
    this.#addRange({ start: copyBytes(start), end: copyBytes(end), periods: [{ fromTs: ts, toTs: ts }] });
  }

  /** Returns the latest timestamp up to which the range certainly had no change after `afterTs`. It is at least `afterTs`. */
  unchangedThrough(range: KeyRange, afterTs: bigint): bigint {
    let throughTs = this.throughTs;
    const limitBy = ({ periods }: Activity): void => {
      const first = periods.find(({ toTs }) => toTs > afterTs);
      throughTs = first === undefined ? throughTs : earlierTs(throughTs, first.fromTs - 1n);
    };
    [...this.#ranges, ...this.#busyActivities()].filter((activity) => rangesOverlap(activity, range)).forEach(limitBy);
    for (let at = this.#bounds.countUpTo(range.start) >> 1; at < this.#keys.length && throughTs > afterTs; at++) {
      const activity = this.#run(at);
      if (!isBeforeEnd(activity.start, range.end)) {
        break;
      }
      limitBy(activity);
    }
    return laterTs(throughTs, afterTs);
  }

  #setKeys(keys: readonly Activity[]): void {
    this.#keys = [...keys];
    this.#bounds = boundsOf(keys);
    this.#extendedTs = keys.map(() => undefined);
  }

  /** Returns a key or a run of keys with its periods up to date. */
  #run(at: number): Activity {
    const activity = this.#keys[at] as Activity;
    const last = activity.periods.at(-1) as Period;
    last.toTs = this.#extendedTs[at] ?? last.toTs;
    return activity;
  }

  #noteInRun(at: number, ts: bigint): void {
    const lastTs = this.#extendedTs[at];
    if (lastTs === undefined || ts > lastTs + PAUSE_MIN) {
      addWrite(this.#run(at).periods, ts);
    }
    this.#extendedTs[at] = ts;
  }

  #addRange(activity: Activity): void {
    const ranges = this.#ranges;
    const same = ranges.findIndex((other) => rangesEqual(other, activity));
    ranges.push(same < 0 ? activity : joined([activity, ...ranges.splice(same, 1)]));
    if (ranges.length > RANGES_MAX) {
      // The two ranges that together share the longest prefix cover the fewest other keys when they are joined.
      ranges.sort(byStart);
      const pairs = ranges.slice(1).map((next, i) => joined([ranges[i] as Activity, next]));
      const depths = pairs.map(({ start, end }) => commonPrefixLength(start, end));
      const at = depths.indexOf(Math.max(...depths));
      ranges.splice(at, 2, pairs[at] as Activity);
    }
  }
}
