/**
 * The definition of an index, and the entries that it gives a record. They come from the stored bytes and never pass through a schema,
 * so every program that has read the definition computes the same ones.
 */
import { types } from 'node:util';
import { assert } from '../base/assert.ts';
import { concatBytes, startsWith, toLatin1 } from '../base/bytes.ts';
import { encodeTuple } from '../base/tuple-encoding.ts';
import { argumentText } from '../client/core/argument-text.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { requireFlag } from '../client/core/stray-fields.ts';
import { arrayKey } from '../client/kv/array-key.ts';
import type { Codec, TupleCodec } from '../client/kv/codecs.ts';
import { json } from '../client/kv/json-codec.ts';
import { type FormatName, LOADED_FORMATS } from '../client/kv/schema.ts';
import { dateAt } from '../env/real/dates.ts';
import type { FieldType, IndexFields } from './definition.ts';

/** The keys of the entries of one record in one index, by their Latin-1 text. */
export type Entries = ReadonlyMap<string, Uint8Array>;

/** It is half of the limit for keys, which leaves the rest to the prefix. */
const ENTRY_KEY_BYTES_MAX = 4096;
const PATH = /^(?=.)([^.[\]]+(\.[^.[\]]+)*)?(\[\](\.[^.[\]]+)*)?$/;
const PARSERS = { json: json({ numbers: 'nearest' }), bigints: json({ numbers: 'bigint' }) };

