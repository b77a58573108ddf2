/** A table as the command line sees it: without a declaration, through what the table stores about itself. */
import { isUtf8 } from 'node:buffer';
import type { Option } from 'commander';
import { formatArrayKey } from '../../base/array-key-text.ts';
import { keyLabel, readableKey } from '../../base/readable-key.ts';
import { decodeTuple, elementsOf, hasZeroText } from '../../base/tuple-encoding.ts';
import { arrayKey } from '../../client/kv/array-key.ts';
import { bytesCodec, type Codec, type KeyCodec, utf8Codec } from '../../client/kv/codecs.ts';
import { json, type JsonNumbers } from '../../client/kv/json-codec.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { msgpack } from '../../client/kv/msgpack-codec.ts';
import type { FormatName } from '../../client/kv/schema.ts';
import { type RawRecord, type RawWriteOptions, writeRecords } from '../../table/bulk.ts';
import { type Index, type IndexDescription, listTables, table, type TableDescription } from '../../table/index.ts';
import { choice, flag } from '../common-options.ts';
import { refuseEmptyBound } from '../empty-bounds.ts';
import { UsageError } from '../failure.ts';
import type { Session } from '../session.ts';
import { type Pattern, parseTablePrefix } from './arguments.ts';

export type KeyCodecName = 'text' | 'array' | 'bytes';

export interface CodecFlags {
  readonly keyCodec?: KeyCodecName;
  readonly valueCodec?: FormatName;
}

export const KEY_CODECS: Readonly<Record<KeyCodecName, KeyCodec<unknown>>> = {
  text: utf8Codec,
  array: arrayKey(),
  bytes: bytesCodec,
};

export const valueCodecOf = (format: FormatName, numbers: JsonNumbers = 'bigint'): Codec<unknown> =>
  format === 'json' ? json({ numbers }) : msgpack();

export const codecFlags = (): Option[] => [
  flag('--key-codec <codec>', 'text, array or bytes; needed only if the table does not store it').argParser(
    choice(['text', 'array', 'bytes']),
  ),
  flag('--value-codec <codec>', 'json or msgpack; needed only if the table does not store it').argParser(
    choice(['json', 'msgpack']),
  ),
];

/** Returns the reason why a parsed key does not fit a codec, or undefined if it does. */
export function keyProblem(codec: KeyCodecName, id: Uint8Array): string | undefined {
  if (codec === 'array' && (formatArrayKey(id) === undefined || hasZeroText(decodeTuple(id) ?? []))) {
    return `the keys of the table are arrays, but ${keyLabel(id)} is not a valid one`;
  }
  return codec === 'text' && (elementsOf(id).length > 0 || !isUtf8(id))
    ? `the keys of the table are text, but ${keyLabel(id)} is not`
    : undefined;
}

export class StoredTable {
  readonly name: string;
  readonly view: Braid;
  readonly records: Braid;
  /** It is undefined if there is no table at this prefix. */
  readonly description: TableDescription | undefined;
  readonly #codecs: CodecFlags;

  private constructor(name: string, view: Braid, description: TableDescription | undefined, flags: CodecFlags) {
    const merged = <T extends string>(part: string, stored: T | 'other' = 'other', given?: T): T | undefined => {
      if (stored !== 'other' && given !== undefined && given !== stored) {
        throw new UsageError(`the ${part} codec of ${name} is ${stored}, not ${given}`, `omit --${part}-codec`);
      }
      return stored === 'other' ? given : stored;
    };
    this.name = name;
    this.view = view;
    this.records = view.sub(['records']);
    this.description = description;
    this.#codecs = {
      keyCodec: merged<KeyCodecName>('key', description?.codecs?.key, flags.keyCodec),
      valueCodec: merged<FormatName>('value', description?.codecs?.value, flags.valueCodec),
    } as CodecFlags;
  }

  static async at(db: Braid, prefix: Uint8Array, flags: CodecFlags): Promise<StoredTable> {
    const view = db.sub(prefix);
    const description = await table(view, { key: bytesCodec, value: bytesCodec, indexes: {} }).describe();
    return new StoredTable(keyLabel(prefix), view, description, flags);
  }

  /** @throws UsageError if it is unknown */
  get keyCodec(): KeyCodecName {
    return this.#codecs.keyCodec ?? this.#unknown('key', 'text, array or bytes');
  }

  /** @throws UsageError if it is unknown */
  get valueCodec(): FormatName {
    return this.#codecs.valueCodec ?? this.#unknown('value', 'json or msgpack');
  }

  get typedKey(): Codec<unknown> | undefined {
    const types = this.description?.codecs?.keyTypes;
    return types && arrayKey(...types);
  }

  #unknown(part: string, choices: string): never {
    throw new UsageError(`the ${part} codec of ${this.name} is not stored`, `pass --${part}-codec with ${choices}`);
  }

  /** Returns a record's key as `parseKey` reads it. */
  keyText(id: Uint8Array): string {
    const { keyCodec } = this.#codecs;
    const array = keyCodec === 'array' ? formatArrayKey(id) : undefined;
    return array !== undefined ? `\\${array}` : keyCodec === 'text' ? readableKey(id) : keyLabel(id);
  }

  requireKey(id: Uint8Array): Uint8Array {
    const problem = keyProblem(this.keyCodec, id);
    if (problem !== undefined) {
      throw new UsageError(problem, String.raw`write text as it is, and an array like '\["ann",1]'`);
    }
    return id;
  }

  write(records: readonly RawRecord[], options: RawWriteOptions = {}): ReturnType<typeof writeRecords> {
    const key = KEY_CODECS[this.keyCodec];
    return writeRecords(this.view, records, { ...options, key });
  }

  /** Returns the versions of an index, the latest last. */
  versionsOf(name: string): IndexDescription[] {
    return this.description?.indexes.filter((index) => index.name === name) ?? [];
  }

  noSuchIndex(name: string): UsageError {
    const names = [...new Set(this.description?.indexes.map((index) => index.name))].join(', ');
    return new UsageError(`${this.name} has no index ${JSON.stringify(name)}`, `its indexes are: ${names || 'none'}`);
  }

  index({ name, fields, unique }: IndexDescription, numbers: JsonNumbers): Index<Uint8Array, unknown, unknown> {
    if (fields === undefined) {
      throw new UsageError(
        `the index "${name}" was stored with a key function`,
        'declare it with fields in the application, and await table.migrate()',
      );
    }
    const value = valueCodecOf(this.valueCodec, numbers);
    return table(this.view, { key: bytesCodec, value, indexes: { [name]: { fields, unique } } }).index(name);
  }
}

/** The timeout applies to each call, because the work on a table may take long. */
const dbOf = async (session: Session): Promise<Braid> =>
  (await session.db()).with({ timeoutMs: session.options.timeout });

export async function openTable(
  session: Session,
  text: string,
  flags: CodecFlags & { readonly create?: true },
  hint: string = `name it like '["shop", "orders"]'; "braid table list" finds tables`,
): Promise<StoredTable> {
  refuseEmptyBound('TABLE', text);
  const prefix = parseTablePrefix(text);
  const found = await StoredTable.at(await dbOf(session), prefix, flags);
  if (found.description === undefined && flags.create !== true) {
    throw new UsageError(`there is no table at ${found.name}`, hint);
  }
  return found;
}

export async function* matchingTables(
  session: Session,
  pattern: Pattern,
  flags: CodecFlags,
): AsyncGenerator<StoredTable> {
  const db = await dbOf(session);
  for await (const path of listTables(db, pattern)) {
    yield await StoredTable.at(db, arrayKey().encode(path), flags);
  }
}
