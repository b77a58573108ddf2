/** Recreates the region boundaries of a large backup before its entries are written, so that the load is spread from the start. */
import type { AdminClient } from '../../client/admin/admin.ts';
import type { BoundaryLease } from '../../client/admin/boundary-lease.ts';
import type { CallOptions } from '../../client/core/options.ts';
import { regionLimitsOf, splitRegions } from '../../client/admin/split-ahead.ts';
import type { RangeFile } from '../format/manifest.ts';
import type { KeyMapping } from './key-mapping.ts';

/** A boundary is recreated only if the region before it gets at least this share of the maximum size. */
const FILL_SHARE_MIN = 1 / 3;

/** Returns keys at which regions of the backup began, omitting those that would leave a region nearly empty. */
export function boundariesOf(files: readonly RangeFile[], keys: KeyMapping, regionBytesMax: number): Uint8Array[] {
  const boundaries: Uint8Array[] = [];
  let bytes = 0;
  let regionId: number | undefined;
  for (const file of files) {
    const range = keys.rangeOf(file.range);
    if (range === undefined) {
      continue;
    }
    // The files of one region stay together, because that region may be a Partition.
    if (regionId !== undefined && file.regionId !== regionId && bytes >= regionBytesMax * FILL_SHARE_MIN) {
      boundaries.push(range.start);
      bytes = 0;
    }
    regionId = file.regionId;
    bytes += file.bytes;
  }
  return boundaries;
}

/** Returns how many splits were made. */
export async function splitAhead(
  admin: AdminClient,
  files: readonly RangeFile[],
  keys: KeyMapping,
  lease: BoundaryLease,
  limits: CallOptions,
): Promise<number> {
  const boundaries = boundariesOf(files, keys, (await regionLimitsOf(admin, limits)).bytes);
  const [start] = boundaries;
  return start === undefined
    ? 0
    : splitRegions(admin, { start, bordersFor: () => boundaries, reason: 'restore of a backup', lease }, limits);
}
