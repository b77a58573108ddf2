/** Derives the sizes at which a store splits from those that the administrator has set, and from its disk. */
import { REGION_MAX, regionMaxBytesFor, SMALL_REGION_MAX, SPLIT_SIZE_SHARE } from '../meta/region-size.ts';
import type { LoadedConfig } from './config.ts';
import type { StoreProcessConfig } from './settings.ts';

/** Returns the default maximum for a split size that is set. With a larger one, PD would merge the parts of each split again. */
const maxFor = (split: number | undefined, unit: keyof typeof REGION_MAX): number | undefined =>
  split && Math.min(REGION_MAX[unit], Math.max(SMALL_REGION_MAX[unit], Math.ceil(split / SPLIT_SIZE_SHARE)));

/** @param diskBytes the capacity of the file system, or Infinity while it is unknown */
export function withRegionSizes(
  { config, origins }: LoadedConfig<StoreProcessConfig>,
  diskBytes: number,
): StoreProcessConfig {
  const { raftstore, storage } = config;
  const given = (key: string, value: number): number | undefined =>
    origins.get(`raftstore.${key}`) === 'default' ? undefined : value;
  const splitBytes = given('region-split-size', raftstore.regionSplitSizeBytes);
  const byDisk = regionMaxBytesFor(Math.min(diskBytes, storage.capacityBytes || Infinity));
  const maxBytes = given('region-max-size', raftstore.regionMaxSizeBytes) ?? maxFor(splitBytes, 'bytes') ?? byDisk;
  const splitKeys = given('region-split-keys', raftstore.regionSplitKeys);
  const maxKeys = given('region-max-keys', raftstore.regionMaxKeys) ?? maxFor(splitKeys, 'keys') ?? REGION_MAX.keys;
  return {
    ...config,
    raftstore: {
      ...raftstore,
      regionMaxSizeBytes: maxBytes,
      regionSplitSizeBytes: splitBytes ?? Math.round(SPLIT_SIZE_SHARE * maxBytes),
      regionMaxKeys: maxKeys,
      regionSplitKeys: splitKeys ?? Math.round(SPLIT_SIZE_SHARE * maxKeys),
    },
  };
}
