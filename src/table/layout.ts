/**
 * The declaration of a table, and the keys that it has under the prefix of its view.
 *
 *   ['catalog']                                 the state of each index (catalog.ts), which every write and query reads
 *   ['index', name, ...index key]               the id, in a unique index
 *   ['index', name, ...index key, id]           the id, in any other index
 *   ['progress', name]                          the id up to which a backfill has come
 *   ['records'] + id                            the record
 *
 * An id is the encoded key of a record. A table reaches the cluster only through the public calls of the SDK.
 */
import { crc32 } from 'node:zlib';
import { concatBytes, copyBytes, toLatin1 } from '../base/bytes.ts';
import { encodeTuple } from '../base/tuple-encoding.ts';
import { argumentText } from '../client/core/argument-text.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { requireFlag } from '../client/core/stray-fields.ts';
import { arrayKey, type KeyPartTypes, requireWritableKey } from '../client/kv/array-key.ts';
import { bytesCodec, type Codec, encodeKey, type KeyCodec, type TupleCodec } from '../client/kv/codecs.ts';
import { decodePresent } from '../client/kv/entry-codec.ts';
import type { Braid } from '../client/kv/kv.ts';
import { isPromise } from '../client/kv/promises.ts';
import { encodeValue } from '../client/kv/view.ts';
import type { Transaction } from '../client/txn/transaction.ts';
import { keyText } from './errors.ts';

/** The types of the elements of an index key, as `arrayKey` takes them. */
export type IndexTypes = readonly (keyof KeyPartTypes)[];

export type IndexKey<T> = { readonly [N in keyof T]: KeyPartTypes[T[N] & keyof KeyPartTypes] };

export interface IndexDefinition<K, V, T> {
  readonly types: T;
  /** Returns one index key, a list of them, or undefined for none. It must depend only on its arguments. */
  readonly key: NoInfer<(value: V, key: K) => IndexKey<T> | readonly IndexKey<T>[] | undefined>;
  /** No two records may have the same index key. */
  readonly unique?: boolean | undefined;
  /** Only `build` creates the index. By default, so does the first write to a new table. */
  readonly manual?: boolean | undefined;
}

export interface TableDefinition<K, V, I> {
  readonly key: KeyCodec<K>;
  readonly value: Codec<V>;
  readonly indexes: { readonly [N in keyof I]: IndexDefinition<K, V, I[N]> };
}

/** A transaction with any codecs. */
export type AnyTransaction = Pick<Transaction, 'use' | 'inOrder' | 'abort' | 'isolation'>;

/** A record. Its key and value are those that a read returns, so that a write and a backfill find the same index keys. */
export interface Row {
  readonly id: Uint8Array;
  readonly key: unknown;
  readonly value: unknown;
  readonly bytes: Uint8Array;
}

interface Entry {
  readonly key: Uint8Array;
  readonly indexKey: readonly unknown[];
}

/** The entries of one record in one index, by the Latin-1 text of their keys. */
export type Entries = ReadonlyMap<string, Entry>;

/** It is half of the limit for keys, which leaves the rest to the prefix. */
const ENTRY_KEY_BYTES_MAX = 4096;

export class IndexLayout {
  readonly name: string;
  readonly isUnique: boolean;
  readonly isManual: boolean;
  /** The types and the uniqueness, which decide the format of the entries. */
  readonly shape: string;
  /** A checksum of the function's source. A new one may or may not mean new behavior. */
  readonly source: number;
  readonly codec: TupleCodec<readonly unknown[]>;
  readonly view: Braid;
  readonly #keysOf: (value: unknown, key: unknown) => unknown;

  constructor(root: Braid, name: string, definition: IndexDefinition<unknown, unknown, IndexTypes>) {
    requireKnownOptions(`the index "${name}"`, definition, ['types', 'key', 'unique', 'manual']);
    if (!Array.isArray(definition?.types) || definition.types.length === 0 || typeof definition.key !== 'function') {
      throw new InvalidArgumentError(`the index "${name}" needs types and the function key`, {
        hint: "for example { types: ['string'], key: (user) => [user.email] }",
      });
    }
    this.name = name;
    this.isUnique = requireFlag(definition.unique, 'unique');
    this.isManual = requireFlag(definition.manual, 'manual');
    this.shape = `${this.isUnique ? 'unique ' : ''}[${definition.types.join(', ')}]`;
    this.source = crc32(String(definition.key));
    this.codec = arrayKey(...(definition.types as IndexTypes));
    this.view = entriesView(root, name);
    this.#keysOf = definition.key;
  }

  entriesOf(row: Omit<Row, 'bytes'> | undefined): Entries {
    return new Map(row && this.listOf(row).map((entry) => [toLatin1(entry.key), entry]));
  }

