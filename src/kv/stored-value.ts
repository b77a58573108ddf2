/** Decides what a reader may be told about a stored value. Every point read and every scan decodes its values here. */
import { type DataValue, decodeDataValue, isExpired } from '../codec/data-value.ts';
import { formatRegionError, type RegionError } from '../codec/region-error.ts';
import { CorruptionError } from '../env/engine.ts';
import { type ClusterView, TIME_UNKNOWN } from '../region/cluster-view.ts';

/** The time that decides whether a value has expired. */
export type ExpiryClock = Pick<ClusterView, 'passedMs' | 'awaitsTime'>;

/** The read can be answered a little later, or by another store. */
export class NotNowError extends Error {
  readonly regionError: RegionError;

  constructor(regionError: RegionError) {
    super();
    this.name = 'NotNowError';
    this.regionError = regionError;
  }

  /** Nearly all of these errors become a reply, and are never printed. */
  override get message(): string {
    return formatRegionError(this.regionError);
  }
}

export interface ExpiredValue {
  readonly key: Uint8Array;
  readonly expireAtMs: number;
}

/**
 * Decodes a value. For an expired one it returns undefined and adds the key to `expired`, which the caller must remove (`read-time.ts`).
 * @throws NotNowError if the value may have expired while this store was down, and the cluster time is not known yet
 */
export function liveValue(
  key: Uint8Array,
  stored: Uint8Array,
  time: ExpiryClock,
  expired: ExpiredValue[],
): DataValue | undefined {
  const value = decodeDataValue(stored);
  if (value === undefined) {
    throw new CorruptionError('a stored value has an unknown format', { bytes: stored.length });
  }
  const { expireAtMs } = value;
  if (expireAtMs === 0) {
    return value;
  }
  if (isExpired(expireAtMs, time.passedMs())) {
    expired.push({ key, expireAtMs });
    return undefined;
  }
  if (time.awaitsTime()) {
    // Showing the value could bring back what other readers were told is gone.
    throw new NotNowError({ type: 'server-is-busy', reason: TIME_UNKNOWN, backoffMs: 0 });
  }
  return value;
}
