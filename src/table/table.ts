/** The calls of a table. Each runs in a transaction of its own, or in that of the caller. */
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { argumentText } from '../client/core/argument-text.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { type CallOptions, requireKnownOptions } from '../client/core/options.ts';
import { bytesCodec } from '../client/kv/codecs.ts';
import type { BadEntry, Input, KeyValue } from '../client/kv/kv-types.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { Page } from '../client/kv/page.ts';
import { rangeFor } from '../client/kv/ranges.ts';
import type { DELETE } from '../client/kv/update.ts';
import type { Transaction } from '../client/txn/transaction.ts';
import { Snapshot } from '../client/txn/snapshot.ts';
import { requireFlag } from '../client/core/stray-fields.ts';
import { ttlMsOf } from '../client/kv/exact-ttl.ts';
import type { BatchOptions } from './batches.ts';
import { deleteInBatches } from './bulk.ts';
import { readCatalogAhead } from './catalog.ts';
import type { IndexDefinition, IndexKey, TableDefinition } from './definition.ts';
import { describe, type TableDescription } from './describe.ts';
import type { IndexRule } from './fields.ts';
import { type AnyReader, type AnyTransaction, type Declaration, Layout } from './layout.ts';
import {
  type BuildOptions,
  type CheckOptions,
  type CheckResult,
  check,
  drop,
  type MigrateOptions,
  migrate,
} from './maintenance.ts';
import {
  count,
  find,
  type IndexedRecord,
  type IndexPageOptions,
  type IndexScan,
  type IndexScanOptions,
  page,
  scan,
} from './queries.ts';
import { checked, replace, update, type Write } from './writes.ts';

export interface TableWriteOptions extends CallOptions {
  /** The time to live of the record and its entries, in milliseconds. */
  readonly ttlMs?: number | undefined;
}

export interface TablePutOptions extends TableWriteOptions {
  /** An existing record stays as it is. */
  readonly ifAbsent?: boolean | undefined;
}

export interface IndexQueries<K, V, T> {
  /** Returns the record that has this key in a unique index, or undefined. */
  get(indexKey: T, options?: CallOptions): Promise<IndexedRecord<K, V, T> | undefined>;
  /** Returns `limit` records, or the rest, in the order of their index keys and then of their own keys. They show one state. */
  page(range: KeyRange, options: IndexPageOptions & CallOptions): Promise<Page<K, V, IndexedRecord<K, V, T>>>;
  /** Iterates over the records in the same order. Outside a transaction or snapshot, each page of 256 shows its own state. */
  scan(range: KeyRange, options?: IndexScanOptions): IndexScan<IndexedRecord<K, V, T>>;
  /** Counts the entries in a range of index keys, without reading the records. */
  count(range: KeyRange, options?: CallOptions): Promise<number>;
}

