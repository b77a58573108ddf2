/** Reads and deletes ranges of stored keys in bounded pages. */
import { assert } from '../base/assert.ts';
import { keyAfter } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import { type Family, storedRanges } from '../engine/families.ts';
import {
  type AdmitRead,
  type Engine,
  type EngineSnapshot,
  type ReadEngine,
  ReadRefusedError,
  type ScanOptions,
  type ScanPage,
  type WriteBatch,
} from '../env/engine.ts';

const DELETE_BATCH_MAX = 1024;
const PAGE_KEYS_MAX = 256;
const PREFIX_BYTES: number = MIB;
/** About the memory of the objects that hold one record. */
const RECORD_BYTES = 512;

export type PageOptions = Omit<ScanOptions, 'range' | 'reverse'>;

export interface View {
  readonly engine: ReadEngine;
  readonly snapshot?: EngineSnapshot;
}

export interface StoredPage extends ScanPage {
  /** The page holds every record of this range. */
  readonly covered: KeyRange;
}

export async function withSnapshot<T>(engine: ReadEngine, read: (view: Required<View>) => Promise<T>): Promise<T> {
  const snapshot = engine.snapshot();
  try {
    return await read({ engine, snapshot });
  } finally {
    snapshot.close();
  }
}

export const bytesOfPage = ({ entries }: ScanPage): number =>
  entries.reduce((sum, entry) => sum + entry[0].length + entry[1].length, 0);

export const bytesOfValues = (values: readonly (Uint8Array | undefined)[]): number =>
  values.reduce((sum, value) => sum + (value?.length ?? 0), 0);

export const memoryOf = (records: number, bytes: number): number => records * RECORD_BYTES + bytes;

/** Reads as many of the keys as fit into a page, from the first one on, and at least one. */
export async function readPrefix(
  { engine, snapshot }: Required<View>,
  keys: readonly Uint8Array[],
  admit?: AdmitRead,
): Promise<(Uint8Array | undefined)[]> {
  let fitting = keys.length;
  try {
    return await engine.getMany(keys, snapshot, (bytes) => {
      admit?.(bytes);
      if (bytes > 2 * PREFIX_BYTES && keys.length > 1) {
        fitting = Math.ceil((keys.length * PREFIX_BYTES) / bytes);
        throw new ReadRefusedError();
      }
    });
  } catch (failure) {
    if (fitting === keys.length) {
      throw failure;
    }
    return readPrefix({ engine, snapshot }, keys.slice(0, fitting), admit);
  }
}

/** Yields the values of the keys in their order, page by page. */
export async function* keyPages(
  view: Required<View>,
  keys: readonly Uint8Array[],
  admit?: AdmitRead,
): AsyncGenerator<(Uint8Array | undefined)[]> {
  for (let at = 0, count = PAGE_KEYS_MAX; at < keys.length;) {
    const page = await readPrefix(view, keys.slice(at, at + count), admit);
    yield page;
    at += page.length;
    count = Math.min(PAGE_KEYS_MAX, 2 * page.length);
  }
}

/** Walks ranges one after the other. A page never spans two of them, and a failed read does not move the cursor. */
export class Cursor {
  readonly #engine: ReadEngine;
  #rest: readonly KeyRange[];

  constructor(engine: ReadEngine, ranges: readonly KeyRange[]) {
    this.#engine = engine;
    this.#rest = ranges;
  }

  get isDone(): boolean {
    return this.#rest.length === 0;
  }

  async next(options: PageOptions): Promise<StoredPage> {
    const [range, ...others] = this.#rest;
    assert(range !== undefined, 'a cursor is read beyond its end');
    const page = await this.#engine.scan({ ...options, range });
    const last = page.more ? page.entries.at(-1)?.[0] : undefined;
    const end = last === undefined ? range.end : keyAfter(last);
    this.#rest = last === undefined ? others : [{ start: end, end: range.end }, ...others];
    return { ...page, covered: { start: range.start, end } };
  }

  /** Yields the remaining pages, decoded. Each is released when the next one is requested. */
  async *pages<T>(options: PageOptions, decode: (record: StoredPair) => T): AsyncGenerator<T[]> {
    while (!this.isDone) {
      // A variable of the generator would keep the records in memory while it waits for the next page.
      const { items, bytes } = await this.next(options).then((page) => ({
        items: page.entries.map(decode),
        bytes: memoryOf(page.entries.length, bytesOfPage(page)),
      }));
      yield items;
      this.#engine.release?.(bytes);
    }
  }
}

/** Returns a cursor over the records that a range of user keys has in these families. */
export const familyCursor = (engine: ReadEngine, families: readonly Family[], range: KeyRange): Cursor =>
  new Cursor(
    engine,
    storedRanges(range, (family) => families.includes(family)),
  );

/** Yields the first key of each group of adjacent records, and skips the others. */
export async function* firstKeys(
  { engine, ...snapshot }: View,
  { start, end }: KeyRange,
  endOfGroup: (key: Uint8Array) => Uint8Array,
): AsyncGenerator<Uint8Array> {
  const firstFrom = async (from: Uint8Array): Promise<Uint8Array | undefined> =>
    (await engine.scan({ range: { start: from, end }, limit: 1, keysOnly: true, ...snapshot })).entries[0]?.[0];
  for (let key = await firstFrom(start); key !== undefined; key = await firstFrom(endOfGroup(key))) {
    yield key;
  }
}

/** One step of a range deletion. */
export const deletePage = (batch: WriteBatch, { entries }: StoredPage): void =>
  entries.forEach(([key]) => batch.del(key));

interface DeleteOptions {
  readonly batchKeys?: number;
  /** The ranges hold the data of a replica, so the engine is asked to free as much space as they took. */
  readonly isReplica?: boolean;
}

/**
 * Deletes the records of ranges that nothing else writes to. Each batch is durable before the next page is read. A crash leaves
 * a part, and deleting again is harmless.
 * @param write may stop the deletion by returning false, which is then the result
 */
export async function deleteRanges(
  engine: Engine,
  ranges: readonly KeyRange[],
  { batchKeys = DELETE_BATCH_MAX, isReplica = false }: DeleteOptions = {},
  write: (batch: WriteBatch) => Promise<unknown> = (batch) => engine.write(batch),
): Promise<boolean> {
  for (const cursor = new Cursor(engine, ranges); !cursor.isDone;) {
    const batch = engine.createBatch();
    const page = await cursor.next({ limit: batchKeys, keysOnly: true, measuresValueFiles: isReplica });
    deletePage(batch, page);
    if (batch.count > 0 && (await write(batch)) === false) {
      return false;
    }
    if (page.valueFileBytes !== undefined) {
      engine.noteRemoved?.(page.valueFileBytes);
    }
  }
  return true;
}

/** Deletes records that nothing refers to any more, at the rate that its owner chooses. */
export type Discard = (stored: KeyRange) => void;
