/** Finds the run of regions that a group of keys needs, and judges whether it can be one region. It changes nothing. */
import { assert } from '../../base/assert.ts';
import { keyAfter } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange, rangeContains, rangesEqual } from '../../base/key-range.ts';
import { sumOf } from '../../base/sum.ts';
import { formatBytes } from '../../base/units.ts';
import { mayBeDefaultMax } from '../../meta/region-size.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { liveBytesOf, type RegionInfo } from '../cluster/region-info.ts';
import { DEFAULT_PLACEMENT_CONFIG } from '../defaults.ts';
import { boundaryObstacle, type MergeCheckContext } from '../schedule/checker/merge-checks.ts';
import { unsplitLimits } from '../schedule/checker/merge-usage.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { End, KeyGroup } from './key-groups.ts';
import { mergedPercent, mergedPercentMax } from './load.ts';
import type { Samples } from './samples.ts';

/** Transactions keep a run together only if they use this many keys per second, and this share of all its keys. */
const NOTABLE = { keysPerSecond: 40, share: 0.2 } as const;
/** A run need not cover this share of the used keys at each of its ends, so that a rare distant key does not stretch it. */
const RARE_SHARE = 0.025;
const RUN_REGIONS_MAX = 4_096;
const GROWTH_MS = 50_000;
const DISK_SHARE = 1 / 16;
/** A merge leaves this much room, so that the result is not split again soon. */
export const FILL_SHARE = 0.9;

export const PREFIX_HINT = 'begin the keys that change together with a common prefix, so that they are neighbors';
export const SIZE_HINT: string = `raise placement.affinity-size-max, which counts up to a sixteenth of the smallest disk, or ${PREFIX_HINT}`;

export interface Run {
  /** The part of the regions that the transactions use. */
  readonly range: KeyRange;
  readonly regions: readonly RegionInfo[];
}

export const bytesOf = (regions: readonly RegionInfo[]): number => sumOf(regions, liveBytesOf);

/** Returns the size up to which regions are kept together. It is 0 if none are. */
export function sizeLimitOf(cluster: Cluster): number {
  const { affinitySizeMaxBytes, regionMaxSizeBytes } = DEFAULT_PLACEMENT_CONFIG;
  const isGiven = cluster.isAffinitySizeGiven || cluster.config.affinitySizeMaxBytes !== affinitySizeMaxBytes;
  let limit = cluster.config.affinitySizeMaxBytes;
  for (const { record, stats } of cluster.stores()) {
    if (stats !== undefined && record.store.state !== 'tombstone') {
      const ofStore = stats.splitSettings?.regionMaxSizeBytes ?? regionMaxSizeBytes;
      const isDefault = mayBeDefaultMax(ofStore) && stats.splitSettings?.isMaxSizeGiven !== true;
      const explicit = isGiven || isDefault ? Infinity : ofStore;
      limit = Math.min(limit, explicit, Math.floor(DISK_SHARE * stats.capacityBytes) || Infinity);
    }
  }
  return limit;
}

/** Returns undefined unless the transactions of the group are a large part of the work of their regions. */
export function runOf({ tree }: Cluster, samples: Samples, group: KeyGroup): Run | undefined {
  if (group.keysPerSecond < NOTABLE.keysPerSecond) {
    return undefined;
  }
  const { ends } = group;
  const outermost = (inOrder: readonly End[]): Uint8Array => {
    let rest = 2 * RARE_SHARE * group.keysPerSecond;
    return (inOrder.find(({ span }) => (rest -= span.keysPerSecond) < 0) as End).key;
  };
  const regions = tree.scan({ start: outermost(ends), end: keyAfter(outermost(ends.toReversed())) }, RUN_REGIONS_MAX);
  if (regions.length === 0) {
    return undefined;
  }
  // A neighbor joins if its share of the transactions is not far below its share of the data.
  const isWorthIt = (info: RegionInfo): boolean =>
    sumOf(ends, ({ key, span }) => (rangeContains(info.region.range, key) ? span.keysPerSecond : 0)) >
    (2 * RARE_SHARE * group.keysPerSecond * liveBytesOf(info)) / bytesOf([info, ...regions]);
  for (const side of ['previous', 'next'] as const) {
    const outer = (): RegionInfo | undefined =>
      tree.neighbours(regions.at(side === 'next' ? -1 : 0) as RegionInfo)[side];
    for (let info = outer(); info !== undefined && isWorthIt(info); info = outer()) {
      regions[side === 'next' ? 'push' : 'unshift'](info);
    }
  }
  const range = intersectRanges(group.range, rangeOf(regions));
  const work = sumOf(regions, (info) => samples.usageOf(info).keysPerSecond);
  return range !== undefined && group.keysPerSecond >= NOTABLE.share * work ? { range, regions } : undefined;
}

