/** Reads and deletes ranges of stored keys in bounded pages. */
import { assert } from '../base/assert.ts';
import { keyAfter } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import { type Family, storedRanges } from '../engine/families.ts';
import type { Engine, EngineSnapshot, ScanOptions, ScanPage, WriteBatch } from '../env/engine.ts';

const DELETE_BATCH_MAX = 1024;

export type PageOptions = Omit<ScanOptions, 'range' | 'reverse'>;

export interface View {
  readonly engine: Engine;
  readonly snapshot?: EngineSnapshot;
}

export interface StoredPage extends ScanPage {
  /** The page holds every record of this range. */
  readonly covered: KeyRange;
}

export async function withSnapshot<T>(engine: Engine, read: (view: Required<View>) => Promise<T>): Promise<T> {
  const snapshot = engine.snapshot();
  try {
    return await read({ engine, snapshot });
  } finally {
    snapshot.close();
  }
}

/** Walks ranges one after the other. A page never spans two of them, and a failed read does not move the cursor. */
export class Cursor {
  readonly #engine: Engine;
  #rest: readonly KeyRange[];

  constructor(engine: Engine, ranges: readonly KeyRange[]) {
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

  /** Yields the remaining pages, decoded. */
  async *pages<T>(options: PageOptions, decode: (record: StoredPair) => T): AsyncGenerator<T[]> {
    while (!this.isDone) {
      yield (await this.next(options)).entries.map(decode);
    }
  }
}

/** Returns a cursor over the records that a range of user keys has in these families. */
export const familyCursor = (engine: Engine, families: readonly Family[], range: KeyRange): Cursor =>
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

/**
 * Deletes the records of ranges that nothing else writes to. Each batch is durable before the next page is read. A crash leaves
 * a part, and deleting again is harmless.
 * @param write may stop the deletion by returning false, which is then the result
 */
export async function deleteRanges(
  engine: Engine,
  ranges: readonly KeyRange[],
  batchKeys: number = DELETE_BATCH_MAX,
  write: (batch: WriteBatch) => Promise<unknown> = (batch) => engine.write(batch),
): Promise<boolean> {
  for (const cursor = new Cursor(engine, ranges); !cursor.isDone; ) {
    const batch = engine.createBatch();
    deletePage(batch, await cursor.next({ limit: batchKeys, keysOnly: true }));
    if (batch.count > 0 && (await write(batch)) === false) {
      return false;
    }
  }
  return true;
}

/** Deletes records that nothing refers to any more, at the rate that its owner chooses. */
export type Discard = (stored: KeyRange) => void;
