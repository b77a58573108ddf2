/** The reads that transactions and snapshots have in common. They apply a view's prefix and codecs to a {@link Source}. */
import { brandClasses } from '../../base/brand.ts';
import { copyBytes, keyAfter } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { Optional } from '../../base/optional.ts';
import { forCaller, rethrowWithCaller } from '../core/caller-stack.ts';
import { SCAN_ASK_MAX, SCAN_PAGE_DEFAULT } from '../core/defaults.ts';
import { CodecError } from '../core/errors.ts';
import { requireCount, requireKnownOptions } from '../core/options.ts';
import { requireFlag } from '../core/stray-fields.ts';
import { refuseStrayFunctions } from '../core/stray-functions.ts';
import {
  badEntryHandler,
  decodeEntry,
  decodeKey,
  decodePresent,
  decodeValue,
  detailed,
  type EntryCodecs,
} from '../kv/entry-codec.ts';
import type { BadEntry, CountResult, DetailedEntry, Input, KeyValue, WithDetails } from '../kv/kv-types.ts';
import { type Page, type PageOptions, readPage } from '../kv/page.ts';
import { refusePromise, unconvertible } from '../kv/promises.ts';
import type { StoredEntry } from '../kv/records.ts';
import { type ScannedEntry, tooManyEntries } from '../kv/scan.ts';
import { entryKey, rawRange } from '../kv/view.ts';
import type { OnSchemaRead } from '../kv/write-back.ts';
import type { Page as RawPage, PageRequest } from './reads.ts';

export interface ScanAtOptions {
  /** Returns the entries in descending key order. */
  readonly reverse?: boolean | undefined;
  /** Values are not read; `value` is undefined in every entry. */
  readonly keysOnly?: boolean | undefined;
  /** The maximum total number of entries. */
  readonly limit?: number | undefined;
  /** Called for each entry that the codecs cannot decode, which the scan then skips instead of failing with a CodecError. */
  readonly onBadEntry?: ((entry: BadEntry) => void) | undefined;
}

/** One pass over a range. */
export interface Cursor {
  page(request: PageRequest): Promise<RawPage>;
  /** The caller has been given this entry, and so knows that the range has no others before it. */
  handOut(entry: StoredEntry): void;
  /** The caller knows that the range has no more entries. */
  finish(): void;
}

/** Raw reads as of one timestamp. */
export interface Source {
  get(keys: readonly Uint8Array[]): Promise<readonly (StoredEntry | undefined)[]>;
  /** `range` holds one key. */
  has(range: KeyRange): Promise<boolean>;
  count(range: KeyRange): Promise<CountResult>;
  open(scan: PageRequest): Cursor;
  /** The caller is about to see revisions and expiry times. */
  noteDetails?(): void;
  /** A source that can also be written to must learn which values their schemas have changed. */
  readonly onSchemaRead?: OnSchemaRead;
}

const GET_OPTIONS = ['details'] as const;
const SCAN_OPTIONS = ['reverse', 'keysOnly', 'limit', 'details', 'onBadEntry'] as const;
const PAGE_OPTIONS = [...SCAN_OPTIONS, 'cursor'] as const;

/** A read that is awaited later than another one, or never, must not end the process when its transaction begins again. */
export const guarded = <T>(read: Promise<T>): Promise<T> => unconvertible(forCaller(read));

/** The entries of a range as of one moment. They are fetched page by page during iteration. */
export class ScanAt<T> implements AsyncIterable<T> {
  readonly #source: Source;
  readonly #scan: PageRequest;
  /** Returns no element for an entry that is skipped. */
  readonly #decode: (entry: StoredEntry) => readonly T[];

  /** Applications get one from `scan`. */
  constructor(source: Source, scan: PageRequest, decode: (entry: StoredEntry) => readonly T[]) {
    this.#source = source;
    this.#scan = scan;
    this.#decode = decode;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, void, undefined> {
    const cursor = this.#source.open(this.#scan);
    for await (const entries of this.#pages(cursor)) {
      for (const entry of entries) {
        cursor.handOut(entry);
        yield* this.#decode(entry);
      }
    }
  }

