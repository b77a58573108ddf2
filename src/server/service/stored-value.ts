/** What is stored under a key, as far as a reader may be told about it. */
import { type DataValue, decodeDataValue, isExpired } from '../../codec/data-value.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import { CorruptionError } from '../../env/engine.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type { ClusterView } from '../../region/cluster-view.ts';

/** The time by which a reader's values have ended or not. */
export type ReadTime = Pick<ClusterView, 'passedMs' | 'awaitsTime'>;

export const TIME_UNKNOWN = 'this store does not know the cluster time yet';

/** A read that can be answered a little later, or elsewhere. */
export class NotNowError extends Error {
  readonly regionError: WireRegionError;

  constructor(regionError: WireRegionError, message: string) {
    super(message);
    this.name = 'NotNowError';
    this.regionError = regionError;
  }
}

/**
 * The value, or why it cannot be shown. One that may have ended while this store was down waits for the time of the
 * cluster: showing it could bring back what others were told is gone.
 */
export function readStored(stored: Uint8Array, time: ReadTime): DataValue | CorruptionError | NotNowError {
  const value = decodeDataValue(stored);
  if (value === undefined) {
    return new CorruptionError('a stored value has an unknown format', { bytes: stored.length });
  }
  return value.expireAtMs !== 0 && time.awaitsTime() && !isExpired(value.expireAtMs, time.passedMs())
    ? new NotNowError(toWireRegionError({ type: 'server-is-busy', reason: TIME_UNKNOWN, backoffMs: 0 }), TIME_UNKNOWN)
    : value;
}
