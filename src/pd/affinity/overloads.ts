/** Remembers where a merge would have overloaded a store or a task, so that the dip of a wave does not start it. */
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import type { Refusal } from '../schedule/verdict.ts';
import { SAMPLE_AGE_MS_MAX } from './samples.ts';

/** An overload counts for this many times as long as it has lasted, so one noisy report delays little. */
const FACTOR = 3;
const REMEMBERED_MS_MAX = 1_800_000;

interface Overload {
  readonly range: KeyRange;
  readonly why: Refusal;
  readonly seenMs: number;
  readonly untilMs: number;
}

export class Overloads {
  #all: Overload[] = [];

  /** Notes the present obstacle of a range, and returns it or a recent one. */
  review(range: KeyRange, why: Refusal | undefined, nowMs: number): Refusal | undefined {
    this.#all = this.#all.filter(({ seenMs, untilMs }) => nowMs < untilMs || nowMs - seenMs <= SAMPLE_AGE_MS_MAX);
    const before = this.#all.find((one) => rangesOverlap(one.range, range));
    // A wait for a measurement is no overload.
    if (why?.code !== 'WouldSplitAgain') {
      return before && nowMs < before.untilMs
        ? { ...before.why, message: `at a recent peak, ${before.why.message}` }
        : why;
    }
    const { seenMs = nowMs, untilMs = nowMs } = before ?? {};
    // What is left also runs down while the overload lasts.
    const leftMs = Math.max(0, untilMs - nowMs) + (FACTOR + 1) * Math.min(nowMs - seenMs, SAMPLE_AGE_MS_MAX);
    this.#all = this.#all.filter((one) => one !== before);
    this.#all.push({ range, why, seenMs: nowMs, untilMs: nowMs + Math.min(leftMs, REMEMBERED_MS_MAX) });
    return why;
  }
}