/** Returns a short range across all boundaries of a run with several regions. No split at the edge of its group cuts that range. */
export function coreOf({ regions }: Run, { ends }: KeyGroup): KeyRange {
  assert(regions.length > 1, 'only a run with several regions has boundaries');
  const first = (regions[0] as RegionInfo).region.range;
  const start = ends.findLast(({ key }) => rangeContains(first, key))?.key ?? first.start;
  return { start, end: keyAfter((regions.at(-1) as RegionInfo).region.range.start) };
}

/** Returns the size of the region that holds a range, as a share of the size at which it splits. It is 0 if the range has several. */
export function fullness(cluster: Cluster, range: KeyRange): number {
  const [info, second] = cluster.tree.scan(range, 2);
  if (info === undefined || second !== undefined) {
    return 0;
  }
  const { bytes, keys } = unsplitLimits(
    cluster,
    info.region.peers.map(({ storeId }) => storeId),
    0,
  );
  return Math.max((liveBytesOf(info) || Infinity) / bytes, info.keys / keys);
}

export const rangeOf = (regions: readonly RegionInfo[]): KeyRange => ({
  start: (regions[0] as RegionInfo).region.range.start,
  end: (regions.at(-1) as RegionInfo).region.range.end,
});

/** The number of keys that some regions had at one time, and their growth in the minute before it. */
export interface Growth {
  readonly range: KeyRange;
  readonly atMs: number;
  readonly keys: number;
  readonly bytesPerHour: number;
}

/** It follows the keys, because older stores also count old values as bytes. */
export function growthOf(regions: readonly RegionInfo[], before: Growth | undefined, atMs: number): Growth {
  const now = { range: rangeOf(regions), atMs, keys: sumOf(regions, ({ keys }) => keys) };
  if (before === undefined || !rangesEqual(before.range, now.range)) {
    return { ...now, bytesPerHour: before?.bytesPerHour ?? 0 };
  }
  const share = Math.max(0, now.keys - before.keys) / Math.max(1, now.keys);
  const hours = (atMs - before.atMs) / 3_600_000;
  return atMs - before.atMs < GROWTH_MS
    ? before
    : { ...now, bytesPerHour: Math.round((share * bytesOf(regions)) / hours) };
}

/**
 * Returns the lasting reason for which the regions should not become one.
 * @param growthBytes by how much they grow in an hour
 */
export function mergeObstacle(
  context: MergeCheckContext,
  regions: readonly RegionInfo[],
  limitBytes: number,
  growthBytes: number,
): Refusal | undefined {
  const bytes = bytesOf(regions);
  const roomBytes = regions.length === 1 ? limitBytes : FILL_SHARE * limitBytes;
  if (bytes + (regions.length === 1 ? 0 : growthBytes) > roomBytes) {
    const growth = bytes > roomBytes ? '' : ` and grow by ${formatBytes(growthBytes)} an hour`;
    return refuse(
      'MergedTooLarge',
      `the regions hold ${formatBytes(bytes)}${growth}, which leaves no room below ${formatBytes(limitBytes)}`,
      SIZE_HINT,
      { limit: limitBytes },
    );
  }
  return regions
    .slice(1)
    .map((right, i) => boundaryObstacle(context, regions[i] as RegionInfo, right))
    .find((refusal) => refusal !== undefined);
}

/** Returns the percentage of a core that the present load would take in one region, if that is too much. */
export function overloadPercent(
  cluster: Cluster,
  samples: Samples,
  regions: readonly RegionInfo[],
): number | undefined {
  const percent = mergedPercent(cluster, samples, regions);
  return percent > mergedPercentMax(samples, regions) ? Math.round(percent) : undefined;
}
