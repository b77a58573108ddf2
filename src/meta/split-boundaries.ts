/**
 * Chooses where a large range is split. Keys that change together begin alike, so the shortest boundary wins, even if the parts
 * are clearly uneven. Every boundary among the keys of one prefix is longer than the two around them. A prefix is therefore never
 * cut if it is smaller than the window in which a boundary is sought, which is more than half of the default maximum size.
 */
import { compareBytes } from '../base/bytes.ts';

export interface Amount {
  readonly sizeBytes: number;
  readonly keys: number;
}

/** A possible boundary, with the amount of the range that is before it. */
export interface Boundary extends Amount {
  readonly key: Uint8Array;
}

export interface PartLimits {
  /** A larger part would be split again. */
  readonly max: Amount;
  /** What a part should hold. */
  readonly wanted: Amount;
}

/** A part holds between these shares of the wanted amount. PD would soon merge a smaller one again. */
const PART_SHARE = { min: 1 / 3, max: 7 / 6 } as const;
/** A rest of up to this many times the wanted amount stays whole, if it is within the maximum. */
const REST_SHARE_MAX = 1.5;

/** Returns the shortest of the boundaries. Among equally short ones, it is the one with the least distance. */
export function shortestOf(
  boundaries: readonly Boundary[],
  distanceOf: (one: Boundary) => number,
): Boundary | undefined {
  return boundaries.reduce<Boundary | undefined>(
    (best, one) =>
      best === undefined || (one.key.length - best.key.length || distanceOf(one) - distanceOf(best)) < 0 ? one : best,
    undefined,
  );
}

/**
 * Returns the boundaries that divide a range into parts within the limits.
 * @param candidates in key order, each the shortest key that separates two neighboring keys
 */
export function chooseBoundaries(candidates: readonly Boundary[], whole: Amount, limits: PartLimits): Boundary[] {
  const chosen: Boundary[] = [];
  let last: Boundary = { key: new Uint8Array(), sizeBytes: 0, keys: 0 };
  const share = (to: Amount, from: Amount = last, unit: Amount = limits.wanted): number =>
    Math.max((to.sizeBytes - from.sizeBytes) / unit.sizeBytes, (to.keys - from.keys) / unit.keys);
  const fits = (end: Amount): boolean => share(end, last, limits.max) <= 1;
  for (let first = 0; !fits(whole) || share(whole) >= REST_SHARE_MAX;) {
    const reachable: Boundary[] = [];
    for (let i = first; i < candidates.length; i++) {
      const one = candidates[i] as Boundary;
      if (reachable.length > 0 && (share(one) > PART_SHARE.max || !fits(one))) {
        break;
      }
      if (one.sizeBytes > last.sizeBytes && compareBytes(one.key, last.key) > 0) {
        reachable.push(one);
      }
    }
    const window = reachable.filter((one) => Math.min(share(one), share(whole, one)) >= PART_SHARE.min);
    // A large record can fill the whole window.
    const next = shortestOf(window, (one) => Math.abs(share(one) - 1)) ?? reachable.at(-1);
    if (next === undefined) {
      break;
    }
    chosen.push(next);
    [last, first] = [next, candidates.indexOf(next, first) + 1];
  }
  return chosen;
}
