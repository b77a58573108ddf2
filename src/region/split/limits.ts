/**
 * The sizes at which a store splits its regions. They are fixed, unless `region-initial-size` is set. Then they grow in
 * phases with the number of regions on the store, so that a little data shows splits and much data makes few regions.
 */
import { earlyPhaseOf } from '../../meta/split-phases.ts';
import type { StoreContext } from '../context.ts';
import type { Replica } from '../replica.ts';

/** An early split creates no part below this share of the initial size, because PD would merge it again. */
const PART_MIN_SHARE = 1 / 4;

export interface SplitLimits {
  /** A larger region is split. */
  readonly maxBytes: number;
  /** The size that its parts should have. */
  readonly partBytes: number;
  /** Undefined after the early phases. */
  readonly early: EarlyPhase | undefined;
}

export interface EarlyPhase {
  /** The number of parts that would end the phase. A split creates no more, however large the region is. */
  readonly partsMax: number;
  readonly partMinBytes: number;
}

/** Returns whether a region is above the limits. It stays there for as long as PD refuses to split it. */
export const isLarge = ({ size, ctx: { config } }: Replica): boolean =>
  size.bytes > config.regionMaxSizeBytes || size.keys > config.regionMaxKeys;

/** A scan reads the whole region, so the scans of a larger one are further apart, also below a raised maximum size. */
export const bytesBetweenFollowerScans = (replica: Replica): number =>
  Math.max(replica.ctx.config.regionSplitSizeBytes, Math.ceil(replica.size.storedBytes / (isLarge(replica) ? 1 : 2)));

/** A large region is not scanned only because its heavy keys are unknown, as they are after a move. */
export const isSuspect = (replica: Replica): boolean =>
  replica.size.isSuspect && (replica.size.hasHeavyKeys || !isLarge(replica));

export function splitLimits({ config, meta }: Pick<StoreContext, 'config' | 'meta'>): SplitLimits {
  const { regionInitialSizeBytes: initial, regionMaxSizeBytes, regionSplitSizeBytes } = config;
  const count = meta.regions.size;
  const phase = earlyPhaseOf(config, count);
  if (phase === undefined) {
    return { maxBytes: regionMaxSizeBytes, partBytes: regionSplitSizeBytes, early: undefined };
  }
  const { maxBytes } = phase;
  return {
    maxBytes,
    partBytes: maxBytes / 2,
    early: { partsMax: phase.regions - count + 1, partMinBytes: initial * PART_MIN_SHARE },
  };
}
