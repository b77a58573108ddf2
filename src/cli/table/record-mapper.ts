/** Turns the rows of a file into the keys and stored records of a table. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../../client/core/defaults.ts';
import { CodecError } from '../../client/core/errors.ts';
import { type Codec, utf8Codec } from '../../client/kv/codecs.ts';
import type { FormatName } from '../../client/kv/schema.ts';
import { UsageError } from '../failure.ts';
import { bytesOf } from '../import/dumped-row.ts';
import { fieldsOf } from '../import/json-text.ts';
import type { KeyColumn } from '../import/key-columns.ts';
import { type Layout, preview } from '../import/layout.ts';
import { type MappedRow, type Row, RowMapper } from '../import/row-mapper.ts';
import { rejected, type SourceRecord } from '../import/source-record.ts';
import { textOfCell } from '../kv/csv-rows.ts';
import { type CellType, EXPIRY_COLUMN, jsonOfCell, KEY_COLUMN, parseTypedColumn, storedForm } from './cells.ts';
import { type KeyCodecName, keyProblem } from './stored-table.ts';

export interface RecordMapping {
  readonly keyCodec: KeyCodecName;
  /** The key codec of the application, if the table stores the types of its elements. */
  readonly typedKey: Codec<unknown> | undefined;
  readonly valueCodec: FormatName;
  readonly isExport: boolean;
  readonly keyColumn: string;
  readonly keyColumns: readonly KeyColumn[] | undefined;
  readonly valueColumns: readonly string[] | undefined;
  readonly types: ReadonlyMap<string, CellType>;
  /** The bytes that the table puts in front of a record's key. */
  readonly prefixBytes: number;
}

/** A cell is undefined if its field is absent. */
type Cell = readonly [name: string, type: CellType, text: string | undefined];

const EXPORTED_FIELDS: readonly string[] = ['key', 'record', 'codec', 'base64', 'expireAt'];

/** Refuses one row. */
function refuse(reason: string): never {
  throw new CodecError(reason);
}

const unescaped = (cell: string): string =>
  utf8Codec.decode(bytesOf(textOfCell(cell), 'text') ?? refuse(`${preview([cell])} has an invalid backslash escape`));

export class RecordMapper {
  readonly #mapping: RecordMapping;
  readonly #layout: Layout | undefined;
  readonly #rows: RowMapper;
  /** The names and types in the header of an exported CSV file. */
  readonly #heads: ReadonlyMap<string, [name: string, type: CellType]>;

  constructor(mapping: RecordMapping, layout: Layout | undefined) {
    const limits = { keyBytesMax: KEY_BYTES_MAX, entryBytesMax: Infinity };
    const heads = mapping.isExport ? (layout?.names ?? []) : [];
    this.#mapping = mapping;
    this.#layout = layout;
    this.#rows = new RowMapper({ ...mapping, ...limits, valueAs: 'json', keyPrefix: EMPTY_BYTES }, layout);
    this.#heads = new Map(heads.map((head) => [head, parseTypedColumn(unescaped(head))]));
    const unknown = layout && mapping.types.keys().find((name) => !layout.names.includes(name));
    if (unknown !== undefined) {
      throw new UsageError(
        `--types: there is no column ${JSON.stringify(unknown)}`,
        `columns: ${layout?.names.join(', ')}`,
      );
    }
  }

  get repeatedHeaders(): number {
    return this.#rows.repeatedHeaders;
  }

  /** Returns undefined for the header and its repetitions. */
  map(record: SourceRecord): MappedRow | undefined {
    if (record.type === 'reject') {
      return record;
    }
    const { line } = record;
    try {
      if (record.type === 'object' && this.#mapping.isExport) {
        return this.#sized(this.#exportedLine(record));
      }
      const mapped = this.#rows.map(record);
      return mapped?.type === 'row' ? this.#sized(this.#converted(mapped.row)) : mapped;
    } catch (error) {
      if (!(error instanceof CodecError)) {
        throw error;
      }
      return rejected(line, 'NotARow', error.message);
    }
  }

