/**
 * How often a watch troubles regions in which nothing happens. Only an entry moves the position of a quiet region on, and a
 * position of many parts is as old as its oldest. So a watch that asks for entries less often has history kept for longer.
 */
const MINUTE_MS = 60_000;

export interface Pace {
  readonly renewMs: number;
  readonly retentionMs: number;
  /** Stores renew when a quarter of it is used up, which leaves ten minutes behind the last sign of life. */
  readonly forMs: number;
  readonly waitMsMax: number;
}

const inMinutes = (renew: number, retention: number, recording: number, wait: number): Pace => ({
  renewMs: renew * MINUTE_MS,
  retentionMs: retention * MINUTE_MS,
  forMs: recording * MINUTE_MS,
  waitMsMax: wait * MINUTE_MS,
});

const NARROW: Pace = inMinutes(2, 10, 16, 1);
const WIDE: Pace = inMinutes(15, 40, 36, 5);
export const WIDE_FROM_PARTS = 1_000;

const WAIT_MS_MIN = 5_000;
const WAIT_MS_PER_PART = 100;
/** A prime, as ids of regions come in even steps. */
const WAIT_LENGTHS = 101;

export const paceOf = (parts: number): Pace => (parts < WIDE_FROM_PARTS ? NARROW : WIDE);

/** How long a store holds an answer back: longer with many parts, and unequally, so that their regions do not wake at once. */
export function waitMsOf({ waitMsMax }: Pace, parts: number, regionId: number): number {
  const share = 1 - (regionId % WAIT_LENGTHS) / (2 * WAIT_LENGTHS);
  return Math.max(WAIT_MS_MIN, Math.round(share * Math.min(waitMsMax, parts * WAIT_MS_PER_PART)));
}

const WAIT_MS_PER_READ = 20;
const SHARED_WAIT_MS_MAX = 4 * MINUTE_MS;

/** Thousands of idle watches in one client would keep it busy with empty pages, so each waits longer when there are many. */
export const extendedWaitMs = (waitMs: number, waitingReads: number, random: number): number =>
  Math.max(waitMs, Math.round((1 - random / 2) * Math.min(SHARED_WAIT_MS_MAX, waitingReads * WAIT_MS_PER_READ)));
