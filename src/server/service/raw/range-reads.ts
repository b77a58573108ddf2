/** Raw reads of ranges: scans and checksums. Each is a view of its region as of one moment. */
import { EMPTY_BYTES, compareBytes } from '../../../base/bytes.ts';
import { compareEnds, isBeforeEnd, isEmptyRange, type KeyRange } from '../../../base/key-range.ts';
import { SCAN_REPLY_BYTES_MAX, SCAN_TOO_LARGE } from '../../../kv/txn/reads.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import { ChecksumAlgorithm, type KvPair, RawScanResponse } from '../../../gen/kvrpcpb.ts';
import type { Region } from '../../../meta/region.ts';
import type { CallInfo, Fail } from '../wire-access.ts';
import { ReadRefusedError } from '../../../env/engine.ts';
import { SPLIT_READ_BYTES } from '../../callers/client.ts';
import { generatedCodec } from '../../../rpc/method.ts';
import { ReplyPrefix, UNENCODED_ROWS_MAX } from '../large-reply.ts';
import { Crc64 } from './crc64.ts';
import type { Handler } from '../call.ts';
import { endedRanges } from '../routes.ts';
import { RequestRefused, type ScanView } from './scan-views.ts';

/** The checksum of a byte takes about this many times as long as reading it. */
const CRC_COST_FACTOR = 5;

/** The reply of a batch scan has the same fields. */
const PAIRS_CODEC = generatedCodec(RawScanResponse);

interface ScanWork {
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly limit: number;
  readonly keyOnly: boolean;
}

const bytesOf = (pairs: readonly { key: Uint8Array; value: Uint8Array }[]): number =>
  pairs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);

export const scan: Handler<'RawScan'> = ({ access, backend, views }, request, call, respond, fail) => {
  const { context, startKey, endKey, limit, reverse, keyOnly } = request;
  // The upper bound of a reverse scan may be the region's end, which no key check lets pass.
  const keys = reverse ? [] : [startKey];
  access.read(context, call, { keys }, fail, (region) => {
    const range = partOf(region, startKey, endKey, reverse, fail);
    if (range === undefined) {
      return;
    }
    views.use(
      context,
      call,
      region,
      fail,
      (view) => pairsOf([{ range, reverse, limit, keyOnly }], view, call, call.client.splitsReads),
      (kvs) => {
        backend.noteScanned?.(region.id, kvs, bytesOf(kvs));
        respond({ kvs });
      },
    );
  });
};

export const scanRanges: Handler<'RawBatchScan'> = ({ access, backend, views }, request, call, respond, fail) => {
  const { context, ranges, eachLimit, keyOnly, reverse } = request;
  const keys = reverse ? [] : ranges.map((range) => range.startKey);
  access.read(context, call, { keys }, fail, (region) => {
    const works: ScanWork[] = [];
    for (const [i, { startKey, endKey }] of endedRanges(ranges).entries()) {
      // In any order and overlapping, as they are given; only an end that was left out has to follow from the next one.
      if (ranges[i]?.endKey.length === 0 && endKey.length > 0 && isBehind(startKey, endKey, reverse)) {
        fail(undefined, `Invalid KeyRanges: range ${i + 1} has no end, and the next one does not start after it`);
        return;
      }
      const range = partOf(region, startKey, endKey, reverse, fail);
      if (range === undefined) {
        return;
      }
      works.push({ range, reverse, limit: eachLimit, keyOnly });
    }
    views.use(
      context,
      call,
      region,
      fail,
      (view) => pairsOf(works, view, call, false),
      (kvs) => {
        backend.noteScanned?.(region.id, kvs, bytesOf(kvs));
        respond({ kvs });
      },
    );
  });
};

export const checksum: Handler<'RawChecksum'> = ({ access, views }, request, call, respond, fail) => {
  const { context, ranges, algorithm } = request;
  if (algorithm !== ChecksumAlgorithm.Crc64_Xor) {
    fail(undefined, `unknown checksum algorithm ${String(algorithm)}, only Crc64_Xor is supported`);
    return;
  }
  const keys = ranges.map((range) => range.startKey);
  access.read(context, call, { keys }, fail, (region) => {
    // As with scans: clients send the whole range and continue at the region's end, whatever the reply says.
    const parts = ranges.map(({ startKey, endKey }) => ({ start: startKey, end: clampEnd(endKey, region) }));
    views.use(
      context,
      call,
      region,
      fail,
      (view) => checksumOf(parts, view, call),
      (sum) => respond({ error: '', ...sum }),
    );
  });
};