/** A time without an offset is refused, because it would depend on the time zone of the writer. */
const isoMs = (text: string): number =>
  Temporal.Instant.from(/^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00Z` : text).epochMilliseconds;

const same = (value: unknown): unknown => value;
const asNumber = (value: unknown): unknown => (typeof value === 'bigint' ? Number(value) : value);

/** Each function returns a value of another type unchanged, and the key codec then refuses it. */
const CONVERSIONS: Readonly<Record<FieldType, (value: unknown) => unknown>> = {
  string: same,
  // A sigma has another lowercase form at the end of a word, so the beginning of a text would not match the whole.
  lowercase: (value) => (typeof value === 'string' ? value.toLowerCase().replaceAll('ς', 'σ') : value),
  integer: asNumber,
  float: asNumber,
  bigint: (value) => (Number.isSafeInteger(value) ? BigInt(value as number) : value),
  boolean: same,
  bytes: same,
  date(value) {
    try {
      return typeof value === 'string' ? dateAt(isoMs(value)) : typeof value === 'number' ? dateAt(value) : value;
    } catch {
      throw new InvalidArgumentError(`${argumentText(value)} is neither an ISO date nor an ISO time with an offset`);
    }
  },
};

interface Field {
  readonly path: string;
  readonly type: FieldType;
  readonly fallback: unknown;
  /** The path of the list that the field is in. */
  readonly list: string | undefined;
  /** The names that lead to the field from the record, or from an element of that list. */
  readonly steps: readonly string[];
}

function valueAt(start: unknown, steps: readonly string[]): unknown {
  let value = start;
  for (const step of steps) {
    if (typeof value !== 'object' || value === null) {
      return value === null ? null : undefined;
    }
    if (Array.isArray(value)) {
      throw new InvalidArgumentError(`the field "${step}" is looked up in a list, but its path has no [] there`);
    }
    value = value instanceof Map ? value.get(step) : Object.hasOwn(value, step) ? Reflect.get(value, step) : undefined;
  }
  return value;
}

/** A default is stored as JSON. */
const storable = (value: unknown): unknown =>
  Array.isArray(value) ? value.map(storable) : types.isDate(value) ? value.getTime() : asNumber(value);

function fieldOf(path: string, given: IndexFields[string]): Field {
  const details = typeof given === 'string' ? { type: given } : given;
  requireKnownOptions(`the field "${path}"`, details, ['type', 'default']);
  if (!Object.hasOwn(CONVERSIONS, details?.type)) {
    throw new InvalidArgumentError(`the field "${path}" has the unknown type ${argumentText(details?.type)}`, {
      hint: `the types are ${Object.keys(CONVERSIONS).join(', ')}`,
    });
  }
  // An object lists names that are numbers first, which would change the order of the fields.
  if (!PATH.test(path) || /^\d+$/.test(path)) {
    throw new InvalidArgumentError(`${argumentText(path)} is not the path of a field`, {
      hint: "join names with dots, and put [] after one list at most, as in 'items[].sku'",
    });
  }
  const [head = '', rest] = path.split('[]');
  const steps = rest === undefined ? head.split('.') : rest.split('.').slice(1);
  const list = rest === undefined ? undefined : head;
  return { path, type: details.type, fallback: storable(details.default), list, steps };
}

/** Await it before creating the rules of stored indexes. A program that declares one has loaded its format already. */
export async function loadFormats(indexes: readonly { readonly format?: FormatName }[]): Promise<void> {
  if (LOADED_FORMATS.msgpack === undefined && indexes.some(({ format }) => format === 'msgpack')) {
    await import('../client/kv/msgpack-codec.ts');
  }
}

const isElement = (field: Field): boolean => field.steps.length === 0;

export class IndexRule {
  readonly name: string;
  readonly isUnique: boolean;
  readonly format: FormatName;
  /** The fields as the catalog stores them. */
  readonly fields: IndexFields;
  /** Two definitions with the same text give the same entries. */
  readonly shape: string;
  /** It converts the keys of queries in the same way as fields. */
  readonly codec: TupleCodec<readonly unknown[]>;
  readonly parser: Codec<unknown>;
  readonly #fields: readonly Field[];
  readonly #elements: TupleCodec<readonly unknown[]>;
  readonly #list: readonly string[] | undefined;

  constructor(name: string, definition: { fields: IndexFields; unique?: boolean | undefined }, format: FormatName) {
    const fields = Object.entries(definition.fields).map(([path, field]) => fieldOf(path, field));
    const lists = new Set(fields.flatMap(({ list }) => list ?? []));
    if (fields.length === 0 || lists.size > 1) {
      throw new InvalidArgumentError(`the index "${name}" needs at least one field, and can have one list at most`, {
        hint: "for example { fields: { 'items[].sku': 'string', 'items[].count': 'integer' } }",
      });
    }
    const elements: TupleCodec<readonly unknown[]> = arrayKey(
      ...fields.map(({ type }) => (type === 'lowercase' ? 'string' : type)),
    );
    this.name = name;
    this.isUnique = requireFlag(definition.unique, 'unique');
    this.format = format;
    this.fields = Object.fromEntries(
      fields.map(({ path, type, fallback }) => [path, fallback === undefined ? type : { type, default: fallback }]),
    );
    this.shape = `${this.isUnique ? 'unique ' : ''}${format} ${JSON.stringify(this.fields)}`;
    this.codec = {
      ...elements,
      encode: (key) => elements.encode(Array.isArray(key) ? this.#converted(key) : key),
      prefix: (...parts) => elements.prefix(...this.#converted(parts)),
    };
    const hasBigint = fields.some(({ type }) => type === 'bigint');
    const parser = format === 'msgpack' ? LOADED_FORMATS.msgpack : PARSERS[hasBigint ? 'bigints' : 'json'];
    assert(parser !== undefined, 'the format of an index was not loaded');
    this.parser = parser;
    this.#fields = fields;
    this.#elements = elements;
    this.#list = [...lists][0]?.split('.').filter(Boolean);
    fields.forEach((field) => field.fallback === undefined || this.#requireDefault(field));
  }

  #requireDefault(field: Field): void {
    const { path, type, fallback } = field;
    try {
      const stored: unknown = JSON.parse(JSON.stringify(fallback));
      const codec: Codec<readonly unknown[]> = arrayKey(type === 'lowercase' ? 'string' : type);
      (isElement(field) ? (stored as unknown[]) : [stored]).map((one) => codec.encode([CONVERSIONS[type](one)]));
    } catch (cause) {
      throw new InvalidArgumentError(`the default of the field "${path}" does not have its type, ${type}`, {
        cause,
        hint: 'a path that ends with [] takes a list as its default, and bytes cannot have one',
      });
    }
  }

  #converted(parts: readonly unknown[]): unknown[] {
    return parts.map((part, i) => CONVERSIONS[this.#fields[i]?.type ?? 'string'](part));
  }

  #elementsIn(record: unknown): Iterable<unknown> {
    if (this.#list === undefined) {
      return [undefined];
    }
    const stored = valueAt(record, this.#list);
    const list = (stored === undefined ? this.#fields.find(isElement)?.fallback : stored) ?? [];
    if (!Array.isArray(list) && !(list instanceof Set)) {
      throw new InvalidArgumentError(`the value at "${this.#list.join('.')}[]" is not a list`);
    }
    return list;
  }

  /** Returns undefined if one of the fields has no value. */
  #indexKeyOf(record: unknown, element: unknown): unknown[] | undefined {
    const indexKey: unknown[] = [];
    for (const field of this.#fields) {
      const stored = valueAt(field.list === undefined ? record : element, field.steps);
      const value = stored === undefined && !isElement(field) ? field.fallback : stored;
      if (value === undefined || value === null) {
        return undefined;
      }
      indexKey.push(value);
    }
    return this.#converted(indexKey);
  }

  /** Returns the entries of a parsed record. @throws if the index cannot hold it */
  entriesIn(record: unknown, id: Uint8Array): Entries {
    const entries = new Map<string, Uint8Array>();
    const suffix = this.isUnique ? undefined : encodeTuple([id]);
    for (const element of this.#elementsIn(record)) {
      const indexKey = this.#indexKeyOf(record, element);
      if (indexKey !== undefined) {
        const start = this.#elements.encode(indexKey);
        const key = suffix === undefined ? start : concatBytes(start, suffix);
        if (key.length > ENTRY_KEY_BYTES_MAX) {
          throw new InvalidArgumentError(`its entry has ${key.length} bytes, but the limit is ${ENTRY_KEY_BYTES_MAX}`);
        }
        entries.set(toLatin1(key), key);
      }
    }
    return entries;
  }

  /** Returns the index key of an entry, or undefined if the parsed record does not have it. */
  indexKeyAt(entryKey: Uint8Array, record: unknown): unknown[] | undefined {
    try {
      for (const element of this.#elementsIn(record)) {
        const indexKey = this.#indexKeyOf(record, element);
        const start = indexKey && this.#elements.encode(indexKey);
        // After the elements of a shorter text, a longer one would continue with 0xff.
        if (start !== undefined && startsWith(entryKey, start) && entryKey[start.length] !== 0xff) {
          return indexKey;
        }
      }
    } catch {
      // The index cannot hold the record.
    }
    return undefined;
  }

  /** Describes an error of {@link entriesIn} with the names of the fields. */
  explain(error: unknown): string {
    const named = (_: string, i: string): string => `the field "${this.#fields[Number(i)]?.path}"`;
    return (error as Error).message.replace(/element (\d+) of the key/, named);
  }
}

/** The stored form of a record. It is parsed once, however many indexes the table has. */
export class StoredRecord {
  readonly id: Uint8Array;
  readonly bytes: Uint8Array;
  #parsed: { readonly parser: Codec<unknown>; readonly value: unknown } | undefined;
  readonly #entries = new Map<string, Entries | string>();

  constructor(id: Uint8Array, bytes: Uint8Array) {
    this.id = id;
    this.bytes = bytes;
  }

  /** Returns the entries, or the reason why the index cannot hold the record. */
  read(rule: IndexRule): Entries | string {
    return this.#entries.getOrInsertComputed(rule.shape, () => {
      try {
        if (this.#parsed?.parser !== rule.parser) {
          this.#parsed = { parser: rule.parser, value: rule.parser.decode(this.bytes) };
        }
        return rule.entriesIn(this.#parsed.value, this.id);
      } catch (error) {
        return rule.explain(error);
      }
    });
  }

  /** A record that an index cannot hold has no entries there, so that it can always be replaced or deleted. */
  entriesIn(rule: IndexRule): Entries {
    const entries = this.read(rule);
    return typeof entries === 'string' ? new Map() : entries;
  }
}
