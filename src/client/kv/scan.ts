/**
 * Reads a range in key order, page by page. Each page comes from one command to one region, so it is a snapshot of that region. The next
 * page continues after the last key returned. A store returns fewer entries than requested only if its region has no more. Only then does
 * the scan skip to the end of that region, whose boundaries the store has verified by its epoch. Therefore a key that exists throughout
 * the scan is returned exactly once and in order, regardless of concurrent splits and merges.
 */
import { compareBytes, copyBytes, keyAfter } from '../../base/bytes.ts';
import { type KeyRange, compareEnds, isEmptyRange, rangeCovers, rangesEqual } from '../../base/key-range.ts';
import type { CallLimits } from '../core/call.ts';
import { rethrowWithCaller } from '../core/caller-stack.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { DATA_SCAN } from './data-calls.ts';
import { SCAN } from './raw-calls.ts';
import type { StoredEntry } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { KEY_BYTES_MAX, SCAN_PAGE_BYTES_TARGET } from '../core/defaults.ts';
import { CodecError, EntryTooLargeError, InvalidArgumentError, MaintenanceError } from '../core/errors.ts';

/** An entry as received from a store. `stored` holds its revision and expiry if details were requested. */
export type ScannedEntry = readonly [key: Uint8Array, value: Uint8Array, stored?: StoredEntry];

export interface ScanPlan<T> {
  readonly core: ClientCore;
  /** The range in raw keys. For a resumed scan, it excludes the part that was already read. */
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  /** Whether entries include their revision and expiry. */
  readonly hasDetails: boolean;
  /** Whether every key and value is copied into its own buffer. */
  readonly copies: boolean;
  /** The maximum total number of entries, or undefined for no limit. */
  readonly limit: number | undefined;
  readonly pageSize: number;
  /** The maximum number of entries per request, which a long scan gradually reaches. It is at least `pageSize`. */
  readonly askMax: number;
  /** Returns the limits for one page. It is called when the page is requested. */
  readonly limits: () => CallLimits;
  readonly decode: (entry: ScannedEntry) => T;
  /** Receives the entries that `decode` cannot read. If it is undefined, the scan fails with the decoding error. */
  readonly onBadEntry: ((entry: ScannedEntry, error: CodecError) => void) | undefined;
}

export interface ScanPage<T, K> {
  readonly entries: readonly T[];
  /** Pass this key as the `resume` option of a later scan of the same range to continue after this page. It is undefined at the end. */
  readonly resume: K | undefined;
}

/** A key above every legal key. A descending scan without an upper bound starts here, because the protocol requires a bound. */
export const ABOVE_ALL_KEYS: Uint8Array = new Uint8Array(KEY_BYTES_MAX + 1).fill(0xff);

/** The factor by which the requested number of entries shrinks after a response was too large. */
const SMALLER_PAGE_FACTOR = 16;

/** The maximum number of regions that a scan requests before it has reached them. */
const REGIONS_AHEAD_MAX = 16;

/** A request for the first page of a range. */
interface PageRequest {
  readonly range: KeyRange;
  readonly page: Promise<RawPage>;
}

interface RawPage {
  readonly entries: readonly ScannedEntry[];
  /** The remaining range, or undefined at the end. */
  readonly rest: KeyRange | undefined;
  /** Undefined if the next page is the first of another region. */
  readonly cursor: Cursor | undefined;
}

/** The state of one iteration. */
interface Progress {
  /** The requests that were sent, in the order of their ranges. The iteration ends when there are none. */
  requests: PageRequest[];
  /** The number of entries that the limit still allows. */
  left: number;
  /** The number of entries to request next. */
  ask: number;
  /** The number of pages in a row that were empty. */
  emptyRegions: number;
}

/** The state of a scan within one region. A scan that has started may continue for a while after the region is paused. */
interface Cursor {
  /** The region's epoch version when it returned the first page. */
  readonly openedAt: number;
  readonly isPaused: boolean;
}

/** Iterates over entries in order, and reads ahead by the entries of one request. The iteration never ends early without throwing an error. */
export class Scan<T extends { readonly key: K }, K> implements AsyncIterable<T> {
  readonly #plan: ScanPlan<T>;

  constructor(plan: ScanPlan<T>) {
    this.#plan = plan;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, void, undefined> {
    for await (const page of this.pages()) {
      yield* page.entries;
    }
  }

  /** Yields pages of at most `pageSize` entries. A page is never empty and never crosses a region boundary. */
  async *pages(): AsyncGenerator<ScanPage<T, K>, void, undefined> {
    const { pageSize } = this.#plan;
    for (const progress = this.#begin(); progress.requests.length > 0;) {
      const page = await this.#next(progress).catch(rethrowWithCaller);
      for (let at = 0; at < page.entries.length; at += pageSize) {
        const entries = this.#decode(page.entries.slice(at, at + pageSize));
        const isLast = page.rest === undefined && at + pageSize >= page.entries.length;
        if (entries.length > 0) {
          yield { entries, resume: isLast ? undefined : (entries.at(-1) as T).key };
        }
      }
    }
  }

