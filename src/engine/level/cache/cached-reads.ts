/** Clients' reads of user data: from memory as far as it has them, else from the database, and then kept. */
import { FULL_RANGE, type KeyRange } from '../../../base/key-range.ts';
import type { AdmitRead, Emptied, RecordNeed, ScanPage } from '../../../env/engine.ts';
import { crcOf } from '../../crc.ts';
import { familyOf } from '../../families.ts';
import { dataRange } from '../../keyspace.ts';
import { EmptyRanges, type FirstKey } from './empty-ranges.ts';
import type { PageShape } from '../page.ts';
import { answers, decodePointer, type Pointer } from '../values/pointer.ts';
import { type KeptKind, PointCache, UNKNOWN } from './point-cache.ts';
import { RowCache } from './row-cache.ts';

/** Of the cache of blocks, on top of it. */
const ROW_CACHE_SHARE = 1 / 4;
const POINT_CACHE_SHARE = 1 / 8;

/** Most small pages are read only once, and every kept one slows down the writes. So they are kept at their second read. */
const SMALL_PAGE_ROWS = 8;
const MISSES_REMEMBERED = 4096;

type Values = (Uint8Array | undefined)[];

/** Reads the database as of the moment of the call. */
type Source = (keys: readonly Uint8Array[], admit?: AdmitRead) => Promise<Values>;

export class CachedReads {
  readonly empty: EmptyRanges = new EmptyRanges();
  readonly #source: Source;
  readonly #firstKey: FirstKey;
  readonly #rows: RowCache;
  readonly #points: PointCache;
  readonly #misses = new Int32Array(MISSES_REMEMBERED);
  #written = 0;

  constructor(source: Source, firstKey: FirstKey, blockCacheBytes: number) {
    this.#source = source;
    this.#firstKey = firstKey;
    this.#rows = new RowCache(blockCacheBytes * ROW_CACHE_SHARE);
    this.#points = new PointCache(blockCacheBytes * POINT_CACHE_SHARE);
  }

  /** Of a view that is taken now. */
  get mark(): number {
    return this.#rows.mark;
  }

  /** Call this before any write of the same group of batches is noted. */
  noteEmptied({ start, end, keys }: Emptied): void {
    this.empty.add({ start, end });
    if (keys > 0) {
      const all = dataRange(FULL_RANGE);
      void this.empty.probe({ start: all.start, end: start }, true, this.mark, this.#firstKey);
      void this.empty.probe({ start: end, end: all.end }, false, this.mark, this.#firstKey);
    }
  }

  /** Before the database may show the change. */
  noteWrite(key: Uint8Array, isDelete: boolean): void {
    this.#written = this.#rows.noteWrite(key);
    this.#points.noteWrite(key, this.#written);
    if (isDelete) {
      this.empty.noteDelete(key);
    } else {
      this.empty.notePut(key);
    }
  }

  /** @param range of user data, with an end */
  noteScan(range: KeyRange, reverse: boolean, { entries }: ScanPage, mark: number): void {
    this.empty.noteScan(range, reverse, entries[0]?.[0], mark, this.#written);
  }

  /** The database shows all that was noted. */
  settle(): void {
    this.#rows.settle();
    this.empty.settle(this.mark);
  }

  /** Call this after {@link settle}, for each written record in order, if the records are likely to be read soon. */
  keepWritten(key: Uint8Array, value: Uint8Array | undefined): void {
    if (familyOf(key)?.isCached === true) {
      this.#points.replace(key, value, this.mark);
    }
  }

  /** Keeps what a view with this mark has shown, unless the key may have been written since. */
  keep(key: Uint8Array, value: Uint8Array | undefined, mark: number, kind?: KeptKind): void {
    if (familyOf(key)?.isCached === true) {
      this.#points.keep(key, value, mark, kind);
    }
  }

  has(key: Uint8Array, need: RecordNeed): boolean {
    return this.#points.has(key) || this.#pointerFor(key, need) !== undefined;
  }

  /** Returns what the database has now, if memory knows it. A pointer must not be followed. */
  peek(key: Uint8Array, need: RecordNeed): Uint8Array | Pointer | undefined | typeof UNKNOWN {
    return this.#pointerFor(key, need) ?? this.#points.read(key, Infinity);
  }

  #pointerFor(key: Uint8Array, need: RecordNeed): Pointer | undefined {
    const stored = need === 'value' ? undefined : this.#points.pointerOf(key);
    const pointer = stored && decodePointer(key, stored);
    return pointer !== undefined && answers(pointer, need) ? pointer : undefined;
  }

  /** As of the moment of the call. What memory has was not written since, so it fits whatever the database shows now. */
  async values(keys: readonly Uint8Array[], admit?: AdmitRead): Promise<Values> {
    const values = keys.map((key) => this.#points.read(key));
    if (values.includes(UNKNOWN)) {
      const { mark } = this;
      const found = await this.#source(
        keys.filter((_, i) => values[i] === UNKNOWN),
        admit,
      );
      for (let i = 0, next = 0; i < keys.length; i++) {
        if (values[i] === UNKNOWN) {
          const key = keys[i] as Uint8Array;
          const value = found[next++];
          values[i] = value;
          this.keep(key, value, mark);
        }
      }
    }
    return values as Values;
  }

  /** @param range of user data, with an end @param read reads the page from the view that has this mark */
  async page(range: KeyRange, shape: PageShape, mark: number, read: () => Promise<ScanPage>): Promise<ScanPage> {
    let page = this.#rows.read(range, shape, mark);
    if (page === undefined) {
      page = await read();
      if (page.entries.length > SMALL_PAGE_ROWS || this.#wasMissed(range)) {
        this.#rows.keep(range, page, shape.reverse, mark);
      }
    }
    return page;
  }

  /** Notes a miss, and returns whether a recent one has probably had the same start. */
  #wasMissed({ start }: KeyRange): boolean {
    const hash = crcOf(start, 0) | 0;
    const slot = hash & (MISSES_REMEMBERED - 1);
    const wasMissed = this.#misses[slot] === hash;
    this.#misses[slot] = hash;
    return wasMissed;
  }
}
