/** Turns records into keys and values. Pure: no I/O, no order between rows but that the names stand above them. */
import { hasHalfPair } from '../../base/bytes.ts';
import { elementsOf, encodeTuple, hasZeroText, type TupleElement } from '../../base/tuple-encoding.ts';
import { UsageError } from '../failure.ts';
import type { KeyFormat } from '../text-form.ts';
import { decodeColumn } from './binary-column.ts';
import { compactJson, fieldAt } from './json-text.ts';
import { elementOf, type KeyColumn } from './key-columns.ts';
import { type Layout, plainName, wrongColumnCount } from './layout.ts';
import { type Reject, type SourceRecord, rejected } from './source-record.ts';

export const VALUE_FORMS = ['json', 'raw', 'base64', 'hex'] as const;
export type ValueForm = (typeof VALUE_FORMS)[number];

export interface MapperOptions {
  /** The field of a JSON object; of columns the layout says where the key is. */
  readonly keyColumn: string;
  /** The columns of an array key. The first is `keyColumn`. */
  readonly keyColumns?: readonly KeyColumn[] | undefined;
  /** Fields that make up the value; undefined means all of them. */
  readonly valueColumns: readonly string[] | undefined;
  /** `json`: an object of the columns. `raw`: the text of the only value column, or the whole row as it stands. The others decode that column. */
  readonly valueAs: ValueForm;
  /** Put before every key. After an array, the text of the key column is one more element. */
  readonly keyPrefix: Uint8Array;
  /** The format that the key is decoded from. Without it, the text is the key. */
  readonly keyFormat?: KeyFormat | undefined;
  readonly keyBytesMax: number;
  readonly entryBytesMax: number;
}

export interface Row {
  readonly line: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Unix milliseconds; without it the row never expires. */
  readonly expireAtMs?: number;
}

export type MappedRow =
  { readonly type: 'row'; readonly row: Row } | { readonly type: 'reject'; readonly reject: Reject };

export function requireOneRawColumn({ valueAs, valueColumns }: Pick<MapperOptions, 'valueAs' | 'valueColumns'>): void {
  if (valueAs !== 'json' && valueAs !== 'raw' && valueColumns?.length !== 1) {
    throw new UsageError(`--value-as ${valueAs} decodes one column`, 'name that column with --value-columns');
  }
  if (valueAs === 'raw' && valueColumns !== undefined && valueColumns.length !== 1) {
    throw new UsageError(
      '--value-as raw takes one value column or the whole row',
      'name one column with --value-columns, omit that flag, or use --value-as json',
    );
  }
}

const LONG_ROW_CHARS = 1_000_000;

/** Feed it the records in file order. */
export class RowMapper {
  readonly #options: MapperOptions;
  /** Undefined for JSON, whose objects name their fields themselves. */
  readonly #layout: Layout | undefined;
  /** Of each column of a JSON value its place and its name with what stands around it. */
  readonly #parts: readonly { readonly at: number; readonly name: string }[];
  readonly #keyNames: readonly string[];
  /** Lines that repeat the header, as files have them that were joined. */
  repeatedHeaders = 0;
  #header: string | undefined;

  constructor(options: MapperOptions, layout: Layout | undefined) {
    requireOneRawColumn(options);
    this.#options = options;
    this.#layout = layout;
    this.#keyNames = options.keyColumns?.map(({ name }) => name) ?? [options.keyColumn];
    const names = layout?.names ?? [];
    const shown = new Set(layout?.valueAt ?? names.keys());
    this.#parts = [...shown].map((at) => ({ at, name: `${JSON.stringify(names[at])}:` }));
  }

  /** Returns undefined for the header and its repetitions. */
  map(record: SourceRecord): MappedRow | undefined {
    switch (record.type) {
      case 'reject':
        return record;
      case 'object':
        return this.#mapObject(record);
      case 'fields':
        // In a single column the name may well be a key, too.
        if (record.line === this.#layout?.headerLine && record.fields.length > 1) {
          this.#header = record.raw;
        }
        return this.#layout === undefined || record.line === this.#layout.headerLine
          ? undefined
          : this.#mapFields(this.#layout, record.line, record.fields, record.raw);
    }
  }

