/** Writes the records of a table in the two forms that `braid table import --from-export` reads. */
import { utf8 } from '../../base/bytes.ts';
import type { DetailedEntry } from '../../client/kv/kv-types.ts';
import { all } from '../../client/kv/ranges.ts';
import { UsageError } from '../failure.ts';
import { compactJson, fieldsOf } from '../import/json-text.ts';
import { CSV_START, csvCell, csvLine, csvText } from '../kv/csv-rows.ts';
import { expireAtOf } from '../kv/details.ts';
import type { Session } from '../session.ts';
import { showValue } from '../text-form.ts';
import { type CellType, commonType, EXPIRY_COLUMN, exactJson, KEY_COLUMN, typeOfJson } from './cells.ts';
import type { StoredTable } from './stored-table.ts';

type Entry = DetailedEntry<Uint8Array, Uint8Array>;

/** It is the limit of Excel. */
const CSV_COLUMNS_MAX = 16_384;

const noCsv = (why: string): UsageError => new UsageError(why, 'export with -o jsonl, which holds every record');

function jsonLine(table: StoredTable, { key, value, expireAtMs }: Entry): string {
  const text = exactJson(table.valueCodec, value);
  const content =
    text === undefined || /^\s|[\r\n]|\s$/.test(text)
      ? `"codec":"${table.valueCodec}","base64":"${showValue(value, 'base64').text}"`
      : `"record":${text}`;
  const expiry = expireAtMs === undefined ? '' : `,"expireAt":"${expireAtOf(expireAtMs)}"`;
  return `{"key":${JSON.stringify(table.keyText(key))},${content}${expiry}}\n`;
}

function csvFields(table: StoredTable, { key, value }: Entry): ReadonlyMap<string, string> {
  const text = compactJson(exactJson(table.valueCodec, value) ?? '');
  if (!text.startsWith('{')) {
    throw noCsv(`CSV cannot hold the record ${table.keyText(key)}, because it is not an object of JSON values`);
  }
  return fieldsOf(text).texts;
}

/** Reads the table once to find its columns. Returns the header, and the function that formats a row. */
async function csvForm(table: StoredTable): Promise<[header: string, line: (entry: Entry) => string]> {
  const types = new Map<string, CellType>();
  for await (const entry of table.records.scan(all(), { details: true })) {
    csvFields(table, entry).forEach((text, name) => {
      const type = typeOfJson(text);
      types.set(name, commonType(types.get(name) ?? type, type));
    });
    if (types.size + 2 > CSV_COLUMNS_MAX) {
      throw noCsv(`the records need more than ${CSV_COLUMNS_MAX} columns`);
    }
  }
  // The reader trims names, and finds the key column in any letter case.
  const heads = Array.from(types, ([name, type]) =>
    csvCell(utf8(type === 'string' && !/:|^$|\s$|^\s*_/.test(name) ? name : `${name}:${type}`)),
  );
  const line = (entry: Entry): string => {
    const fields = csvFields(table, entry);
    for (const [name, text] of fields) {
      const type = types.get(name);
      if (type === undefined || commonType(type, typeOfJson(text)) !== type) {
        throw noCsv(
          `the record ${table.keyText(entry.key)} has changed during the export, and does not fit the columns`,
        );
      }
    }
    const cells = Array.from(types, ([name, type]) => {
      const text = fields.get(name);
      const cell = text !== undefined && type === 'string' ? (JSON.parse(text) as string) : text;
      // An empty cell is an absent field, so empty text gets the apostrophe that marks text.
      return cell === '' ? "'" : csvCell(utf8(cell ?? ''));
    });
    return csvLine([csvText(table.keyText(entry.key)), ...cells, expireAtOf(entry.expireAtMs) ?? '']);
  };
  return [CSV_START + csvLine([KEY_COLUMN, ...heads, EXPIRY_COLUMN]), line];
}

export async function exportTable(session: Session, table: StoredTable): Promise<void> {
  const [header, line] =
    session.printer.mode === 'csv' ? await csvForm(table) : ['', (entry: Entry): string => jsonLine(table, entry)];
  await session.io.stdout.write(session.options.headers ? header : '');
  for await (const { entries } of table.records.scan(all(), { details: true }).pages()) {
    await session.io.stdout.write(entries.map(line).join(''));
  }
}