  #sized(row: Row): MappedRow {
    try {
      this.#mapping.typedKey?.decode(row.key);
    } catch (error) {
      refuse(
        `${(error as Error).message}; give each key column the type that the table has, as in --key-columns id:integer`,
      );
    }
    const keyBytes = this.#mapping.prefixBytes + row.key.length;
    if (keyBytes > KEY_BYTES_MAX) {
      return rejected(row.line, 'KeyTooLarge', `with the table's prefix, the key exceeds ${KEY_BYTES_MAX} bytes`);
    }
    return keyBytes + row.value.length > ENTRY_BYTES_MAX
      ? rejected(row.line, 'ValueTooLarge', `the key and the record exceed ${ENTRY_BYTES_MAX} bytes`)
      : { type: 'row', row };
  }

  /** The value of the given row is JSON, in which the cells of a CSV file are still text. */
  #converted(row: Row): Row {
    const { isExport, types, valueCodec } = this.#mapping;
    const text = utf8Codec.decode(row.value);
    if (this.#layout === undefined) {
      return { ...row, value: storedForm(valueCodec, text) };
    }
    const given = new Map(Array.from(fieldsOf(text).texts, ([name, cell]) => [name, JSON.parse(cell) as string]));
    if (!isExport) {
      const cells = Array.from(given, ([name, cell]): Cell => {
        const type = types.get(name) ?? 'string';
        return [name, type, cell === '' && type !== 'string' ? undefined : cell];
      });
      return { ...row, value: this.#recordOf(cells) };
    }
    const cells = [...given]
      .filter(([head, cell]) => head !== KEY_COLUMN && head !== EXPIRY_COLUMN && cell !== '')
      .map(([head, cell]): Cell => [...(this.#heads.get(head) as [string, CellType]), unescaped(cell)]);
    const key = textOfCell(given.get(KEY_COLUMN) as string);
    return this.#exported(row.line, key, this.#recordOf(cells), given.get(EXPIRY_COLUMN) || undefined);
  }

  #recordOf(cells: readonly Cell[]): Uint8Array {
    const members = cells.flatMap(([name, type, text]) => {
      if (text === undefined) {
        return [];
      }
      const form = type === 'date' ? ', such as 2030-01-31 or 2030-01-31T12:00:00Z' : '';
      const value =
        jsonOfCell(type, text) ??
        refuse(`the column ${JSON.stringify(name)} has "${preview([text])}", which is not of the type ${type}${form}`);
      return `${JSON.stringify(name)}:${value}`;
    });
    return storedForm(
      this.#mapping.valueCodec,
      `{${members.join(',')}}`,
      new Map(cells.map(([name, type]) => [name, type])),
    );
  }

  #exportedLine({ line, object, texts }: SourceRecord & { readonly type: 'object' }): Row {
    const { valueCodec } = this.#mapping;
    const { key, codec, base64, expireAt } = object;
    const record = texts.get('record');
    const isKnown = texts.keys().every((name) => EXPORTED_FIELDS.includes(name));
    if (!isKnown || typeof key !== 'string' || (record === undefined) !== (typeof base64 === 'string')) {
      refuse('a line of an export has "key", either "record" or "base64", and optionally "expireAt"');
    }
    if (record === undefined && codec !== valueCodec) {
      refuse(`the record is encoded as ${JSON.stringify(codec)}, but the table stores ${valueCodec}`);
    }
    const value = record === undefined ? bytesOf(base64 as string, 'base64') : storedForm(valueCodec, record);
    const expiry = typeof expireAt === 'string' ? expireAt : texts.get('expireAt');
    return this.#exported(line, key, value ?? refuse('the field "base64" is not base64'), expiry);
  }

  #exported(line: number, keyText: string, value: Uint8Array, expireAt: string | undefined): Row {
    const key = bytesOf(keyText, 'text') ?? refuse('the key has an invalid backslash escape');
    const problem = keyProblem(this.#mapping.keyCodec, key);
    if (problem !== undefined) {
      refuse(problem);
    }
    if (expireAt === undefined || expireAt === 'null') {
      return { line, key, value };
    }
    const time = jsonOfCell('date', expireAt) ?? refuse('write the expiry time like 2030-01-31T12:00:00Z');
    return { line, key, value, expireAtMs: Date.parse(JSON.parse(time) as string) };
  }
}
