/**
 * Ordered reading of a range, page by page. A page comes from one command to one region and is therefore one moment of that
 * region; the next page goes on behind the last key returned. Only when a store returned fewer entries than asked for,
 * which it does only when its region has no more, does the scan step over to the end of exactly that region, as the
 * store checked it by epoch. So whatever splits or merges meanwhile, a key that was there all the time is returned
 * once, in order.
 */
import { compareBytes, copyBytes, keyAfter } from '../../base/bytes.ts';
import { type KeyRange, compareEnds, isEmptyRange } from '../../base/key-range.ts';
import type { CallLimits } from '../core/call.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { DATA_SCAN } from './data-calls.ts';
import { SCAN } from './raw-calls.ts';
import type { StoredEntry } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { KEY_BYTES_MAX, SCAN_PAGE_BYTES_TARGET } from '../core/defaults.ts';
import { CodecError, EntryTooLargeError, InvalidArgumentError, MaintenanceError } from '../core/errors.ts';

/** An entry as it comes from a store, with what else is known of it if that was asked for. */
export type ScannedEntry = readonly [key: Uint8Array, value: Uint8Array, stored?: StoredEntry];

export interface ScanPlan<T> {
  readonly core: ClientCore;
  /** Raw keys; what was already read before a resume is cut off. */
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  /** Entries come with revision and expiry. */
  readonly hasDetails: boolean;
  /** Every key and value gets memory of its own. */
  readonly copies: boolean;
  /** Entries in all; undefined = all there are. */
  readonly limit: number | undefined;
  readonly pageSize: number;
  /** Entries that a long scan comes to ask a store for at a time; not below `pageSize`. */
  readonly askMax: number;
  /** Bounds of each page, made when the page is asked for. */
  readonly limits: () => CallLimits;
  readonly decode: (entry: ScannedEntry) => T;
  /** Takes entries that `decode` cannot read; undefined ends the scan with its error. */
  readonly onBadEntry: ((entry: ScannedEntry, error: CodecError) => void) | undefined;
}

export interface ScanPage<T, K> {
  readonly entries: readonly T[];
  /** Give it to the option `resume` of a later scan of the same range to go on behind this page; undefined at the end. */
  readonly resume: K | undefined;
}

/** Above every legal key: what a descending scan without an upper bound starts from, since the protocol needs a bound. */
const ABOVE_ALL_KEYS: Uint8Array = new Uint8Array(KEY_BYTES_MAX + 1).fill(0xff);

/** How much less a page asks for after one that was too large. */
const SMALLER_PAGE_FACTOR = 16;

interface RawPage {
  readonly entries: readonly ScannedEntry[];
  /** What is left; undefined at the end. */
  readonly rest: KeyRange | undefined;
  /** Undefined if the next page is the first of another region. */
  readonly cursor: Cursor | undefined;
}

/** A scan inside one region, which may go on for a while when that is paused. */
interface Cursor {
  /** Version of the epoch in which the region gave the first page. */
  readonly openedAt: number;
  readonly isPaused: boolean;
}

