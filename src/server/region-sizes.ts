/** Derives the sizes at which a store splits from those that the administrator has set, and from its disk. */
import { regionMaxBytesFor, SPLIT_SIZE_SHARE } from '../meta/region-size.ts';
import type { LoadedConfig } from './config.ts';
import type { StoreProcessConfig } from './settings.ts';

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
  const maxBytes =
    given('region-max-size', raftstore.regionMaxSizeBytes) ??
    Math.max(byDisk, Math.min(regionMaxBytesFor(Infinity), Math.ceil((splitBytes ?? 0) / SPLIT_SIZE_SHARE)));
  return {
    ...config,
    raftstore: {
      ...raftstore,
      regionMaxSizeBytes: maxBytes,
      regionSplitSizeBytes: splitBytes ?? Math.round(SPLIT_SIZE_SHARE * maxBytes),
      regionSplitKeys:
        given('region-split-keys', raftstore.regionSplitKeys) ?? Math.round(SPLIT_SIZE_SHARE * raftstore.regionMaxKeys),
    },
  };
}
