/**
 * Rows as `braid offline dump` and `braid scan -o jsonl` or `-o csv` print them: key and value in their text forms, and when the
 * entry expires. Nothing is lost on the way, whatever bytes they hold.
 */
import { concatBytes, utf8, hasHalfPair } from '../../base/bytes.ts';
import { UsageError } from '../failure.ts';
import { type KeyFormat, parseKey } from '../text-form.ts';
import { textOfCell } from '../kv/csv-rows.ts';
import { parseTime } from '../parse-time.ts';
import { type Layout, preview, wrongColumnCount } from './layout.ts';
import { ROW_FIELDS } from './row-columns.ts';
import type { MappedRow } from './row-mapper.ts';
import { type SourceRecord, rejected } from './source-record.ts';

export interface DumpedRowOptions {
  /** The form of the keys in JSON. In CSV they are always escaped text. */
  readonly keyFormat: KeyFormat | 'utf8';
  /** The file's format decides `keyFormat`. */
  readonly isKeyFormatFixed?: boolean;
  /** Put before every key. */
  readonly keyPrefix: Uint8Array;
  readonly keyBytesMax: number;
  readonly entryBytesMax: number;
  /** Unix milliseconds; rows that expired before are passed over. */
  readonly nowMs: number;
  /** The columns, if the file is CSV. */
  readonly layout?: Layout | undefined;
}

/** Maps records to rows; the same face as `RowMapper`. */
export class DumpedRowMapper {
  readonly #options: DumpedRowOptions;
  /** Rows passed over because they have expired. */
  expired = 0;
  /** Lines that repeat the header, as in files that were joined. */
  repeatedHeaders = 0;
  #header: string | undefined;

  constructor(options: DumpedRowOptions) {
    this.#options = options;
  }

  /** Undefined for a row that has expired. */
  map(record: SourceRecord): MappedRow | undefined {
    switch (record.type) {
      case 'reject':
        return record;
      case 'fields':
        return this.#mapCells(record.line, record.fields, record.raw);
      case 'object':
        return this.#mapObject(record.line, record.object);
    }
  }

  #mapCells(line: number, cells: readonly string[], raw: string): MappedRow | undefined {
    const layout = this.#options.layout as Layout;
    const { names } = layout;
    if (line === layout.headerLine) {
      // Without an expiry column, a line that equals the header is a valid entry.
      this.#header = names.includes('expireAt') ? raw : undefined;
      return undefined;
    }
    if (raw.replace(/^\uFEFF/, '') === this.#header) {
      this.repeatedHeaders++;
      return undefined;
    }
    const wrong = wrongColumnCount(layout, line, cells);
    if (wrong !== undefined) {
      return wrong;
    }
    const cell = (name: string): string => textOfCell(cells[names.indexOf(name)] ?? '');
    return this.#mapObject(line, {
      key: cell('key'),
      value: cell('value'),
      encoding: cell('encoding').trim() || 'text',
      expireAt: cell('expireAt').trim() || undefined,
    });
  }

  #mapObject(line: number, object: Readonly<Record<string, unknown>>): MappedRow | undefined {
    const unknown = Object.keys(object).find((name) => !ROW_FIELDS.includes(name));
    if (unknown !== undefined) {
      return rejected(line, 'NotARow', `the field ${JSON.stringify(unknown)} is not part of the rows format`);
    }
    const { key: keyText, value: valueText, encoding = 'utf8', expireAt } = object;
    if (typeof keyText !== 'string') {
      return rejected(line, 'NoKeyField', 'the field "key" is missing or is not a string');
    }
    if (typeof valueText !== 'string') {
      return rejected(line, 'NotARow', 'the field "value" is missing or is not a string');
    }
    const expireAtMs = typeof expireAt === 'string' ? parseTime(expireAt) : undefined;
    if (expireAtMs === undefined && expireAt !== undefined && expireAt !== null) {
      const shown = preview([JSON.stringify(expireAt)]);
      return rejected(
        line,
        'NotARow',
        `the field "expireAt" is ${shown}, which is ambiguous or not a time; write it like 2030-01-31T12:00:00Z`,
      );
    }
    const { layout, keyBytesMax, entryBytesMax, nowMs } = this.#options;
    const keyFormat = layout === undefined && this.#options.keyFormat !== 'auto' ? this.#options.keyFormat : 'text';
    const own = bytesOf(keyText, keyFormat);
    const value = bytesOf(valueText, encoding);
    if (own === undefined) {
      return rejected(
        line,
        'NotARow',
        `the key is not in the format ${keyFormat}${this.#options.isKeyFormatFixed === true ? '' : '; pass --key-format'}`,
      );
    }
    if (value === undefined) {
      return rejected(line, 'NotARow', `the value is not in the format ${JSON.stringify(encoding)}`);
    }
    if (own.length === 0) {
      return rejected(line, 'EmptyKey', 'the key is empty');
    }
    const key = concatBytes(this.#options.keyPrefix, own);
    if (key.length > keyBytesMax) {
      return rejected(line, 'KeyTooLarge', `the key has ${key.length} bytes, the limit is ${keyBytesMax}`);
    }
    if (key.length + value.length > entryBytesMax) {
      const size = key.length + value.length;
      return rejected(line, 'ValueTooLarge', `key and value have ${size} bytes, the limit is ${entryBytesMax}`);
    }
    if (expireAtMs !== undefined && expireAtMs <= nowMs) {
      this.expired++;
      return undefined;
    }
    return { type: 'row', row: { line, key, value, ...(expireAtMs === undefined ? {} : { expireAtMs }) } };
  }
}

/** Bytes of a text form; undefined when it is not in that form. */
export function bytesOf(text: string, form: unknown): Uint8Array | undefined {
  switch (form) {
    case 'utf8':
      return hasHalfPair(text) ? undefined : utf8(text);
    case 'text':
    case 'escaped':
    case 'hex':
    case 'base64':
      try {
        return parseKey(text, form);
      } catch (error) {
        if (!(error instanceof UsageError)) {
          throw error;
        }
        return undefined;
      }
    default:
      return undefined;
  }
}