  /** Returns all entries as an array. Throws if there are more than `max`, because a truncated result would look complete. */
  toArray(options: { readonly max?: number | undefined } = {}): Promise<T[]> {
    return guarded(this.#collect(options.max ?? Infinity));
  }

  async #collect(max: number): Promise<T[]> {
    const cursor = this.#source.open(this.#scan);
    const all: T[] = [];
    for await (const entries of this.#pages(cursor)) {
      for (const entry of entries) {
        cursor.handOut(entry);
        if (all.length >= max) {
          throw tooManyEntries(max);
        }
        all.push(...this.#decode(entry));
      }
    }
    return all;
  }

  async *#pages(cursor: Cursor): AsyncGenerator<readonly StoredEntry[], void, undefined> {
    let range: KeyRange | undefined = this.#scan.range;
    let left = this.#scan.limit;
    for (let ask = SCAN_PAGE_DEFAULT; range !== undefined && left > 0; ask = Math.min(SCAN_ASK_MAX, 2 * ask)) {
      const { entries, rest }: RawPage = await cursor
        .page({ ...this.#scan, range, limit: Math.min(ask, left) })
        .catch(rethrowWithCaller);
      yield entries.length > left ? entries.slice(0, left) : entries;
      left -= entries.length;
      range = rest;
    }
    if (left > 0) {
      cursor.finish();
    }
  }
}

/** The reads of a transaction or a snapshot. They all see the data as of one moment. */
export class Reader<K, V> {
  static {
    refuseStrayFunctions(this.prototype, { awaited: ['get', 'getMany', 'has', 'count', 'page'], iterated: ['scan'] });
  }

  readonly #source: Source;
  readonly #view: EntryCodecs<K, V>;

  /** Applications get a reader from `db.transaction` or `db.snapshot`. */
  constructor(source: Source, view: EntryCodecs<K, V>) {
    const { prefix, key, value } = view;
    this.#source = source;
    this.#view = { prefix, key, value, onSchemaRead: source.onSchemaRead };
  }

  /** Returns the value of a key, or undefined if the key has none. With `details`, returns the whole entry. */
  get(key: Input<K>, options: WithDetails): Promise<DetailedEntry<K, V> | undefined>;
  get(key: Input<K>): Promise<V | undefined>;
  get(key: Input<K>, options?: WithDetails): Promise<DetailedEntry<K, V> | V | undefined> {
    return guarded(this.#get(key, options));
  }

  async #get(key: Input<K>, options?: WithDetails): Promise<DetailedEntry<K, V> | V | undefined> {
    requireKnownOptions('get', options, GET_OPTIONS);
    const hasDetails = this.#wantsDetails(options);
    const view = this.#view;
    const [found] = await this.#source.get([entryKey(view, key)]);
    if (found === undefined) {
      return undefined;
    }
    const value = (hasDetails ? decodeValue : decodePresent)(view.value, found.key, found.value, view.onSchemaRead);
    return hasDetails ? detailed(decodeKey(view, copyBytes(found.key)), value, found) : value;
  }

  #scanned(entry: StoredEntry, hasDetails: boolean): ScannedEntry {
    return hasDetails ? [entry.key, entry.value, entry] : [entry.key, entry.value];
  }

  #wantsDetails(options: Optional<WithDetails> | undefined): boolean {
    const hasDetails = requireFlag(options?.details, 'details');
    if (hasDetails) {
      this.#source.noteDetails?.();
    }
    return hasDetails;
  }

  /** Returns the values in the order of `keys`, with undefined for a key that has none. */
  getMany(keys: readonly Input<K>[]): Promise<(V | undefined)[]> {
    return guarded(this.#getMany(keys));
  }

  async #getMany(keys: readonly Input<K>[]): Promise<(V | undefined)[]> {
    refusePromise(keys, 'the list of keys');
    const view = this.#view;
    const entries = await this.#source.get(keys.map((key) => entryKey(view, key)));
    return entries.map((found) =>
      found === undefined ? undefined : decodePresent(view.value, found.key, found.value, view.onSchemaRead),
    );
  }

