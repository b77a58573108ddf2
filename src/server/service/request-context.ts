/**
 * Reads the routing part of a request and refuses what is not for this store. The checks come in TiKV's order, because
 * clients act on the first error: cluster, store, API version, column family; then the region looks at the rest.
 */
import { peerId, regionId, storeId } from '../../base/ids.ts';
import { otherClusterError, type RegionError } from '../../codec/region-error.ts';
import type { Context } from '../../gen/kvrpcpb.ts';
import { ANY_AGE } from '../../meta/staleness.ts';
import type { RequestHeader } from '../../region/messages.ts';

/** Requests without a limit of their own must start within this time. */
export const REQUEST_START_MS_MAX = 60_000;

export interface StoreIdentity {
  /** Decimal text, as it is on the wire. */
  readonly clusterId: string;
  readonly storeId: number;
}

/** Of a request that came without one. */
export const NO_CONTEXT: Context = Object.freeze({
  regionId: 0,
  term: 0,
  priority: 0,
  replicaRead: false,
  maxExecutionDurationMs: 0,
  staleRead: false,
  isRetryRequest: false,
  apiVersion: 0,
  requestSource: '',
  busyThresholdMs: 0,
  keyspaceId: 0,
  clusterId: '0',
});

const NO_EPOCH = Object.freeze({ confVer: 0, version: 0 });

/** Undefined if the request is for this store. Region, peer, leadership, term and epoch are checked by the region itself. */
export function refuseContext(context: Context | undefined, self: StoreIdentity): RegionError | undefined {
  const clusterId = context?.clusterId ?? '0';
  if (clusterId !== '0' && clusterId !== self.clusterId) {
    return otherClusterError(clusterId, self.clusterId);
  }
  const requested = context?.peer?.storeId ?? 0;
  return requested === self.storeId
    ? undefined
    : { type: 'store-not-match', requestStoreId: storeId(requested), actualStoreId: storeId(self.storeId) };
}

/**
 * @param nowMs monotonic time of the request's arrival
 * @param callTimeoutMs time left until the caller's own deadline, if it has one
 */
export function headerOf(context: Context, nowMs: number, callTimeoutMs: number | undefined): RequestHeader {
  const own = context.maxExecutionDurationMs;
  const limitMs = own > 0 && own < REQUEST_START_MS_MAX ? own : REQUEST_START_MS_MAX;
  return {
    regionId: regionId(context.regionId),
    epoch: context.regionEpoch ?? NO_EPOCH,
    peerId: peerId(context.peer?.id ?? 0),
    term: context.term,
    deadlineMonoMs: nowMs + (callTimeoutMs !== undefined && callTimeoutMs < limitMs ? callTimeoutMs : limitMs),
    writeId: context.writeId,
    writeToken: context.writeToken,
  };
}

/** Returns the bound of a read at the nearest replica, and undefined for any other read. */
export const maxStaleMsOf = ({ maxStaleMs }: Context = NO_CONTEXT): number | undefined =>
  maxStaleMs === ANY_AGE ? Infinity : maxStaleMs;

/** TiKV's numbers of modes; clients of mode V1TTL announce themselves as V1. */
const API_VERSION_V1TTL = 1;

/** What is wrong with the mode or column family of a request. */
export function refuseMode(context: Context | undefined, cf: string): string | undefined {
  if (context !== undefined && context.apiVersion > API_VERSION_V1TTL) {
    return 'Api version in request does not match with TiKV storage: this store serves API V1 only';
  }
  // TiKV's other two families hold its own records of transactions, which braid stores differently.
  return cf === '' || cf === 'default' ? undefined : `invalid cf name: ${cf}`;
}