  #mapFields(layout: Layout, line: number, fields: readonly string[], raw: string): MappedRow | undefined {
    const { keyAt, valueAt } = layout;
    if ((raw.startsWith('\uFEFF') ? raw.substring(1) : raw) === this.#header) {
      this.repeatedHeaders++;
      return undefined;
    }
    const wrong = wrongColumnCount(layout, line, fields);
    if (wrong !== undefined) {
      return wrong;
    }
    let value: string;
    if (this.#options.valueAs !== 'json') {
      value = valueAt === undefined ? raw : (fields[valueAt[0] as number] ?? '');
    } else {
      const { entryBytesMax } = this.#options;
      // Escapes could make the value six times as long as the row.
      if (
        raw.length > LONG_ROW_CHARS &&
        this.#parts.reduce((sum, { at }) => sum + (fields[at]?.length ?? 0), 0) > entryBytesMax
      ) {
        return rejected(line, 'ValueTooLarge', `the value has more than ${entryBytesMax} bytes, which is the limit`);
      }
      let text = '{';
      for (const { at, name } of this.#parts) {
        text += (text.length > 1 ? ',' : '') + name + JSON.stringify(fields[at] ?? '');
      }
      value = `${text}}`;
    }
    return this.#row(
      line,
      keyAt.map((at) => fields[at] ?? ''),
      value,
    );
  }

  #mapObject({ line, texts, raw }: SourceRecord & { readonly type: 'object' }): MappedRow {
    const { valueColumns, valueAs } = this.#options;
    const key: string[] = [];
    for (const keyColumn of this.#keyNames) {
      const keyText = fieldAt(texts, keyColumn);
      const valid = this.#options.keyColumns === undefined ? /^["\d-]/ : /^["\dtf-]/;
      if (keyText === undefined || !valid.test(keyText)) {
        const found =
          keyText === undefined ? `is missing${insteadOf(keyColumn, texts)}` : 'is neither a string nor a number';
        return rejected(line, 'NoKeyField', `the key field ${JSON.stringify(keyColumn)} ${found}`);
      }
      const part = textOf(keyText);
      if (hasHalfPair(part)) {
        return halfPair(line, keyColumn);
      }
      key.push(part);
    }
    if (valueColumns === undefined) {
      return this.#row(line, key, raw);
    }
    const absent = valueColumns.find((column) => fieldAt(texts, column) === undefined);
    if (absent !== undefined) {
      return rejected(line, 'WrongColumnCount', `the field ${JSON.stringify(absent)} is missing`);
    }
    if (valueAs !== 'json') {
      const text = fieldAt(texts, valueColumns[0] as string) as string;
      if (valueAs !== 'raw' && !text.startsWith('"')) {
        // Dumps write null for an empty value. The literals null and true would also be valid base64.
        return text === 'null' ? this.#row(line, key, '') : rejected(line, 'NotARow', 'the value is not a string');
      }
      const value = textOf(text);
      return hasHalfPair(value) ? halfPair(line, valueColumns[0] as string) : this.#row(line, key, value);
    }
    const fields = [...new Set(valueColumns)].map(
      (name) => `${JSON.stringify(name)}:${compactJson(fieldAt(texts, name) as string)}`,
    );
    return this.#row(line, key, `{${fields.join(',')}}`);
  }

  /** Returns the key without the prefix, or the reason why the texts of the key columns are no key. */
  #ownKey(texts: readonly string[]): Uint8Array | string {
    const { keyColumns, keyPrefix, keyFormat } = this.#options;
    const isArray = keyColumns !== undefined || (keyFormat === undefined && elementsOf(keyPrefix).length > 0);
    if (hasZeroText(elementsOf(keyPrefix)) || (isArray && hasZeroText(texts))) {
      return 'a text in the array key has a zero character';
    }
    if (keyColumns !== undefined) {
      const elements = keyColumns.map((column, i) => elementOf(column, texts[i] as string));
      const wrong = keyColumns[elements.indexOf(undefined)];
      return wrong === undefined
        ? encodeTuple(elements as TupleElement[])
        : `the key column ${JSON.stringify(wrong.name)} is not of the type ${wrong.type}`;
    }
    if (keyFormat === undefined) {
      return isArray ? encodeTuple(texts) : bytesOf(texts[0] as string);
    }
    const own = decodeColumn(texts[0] as string, keyFormat === 'auto' ? 'text' : keyFormat);
    return own?.length ? own : `the key is not in the format ${keyFormat}, which --key-format has chosen`;
  }

  #row(line: number, keyTexts: readonly string[], valueText: string): MappedRow {
    const { keyPrefix, valueAs, keyBytesMax, entryBytesMax } = this.#options;
    if (keyTexts.includes('')) {
      return rejected(line, 'EmptyKey', keyTexts.length === 1 ? 'the key is empty' : 'a key column is empty');
    }
    const own = this.#ownKey(keyTexts);
    if (typeof own === 'string') {
      return rejected(line, 'NoKeyField', own);
    }
    const key = keyPrefix.length === 0 ? own : Buffer.concat([keyPrefix, own]);
    if (key.length > keyBytesMax) {
      return rejected(line, 'KeyTooLarge', `the key has ${key.length} bytes, the limit is ${keyBytesMax}`);
    }
    const value = valueAs === 'json' || valueAs === 'raw' ? bytesOf(valueText) : decodeColumn(valueText, valueAs);
    if (value === undefined) {
      return rejected(line, 'NotARow', `the value is not in the format ${valueAs}, which --value-as has chosen`);
    }
    if (key.length + value.length > entryBytesMax) {
      return rejected(
        line,
        'ValueTooLarge',
        `key and value have ${key.length + value.length} bytes, the limit is ${entryBytesMax}`,
      );
    }
    return { type: 'row', row: { line, key, value } };
  }
}

/** What an object has in place of the key field: another spelling, or the rows in a list, as services answer. */
function insteadOf(keyColumn: string, texts: ReadonlyMap<string, string>): string {
  const similar = [...texts.keys()].find((name) => plainName(name) === plainName(keyColumn));
  if (similar !== undefined) {
    return `, but there is ${JSON.stringify(similar)}`;
  }
  const [list] = [...texts].find(([, text]) => /^\[\s*\{/.test(text) && text.includes(JSON.stringify(keyColumn))) ?? [];
  return list === undefined ? '' : `; if the rows are in ${JSON.stringify(list)}, import only that array`;
}

/** Short texts share memory, which for millions of them takes half the time of an encoder. */
const bytesOf = (text: string): Uint8Array => Buffer.from(text, 'utf8');

/** A JSON text as what it says; everything else as it is spelled. */
const textOf = (json: string): string => (json.startsWith('"') ? (JSON.parse(json) as string) : compactJson(json));

const halfPair = (line: number, field: string): MappedRow =>
  rejected(
    line,
    'NotText',
    `the field ${JSON.stringify(field)} has an unpaired surrogate (\\ud800 to \\udfff), which is not valid Unicode`,
  );
