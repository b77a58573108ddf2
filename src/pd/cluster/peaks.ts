/**
 * Remembers when a key range would have been too much for one region, so that a night or a weekend does not get it merged.
 * Only overloads are kept, so the history does not grow with the cluster.
 *
 * ```text
 * peak-survey.ts, affinities ─► a brief peak ─ it lasts, or returns ─► a proven peak ─► counts for `peak-history`
 * ```
 */
import { isoTime } from '../../base/iso-time.ts';
import { type KeyRange, rangeCovers, rangesEqual, rangesOverlap } from '../../base/key-range.ts';
import { formatDurationMs } from '../../base/units.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { Peak, PeakCause } from '../state/affinity-record.ts';

const MINUTE_MS = 60_000;
const PEAKS_MAX = 1_024;
/** A brief peak counts for this many times as long as it has lasted, so one noisy report delays little. */
const BRIEF_FACTOR = 3;
/** A proven peak is updated this rarely, because each update is written to PD's log. */
const UPDATE_MS = 10 * MINUTE_MS;
/** A peak no longer counts once the merged region would hold less than this share of the data that its range had. */
const DELETED_SHARE = 1 / 8;

/**
 * The time from which a peak is proven, and whether it concerns each affinity that overlaps it. The ranges of affinities vary with
 * their samples. Any other peak concerns only a region that would cover it.
 */
const CAUSES: Readonly<Record<PeakCause, { readonly provenMs: number; readonly isOfAffinity?: boolean }>> = {
  load: { provenMs: 10 * MINUTE_MS },
  group: { provenMs: MINUTE_MS },
  lag: { provenMs: 0 },
  estimate: { provenMs: 10 * MINUTE_MS, isOfAffinity: true },
  saturation: { provenMs: 10 * MINUTE_MS, isOfAffinity: true },
  size: { provenMs: 10 * MINUTE_MS, isOfAffinity: true },
};

const isProven = ({ cause, sinceMs, atMs }: Peak): boolean => atMs - sinceMs >= CAUSES[cause].provenMs;

export class Peaks {
  /** The least recently seen one is first. */
  all: readonly Peak[] = [];
  #wallMs = 0;
  #historyMs = 0;

  /** Sets the present time, and forgets what is too old. */
  advance(wallMs: number, historyMs: number): void {
    [this.#wallMs, this.#historyMs] = [wallMs, historyMs];
    this.all = this.all.filter(({ atMs }) => Math.abs(wallMs - atMs) < historyMs);
  }

  /** A group that was dropped needs no partitions. */
  keepGroups(exists: (group: string) => boolean): void {
    this.all = this.all.filter(({ group }) => group === '' || exists(group));
  }

  /** Notes an overload that has lasted for `lastedMs` until now. */
  note(seen: Omit<Peak, 'sinceMs' | 'atMs'>, lastedMs = 0): void {
    const isSame = CAUSES[seen.cause].isOfAffinity === true ? rangesOverlap : rangesEqual;
    const before = this.all.find(
      ({ cause, group, range }) => cause === seen.cause && group === seen.group && isSame(range, seen.range),
    );
    const atMs = Math.floor(this.#wallMs);
    if (before === undefined || !isProven(before) || atMs - before.atMs >= Math.min(UPDATE_MS, this.#historyMs / 8)) {
      const others = this.all.filter((one) => one !== before);
      // Brief peaks must not displace proven ones.
      const dropped = Math.max(
        0,
        others.findIndex((one) => !isProven(one) && atMs - one.atMs > UPDATE_MS),
      );
      const peak = {
        ...seen,
        bytes: Math.round(seen.bytes),
        atMs,
        sinceMs: Math.max(0, Math.min(before?.sinceMs ?? atMs, atMs - lastedMs)),
      };
      this.all = [...others.toSpliced(dropped, Number(others.length >= PEAKS_MAX)), peak];
    }
  }

  /**
   * Returns why a range with so much live data should not become one region.
   * @param counts selects the peaks that concern this kind of merge
   */
  obstacle(range: KeyRange, bytes: number, counts: (peak: Peak) => boolean): Refusal | undefined {
    const [peak] = this.all
      .filter(
        (one) =>
          bytes >= DELETED_SHARE * one.bytes &&
          (CAUSES[one.cause].isOfAffinity === true ? rangesOverlap : rangeCovers)(range, one.range) &&
          this.#leftMs(one) > 0 &&
          counts(one),
      )
      .sort((a, b) => this.#leftMs(b) - this.#leftMs(a));
    if (peak === undefined) {
      return undefined;
    }
    const left = formatDurationMs(Math.ceil(this.#leftMs(peak) / MINUTE_MS) * MINUTE_MS);
    return refuse(
      'WouldSplitAgain',
      `at a peak at ${isoTime(peak.atMs).replace(/\.\d+Z$/, 'Z')}, ${peak.text}; that counts for another ${left}`,
      'leave the regions separate, or lower placement.peak-history if the peak will not return',
      { peak_ms: peak.atMs },
    );
  }

  /** Each region has its own brief peaks of load (`peak-load.ts`). */
  #leftMs(peak: Peak): number {
    const briefMs = peak.cause === 'load' ? 0 : BRIEF_FACTOR * (peak.atMs - peak.sinceMs);
    return peak.atMs + (isProven(peak) ? this.#historyMs : briefMs) - this.#wallMs;
  }
}