  #begin(): Progress {
    const { core, range, reverse, limit: left = Infinity, pageSize: ask } = this.#plan;
    const first: KeyRange = reverse && range.end.length === 0 ? { start: range.start, end: ABOVE_ALL_KEYS } : range;
    const progress: Progress = { requests: [], left, ask, emptyRegions: 0 };
    if (left > 0 && !isEmptyRange(first)) {
      core.requireOpen('scan', undefined);
      progress.requests = this.#request(first, Math.min(ask, left), undefined, [], 0);
    }
    return progress;
  }

  /** Waits for the first request, and sends those that follow it. */
  async #next(progress: Progress): Promise<RawPage> {
    const { core, reverse, askMax } = this.#plan;
    const request = progress.requests.shift() as PageRequest;
    const page = truncated(await request.page, request.range, progress.left, reverse);
    progress.left -= page.entries.length;
    const ahead = progress.requests;
    if (page.rest === undefined || progress.left <= 0) {
      progress.requests = [];
      return page;
    }
    progress.ask = adaptPage(progress.ask, page.entries, askMax);
    progress.emptyRegions = page.entries.length === 0 ? progress.emptyRegions + 1 : 0;
    const wanted = Math.min(progress.ask, progress.left);
    progress.requests = this.#request(page.rest, wanted, page.cursor, ahead, progress.emptyRegions - 1);
    if (progress.requests[0] !== ahead[0]) {
      // The next request is sent at the end of this turn. Waiting for that lets the store work while the caller reads this page.
      await new Promise<void>((resolve) => core.env.clock.defer(resolve, 'client-scan'));
    }
    return page;
  }

  /** Returns all entries as an array. Throws if there are more than `max`, because a truncated result would look complete. */
  toArray(options: { readonly max?: number | undefined } = {}): Promise<T[]> {
    return this.#plan.core.track(this.#collect(options.max ?? Infinity));
  }

  async #collect(max: number): Promise<T[]> {
    const all: T[] = [];
    for (const progress = this.#begin(); progress.requests.length > 0;) {
      const entries = this.#decode((await this.#next(progress)).entries);
      if (all.length + entries.length > max) {
        throw tooManyEntries(max);
      }
      all.push(...entries);
    }
    return all;
  }

  #decode(scanned: readonly ScannedEntry[]): T[] {
    const { decode, onBadEntry, copies } = this.#plan;
    const entries = copies ? scanned.map(copied) : scanned;
    if (onBadEntry === undefined) {
      return entries.map(decode);
    }
    return entries.flatMap((entry) => {
      try {
        return [decode(entry)];
      } catch (error) {
        if (!(error instanceof CodecError)) {
          throw error;
        }
        onBadEntry(entry, error);
        return [];
      }
    });
  }

  /**
   * Returns the requests for the next `wanted` entries, and sends those that are not among `sent`. The following region is requested too if an
   * earlier scan has found too few entries in those before it. A request is used only for exactly its range, so a wrong guess skips no key.
   * @param guesses the number of unknown regions to treat as empty, because a deleted range leaves many empty regions in a row
   */
  #request(
    first: KeyRange,
    wanted: number,
    cursor: Cursor | undefined,
    sent: readonly PageRequest[],
    guesses: number,
  ): PageRequest[] {
    const { core, reverse } = this.#plan;
    const { cache } = core.router;
    const requests: PageRequest[] = [];
    let range: KeyRange | undefined = first;
    for (let missing = wanted; range !== undefined && missing > 0 && requests.length <= REGIONS_AHEAD_MAX;) {
      const earlier = sent[requests.length];
      const isSent = earlier !== undefined && rangesEqual(earlier.range, range);
      requests.push(isSent ? earlier : this.#send(range, wanted, requests.length === 0 ? cursor : undefined));
      const entry: CachedRegion | undefined = reverse ? cache.locateBefore(range.end) : cache.locate(range.start);
      if (entry === undefined || (entry.scannedEntries === undefined && requests.length > guesses)) {
        break;
      }
      missing -= entry.scannedEntries ?? 0;
      range = restOf(range, entry.region.range, [], wanted, reverse);
    }
    return requests;
  }

  #send(range: KeyRange, limit: number, cursor: Cursor | undefined): PageRequest {
    const page = this.#plan.core.request('scan', () => this.#fetch(range, limit, cursor));
    // A prefetched page that is never consumed must not cause an unhandled rejection.
    page.catch(() => {});
    return { range, page };
  }

  async #fetch(range: KeyRange, limit: number, cursor?: Cursor): Promise<RawPage> {
    const { core, reverse, keysOnly, hasDetails, limits } = this.#plan;
    const args = { range, limit, keysOnly, reverse, openedAt: cursor?.openedAt };
    try {
      return await (hasDetails || cursor?.isPaused === true
        ? core.run(DATA_SCAN, args, limits(), ({ entries, isCut }, region) =>
            pageOf(args, cursor, entries.map(hasDetails ? detailed : plain), region, isCut ? entries.length : limit),
          )
        : core.run(SCAN, args, limits(), (entries, region) => pageOf(args, cursor, entries, region, limit)));
    } catch (error) {
      if (error instanceof MaintenanceError && cursor?.isPaused === false) {
        return this.#fetch(range, limit, { ...cursor, isPaused: true });
      }
      if (!(error instanceof EntryTooLargeError) || limit === 1) {
        throw error;
      }
      // This many values do not fit into one response. A single value always does.
      return this.#fetch(range, Math.ceil(limit / SMALLER_PAGE_FACTOR), cursor);
    }
  }
}

