/** Reads records through an index. A query checks every record that it returns against the entry that led to it. */
import { equalBytes } from '../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import type { KeyValue } from '../client/kv/kv-types.ts';
import type { Page, PageOptions } from '../client/kv/page.ts';
import { rangeFor } from '../client/kv/ranges.ts';
import { Catalog } from './catalog.ts';
import { entriesDiffer } from './errors.ts';
import type { IndexLayout, Layout, AnyTransaction } from './layout.ts';

export type IndexPageOptions = Pick<PageOptions, 'limit' | 'cursor' | 'reverse'>;

export interface IndexedRecord<K = unknown, V = unknown, T = unknown> extends KeyValue<K, V> {
  /** The key under which the index lists the record. A record with several of them appears once for each. */
  readonly indexKey: T;
}

const requireReady = async (tx: AnyTransaction, layout: Layout, index: IndexLayout): Promise<void> =>
  (await Catalog.read(tx, layout)).requireUsable(index, 'ready');

/** Returns the records of these entries. It skips an entry that has outlived its record. */
async function recordsOf(
  tx: AnyTransaction,
  layout: Layout,
  index: IndexLayout,
  entries: readonly KeyValue<Uint8Array, Uint8Array>[],
): Promise<IndexedRecord[]> {
  // The catalog shares the request of the records. It belongs to the same state as the entries, although it is read after them.
  const [values] = await Promise.all([
    tx.use(layout.values).getMany(entries.map(({ value: id }) => id)),
    requireReady(tx, layout, index),
  ]);
  return entries.flatMap(({ key: entryKey, value: id }, i) => {
    const value = values[i];
    if (value === undefined) {
      return [];
    }
    const key = layout.keyOf(id);
    const entry = index.listOf({ id, key, value }).find((one) => equalBytes(one.key, entryKey));
    if (entry === undefined) {
      throw entriesDiffer(index.name);
    }
    return [{ key, value, indexKey: entry.indexKey }];
  });
}

export async function page(
  tx: AnyTransaction,
  layout: Layout,
  index: IndexLayout,
  range: KeyRange,
  { limit, cursor, reverse }: IndexPageOptions,
): Promise<Page<unknown, unknown, IndexedRecord>> {
  const raw = rangeFor(index.codec, range, 'page');
  if (isEmptyRange(raw)) {
    return { entries: await recordsOf(tx, layout, index, []), cursor: undefined };
  }
  let entries: IndexedRecord[] = [];
  do {
    const found = await tx
      .use(index.view)
      .page(raw, { limit: entries.length === 0 ? limit : limit - entries.length, cursor, reverse });
    entries = entries.concat(await recordsOf(tx, layout, index, found.entries));
    ({ cursor } = found);
  } while (entries.length < limit && cursor !== undefined);
  return { entries, cursor };
}

export async function count(tx: AnyTransaction, layout: Layout, index: IndexLayout, range: KeyRange): Promise<number> {
  const raw = rangeFor(index.codec, range, 'count');
  await requireReady(tx, layout, index);
  return isEmptyRange(raw) ? 0 : (await tx.use(index.view).count(raw)).keys;
}

export async function find(
  tx: AnyTransaction,
  layout: Layout,
  index: IndexLayout,
  indexKey: readonly unknown[],
): Promise<IndexedRecord | undefined> {
  if (!index.isUnique) {
    throw new InvalidArgumentError(`get needs a unique index, but "${index.name}" is not unique`, {
      hint: 'use page(prefix(key), { limit })',
    });
  }
  const key = index.codec.encode(indexKey);
  const id = await tx.use(index.view).get(key);
  return (await recordsOf(tx, layout, index, id === undefined ? [] : [{ key, value: id }]))[0];
}
