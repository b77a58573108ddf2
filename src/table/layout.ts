/**
 * The declaration of a table, and the keys that it has under the prefix of its view.
 *
 *   ['catalog']                                 the definition and state of each index (catalog.ts), which every write and query reads
 *   ['codecs']                                  the formats of the keys and records, for tools that have no declaration
 *   ['index', slot, ...index key]               the id, in a unique index
 *   ['index', slot, ...index key, id]           the id, in any other index
 *   ['progress', slot, pass]                    the round, and the key up to which a pass of a build has come
 *   ['progress', slot, 'invalid']               the id of the latest record that was written although the index cannot hold it
 *   ['records'] + id                            the record
 *
 * An id is the encoded key of a record. A slot is the name of an index, followed by `.2` and so on for its later versions.
 */
import { copyBytes, toLatin1 } from '../base/bytes.ts';
import { argumentText } from '../client/core/argument-text.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { elementTypesOf, isArrayKey, type KeyPartTypes, requireWritableKey } from '../client/kv/array-key.ts';
import { bytesCodec, type Codec, encodeKey, type KeyCodec, utf8Codec } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';
import { type FormatName, formatOf } from '../client/kv/schema.ts';
import { encodeValue } from '../client/kv/view.ts';
import type { Reader } from '../client/txn/reader.ts';
import type { Transaction } from '../client/txn/transaction.ts';
import type { IndexDefinition } from './definition.ts';
import { IndexRule, StoredRecord } from './fields.ts';

/** A transaction with any codecs. */
export type AnyTransaction = Pick<Transaction, 'use' | 'inOrder' | 'abort' | 'isolation'>;

/** A transaction or a snapshot, with any codecs. */
export interface AnyReader {
  use<K, V>(view: Braid<K, V>): Reader<K, V>;
}

export interface Declaration {
  readonly key: KeyCodec<unknown>;
  readonly value: Codec<unknown>;
  readonly indexes: Readonly<Record<string, IndexDefinition>>;
}

/** The formats of a table's keys and records. `other` stands for any other codec. */
export interface TableCodecs {
  readonly key: 'text' | 'array' | 'other';
  /** The types of the elements of array keys, if the codec declares them. */
  readonly keyTypes?: readonly (keyof KeyPartTypes)[];
  readonly value: FormatName | 'other';
}

/** A record with its stored form. The value is undefined if the codec refuses it. */
export interface ReadRecord {
  readonly bytes: Uint8Array;
  readonly value: unknown;
}

export function requireIndexName(name: string): void {
  if (typeof name !== 'string' || !/^[\w-]{1,64}$/.test(name)) {
    throw new InvalidArgumentError(`${argumentText(name)} cannot be the name of an index`, {
      hint: 'use up to 64 letters, digits, hyphens and underscores',
    });
  }
}

function ruleOf(name: string, definition: IndexDefinition, format: TableCodecs['value']): IndexRule {
  requireIndexName(name);
  if (typeof definition?.fields !== 'object' || definition.fields === null) {
    throw new InvalidArgumentError(`the index "${name}" needs fields; an index cannot have a key function`, {
      hint: "declare it under the same name as { fields: { email: 'string' } }, store a computed value in a field, and await table.migrate()",
    });
  }
  requireKnownOptions(`the index "${name}"`, definition, ['fields', 'unique']);
  if (format === 'other') {
    throw new InvalidArgumentError(`the index "${name}" needs the value codec json() or msgpack()`, {
      hint: 'entries are computed from the stored bytes; to encrypt or convert single fields, use the options schema and encode',
    });
  }
  return new IndexRule(name, definition, format);
}

export class Layout {
  readonly root: Braid;
  /** The records as bytes. A read through it does not count as a read through the schema, which can forbid a write-back. */
  readonly records: Braid;
  readonly keyCodec: KeyCodec<unknown>;
  readonly valueCodec: Codec<unknown>;
  readonly codecs: TableCodecs;
  readonly declared: ReadonlyMap<string, IndexRule>;
  #values: Braid<Uint8Array, unknown> | undefined;
  #decoded: Braid<Uint8Array, ReadRecord> | undefined;

  constructor(view: Braid<unknown, unknown>, definition: Declaration) {
    requireKnownOptions('table', definition, ['key', 'value', 'indexes']);
    if (typeof view?.withCodec !== 'function' || !definition?.key || !definition.value || !definition.indexes) {
      throw new InvalidArgumentError('table needs a view, and the options key, value and indexes', {
        hint: "for example table(db.sub(['users']), { key: utf8, value: json(), indexes: {} })",
      });
    }
    const { key, value, indexes } = definition;
    // A build must not miss a record, whatever reads the view prefers.
    this.root = view.withCodec({ key: bytesCodec, value: bytesCodec }).with({ read: 'leader' });
    this.records = this.root.sub(['records']);
    this.keyCodec = key;
    this.valueCodec = value;
    const keyTypes = elementTypesOf(key);
    this.codecs = {
      ...(keyTypes && { keyTypes }),
      key: isArrayKey(key) ? 'array' : key === utf8Codec ? 'text' : 'other',
      value: formatOf(value) ?? 'other',
    };
    this.declared = new Map(
      Object.entries(indexes).map(([name, index]) => [name, ruleOf(name, index, this.codecs.value)]),
    );
  }

  /** Returns a table as a program without its declaration sees it. Its writes maintain every stored index. */
  static raw<K, V>(view: Braid<K, V>, key: KeyCodec<unknown> = bytesCodec): Layout {
    return new Layout(view as Braid<unknown, unknown>, { key, value: bytesCodec, indexes: {} });
  }

  /** The records for a caller who sees their values. A transaction notes such a read, and refuses a write-back that loses fields. */
  get values(): Braid<Uint8Array, unknown> {
    return (this.#values ??= this.records.withCodec({ value: this.valueCodec }));
  }

  /** Like {@link values}, with the stored form of each. */
  get decoded(): Braid<Uint8Array, ReadRecord> {
    const decode = (bytes: Uint8Array): ReadRecord => {
      try {
        return { bytes, value: this.valueCodec.decode(bytes) };
      } catch {
        return { bytes, value: undefined };
      }
    };
    return (this.#decoded ??= this.records.withCodec({ value: { decode, encode: ({ bytes }) => bytes } }));
  }

  entriesOf(slot: string): Braid {
    return this.root.sub(['index', slot]);
  }

  idOf(key: unknown): Uint8Array {
    return copyBytes(encodeKey(this.keyCodec, key));
  }

  /** Returns the key that an error or a problem shows. It is the id itself if the codec cannot decode that. */
  keyOf(id: Uint8Array): unknown {
    try {
      return this.keyCodec.decode(copyBytes(id));
    } catch {
      return id;
    }
  }

  encode(id: Uint8Array, value: unknown): StoredRecord {
    requireWritableKey(this.keyCodec, id, 0);
    return new StoredRecord(id, copyBytes(encodeValue(this.valueCodec, value, id)));
  }

  /** Reads these records, each of them once, and returns them in the same order. */
  async read(reader: AnyReader, ids: readonly Uint8Array[]): Promise<(StoredRecord | undefined)[]> {
    const unique = new Map(ids.map((id) => [toLatin1(id), id]));
    const found = await reader.use(this.records).getMany([...unique.values()]);
    const records = new Map([...unique].map(([text, id], i) => [text, found[i] && new StoredRecord(id, found[i])]));
    return ids.map((id) => records.get(toLatin1(id)));
  }
}
