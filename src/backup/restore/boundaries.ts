/** Recreates the region boundaries of a large backup before its entries are written, so that the load is spread from the start. */
import { copyBytes, shortestSeparator } from '../../base/bytes.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { BoundaryLease } from '../../client/admin/boundary-lease.ts';
import type { CallOptions } from '../../client/core/options.ts';
import {
  PLANNED_FILL,
  type RegionLimits,
  regionLimitsOf,
  type SplitPlan,
  splitRegions,
} from '../../client/admin/split-ahead.ts';
import type { RestoreJob, RestoreSource } from './job.ts';

/** A boundary is recreated only if the region before it gets at least this share of the maximum size. */
const FILL_SHARE_MIN = 1 / 3;

type Content = Pick<RestoreJob, 'files' | 'keys'> & { readonly backup: Pick<RestoreSource, 'blocks'> };

/**
 * Returns keys at which regions of the backup began, omitting those that would leave a region nearly empty. A saved region that is too
 * large for this cluster also gets boundaries inside. Its files are read for that, unless they are so small that their own boundaries suffice.
 */
export async function boundariesOf(
  { backup, files, keys }: Content,
  limits: RegionLimits,
  signal?: AbortSignal,
): Promise<Uint8Array[]> {
  const shareOf = (bytes: number, entries: number): number => Math.max(bytes / limits.bytes, entries / limits.keys);
  const savedShares = new Map<number, number>();
  for (const { regionId, bytes, entries } of files) {
    savedShares.set(regionId, (savedShares.get(regionId) ?? 0) + shareOf(bytes, entries));
  }
  const boundaries: Uint8Array[] = [];
  let fill = 0;
  let regionId: number | undefined;
  for (const file of files) {
    const range = keys.rangeOf(file.range);
    if (range === undefined) {
      continue;
    }
    const isTooLarge = (savedShares.get(file.regionId) ?? 0) > 1;
    if (file.regionId === regionId ? isTooLarge && fill >= PLANNED_FILL : fill >= FILL_SHARE_MIN) {
      boundaries.push(range.start);
      fill = 0;
    }
    regionId = file.regionId;
    if (!isTooLarge || fill + shareOf(file.bytes, file.entries) <= 1) {
      fill += shareOf(file.bytes, file.entries);
      continue;
    }
    let previous = range.start;
    for await (const block of backup.blocks(file)) {
      signal?.throwIfAborted();
      for (const entry of block) {
        const key = keys.keyOf(entry.key);
        if (key !== undefined) {
          if (fill >= PLANNED_FILL) {
            boundaries.push(copyBytes(shortestSeparator(previous, key)));
            fill = 0;
          }
          fill += shareOf(key.length + entry.value.length, 1);
          previous = key;
        }
      }
    }
  }
  return boundaries;
}

/** Returns how many splits were made. */
export async function splitAhead(
  admin: AdminClient,
  content: Content,
  lease: BoundaryLease,
  limits: CallOptions,
  onNotSpread?: SplitPlan['onNotSpread'],
): Promise<number> {
  const boundaries = await boundariesOf(content, await regionLimitsOf(admin, limits), limits.signal);
  const [start] = boundaries;
  return start === undefined
    ? 0
    : splitRegions(
        admin,
        { start, bordersFor: () => boundaries, reason: 'restore of a backup', lease, onNotSpread },
        limits,
      );
}
