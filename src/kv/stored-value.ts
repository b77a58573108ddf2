/** Decides what a reader may be told about a stored value. Every point read and every scan decodes its values here. */
import { type DataValue, decodeDataValue, isExpired } from '../codec/data-value.ts';
import { formatRegionError, type RegionError } from '../codec/region-error.ts';
import { CorruptionError } from '../env/engine.ts';
import type { ClusterView } from '../region/cluster-view.ts';

/** The time that decides whether a value has expired. */
export interface ReadTime extends Pick<ClusterView, 'passedMs' | 'awaitsTime'> {
  /** The data may be this old, so a value that has expired within this time may have been renewed. */
  readonly ageMs?: number;
}

/** The clocks of stores differ by less than this, and a renewal that is accepted at the last moment is acknowledged within it. */
const RENEWAL_MARGIN_MS = 250;

/** Returns the present for a read that takes a while. Its values may be renewed meanwhile, so a later time must not judge them. */
export function fixedTime(time: ReadTime): ReadTime {
  const [nowMs, isAwaited] = [time.passedMs(), time.awaitsTime()];
  return { passedMs: () => nowMs, awaitsTime: () => isAwaited };
}

/**
 * Returns the time of a read at the nearest replica. A read with the bound Infinity must not depend on the leader or on PD
 * (`meta/staleness.ts`). It therefore takes old values as they are, and also accepts one that expired while the store was down.
 */
export const timeWithin = (time: ReadTime, maxStaleMs: number, ageMs: number): ReadTime =>
  maxStaleMs === Infinity ? { ...fixedTime(time), awaitsTime: () => false } : { ...fixedTime(time), ageMs };

export const TIME_UNKNOWN = 'this store does not know the cluster time yet';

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
 * Decodes a value. For an expired one it returns undefined and adds the key to `expired`. The caller must commit the removal
 * of those values before it reports them as absent, unless the read accepts stale data.
 * @throws NotNowError if the value may have expired while this store was down and the cluster time is not known yet, or if the data
 * is too old to show whether it was renewed
 */
export function liveValue(
  key: Uint8Array,
  stored: Uint8Array,
  time: ReadTime,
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
    if (time.ageMs !== undefined && !isExpired(expireAtMs + time.ageMs + RENEWAL_MARGIN_MS, time.passedMs())) {
      throw new NotNowError({ type: 'stale-command' });
    }
    expired.push({ key, expireAtMs });
    return undefined;
  }
  if (time.awaitsTime()) {
    // Showing the value could bring back what other readers were told is gone.
    throw new NotNowError({ type: 'server-is-busy', reason: TIME_UNKNOWN, backoffMs: 0 });
  }
  return value;
}