export interface Index<K, V, T> extends IndexQueries<K, V, T> {
  /** Does what `migrate` does, for this index alone. */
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
  put(key: Input<K>, value: Input<V>, options?: TablePutOptions): Promise<{ readonly written: boolean }>;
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

/** A table within a snapshot. */
export interface TableReads<K, V, I>
  extends Pick<Transaction<K, V>, 'get' | 'getMany' | 'has' | 'scan' | 'page' | 'count'> {
  index<N extends keyof I & string>(name: N): IndexQueries<K, V, IndexKey<I[N]>>;
}

/** A table within a transaction. Await every call. The options `timeoutMs` and `signal` belong to the transaction. */
export interface TableInTransaction<K, V, I> extends TableWrites<K, V>, TableReads<K, V, I> {
  deleteRange(range: KeyRange): Promise<void>;
}

export interface Table<K, V, I> extends TableWrites<K, V>, TableRecords<K, V> {
  /** Deletes the records of a range in batches, each of which is atomic. After a failure, call it again. */
  deleteRange(range: KeyRange, options?: BatchOptions): Promise<void>;
  index<N extends keyof I & string>(name: N): Index<K, V, IndexKey<I[N]>>;
  /** Builds the declared indexes that are missing or have changed, while the table is in use. Call it again to resume. */
  migrate(options?: MigrateOptions): Promise<{ readonly built: readonly string[] }>;
  /** Returns the stored indexes, or undefined if nothing has been written to the table. */
  describe(options?: CallOptions): Promise<TableDescription | undefined>;
  /** Removes all versions of an index, which need not be declared. Returns false if the table has never had it. */
  dropIndex(name: string, options?: CallOptions): Promise<boolean>;
  /** Returns the table within a serializable transaction of the same connection. */
  in(tx: AnyTransaction): TableInTransaction<K, V, I>;
  /** Returns the table as of a snapshot, which must cover all of its keys. */
  in(snapshot: Pick<Snapshot, 'use' | 'ts'>): TableReads<K, V, I>;
}

/** Checks the options of a call, and runs the function that `prepare` returns in a transaction. */
type Run<Scope> = <R>(
  call: string,
  options: CallOptions | undefined,
  known: readonly string[],
  prepare: () => (scope: Scope) => Promise<R>,
) => Promise<R>;

const READS = ['get', 'getMany', 'has', 'scan', 'page', 'count'] as const;
const VIEW_READS = [...READS, 'ttl', 'watch', 'watchKey', 'changes', 'subscribe'] as const;

function methodsOf<T extends object, N extends keyof T>(object: T, names: readonly N[]): Pick<T, N> {
  return Object.fromEntries(names.map((name) => [name, (object[name] as () => unknown).bind(object)])) as Pick<T, N>;
}

function writesOf(layout: Layout, run: Run<AnyTransaction>): TableWrites<unknown, unknown> {
  const writeOf = (key: unknown, value: unknown, ttlMs: number | undefined): Write => {
    const id = layout.idOf(key);
    return { id, record: layout.encode(id, value), life: { ttlMs } };
  };
  const ttlOf = (options: TableWriteOptions | undefined): number | undefined => ttlMsOf(options?.ttlMs) || undefined;
  return {
    put: (key, value, options) =>
      run('put', options, ['ttlMs', 'ifAbsent'], () => {
        const ifAbsent = requireFlag(options?.ifAbsent, 'ifAbsent');
        const writes = checked(layout, [writeOf(key, value, ttlOf(options))]);
        return async (tx) => ({ written: (await replace(tx, layout, writes, { ifAbsent }))[0] === 'written' });
      }),
    putMany: (records, options) =>
      run('putMany', options, ['ttlMs'], () => {
        const ttlMs = ttlOf(options);
        const given = records.values().map((record) => {
          requireKnownOptions('a record of putMany', record, ['key', 'value']);
          return writeOf(record.key, record.value, ttlMs);
        });
        const writes = checked(layout, given);
        return async (tx) => void (await replace(tx, layout, writes));
      }),
    update: (key, change, options) =>
      run('update', options, ['ttlMs'], () => {
        const how = { id: layout.idOf(key), change, ttlMs: ttlOf(options) };
        return (tx) => update(tx, layout, how);
      }),
    delete: (key, options) =>
      run('delete', options, [], () => {
        const writes = [{ id: layout.idOf(key) }];
        return async (tx) => void (await replace(tx, layout, writes));
      }),
  };
}

function ruleOf({ declared }: Layout, name: string): IndexRule {
  const rule = declared.get(name);
  if (rule === undefined) {
    throw new InvalidArgumentError(`the table declares no index ${argumentText(name)}`, {
      hint: `its indexes are: ${[...declared.keys()].join(', ')}`,
    });
  }
  return rule;
}

function queriesOf(layout: Layout, name: string, run: Run<AnyReader>): IndexQueries<unknown, unknown, unknown> {
  const query = { layout, rule: ruleOf(layout, name) };
  const readPage = async (
    range: KeyRange,
    options: IndexPageOptions,
  ): Promise<Page<unknown, unknown, IndexedRecord>> => {
    // A transaction may run several times, and only its last run counts.
    let bad: BadEntry[] = [];
    const onBadEntry = options?.onBadEntry && ((entry: BadEntry): unknown => bad.push(entry));
    const found = await run(
      'page',
      options as CallOptions,
      ['limit', 'cursor', 'reverse', 'onBadEntry'],
      () => (reader) => {
        bad = [];
        return page(reader, query, range, { ...options, onBadEntry });
      },
    );
    bad.forEach((entry) => options.onBadEntry?.(entry));
    return found;
  };
  return {
    get: (indexKey, options) => run('get', options, [], () => (reader) => find(reader, query, indexKey as unknown[])),
    page: readPage,
    scan(range, options = {}) {
      requireKnownOptions('scan', options, ['limit', 'reverse', 'onBadEntry', 'timeoutMs', 'signal']);
      return scan((limit, cursor) => readPage(range, { ...options, limit, cursor }), options.limit);
    },
    count: (range, options) => run('count', options, [], () => (reader) => count(reader, query, range)),
  };
}

function inSnapshot(layout: Layout, records: Braid<unknown, unknown>, snapshot: AnyReader): object {
  const run: Run<AnyReader> = async (call, options, known, prepare) => {
    requireKnownOptions(`${call} in a snapshot`, options, known);
    return prepare()(snapshot);
  };
  return { ...methodsOf(snapshot.use(records), READS), index: (name: string) => queriesOf(layout, name, run) };
}

function inTransaction(layout: Layout, records: Braid<unknown, unknown>, tx: AnyTransaction): object {
  // With snapshot isolation, a write could overlap the start of a build, which would then miss it.
  if (tx?.isolation !== 'serializable') {
    throw new InvalidArgumentError('a table needs a serializable transaction, or a snapshot', {
      hint: 'pass the tx of db.transaction, and omit its option isolation',
    });
  }
  readCatalogAhead(tx, layout);
  // Concurrent calls would each miss the writes of the other, and could both take one unique key.
  const run: Run<AnyTransaction> = async (call, options, known, prepare) => {
    requireKnownOptions(`${call} in a transaction`, options, known);
    const body = prepare();
    return tx.inOrder(() => body(tx));
  };
  const deleteRange = (range: KeyRange): Promise<void> =>
    run('deleteRange', undefined, [], () => async () => {
      const raw = rangeFor(layout.keyCodec, range, 'deleteRange');
      const found = isEmptyRange(raw) ? [] : await tx.use(layout.records).scan(raw, { keysOnly: true }).toArray();
      const writes = found.map(({ key }) => ({ id: key }));
      await replace(tx, layout, writes);
    });
  return {
    ...methodsOf(tx.use(records), READS),
    ...writesOf(layout, run),
    deleteRange,
    index: (name: string) => queriesOf(layout, name, run),
  };
}

/** Returns a table of records with indexes, which owns all keys under the prefix of `view`. It sends no request, so it is cheap. */
export function table<
  K,
  V,
  const I extends Record<string, IndexDefinition>,
  S = V,
  ViewKey = Uint8Array,
  ViewValue = Uint8Array,
>(view: Braid<ViewKey, ViewValue>, definition: TableDefinition<K, V, I, S>): Table<K, V, I>;
export function table(view: Braid<unknown, unknown>, definition: Declaration): object {
  const layout = new Layout(view, definition);
  const records = view
    .withCodec({ key: bytesCodec })
    .sub(['records'])
    .withCodec({ key: definition.key, value: definition.value });
  const run: Run<AnyTransaction> = async (call, options, known, prepare) => {
    requireKnownOptions(call, options, [...known, 'timeoutMs', 'signal']);
    return layout.root.transaction(prepare(), { timeoutMs: options?.timeoutMs, signal: options?.signal });
  };
  return {
    ...methodsOf(records, VIEW_READS),
    ...writesOf(layout, run),
    deleteRange: (range: KeyRange, options: BatchOptions = {}) => deleteInBatches(layout, range, options),
    index: (name: string): Index<unknown, unknown, unknown> => ({
      ...queriesOf(layout, name, run),
      build: async (options = {}) => void (await migrate(layout, [ruleOf(layout, name)], options)),
      check: (options = {}) => check(layout, ruleOf(layout, name), options),
    }),
    migrate: (options: MigrateOptions = {}) => migrate(layout, [...layout.declared.values()], options),
    describe: (options?: CallOptions) => run('describe', options, [], () => (tx) => describe(tx, layout)),
    dropIndex: (name: string, options: CallOptions = {}) => drop(layout, name, options),
    in: (scope: AnyTransaction | Snapshot) =>
      scope instanceof Snapshot ? inSnapshot(layout, records, scope) : inTransaction(layout, records, scope),
  };
}