/** Entries one at a time, in order. Reading ahead by one request; ends only at the end of the range, else it throws. */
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

  /** Pages of at most `pageSize` entries, never over a region's border; none is empty. */
  async *pages(): AsyncGenerator<ScanPage<T, K>, void, undefined> {
    const { core, reverse, limit, copies, pageSize } = this.#plan;
    let left = limit ?? Infinity;
    let ask = pageSize;
    const range = this.#plan.range;
    const first: KeyRange = reverse && range.end.length === 0 ? { start: range.start, end: ABOVE_ALL_KEYS } : range;
    if (left <= 0 || isEmptyRange(first)) {
      return;
    }
    let next: Promise<RawPage> | undefined = this.#page(first, Math.min(ask, left));
    while (next !== undefined) {
      const page: RawPage = await next;
      left -= page.entries.length;
      ask = adaptPage(ask, page.entries, this.#plan.askMax);
      next = page.rest === undefined || left <= 0 ? undefined : this.#page(page.rest, Math.min(ask, left), page.cursor);
      // A page that is read ahead and then not wanted must not become an unhandled rejection.
      next?.catch(() => {});
      if (next !== undefined) {
        // Its request leaves at the end of this turn; then the store works while this page is read.
        await new Promise<void>((resolve) => core.env.clock.defer(resolve, 'client-scan'));
      }
      for (let at = 0; at < page.entries.length; at += pageSize) {
        const part = page.entries.slice(at, at + pageSize);
        const entries = this.#decode(copies ? part.map(copied) : part);
        const isLast = page.rest === undefined && at + pageSize >= page.entries.length;
        if (entries.length > 0) {
          yield { entries, resume: isLast ? undefined : (entries.at(-1) as T).key };
        }
      }
    }
  }

  /** All entries, at most `max`; more than that is an error, because a cut-off result would look complete. */
  async toArray(options: { readonly max?: number } = {}): Promise<T[]> {
    const max = options.max ?? Infinity;
    const all: T[] = [];
    for await (const page of this.pages()) {
      if (all.length + page.entries.length > max) {
        throw new InvalidArgumentError(`the range holds more than ${max} entries`, {
          hint: 'raise max, or give the scan a limit to read only the first ones',
        });
      }
      all.push(...page.entries);
    }
    return all;
  }

  #decode(entries: readonly ScannedEntry[]): T[] {
    const { decode, onBadEntry } = this.#plan;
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

  #page(range: KeyRange, limit: number, cursor?: Cursor): Promise<RawPage> {
    return this.#plan.core.request('scan', () => this.#fetch(range, limit, cursor));
  }

  async #fetch(range: KeyRange, limit: number, cursor?: Cursor): Promise<RawPage> {
    const { core, reverse, keysOnly, hasDetails, limits } = this.#plan;
    const args = { range, limit, keysOnly, reverse, openedAt: cursor?.openedAt };
    const pageOf = (entries: readonly ScannedEntry[], { region }: CachedRegion): RawPage => ({
      entries,
      cursor: entries.length < limit ? undefined : (cursor ?? { openedAt: region.epoch.version, isPaused: false }),
      rest: reverse ? restBelow(range, region.range, entries, limit) : restAbove(range, region.range, entries, limit),
    });
    const scanned = (entry: StoredEntry): ScannedEntry =>
      hasDetails ? [entry.key, entry.value, entry] : [entry.key, entry.value];
    try {
      return await (hasDetails || cursor?.isPaused === true
        ? core.run(DATA_SCAN, args, limits(), ({ entries }, region) => pageOf(entries.map(scanned), region))
        : core.run(SCAN, args, limits(), pageOf));
    } catch (error) {
      if (error instanceof MaintenanceError && cursor?.isPaused === false) {
        return this.#fetch(range, limit, { ...cursor, isPaused: true });
      }
      if (!(error instanceof EntryTooLargeError) || limit === 1) {
        throw error;
      }
      // So many values do not fit into one answer; a single one always does.
      return this.#fetch(range, Math.ceil(limit / SMALLER_PAGE_FACTOR), cursor);
    }
  }
}

/** Entries with details have been copied on their way. */
const copied = (entry: ScannedEntry): ScannedEntry =>
  entry[2] === undefined ? [copyBytes(entry[0]), copyBytes(entry[1])] : entry;

function restAbove(
  range: KeyRange,
  region: KeyRange,
  entries: readonly ScannedEntry[],
  limit: number,
): KeyRange | undefined {
  if (entries.length >= limit) {
    return nonEmpty({ start: keyAfter((entries.at(-1) as ScannedEntry)[0]), end: range.end });
  }
  // The region is exhausted.
  return compareEnds(region.end, range.end) >= 0 ? undefined : nonEmpty({ start: region.end, end: range.end });
}

function restBelow(
  range: KeyRange,
  region: KeyRange,
  entries: readonly ScannedEntry[],
  limit: number,
): KeyRange | undefined {
  const end = entries.length >= limit ? (entries.at(-1) as ScannedEntry)[0] : region.start;
  // An empty upper bound would mean "no bound"; here it means that nothing lies below.
  return end.length === 0 || compareBytes(end, range.start) <= 0 ? undefined : { start: range.start, end };
}

const nonEmpty = (range: KeyRange): KeyRange | undefined => (isEmptyRange(range) ? undefined : range);

/** Fewer entries after a heavy page, slowly more after a light one, never above `askMax`. */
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

/** What is left of a range behind `resume`, the last key read. */
export function rangeAfter(range: KeyRange, resume: Uint8Array, reverse: boolean): KeyRange {
  if (!reverse) {
    return compareBytes(resume, range.start) < 0 ? range : { start: keyAfter(resume), end: range.end };
  }
  if (resume.length === 0) {
    // Nothing lies below the empty key: an empty range, not an unbounded one.
    return { start: Uint8Array.of(0), end: Uint8Array.of(0) };
  }
  return compareEnds(resume, range.end) >= 0 ? range : { start: range.start, end: resume };
}
