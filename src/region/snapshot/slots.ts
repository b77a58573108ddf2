/** The transfer of a large region can take an hour, so such transfers leave some of a store's slots to the others. */
import type { RaftstoreConfig } from '../config.ts';

export const isLongTransfer = (config: Pick<RaftstoreConfig, 'regionMaxSizeBytes'>, sizeBytes: number): boolean =>
  sizeBytes > 2 * config.regionMaxSizeBytes;

/** Returns how many slots long transfers may take: three quarters, but at least one. */
export const longSlotsOf = (slots: number): number => Math.max(1, Math.floor((3 * slots) / 4));