  /** Returns whether a key has a value, without transferring the value. */
  has(key: Input<K>): Promise<boolean> {
    return guarded(this.#has(key));
  }

  async #has(key: Input<K>): Promise<boolean> {
    const start = entryKey(this.#view, key);
    return this.#source.has({ start, end: keyAfter(start) });
  }

  /** Counts the entries of a range, without transferring them. */
  count(range: KeyRange): Promise<CountResult> {
    return guarded(this.#count(range));
  }

  async #count(range: KeyRange): Promise<CountResult> {
    const raw = rawRange(this.#view, range, 'count');
    const { keys, bytes } = isEmptyRange(raw) ? { keys: 0, bytes: 0 } : await this.#source.count(raw);
    return { keys, bytes };
  }

  /** Returns exactly `limit` entries of a range, or the rest, and a cursor if more follow, as `db.page` does. */
  page(
    range: KeyRange,
    options: PageOptions & WithDetails & { readonly keysOnly: true },
  ): Promise<Page<K, undefined, DetailedEntry<K, undefined>>>;
  page(range: KeyRange, options: PageOptions & WithDetails): Promise<Page<K, V, DetailedEntry<K, V>>>;
  page(range: KeyRange, options: PageOptions & { readonly keysOnly: true }): Promise<Page<K, undefined>>;
  page(range: KeyRange, options: PageOptions): Promise<Page<K, V>>;
  page(range: KeyRange, options: PageOptions & Optional<WithDetails>): Promise<Page<K, V | undefined>> {
    return guarded(this.#page(range, options));
  }

  async #page(range: KeyRange, options: PageOptions & Optional<WithDetails>): Promise<Page<K, V | undefined>> {
    requireKnownOptions('page', options, PAGE_OPTIONS);
    const hasDetails = this.#wantsDetails(options);
    return readPage(this.#view, range, options, (rest, how) =>
      new ScanAt(this.#source, { ...how, range: rest }, (entry) => [this.#scanned(entry, hasDetails)]).toArray(),
    );
  }

  /** Returns the entries of a range in key order. With `details`, each entry includes its revision and expiry. */
  scan(
    range: KeyRange,
    options: ScanAtOptions & WithDetails & { readonly keysOnly: true },
  ): ScanAt<DetailedEntry<K, undefined>>;
  scan(range: KeyRange, options: ScanAtOptions & WithDetails): ScanAt<DetailedEntry<K, V>>;
  scan(range: KeyRange, options: ScanAtOptions & { readonly keysOnly: true }): ScanAt<KeyValue<K, undefined>>;
  scan(range: KeyRange, options?: ScanAtOptions): ScanAt<KeyValue<K, V>>;
  scan(range: KeyRange, options: ScanAtOptions & Optional<WithDetails> = {}): ScanAt<KeyValue<K, V | undefined>> {
    const raw = rawRange(this.#view, range, 'scan');
    requireKnownOptions('scan', options, SCAN_OPTIONS);
    const view = this.#view;
    const keysOnly = requireFlag(options.keysOnly, 'keysOnly');
    const hasDetails = this.#wantsDetails(options);
    const scan: PageRequest = {
      range: raw,
      limit: options.limit === 0 || isEmptyRange(raw) ? 0 : (requireCount(options.limit, 'limit') ?? Infinity),
      reverse: requireFlag(options.reverse, 'reverse'),
      keysOnly,
    };
    const { onBadEntry } = options;
    return new ScanAt(this.#source, scan, (entry) => {
      const scanned = this.#scanned(entry, hasDetails);
      try {
        return [decodeEntry(view, scanned, keysOnly)];
      } catch (error) {
        if (onBadEntry === undefined || !(error instanceof CodecError)) {
          throw error;
        }
        badEntryHandler(view.prefix, onBadEntry)(scanned, error);
        return [];
      }
    });
  }
}

brandClasses({ Reader });
