/** The calls of a table. Each runs in a transaction of its own, or in that of the caller. */
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { argumentText } from '../client/core/argument-text.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { type CallOptions, requireKnownOptions } from '../client/core/options.ts';
import { bytesCodec } from '../client/kv/codecs.ts';
import type { Input, KeyValue } from '../client/kv/kv-types.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { Page } from '../client/kv/page.ts';
import { rangeFor } from '../client/kv/ranges.ts';
import type { DELETE } from '../client/kv/update.ts';
import type { Transaction } from '../client/txn/transaction.ts';
import {
  type IndexKey,
  type IndexLayout,
  type IndexTypes,
  Layout,
  type TableDefinition,
  type AnyTransaction,
} from './layout.ts';
import {
  type BatchOptions,
  type BuildOptions,
  build,
  type CheckOptions,
  type CheckResult,
  check,
  deleteInBatches,
  drop,
} from './maintenance.ts';
import { count, find, type IndexedRecord, type IndexPageOptions, page } from './queries.ts';
import { replace, update } from './writes.ts';

export interface TableWriteOptions extends CallOptions {
  /** The time to live of the record and its entries, in milliseconds. */
  readonly ttlMs?: number | undefined;
}

export interface IndexQueries<K, V, T> {
  /** Returns the record that has this key in a unique index, or undefined. */
  get(indexKey: T, options?: CallOptions): Promise<IndexedRecord<K, V, T> | undefined>;
  /** Returns `limit` records, or the rest, in the order of their index keys and then of their own keys. They show one state. */
  page(range: KeyRange, options: IndexPageOptions & CallOptions): Promise<Page<K, V, IndexedRecord<K, V, T>>>;
  /** Counts the entries in a range of index keys, without reading the records. */
  count(range: KeyRange, options?: CallOptions): Promise<number>;
}

export interface Index<K, V, T> extends IndexQueries<K, V, T> {
  /** Adds the index to the table, and fills it while the table is in use. Call it again to resume. It does nothing if the index is ready. */
  build(options?: BuildOptions): Promise<void>;
  /** Compares all entries with all records while the table is in use. */
  check(options?: CheckOptions): Promise<CheckResult<K>>;
}

/** The reads of a view of the records. Its writes are left out, because they would bypass the indexes. */
export type TableRecords<K, V> = Pick<
  Braid<K, V>,
  'get' | 'getMany' | 'has' | 'scan' | 'page' | 'count' | 'ttl' | 'watch' | 'watchKey' | 'changes' | 'subscribe'
>;

/** The writes of a table. Each changes the records and all of their entries atomically. */
export interface TableWrites<K, V> {
  /** Creates or replaces a record. Without `ttlMs`, it never expires. */
  put(key: Input<K>, value: Input<V>, options?: TableWriteOptions): Promise<void>;
  /** Puts several records in one transaction. */
  putMany(records: readonly KeyValue<Input<K>, Input<V>>[], options?: TableWriteOptions): Promise<void>;
  /** Changes a record as `db.update` does, but `change` must be synchronous. Without `ttlMs`, the record keeps its expiry time. */
  update(
    key: Input<K>,
    change: (current: V | undefined) => Input<V> | typeof DELETE | undefined,
    options?: TableWriteOptions,
  ): Promise<{ readonly value: V | undefined }>;
  delete(key: Input<K>, options?: CallOptions): Promise<void>;
}

/** A table within a transaction. Await every call. The options `timeoutMs` and `signal` belong to the transaction. */
export interface TableInTransaction<K, V, I>
  extends TableWrites<K, V>,
    Pick<Transaction<K, V>, 'get' | 'getMany' | 'has' | 'scan' | 'page' | 'count'> {
  deleteRange(range: KeyRange): Promise<void>;
  index<N extends keyof I & string>(name: N): IndexQueries<K, V, IndexKey<I[N]>>;
}

export interface Table<K, V, I> extends TableWrites<K, V>, TableRecords<K, V> {
  /** Deletes the records of a range in batches, each of which is atomic. After a failure, call it again. */
  deleteRange(range: KeyRange, options?: BatchOptions): Promise<void>;
  index<N extends keyof I & string>(name: N): Index<K, V, IndexKey<I[N]>>;
  /** Removes an index, which need not be declared. Its name cannot be used again. Returns false if the table has never had it. */
  dropIndex(name: string, options?: CallOptions): Promise<boolean>;
  /** Returns the table within a serializable transaction of the same connection. */
  in(tx: AnyTransaction): TableInTransaction<K, V, I>;
}

/** Checks the options of a call, and runs the function that `prepare` returns in a transaction. */
type Run = <R>(
  call: string,
  options: CallOptions | undefined,
  known: readonly string[],
  prepare: () => (tx: AnyTransaction) => Promise<R>,
) => Promise<R>;

const READS = ['get', 'getMany', 'has', 'scan', 'page', 'count'] as const;
const VIEW_READS = [...READS, 'ttl', 'watch', 'watchKey', 'changes', 'subscribe'] as const;

