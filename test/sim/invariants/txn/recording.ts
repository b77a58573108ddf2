/** Who reads the changes of a region, written a second time without the product's functions. */
import type { CaptureWish } from '../../../../src/meta/capture.ts';

/** Both are cluster times, and may be Infinity. */
export interface ModelRecording {
  readonly untilMs: number;
  /** Until then a watch may read the changes, and needs commit timestamps. It is 0 if only archives read them. */
  readonly watchedUntilMs: number;
}

export function recordingOf({ untilMs, watchedUntilMs }: CaptureWish): ModelRecording {
  return { untilMs: untilMs || Infinity, watchedUntilMs: watchedUntilMs ?? (untilMs || Infinity) };
}

export function combined(a: ModelRecording | undefined, b: ModelRecording | undefined): ModelRecording | undefined {
  return a === undefined || b === undefined
    ? (a ?? b)
    : { untilMs: Math.max(a.untilMs, b.untilMs), watchedUntilMs: Math.max(a.watchedUntilMs, b.watchedUntilMs) };
}
