/** Gives a cluster the region borders of a large backup before its entries come, so that they are spread from the start. */
import { compareBytes } from '../../base/bytes.ts';
import { isBeforeEnd } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import { OperatorFailedError, PermissionDeniedError, RefusedError } from '../../client/core/errors.ts';
import type { CallOptions } from '../../client/core/options.ts';
import type { RangeFile } from './format/manifest.ts';
import type { KeyMapping } from './key-mapping.ts';

/** Size up to which the regions of a cluster grow, where it does not say. */
const REGION_BYTES_DEFAULT: number = 96 * MIB;
/** A border is worth it when a region would be at least this full. */
const FULL_ENOUGH = 1 / 3;
/** Borders made by one operator. */
const KEYS_MAX = 64;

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

/** Returns how many regions were split. One that cannot be split now is split later, by its size. */
export async function splitAhead(
  admin: AdminClient,
  files: readonly RangeFile[],
  keys: KeyMapping,
  limits: CallOptions,
): Promise<number> {
  const borders = bordersOf(files, keys, await regionBytesOf(admin, limits));
  const [first, last] = [borders[0], borders.at(-1)];
  if (first === undefined || last === undefined) {
    return 0;
  }
  let splits = 0;
  const { regions } = await admin.regions({ ...limits, start: first });
  for (const { id, range } of regions) {
    const inside = borders.filter((key) => compareBytes(range.start, key) < 0 && isBeforeEnd(key, range.end));
    for (let end = inside.length; end > 0; end -= KEYS_MAX) {
      // From the end: what is left of the region keeps its id.
      if (await split(admin, id, inside.slice(Math.max(0, end - KEYS_MAX), end), limits)) {
        splits++;
      }
    }
  }
  return splits;
}

/** As one of the stores says; they agree unless "braid ctl check config" complains. */
async function regionBytesOf(admin: AdminClient, limits: CallOptions): Promise<number> {
  const store = (await admin.stores(limits)).find(({ state }) => state === 'up');
  // A store of another kind, or one that just went away: only the borders are a little worse.
  const known = store === undefined ? undefined : await admin.settings(store.address, limits).catch(() => undefined);
  const size = known?.settings.get('raftstore.region-max-size')?.value;
  return typeof size === 'number' && size > 0 ? size : REGION_BYTES_DEFAULT;
}

async function split(
  admin: AdminClient,
  regionId: number,
  borders: readonly Uint8Array[],
  limits: CallOptions,
): Promise<boolean> {
  try {
    const submission = await admin.splitRegion(regionId, borders, { ...limits, reason: 'restore of a backup' });
    if (submission.type === 'started') {
      await admin.waitOperator(submission.operator.id, limits.signal === undefined ? {} : { signal: limits.signal });
    }
    return submission.type === 'started';
  } catch (error) {
    if (
      error instanceof RefusedError ||
      error instanceof PermissionDeniedError ||
      error instanceof OperatorFailedError
    ) {
      return false;
    }
    throw error;
  }
}