/** The pairs of all ranges one after the other, each up to its limit or its end and never fewer. */
async function pairsOf(
  works: readonly ScanWork[],
  view: ScanView,
  call: CallInfo,
  isDivisible: boolean,
): Promise<KvPair[]> {
  const pairs: KvPair[] = [];
  const prefix = new ReplyPrefix(PAIRS_CODEC, call);
  let bytes = 0;
  let encodedBytes = 0;
  for (const { range, reverse, limit, keyOnly } of works) {
    let until = pairs.length + limit;
    let rest: KeyRange | undefined = isEmptyRange(range) ? undefined : range;
    while (rest !== undefined && pairs.length < until) {
      const page = await view.page(rest, reverse, until - pairs.length);
      for (const pair of page.entries) {
        pairs.push(keyOnly ? { key: pair.key, value: EMPTY_BYTES } : pair);
        bytes += pair.key.length + (keyOnly ? 0 : pair.value.length);
      }
      view.keepOnly(pairs.length, bytes);
      // The first pages predict the size, so that little is read in vain.
      const expectedBytes =
        page.rest === undefined || pairs.length >= until ? 0 : Math.ceil((bytes / pairs.length) * limit);
      if (isDivisible && bytes > SPLIT_READ_BYTES / 8 && expectedBytes > SPLIT_READ_BYTES) {
        throw new ReadRefusedError(expectedBytes);
      }
      if (encodedBytes + bytes > SCAN_REPLY_BYTES_MAX) {
        throw new RequestRefused(SCAN_TOO_LARGE);
      }
      if (pairs.length > UNENCODED_ROWS_MAX) {
        [until, encodedBytes, bytes] = [until - pairs.length, encodedBytes + bytes, 0];
        await prefix.add({ kvs: pairs });
      }
      ({ rest } = page);
    }
  }
  prefix.attach();
  return pairs;
}

const crcOf = (pairs: readonly KvPair[]): bigint =>
  pairs.reduce((sum, { key, value }) => sum ^ new Crc64().update(key).update(value).digest(), 0n);

async function checksumOf(
  ranges: readonly KeyRange[],
  view: ScanView,
  call: CallInfo,
): Promise<{ checksum: string; totalKvs: number; totalBytes: number }> {
  let sum = 0n;
  let totalKvs = 0;
  let totalBytes = 0;
  for (const range of ranges) {
    let rest: KeyRange | undefined = isEmptyRange(range) ? undefined : range;
    while (rest !== undefined) {
      const page = await view.page(rest, false, Number.POSITIVE_INFINITY);
      const size = { records: page.entries.length, bytes: CRC_COST_FACTOR * page.bytes };
      sum ^= await call.step(
        () => Promise.resolve(crcOf(page.entries)),
        () => size,
      );
      totalKvs += page.entries.length;
      totalBytes += bytesOf(page.entries);
      view.keepOnly(0, 0);
      ({ rest } = page);
    }
  }
  return { checksum: String(sum), totalKvs, totalBytes };
}

const isBehind = (start: Uint8Array, end: Uint8Array, reverse: boolean): boolean =>
  reverse ? compareBytes(start, end) <= 0 : compareBytes(start, end) >= 0;

const later = (a: Uint8Array, b: Uint8Array): Uint8Array => (compareBytes(a, b) >= 0 ? a : b);

/** Exclusive end of what a scan may return; a range end beyond the region is cut. */
const clampEnd = (end: Uint8Array, { range }: Region): Uint8Array =>
  end.length === 0 || !isBeforeEnd(end, range.end) ? range.end : end;

/**
 * What a scan reads of its region. The upper bound of a reverse scan comes first; it is exclusive and may be the region's
 * end, and an empty one is the end of the key space. Fails if the scan starts outside the region.
 */
function partOf(
  region: Region,
  startKey: Uint8Array,
  endKey: Uint8Array,
  reverse: boolean,
  fail: Fail,
): KeyRange | undefined {
  const { start, end } = region.range;
  if (!reverse) {
    return { start: startKey, end: clampEnd(endKey, region) };
  }
  if (compareEnds(startKey, end) <= 0 && (startKey.length === 0 || compareBytes(start, startKey) <= 0)) {
    return { start: later(endKey, start), end: startKey };
  }
  fail(toWireRegionError({ type: 'key-not-in-region', key: startKey, regionId: region.id, range: region.range }), '');
  return undefined;
}