  /** Returns the entries of a record, which may repeat. */
  listOf(row: Omit<Row, 'bytes'>): Entry[] {
    const found = this.#keysOf(row.value, row.key);
    if (found === undefined) {
      return [];
    }
    // An element of a key is never an array, so one key cannot be mistaken for a list.
    const indexKeys = (Array.isArray(found) && found.every(Array.isArray) ? found : [found]) as unknown[][];
    const suffix = this.isUnique ? undefined : encodeTuple([row.id]);
    return indexKeys.map((indexKey) => ({ key: this.#entryKey(indexKey, suffix, row), indexKey }));
  }

  #entryKey(indexKey: readonly unknown[], suffix: Uint8Array | undefined, row: Pick<Row, 'key'>): Uint8Array {
    let key: Uint8Array;
    try {
      key = this.codec.encode(indexKey);
    } catch (error) {
      throw this.#refusal(
        row,
        (error as Error).message,
        'return an array with the declared types, a list of them, or undefined',
      );
    }
    key = suffix === undefined ? key : concatBytes(key, suffix);
    if (key.length > ENTRY_KEY_BYTES_MAX) {
      throw this.#refusal(
        row,
        `its entry has ${key.length} bytes, but the limit is ${ENTRY_KEY_BYTES_MAX}`,
        'index a hash instead',
      );
    }
    return key;
  }

  #refusal(row: Pick<Row, 'key'>, problem: string, hint: string): InvalidArgumentError {
    const message = `the index "${this.name}" cannot hold the record ${keyText(row.key)}: ${problem}`;
    return new InvalidArgumentError(message, { hint, details: { index: this.name } });
  }
}

export function entriesView(root: Braid, name: string): Braid {
  if (typeof name !== 'string' || !/^[\w-]{1,64}$/.test(name)) {
    throw new InvalidArgumentError(`${argumentText(name)} cannot be the name of an index`, {
      hint: 'use up to 64 letters, digits, hyphens and underscores',
    });
  }
  return root.sub(['index', name]);
}

export class Layout {
  readonly root: Braid;
  readonly progress: Braid;
  /** The records as bytes. A read through it does not count as a read through the schema, which can forbid a write-back. */
  readonly records: Braid;
  /** The records with decoded values, by their ids. */
  readonly values: Braid<Uint8Array, unknown>;
  readonly keyCodec: KeyCodec<unknown>;
  readonly valueCodec: Codec<unknown>;
  readonly indexes: ReadonlyMap<string, IndexLayout>;

  constructor(
    view: Braid<unknown, unknown>,
    definition: TableDefinition<unknown, unknown, Record<string, IndexTypes>>,
  ) {
    requireKnownOptions('table', definition, ['key', 'value', 'indexes']);
    if (typeof view?.withCodec !== 'function' || !definition?.key || !definition.value || !definition.indexes) {
      throw new InvalidArgumentError('table needs a view, and the options key, value and indexes', {
        hint: "for example table(db.sub(['users']), { key: utf8, value: json(), indexes: {} })",
      });
    }
    // A backfill must not miss a record, whatever reads the view prefers.
    this.root = view.withCodec({ key: bytesCodec, value: bytesCodec }).with({ read: 'leader' });
    this.progress = this.root.sub(['progress']);
    this.records = this.root.sub(['records']);
    this.values = this.records.withCodec({ value: definition.value });
    this.keyCodec = definition.key;
    this.valueCodec = definition.value;
    this.indexes = new Map(
      Object.entries(definition.indexes).map(([name, index]) => [name, new IndexLayout(this.root, name, index)]),
    );
  }

  idOf(key: unknown): Uint8Array {
    return copyBytes(encodeKey(this.keyCodec, key));
  }

  keyOf(id: Uint8Array): unknown {
    return this.keyCodec.decode(copyBytes(id));
  }

  decode(id: Uint8Array, bytes: Uint8Array): Row {
    // A codec may decode in place, and a write stores these bytes afterwards.
    const value = decodePresent(this.valueCodec, id, copyBytes(bytes));
    if (isPromise(value)) {
      throw new InvalidArgumentError('the value codec of a table returned a promise', {
        hint: 'make decode synchronous',
      });
    }
    return { id, bytes, key: this.keyOf(id), value };
  }

  encode(id: Uint8Array, value: unknown): Row {
    requireWritableKey(this.keyCodec, id, 0);
    return this.decode(id, copyBytes(encodeValue(this.valueCodec, value, id)));
  }

  /** Returns whether a record exists and has an entry. An entry alone does not prove that, because it may outlive the record briefly. */
  async hasEntry(tx: AnyTransaction, index: IndexLayout, id: Uint8Array, entryKey: Uint8Array): Promise<boolean> {
    const bytes = await tx.use(this.records).get(id);
    return index.entriesOf(bytes && this.decode(id, bytes)).has(toLatin1(entryKey));
  }
}
