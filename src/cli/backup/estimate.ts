/** How much a range of keys will be, from what the stores report about their regions. */
import { type KeyRange, rangeCovers, rangesOverlap } from '../../base/key-range.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { CallOptions } from '../../client/core/options.ts';

/** Bytes of the regions in these ranges; 0 when it cannot be told, because a region has other keys as well. */
export async function estimateBytes(
  admin: AdminClient,
  ranges: readonly KeyRange[],
  limits: CallOptions,
): Promise<number> {
  let bytes = 0;
  for (const range of ranges) {
    // Only for the display: whoever cannot tell has none.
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
