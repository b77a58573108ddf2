/** Counts a range page by page. Each page begins where the last one ended, so splits and merges neither repeat nor skip a key. */
import { copyBytes, keyAfter } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { CountedPage } from '../../rpc/services/data.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { SCAN_PAGE_DEFAULT } from '../core/defaults.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { partInRegion } from '../core/wire.ts';
import { partAfter } from '../txn/calls.ts';
import { COUNT } from './data-calls.ts';
import type { CountResult } from './kv-types.ts';
import { SCAN } from './raw-calls.ts';
import type { StoredEntry } from './records.ts';

/** So many regions are counted simultaneously, because they usually have different leaders. */
const CONCURRENT_REGIONS = 4;
/** One count takes at most this share of the client's `queueMax`, or one call. */
const QUEUE_SHARE_MAX = 1 / 256;

export interface Tally extends CountResult {
  /** When the first of the counted values expires, or Infinity. */
  readonly firstExpiryMs: number;
}

export interface CountStep extends Tally {
  readonly rest: KeyRange | undefined;
}

export const tallyOf = (entries: readonly (Pick<StoredEntry, 'key' | 'value'> & Partial<StoredEntry>)[]): Tally => ({
  keys: entries.length,
  bytes: entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0),
  firstExpiryMs: entries.reduce((first, { expireAtMs = Infinity }) => Math.min(first, expireAtMs), Infinity),
});

export async function countRanges(
  ranges: readonly KeyRange[],
  step: (rest: KeyRange) => Promise<CountStep>,
): Promise<Tally> {
  const sum = { ...tallyOf([]) };
  for (const range of ranges) {
    for (let rest: KeyRange | undefined = range; rest !== undefined && !isEmptyRange(rest);) {
      const page: CountStep = await step(rest);
      sum.keys += page.keys;
      sum.bytes += page.bytes;
      sum.firstExpiryMs = Math.min(sum.firstExpiryMs, page.firstExpiryMs);
      ({ rest } = page);
    }
  }
  return sum;
}

export const countStepOf = (page: CountedPage, range: KeyRange, { region }: CachedRegion): CountStep => ({
  keys: page.keys,
  bytes: page.bytes,
  firstExpiryMs: page.firstExpiryMs || Infinity,
  rest:
    page.resumeKey.length === 0 ? partAfter(range, region.range) : { start: copyBytes(page.resumeKey), end: range.end },
});

/** Returns undefined if the page must be scanned instead, because the store has met an obstacle. A `ts` of 0 means now. */
export const countAtStore = (
  core: ClientCore,
  range: KeyRange,
  ts: bigint,
  limits: CallLimits,
  isOptional?: true,
): Promise<CountStep | undefined> =>
  core.run(COUNT, { range, ts, isOptional }, limits, (page, region) => page && countStepOf(page, range, region));

const countByScan = (core: ClientCore, range: KeyRange, limits: CallLimits): Promise<CountStep> =>
  core.run(
    SCAN,
    { range, limit: SCAN_PAGE_DEFAULT, keysOnly: false, reverse: false },
    limits,
    (entries, { region }) => {
      const last = entries[SCAN_PAGE_DEFAULT - 1];
      const rest = last === undefined ? partAfter(range, region.range) : { start: keyAfter(last[0]), end: range.end };
      return { ...tallyOf(entries.map(([key, value]) => ({ key, value }))), rest };
    },
  );

/** Yields the parts of a range in its regions. The parts cover the range even if the regions change meanwhile. */
async function* regionParts(core: ClientCore, range: KeyRange, limits: () => CallLimits): AsyncGenerator<KeyRange> {
  for (let rest: KeyRange | undefined = range; rest !== undefined && !isEmptyRange(rest);) {
    const { region }: CachedRegion = core.router.cache.locate(rest.start) ?? (await core.locate(rest.start, limits()));
    yield partInRegion(rest, region.range);
    rest = partAfter(rest, region.range);
  }
}

/** @param limits returns the limits of one page */
export async function count(core: ClientCore, range: KeyRange, limits: () => CallLimits): Promise<CountResult> {
  const parts = regionParts(core, range, limits);
  const sum = { keys: 0, bytes: 0 };
  let hasEnded = false;
  const step = async (rest: KeyRange): Promise<CountStep> => {
    const page = (await countAtStore(core, rest, 0n, limits())) ?? (await countByScan(core, rest, limits()));
    // After another part has failed, nothing waits for this one.
    return hasEnded ? { ...page, rest: undefined } : page;
  };
  const countParts = async (): Promise<void> => {
    for await (const part of parts) {
      const { keys, bytes } = await countRanges([part], step);
      sum.keys += keys;
      sum.bytes += bytes;
    }
  };
  const length = Math.min(CONCURRENT_REGIONS, Math.ceil(QUEUE_SHARE_MAX * core.options.queueMax));
  await Promise.all(Array.from({ length }, countParts)).finally(() => (hasEnded = true));
  return sum;
}
