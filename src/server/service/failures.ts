/** The replies of calls that have failed, for the rows of `calls.ts`. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { LockReply } from '../../gen/braid/data/v1/data.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type { Context, KeyError, KvPair, RawChecksumRequest, RawChecksumResponse } from '../../gen/kvrpcpb.ts';
import { SCAN_REPLY_BYTES_MAX } from '../../kv/txn/reads.ts';
import { abortsOf } from './txn/key-errors.ts';
import { isDenial } from '../../rpc/roles.ts';

type RegionFailure = WireRegionError | undefined;
type Failed<Rest> = Rest & { regionError: RegionFailure };

export const NO_LOCK: Omit<LockReply, 'error'> = { ids: [], holds: false, revision: '0', isOtherData: false };

export const textOnly = (regionError: RegionFailure, error: string): Failed<{ error: string }> => ({
  regionError,
  error,
});

export const abortOnly = (regionError: RegionFailure, error: string): Failed<{ error: KeyError | undefined }> => ({
  regionError,
  error: abortsOf(error)[0],
});

/** For a reply whose error is a text. `rest` has its other fields. */
export const withText =
  <Rest>(rest: Rest) =>
  (regionError: RegionFailure, error: string): Failed<Rest & { error: string }> => ({ ...rest, regionError, error });

/** For a reply that has one key error. */
export const withKeyError =
  <Rest>(rest: Rest) =>
  (regionError: RegionFailure, [error]: KeyError[]): Failed<Rest & { error: KeyError | undefined }> => ({
    ...rest,
    regionError,
    error,
  });

/**
 * For a raw reply that has only pairs, under either name. TiKV puts the text into a pair, which clients take for a region without
 * entries. So the reply also has the one region error that makes all clients give up and show the text.
 */
export function withErrorPair(
  regionError: RegionFailure,
  error: string,
  { context }: { readonly context?: Context | undefined },
): Failed<{ pairs: KvPair[]; kvs: KvPair[] }> {
  const pairs = abortsOf(error).map((abort) => ({ error: abort, key: EMPTY_BYTES, value: EMPTY_BYTES }));
  const raftEntryTooLarge = { regionId: context?.regionId ?? 0, entrySize: SCAN_REPLY_BYTES_MAX };
  return { regionError: regionError ?? { message: error, raftEntryTooLarge }, pairs, kvs: pairs };
}

/** client-go ignores the text of this reply, and would take a denial for an empty range. */
export const failedChecksum = (
  regionError: RegionFailure,
  error: string,
  request: RawChecksumRequest,
): RawChecksumResponse => ({
  regionError: isDenial(error) ? withErrorPair(regionError, error, request).regionError : regionError,
  error,
  checksum: '0',
  totalKvs: 0,
  totalBytes: 0,
});
