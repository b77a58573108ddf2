/** Chooses the keys at which a region is split without cutting the groups of keys that transactions use together. */
import { compareBytes, equalBytes, shortestSeparator } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import { type Boundary, shortestOf } from '../../meta/split-boundaries.ts';
import type { End, KeyGroup } from './key-groups.ts';

/** A split avoids a group that has this share of the region's work, if there is another boundary. */
const AVOIDED_SHARE = 0.05;

export const cuts = (key: Uint8Array, range: KeyRange): boolean =>
  rangeContains(range, key) && !equalBytes(key, range.start);

/** Returns the ends of a group's range that separate it from another group in this region. */
export function sharedEdges(groups: readonly KeyGroup[], group: KeyGroup, region: KeyRange): Uint8Array[] {
  const at = groups.indexOf(group);
  const isInside = (end: End | undefined): boolean => end !== undefined && rangeContains(region, end.key);
  return [
    ...(isInside(groups[at - 1]?.ends.at(-1)) ? [group.range.start] : []),
    ...(isInside(groups[at + 1]?.ends[0]) ? [group.range.end] : []),
  ].filter((key) => cuts(key, region));
}

/**
 * Returns the keys to use instead of the wanted ones, which may be none.
 * @param whole these ranges are not cut at all
 * @param work the keys per second of the region
 */
export function quietKeys(
  wanted: readonly Uint8Array[],
  region: KeyRange,
  { groups, whole, work }: { groups: readonly KeyGroup[]; whole: readonly KeyRange[]; work: number },
): Uint8Array[] {
  const isAllowed = (key: Uint8Array): boolean => !whole.some((range) => cuts(key, range));
  return wanted.flatMap((key) => {
    const group = groups.find(({ range, keysPerSecond }) => cuts(key, range) && keysPerSecond >= AVOIDED_SHARE * work);
    const edges = group === undefined ? [] : sharedEdges(groups, group, region);
    const middle = group?.ends[group.ends.length / 2]?.key ?? key;
    const nearestFirst = compareBytes(key, middle) < 0 ? edges : edges.toReversed();
    return [...nearestFirst, key].filter(isAllowed).slice(0, 1);
  });
}

/** Returns the boundaries that divide a sample of keys into about so many equal parts. Among nearby ones, the shortest wins. */
export function evenKeys(sample: readonly Uint8Array[], region: KeyRange, parts: number): Uint8Array[] {
  const keys = sample.filter((key) => rangeContains(region, key)).sort(compareBytes);
  const gaps = keys.flatMap((key, i): Boundary[] => {
    const previous = keys[i - 1] ?? key;
    return equalBytes(previous, key) ? [] : [{ key: shortestSeparator(previous, key), keys: i, sizeBytes: 0 }];
  });
  const chosen = Array.from({ length: parts - 1 }).flatMap((_, i) => {
    const distanceOf = (gap: Boundary): number => Math.abs((gap.keys * parts) / keys.length - i - 1);
    const within = (distance: number): Boundary | undefined =>
      shortestOf(
        gaps.filter((gap) => distanceOf(gap) <= distance),
        distanceOf,
      );
    return (within(1 / 4) ?? within(1))?.key ?? [];
  });
  return [...new Set(chosen)].sort(compareBytes);
}
