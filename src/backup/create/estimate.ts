/** Estimates the size of a backup for its progress, from the region sizes that the stores report. */
import { type KeyRange, rangeCovers, rangesOverlap } from '../../base/key-range.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { CallOptions } from '../../client/core/options.ts';

/** Returns the total size of the regions in the ranges, or 0 if one of them also has keys outside. */
export async function estimateBytes(
  admin: AdminClient,
  ranges: readonly KeyRange[],
  limits: CallOptions,
): Promise<number> {
  let bytes = 0;
  for (const range of ranges) {
    // The backup does not depend on the estimate, and a user may not list the regions.
    const { regions } = await admin.regions({ ...limits, ...range }).catch(() => ({ regions: [] }));
    for (const region of regions.filter((one) => rangesOverlap(one.range, range))) {
      if (!rangeCovers(range, region.range)) {
        return 0;
      }
      bytes += region.sizeBytes;
    }
  }
  return bytes;
}
