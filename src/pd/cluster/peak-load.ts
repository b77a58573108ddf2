/** The highest load of a region during a recent period. A short dip must not make a busy region look idle. */
import { NO_ITEMS } from '../../base/short-list.ts';

/** Keys and bytes that are read and written per second. */
export interface Load {
  readonly keys: number;
  readonly bytes: number;
}

/** A load that counts until a monotonic time. */
export interface LoadPeak extends Load {
  readonly untilMs: number;
}

/** Expiry times are rounded up to this part of the period, which bounds the peaks that a region keeps. */
const SLOTS = 8;

export function peakAt(peaks: readonly LoadPeak[], nowMs: number): Load {
  let [keys, bytes] = [0, 0];
  for (const peak of peaks) {
    if (peak.untilMs >= nowMs) {
      keys = Math.max(keys, peak.keys);
      bytes = Math.max(bytes, peak.bytes);
    }
  }
  return { keys, bytes };
}

/** Adds a reported load, and drops the peaks that have expired or that it exceeds. A shortened period applies to earlier peaks too. */
export function addLoad(peaks: readonly LoadPeak[], load: Load, nowMs: number, periodMs: number): readonly LoadPeak[] {
  if (periodMs === 0 || (peaks.length === 0 && load.keys + load.bytes === 0)) {
    return NO_ITEMS;
  }
  const slotMs = Math.ceil(periodMs / SLOTS);
  const untilMs = Math.ceil((nowMs + periodMs) / slotMs) * slotMs;
  const sameSlot = peakAt(peaks, untilMs);
  const keys = Math.max(load.keys, sameSlot.keys);
  const bytes = Math.max(load.bytes, sameSlot.bytes);
  const higher = peaks.filter((peak) => peak.untilMs >= nowMs && (peak.keys > keys || peak.bytes > bytes));
  return keys + bytes === 0 ? higher : higher.concat({ keys, bytes, untilMs });
}

/** Returns the peaks of two regions that have merged. */
export function sumPeaks(a: readonly LoadPeak[], b: readonly LoadPeak[]): readonly LoadPeak[] {
  return [...new Set([...a, ...b].map(({ untilMs }) => untilMs))].map((untilMs) => {
    const [first, second] = [peakAt(a, untilMs), peakAt(b, untilMs)];
    return { keys: first.keys + second.keys, bytes: first.bytes + second.bytes, untilMs };
  });
}
