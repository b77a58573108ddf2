/** Counts one page of a range. It reads exactly what a scan would return, but sends only the sums. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { intersectRanges, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import type { DataValue } from '../../codec/data-value.ts';
import type { ScanAt } from '../../codec/txn-request.ts';
import type { CountedPage } from '../../gen/braid/data/v1/data.ts';
import type { Page } from '../../kv/region-access.ts';
import type { Handler } from './call.ts';
import { NO_CONTEXT } from './request-context.ts';
import type { ScanView } from './raw/scan-views.ts';
import { failWith } from './wire-access.ts';
import { runTxn } from './txn/user-txn.ts';

const PAGE_KEYS = 4096;
const PAGE_BYTES: number = 2 * MIB;

const emptyPage = (): CountedPage => ({
  keys: 0,
  bytes: 0,
  resumeKey: EMPTY_BYTES,
  firstExpiryMs: 0,
  checksCommitTime: false,
});

function add(page: CountedPage, key: Uint8Array, { value, expireAtMs }: Pick<DataValue, 'value' | 'expireAtMs'>): void {
  page.keys++;
  page.bytes += key.length + value.length;
  if (expireAtMs !== 0) {
    page.firstExpiryMs = Math.min(page.firstExpiryMs || Infinity, expireAtMs);
  }
}

export async function countNewest(view: ScanView, range: KeyRange | undefined): Promise<CountedPage> {
  const page = emptyPage();
  let rest = range;
  for (let readBytes = 0; rest !== undefined && page.keys < PAGE_KEYS && readBytes < PAGE_BYTES;) {
    // A long count would displace the pages of other scans from the cache.
    const isCacheable = rest === range;
    const read: Page<[Uint8Array, DataValue]> = await view.read(
      rest,
      false,
      PAGE_KEYS - page.keys,
      isCacheable,
      (...row) => row,
    );
    read.entries.forEach(([key, value]) => add(page, key, value));
    readBytes += read.bytes;
    view.keepOnly(0, 0);
    ({ rest } = read);
  }
  return { ...page, resumeKey: rest?.start ?? EMPTY_BYTES };
}

export const count: Handler<'BraidCount'> = (store, request, call, respond, fail) => {
  const { access, views } = store;
  const { context = NO_CONTEXT, ts } = request;
  const range = { start: request.startKey, end: request.endKey };
  const answer = (page: CountedPage | undefined): void => respond({ error: '', page });
  if (isEmptyRange(range)) {
    return answer(emptyPage());
  }
  if (ts === '0') {
    return access.read(context, call, { keys: [range.start], range }, fail, (region) =>
      views.use(context, call, region, fail, (view) => countNewest(view, intersectRanges(range, region.range)), answer),
    );
  }
  const scan: ScanAt = {
    type: 'scan',
    ts: BigInt(ts),
    range,
    reverse: false,
    limit: PAGE_KEYS,
    maxBytes: PAGE_BYTES,
    keysOnly: false,
    ...(request.isOptional === true && { isOptional: true }),
  };
  void runTxn(store, context, call, scan, { isStrict: true }).then((response) => {
    if (response.type !== 'entries') {
      return response.type === 'refused' ? failWith(response.error, fail) : answer(undefined);
    }
    const page = {
      ...emptyPage(),
      resumeKey: response.rest?.start ?? EMPTY_BYTES,
      checksCommitTime: response.checksCommitTime === true,
    };
    for (const { key, found } of response.entries) {
      if (found === undefined) {
        return answer(page.keys === 0 ? undefined : { ...page, resumeKey: key });
      }
      add(page, key, found);
    }
    return answer(page);
  });
};
