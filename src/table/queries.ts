/** Reads records through an index. A query checks every record that it returns against the entry that led to it. */
import { copyBytes, EMPTY_BYTES } from '../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { SCAN_PAGE_DEFAULT } from '../client/core/defaults.ts';
import { type CodecError, InvalidArgumentError } from '../client/core/errors.ts';
import { type CallOptions, requireCount } from '../client/core/options.ts';
import { HAS_SCHEMA } from '../client/kv/codecs.ts';
import { decodeEntry } from '../client/kv/entry-codec.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { KeyValue } from '../client/kv/kv-types.ts';
import type { Page, PageOptions } from '../client/kv/page.ts';
import { rangeFor } from '../client/kv/ranges.ts';
import { Catalog, expectedIndexes, type StoredIndex } from './catalog.ts';
import { entriesDiffer } from './errors.ts';
import type { IndexRule } from './fields.ts';
import type { AnyReader, Layout, ReadRecord } from './layout.ts';

export type IndexPageOptions = Pick<PageOptions, 'limit' | 'cursor' | 'reverse' | 'onBadEntry'>;

export interface IndexScanOptions extends CallOptions, Pick<PageOptions, 'reverse' | 'onBadEntry'> {
  /** The maximum total number of records. */
  readonly limit?: number | undefined;
}

export interface IndexedRecord<K = unknown, V = unknown, T = unknown> extends KeyValue<K, V> {
  /** The key under which the index lists the record. A record with several of them appears once for each. */
  readonly indexKey: T;
}

export interface IndexScan<T> extends AsyncIterable<T> {
  toArray(): Promise<T[]>;
}

export interface Query {
  readonly layout: Layout;
  readonly rule: IndexRule;
}

type Found = Page<unknown, unknown, IndexedRecord>;

const NOTHING: Page<Uint8Array, Uint8Array> = { entries: [], cursor: undefined };

function keyIn({ keyCodec }: Layout, id: Uint8Array): unknown {
  try {
    return keyCodec.decode(copyBytes(id));
  } catch {
    return undefined;
  }
}

/** Decodes a record that has failed once more, to get the error that a scan would report. */
function reportBad(
  { keyCodec, valueCodec }: Layout,
  id: Uint8Array,
  bytes: Uint8Array,
  onBadEntry: PageOptions['onBadEntry'],
): void {
  try {
    decodeEntry({ prefix: EMPTY_BYTES, key: keyCodec, value: valueCodec }, [id, bytes], false);
  } catch (error) {
    if (onBadEntry === undefined) {
      throw error;
    }
    onBadEntry({ key: id, value: bytes, error: error as CodecError });
  }
}

const expectedIndex = ({ layout, rule }: Query): StoredIndex | undefined =>
  expectedIndexes(layout).find((one) => one.rule.name === rule.name && one.rule.shape === rule.shape);

/** Reads some entries, and returns their records. It skips an entry that has outlived its record. */
async function recordsOf(
  reader: AnyReader,
  { layout, rule }: Query,
  readEntries: (view: Braid) => Promise<typeof NOTHING>,
  onBadEntry?: PageOptions['onBadEntry'],
): Promise<Found> {
  const recordsIn = ({ entries }: typeof NOTHING): Promise<(ReadRecord | undefined)[]> =>
    reader.use(layout.decoded).getMany(entries.map(({ value: id }) => id));
  const expected = expectedIndex({ layout, rule });
  let found = expected ? await readEntries(expected.view) : NOTHING;
  // The catalog shares the request of the records. It belongs to the same state as the entries, although it is read after them.
  const [first, catalog] = await Promise.all([recordsIn(found), Catalog.read(reader, layout)]);
  const { slot, view } = catalog.ready(rule);
  const records = slot === expected?.slot ? first : await recordsIn((found = await readEntries(view)));
  const entries = found.entries.flatMap(({ key: entryKey, value: id }, i) => {
    const record = records[i];
    if (record === undefined) {
      return [];
    }
    const { bytes, value } = record;
    const key = keyIn(layout, id);
    if (value === undefined || key === undefined) {
      reportBad(layout, id, bytes, onBadEntry);
      return [];
    }
    const indexKey = rule.indexKeyAt(entryKey, HAS_SCHEMA in layout.valueCodec ? rule.parser.decode(bytes) : value);
    if (indexKey === undefined) {
      throw entriesDiffer(rule.name);
    }
    return [{ key, value, indexKey }];
  });
  return { entries, cursor: found.cursor };
}

export async function page(
  reader: AnyReader,
  query: Query,
  range: KeyRange,
  options: IndexPageOptions,
): Promise<Found> {
  const raw = rangeFor(query.rule.codec, range, 'page');
  const { limit, reverse, onBadEntry } = options ?? {};
  let found: Found = { entries: [], cursor: options?.cursor ?? undefined };
  do {
    const next = {
      limit: found.entries.length === 0 ? limit : limit - found.entries.length,
      cursor: found.cursor,
      reverse,
    };
    const read = async (view: Braid): Promise<typeof NOTHING> =>
      isEmptyRange(raw) ? NOTHING : reader.use(view).page(raw, next);
    const { entries, cursor } = await recordsOf(reader, query, read, onBadEntry);
    found = { entries: found.entries.concat(entries), cursor };
  } while (found.entries.length < limit && found.cursor !== undefined);
  return found;
}

/** Iterates over the pages that `read` returns. */
export function scan(
  read: (limit: number, cursor: string | undefined) => Promise<Found>,
  limit: number | undefined,
): IndexScan<IndexedRecord> {
  const total = limit === 0 ? 0 : (requireCount(limit, 'limit') ?? Infinity);
  async function* records(): AsyncGenerator<IndexedRecord> {
    for (let left = total, cursor: string | undefined; left > 0;) {
      const found = await read(Math.min(left, SCAN_PAGE_DEFAULT), cursor);
      yield* found.entries;
      ({ cursor } = found);
      left = cursor === undefined ? 0 : left - found.entries.length;
    }
  }
  return { [Symbol.asyncIterator]: records, toArray: () => Array.fromAsync(records()) };
}

export async function count(reader: AnyReader, { layout, rule }: Query, range: KeyRange): Promise<number> {
  const raw = rangeFor(rule.codec, range, 'count');
  const countIn = async ({ view }: StoredIndex): Promise<number> =>
    isEmptyRange(raw) ? 0 : (await reader.use(view).count(raw)).keys;
  const expected = expectedIndex({ layout, rule });
  const [catalog, first] = await Promise.all([
    Catalog.read(reader, layout),
    expected?.isReady ? countIn(expected) : undefined,
  ]);
  const index = catalog.ready(rule);
  return first !== undefined && index.slot === expected?.slot ? first : countIn(index);
}

export async function find(
  reader: AnyReader,
  query: Query,
  indexKey: readonly unknown[],
): Promise<IndexedRecord | undefined> {
  if (!query.rule.isUnique) {
    throw new InvalidArgumentError(`get needs a unique index, but "${query.rule.name}" is not unique`, {
      hint: 'use page(prefix(key), { limit })',
    });
  }
  const key = query.rule.codec.encode(indexKey);
  const read = async (view: Braid): Promise<typeof NOTHING> => {
    const id = await reader.use(view).get(key);
    return id === undefined ? NOTHING : { entries: [{ key, value: id }], cursor: undefined };
  };
  return (await recordsOf(reader, query, read)).entries[0];
}
