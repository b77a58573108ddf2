/** Gives a cluster the region borders of a large backup before its entries come, so that they are spread from the start. */
import type { AdminClient } from '../../client/admin/admin.ts';
import type { CallOptions } from '../../client/core/options.ts';
import { regionLimitsOf, splitRegions } from '../split-ahead.ts';
import type { RangeFile } from './format/manifest.ts';
import type { KeyMapping } from './key-mapping.ts';

/** A border is worth it when a region would be at least this full. */
const FULL_ENOUGH = 1 / 3;

/** Where regions of the backup began, as far apart as is worth a border. */
export function bordersOf(files: readonly RangeFile[], keys: KeyMapping, regionBytesMax: number): Uint8Array[] {
  const borders: Uint8Array[] = [];
  let bytes = 0;
  let regionId: number | undefined;
  for (const file of files) {
    const range = keys.rangeOf(file.range);
    if (range === undefined) {
      continue;
    }
    // A region that is one here stays one: a Partition must not be split.
    if (regionId !== undefined && file.regionId !== regionId && bytes >= regionBytesMax * FULL_ENOUGH) {
      borders.push(range.start);
      bytes = 0;
    }
    regionId = file.regionId;
    bytes += file.bytes;
  }
  return borders;
}

/** Returns how many splits were made. */
export async function splitAhead(
  admin: AdminClient,
  files: readonly RangeFile[],
  keys: KeyMapping,
  limits: CallOptions,
): Promise<number> {
  const borders = bordersOf(files, keys, (await regionLimitsOf(admin, limits)).bytes);
  const [start] = borders;
  return start === undefined
    ? 0
    : splitRegions(admin, { start, bordersFor: () => borders, reason: 'restore of a backup' }, limits);
}
