/** The default size of a region, on which stores, PD and clients agree. */
import { MIB } from '../base/units.ts';

/** A store splits a region that is larger, or has more keys. */
export const REGION_MAX: { readonly bytes: number; readonly keys: number } = { bytes: 384 * MIB, keys: 3_840_000 };
/** A small disk lowers the default no further than this. It is also the default of the stores of 0.15.0. */
export const SMALL_REGION_MAX: typeof REGION_MAX = { bytes: 96 * MIB, keys: 960_000 };
/** The parts of a split hold this share of the maximum. */
export const SPLIT_SIZE_SHARE: number = 2 / 3;
/** A store needs space for several snapshots and their logs, and balancing needs many regions. */
const REGIONS_PER_DISK = 64;

/** Returns the default maximum size on a disk of this capacity, in whole multiples of 3 MiB. */
export function regionMaxBytesFor(capacityBytes: number): number {
  const share = 3 * MIB * Math.floor(capacityBytes / REGIONS_PER_DISK / (3 * MIB));
  return Math.min(REGION_MAX.bytes, Math.max(SMALL_REGION_MAX.bytes, share));
}

/** Whether a store could have this maximum size by default. */
export const mayBeDefaultMax = (bytes: number): boolean => bytes >= SMALL_REGION_MAX.bytes && bytes <= REGION_MAX.bytes;