/** @param fullAt with fewer entries, the region has no more */
function pageOf(
  { range, reverse }: { readonly range: KeyRange; readonly reverse: boolean },
  cursor: Cursor | undefined,
  entries: readonly ScannedEntry[],
  cached: CachedRegion,
  fullAt: number,
): RawPage {
  const { region } = cached;
  const isFull = entries.length >= fullAt;
  if (isFull && entries.length > (cached.scannedEntries ?? 0)) {
    cached.scannedEntries = undefined;
  } else if (!isFull && rangeCovers(range, region.range)) {
    cached.scannedEntries = entries.length;
  }
  return {
    entries,
    cursor: isFull ? (cursor ?? { openedAt: region.epoch.version, isPaused: false }) : undefined,
    rest: restOf(range, region.range, entries, fullAt, reverse),
  };
}

export const tooManyEntries = (max: number): InvalidArgumentError =>
  new InvalidArgumentError(`the range holds more than ${max} entries`, {
    hint: 'raise max, or give the scan a limit to read only the first ones',
  });

const plain = ({ key, value }: StoredEntry): ScannedEntry => [key, value];
const detailed = (entry: StoredEntry): ScannedEntry => [entry.key, entry.value, entry];

/** Copies the bytes of an entry. Entries with details have already been copied. */
const copied = (entry: ScannedEntry): ScannedEntry =>
  entry[2] === undefined ? [copyBytes(entry[0]), copyBytes(entry[1])] : entry;

/** Cuts a page that was requested ahead down to the entries that the scan's limit still allows. */
function truncated(page: RawPage, range: KeyRange, limit: number, reverse: boolean): RawPage {
  if (page.entries.length < limit) {
    return page;
  }
  const entries = page.entries.slice(0, limit);
  return { entries, cursor: undefined, rest: restOf(range, range, entries, limit, reverse) };
}

/** Returns the part of `range` that remains after a page of `region`. */
function restOf(
  range: KeyRange,
  region: KeyRange,
  entries: readonly ScannedEntry[],
  limit: number,
  reverse: boolean,
): KeyRange | undefined {
  if (reverse) {
    const end = entries.length >= limit ? (entries.at(-1) as ScannedEntry)[0] : region.start;
    // An empty upper bound would mean "no bound", but here it means that no keys remain below.
    return end.length === 0 || compareBytes(end, range.start) <= 0 ? undefined : { start: range.start, end };
  }
  if (entries.length >= limit) {
    return nonEmpty({ start: keyAfter((entries.at(-1) as ScannedEntry)[0]), end: range.end });
  }
  // The region is exhausted.
  return compareEnds(region.end, range.end) >= 0 ? undefined : nonEmpty({ start: region.end, end: range.end });
}

const nonEmpty = (range: KeyRange): KeyRange | undefined => (isEmptyRange(range) ? undefined : range);

/** Returns the size of the next request: smaller after a large page, and doubled after a small one, but never above `askMax`. */
function adaptPage(ask: number, entries: readonly ScannedEntry[], askMax: number): number {
  let bytes = 0;
  for (const [key, value] of entries) {
    bytes += key.length + value.length;
  }
  if (bytes > SCAN_PAGE_BYTES_TARGET) {
    return Math.max(1, Math.floor((entries.length * SCAN_PAGE_BYTES_TARGET) / bytes));
  }
  return bytes * 2 <= SCAN_PAGE_BYTES_TARGET ? Math.min(askMax, ask * 2) : ask;
}

/** Returns the part of a range that remains after `resume`, the last key read. */
export function rangeAfter(range: KeyRange, resume: Uint8Array, reverse: boolean): KeyRange {
  if (!reverse) {
    return compareBytes(resume, range.start) < 0 ? range : { start: keyAfter(resume), end: range.end };
  }
  if (resume.length === 0) {
    // No key sorts below the empty key, so the result is an empty range, not an unbounded one.
    return { start: Uint8Array.of(0), end: Uint8Array.of(0) };
  }
  return compareEnds(resume, range.end) >= 0 ? range : { start: range.start, end: resume };
}
