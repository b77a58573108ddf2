/**
 * Every call of the raw API, once: its label in the figures, the keys it means, its reply when it fails, and who carries
 * it out. The unary calls, the batch stream and the redirects go through this table; a call of the protocol without a row
 * does not compile.
 */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { Error as WireRegionError } from '../../../gen/errorpb.ts';
import type { Context, KvPair } from '../../../gen/kvrpcpb.ts';
import { destroyRange } from './destroy-range.ts';
import { tellHealth } from './health-feedback.ts';
import { getTimeToLive, getValue, getValues } from './point-reads.ts';
import { checksum, SCAN_REPLY_BYTES_MAX, scan, scanRanges } from './range-reads.ts';
import type { RawCallName, RawCallTable } from './raw-call.ts';
import { readsKeys, scansRange, scansRanges, sumsRanges, writesKeys, writesRange } from './raw-route.ts';
import { splitRegion } from './split-region.ts';
import { compareAndSwap, deleteKey, deleteKeys, deleteRange, put, putPairs } from './writes.ts';

/** The reply to a write says nothing else. */
const written = (regionError: WireRegionError | undefined, error: string) => ({ regionError, error });

export const RAW_CALLS: RawCallTable = {
  RawGet: {
    metric: 'raw_get',
    route: readsKeys(({ key }) => [key]),
    failed: (regionError, error) => ({ regionError, error, value: EMPTY_BYTES, notFound: false }),
    run: getValue,
  },
  RawGetKeyTTL: {
    metric: 'raw_get_key_ttl',
    route: readsKeys(({ key }) => [key]),
    failed: (regionError, error) => ({ regionError, error, ttl: 0, notFound: false }),
    run: getTimeToLive,
  },
  RawBatchGet: {
    metric: 'raw_batch_get',
    route: readsKeys(({ keys }) => keys),
    failed: (regionError, error, context) => ({
      regionError: regionError ?? giveUp(error, context),
      pairs: errorPairs(error),
    }),
    run: getValues,
  },
  RawScan: {
    metric: 'raw_scan',
    route: scansRange(),
    failed: (regionError, error, context) => ({
      regionError: regionError ?? giveUp(error, context),
      kvs: errorPairs(error),
    }),
    run: scan,
  },
  RawBatchScan: {
    metric: 'raw_batch_scan',
    route: scansRanges,
    failed: (regionError, error, context) => ({
      regionError: regionError ?? giveUp(error, context),
      kvs: errorPairs(error),
    }),
    run: scanRanges,
  },
  RawChecksum: {
    metric: 'raw_checksum',
    route: sumsRanges,
    failed: (regionError, error) => ({ regionError, error, checksum: '0', totalKvs: 0, totalBytes: 0 }),
    run: checksum,
  },
  RawPut: { metric: 'raw_put', route: writesKeys(({ key }) => [key]), failed: written, run: put },
  RawBatchPut: {
    metric: 'raw_batch_put',
    route: writesKeys(({ pairs }) => pairs.map(({ key }) => key)),
    failed: written,
    run: putPairs,
  },
  RawDelete: { metric: 'raw_delete', route: writesKeys(({ key }) => [key]), failed: written, run: deleteKey },
  RawBatchDelete: {
    metric: 'raw_batch_delete',
    route: writesKeys(({ keys }) => keys),
    failed: written,
    run: deleteKeys,
  },
  RawDeleteRange: { metric: 'raw_delete_range', route: writesRange(), failed: written, run: deleteRange },
  RawCompareAndSwap: {
    metric: 'raw_compare_and_swap',
    route: writesKeys(({ key }) => [key]),
    failed: (regionError, error) => ({
      regionError,
      error,
      succeed: false,
      previousNotExist: false,
      previousValue: EMPTY_BYTES,
    }),
    run: compareAndSwap,
  },
  SplitRegion: {
    metric: 'split_region',
    failed: (regionError, error) => ({
      regionError,
      regions: [],
      errors: error === '' ? [] : [{ retryable: '', abort: error }],
    }),
    run: splitRegion,
  },
  GetHealthFeedback: { metric: 'other', failed: (regionError) => ({ regionError }), run: tellHealth },
  RawCoprocessor: {
    metric: 'other',
    failed: (regionError, error) => ({ regionError, error, data: EMPTY_BYTES }),
    run: (_store, _request, _call, _respond, fail) => fail(undefined, 'Coprocessor plugin is disabled!'),
  },
  UnsafeDestroyRange: { metric: 'other', failed: written, run: destroyRange },
};

export const RAW_CALL_NAMES: readonly RawCallName[] = Object.keys(RAW_CALLS) as RawCallName[];

/**
 * The text of a reply without an error field, where clients look for it. This is the one region error that makes all of
 * them give up and show the text; pairs with an error are taken for a region without entries.
 */
const giveUp = (error: string, context: Context | undefined): WireRegionError | undefined =>
  error === ''
    ? undefined
    : { message: error, raftEntryTooLarge: { regionId: context?.regionId ?? 0, entrySize: SCAN_REPLY_BYTES_MAX } };

/** Replies without an error field carry the text in a pair, too, as TiKV's do. */
const errorPairs = (error: string): KvPair[] =>
  error === '' ? [] : [{ error: { retryable: '', abort: error }, key: EMPTY_BYTES, value: EMPTY_BYTES }];