function methodsOf<T extends object, N extends keyof T>(object: T, names: readonly N[]): Pick<T, N> {
  return Object.fromEntries(names.map((name) => [name, (object[name] as () => unknown).bind(object)])) as Pick<T, N>;
}

function writesOf(layout: Layout, run: Run): TableWrites<unknown, unknown> {
  const put = (
    call: string,
    records: readonly KeyValue<unknown, unknown>[],
    options?: TableWriteOptions,
  ): Promise<void> =>
    run(call, options, ['ttlMs'], () => {
      const writes = records.map((record) => {
        requireKnownOptions('a record of putMany', record, ['key', 'value']);
        const id = layout.idOf(record.key);
        return { id, row: layout.encode(id, record.value) };
      });
      return replace(layout, writes, options?.ttlMs);
    });
  return {
    put: (key, value, options) => put('put', [{ key, value }], options),
    putMany: (records, options) => put('putMany', records, options),
    update: (key, change, options) =>
      run('update', options, ['ttlMs'], () => {
        const how = { id: layout.idOf(key), change, ttlMs: options?.ttlMs };
        return (tx) => update(tx, layout, how);
      }),
    delete: (key, options) =>
      run('delete', options, [], () => replace(layout, [{ id: layout.idOf(key), row: undefined }])),
  };
}

function indexOf({ indexes }: Layout, name: string): IndexLayout {
  const index = indexes.get(name);
  if (index === undefined) {
    throw new InvalidArgumentError(`the table declares no index ${argumentText(name)}`, {
      hint: `its indexes are: ${[...indexes.keys()].join(', ')}`,
    });
  }
  return index;
}

const queriesOf = (layout: Layout, index: IndexLayout, run: Run): IndexQueries<unknown, unknown, unknown> => ({
  get: (indexKey, options) => run('get', options, [], () => (tx) => find(tx, layout, index, indexKey as unknown[])),
  page: (range, options) =>
    run('page', options, ['limit', 'cursor', 'reverse'], () => (tx) => page(tx, layout, index, range, { ...options })),
  count: (range, options) => run('count', options, [], () => (tx) => count(tx, layout, index, range)),
});

function inTransaction(layout: Layout, records: Braid<unknown, unknown>, tx: AnyTransaction): object {
  // With snapshot isolation, a write could overlap the start of a backfill, which would then miss it.
  if (tx?.isolation !== 'serializable') {
    throw new InvalidArgumentError('a table needs a serializable transaction', {
      hint: 'pass the tx of db.transaction, and omit its option isolation',
    });
  }
  // Concurrent calls would each miss the writes of the other, and could both take one unique key.
  const run: Run = async (call, options, known, prepare) => {
    requireKnownOptions(`${call} in a transaction`, options, known);
    const body = prepare();
    return tx.inOrder(() => body(tx));
  };
  const deleteRange = (range: KeyRange): Promise<void> =>
    run('deleteRange', undefined, [], () => async () => {
      const raw = rangeFor(layout.keyCodec, range, 'deleteRange');
      const found = isEmptyRange(raw) ? [] : await tx.use(layout.records).scan(raw, { keysOnly: true }).toArray();
      await replace(
        layout,
        found.map(({ key }) => ({ id: key, row: undefined })),
      )(tx);
    });
  return {
    ...methodsOf(tx.use(records), READS),
    ...writesOf(layout, run),
    deleteRange,
    index: (name: string) => queriesOf(layout, indexOf(layout, name), run),
  };
}

/** Returns a table of records with indexes, which owns all keys under the prefix of `view`. It sends no request, so it is cheap. */
export function table<K, V, const I extends Record<string, IndexTypes>, ViewKey = Uint8Array, ViewValue = Uint8Array>(
  view: Braid<ViewKey, ViewValue>,
  definition: TableDefinition<K, V, I>,
): Table<K, V, I>;
export function table(view: Braid<unknown, unknown>, definition: ConstructorParameters<typeof Layout>[1]): object {
  const layout = new Layout(view, definition);
  const records = view
    .withCodec({ key: bytesCodec })
    .sub(['records'])
    .withCodec({ key: definition.key, value: definition.value });
  const run: Run = async (call, options, known, prepare) => {
    requireKnownOptions(call, options, [...known, 'timeoutMs', 'signal']);
    return layout.root.transaction(prepare(), { timeoutMs: options?.timeoutMs, signal: options?.signal });
  };
  return {
    ...methodsOf(records, VIEW_READS),
    ...writesOf(layout, run),
    deleteRange: (range: KeyRange, options: BatchOptions = {}) => deleteInBatches(layout, range, options),
    index(name: string): Index<unknown, unknown, unknown> {
      const index = indexOf(layout, name);
      return {
        ...queriesOf(layout, index, run),
        build: (options = {}) => build(layout, index, options),
        check: (options = {}) => check(layout, index, options),
      };
    },
    dropIndex: (name: string, options: CallOptions = {}) => drop(layout, name, options),
    in: (tx: AnyTransaction) => inTransaction(layout, records, tx),
  };
}
