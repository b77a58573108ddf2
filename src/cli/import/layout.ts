/**
 * Finds the names of a table's columns, and its header. Names come from `--columns`, or else from the header, which is the row
 * that has the name of the key column. A title may be above it. Anything less certain is refused.
 */
import { closestName } from '../../client/core/options.ts';
import { UsageError } from '../failure.ts';
import type { KeyColumn } from './key-columns.ts';
import { COLUMN_NAME_CHARS_MAX } from './limits.ts';
import { rejected } from './source-record.ts';

export interface LayoutOptions {
  /** Name or number (from 1) of the key column. */
  readonly keyColumn: string;
  /** The columns of an array key. The first is `keyColumn`. */
  readonly keyColumns?: readonly KeyColumn[] | undefined;
  /** Columns that make up the value; undefined means all of them. */
  readonly valueColumns?: readonly string[] | undefined;
  readonly columns?: readonly string[] | undefined;
  /** Undefined lets the first rows decide. */
  readonly header?: boolean | undefined;
  /** The line that has the names. */
  readonly headerRow?: number | undefined;
  /** Whether a row may lack its last columns, which are then empty. */
  readonly allowShortRows?: boolean | undefined;
}

export interface Layout {
  readonly names: readonly string[];
  readonly keyAt: readonly number[];
  /** Undefined means all. */
  readonly valueAt: readonly number[] | undefined;
  /** The line with the names; 0 without one. */
  readonly headerLine: number;
  readonly allowShortRows: boolean;
  /** A note for the user. */
  readonly remark?: string | undefined;
}

export interface HeadRow {
  readonly line: number;
  readonly fields: readonly string[];
}

/** So many rows are looked at for the header. */
export const HEADER_ROWS_MAX = 50;

/** Of a field that is too long for a name, only so much is kept that this can be seen. */
export const asHeadRow = ({ line, fields }: HeadRow): HeadRow => ({
  line,
  fields: fields.map((field) => field.substring(0, COLUMN_NAME_CHARS_MAX + 1)),
});

/** Names are the same in another case or with other spaces, however their accents are stored. */
export const plainName = (text: string): string =>
  text
    .substring(0, COLUMN_NAME_CHARS_MAX + 1)
    .normalize('NFC')
    .trim()
    .replace(/\s+/g, ' ')
    .toLowerCase();

const columnNumber = (text: string): number | undefined => (/^[1-9]\d{0,4}$/.test(text) ? Number(text) : undefined);

const filled = (fields: readonly string[]): number => fields.filter((field) => field.trim() !== '').length;

/** Without the empty fields that delimiters at the end of a row leave. */
function withoutTail(fields: readonly string[]): readonly string[] {
  let length = fields.length;
  while (length > 1 && (fields[length - 1] as string).trim() === '') {
    length--;
  }
  return fields.slice(0, length);
}

/** Where `wanted` is among the names: as it is written, else in another case or with other spaces; -1 if it is not. */
function placeOf(names: readonly string[], wanted: string): number {
  const exact = names.indexOf(wanted);
  if (exact >= 0) {
    return exact;
  }
  const plain = plainName(wanted);
  const found = names.flatMap((name, i) => (plainName(name) === plain ? [i] : []));
  return found.length === 1 ? (found[0] as number) : -1;
}

/** Whether a row has the name of the key column, as a header has it. */
export const hasName = (fields: readonly string[], keyColumn: string): boolean => placeOf(fields, keyColumn) >= 0;

/** Finds names, key column and value columns from the first rows. @throws UsageError */
export function resolveLayout(rows: readonly HeadRow[], options: LayoutOptions): Layout {
  const { keyColumn, columns, header, headerRow } = options;
  const [first] = rows;
  const named = headerRow === undefined ? undefined : rows.find(({ line }) => line >= headerRow);
  if (headerRow !== undefined && named?.line !== headerRow) {
    throw new UsageError(
      `line ${headerRow} is not the beginning of a row`,
      '--header-row counts all lines of the file from 1, including empty ones',
    );
  }
  // A field that equals the number of a column is no evidence of a header. A larger number, such as a year, can only be a name.
  const isNumber = (column: string): boolean =>
    rows.some(({ fields }) => (columnNumber(column) ?? Infinity) <= fields.length);
  if (columns !== undefined) {
    requireDistinct(columns, '--columns');
    // The file's own names are no row, even if nobody says that they are there.
    const isRepeated =
      header === undefined &&
      first !== undefined &&
      !columns.every(isNumber) &&
      columns.length <= first.fields.length &&
      columns.every((name, i) => plainName(name) === plainName(first.fields[i] as string));
    const own = named ?? (header === true || isRepeated ? first : undefined);
    return layoutOf(columns, options, own?.line ?? 0);
  }
  if (first === undefined) {
    return layoutOf([keyColumn], { ...options, keyColumns: undefined, valueColumns: undefined }, 0);
  }
  const isSearched = header === undefined && !isNumber(keyColumn);
  const found = named ?? (header === true ? first : isSearched ? findHeader(rows, keyColumn) : undefined);
  if (found !== undefined) {
    return layoutOf(namesOf(found.fields), options, found.line);
  }
  if (header === false || isNumber(keyColumn)) {
    if (header === undefined) {
      throw new UsageError(
        `the first line may be a header or a row: ${preview(first.fields)}`,
        'pass --header or --no-header, or name the columns with --columns',
      );
    }
    const unnamed = first.fields.map((_, i) => `column${i + 1}`);
    return layoutOf(unnamed, options, 0);
  }
  throw noSuchColumn(rows, keyColumn);
}

function noSuchColumn(rows: readonly HeadRow[], keyColumn: string): UsageError {
  // A title has fewer fields than the header.
  const { line, fields } = rows.reduce((best, row) =>
    withoutTail(row.fields).length > withoutTail(best.fields).length ? row : best,
  );
  const closest = closestName(keyColumn, fields)?.trim();
  let hint = 'if the file has no header, name its columns with --columns; --header-row names the line of the header';
  if (fields.length === 1 && hasName((fields[0] as string).split(/[,;|:\s]+/), keyColumn)) {
    hint = 'pass --delimiter; if whole lines are quoted, split them into columns in the spreadsheet and save again';
  } else if (closest?.startsWith("'") === true) {
    hint = `pass --quote "'" if apostrophes enclose the fields`;
  } else if (closest !== undefined) {
    hint = `did you mean --key-column ${closest}? If the file has no header, name its columns with --columns`;
  }
  return new UsageError(`no column ${JSON.stringify(keyColumn)} in line ${line}: ${preview(fields)}`, hint);
}

/** Returns the first row with the name of the key column. @throws UsageError if a line above it could be a row */
function findHeader(rows: readonly HeadRow[], keyColumn: string): HeadRow | undefined {
  const candidates = rows.filter(({ fields }) => hasName(fields, keyColumn));
  // A title can consist of that name alone.
  const found = candidates.find(({ fields }) => filled(fields) > 1) ?? candidates[0];
  if (found === undefined) {
    return undefined;
  }
  const row = rows.find(
    ({ line, fields }) => line < found.line && filled(fields) >= filled(found.fields) && !fields[0]?.startsWith('#'),
  );
  if (row !== undefined) {
    throw new UsageError(
      `line ${found.line} has the name of the key column, but line ${row.line} above it looks like a row: ${preview(row.fields)}`,
      `pass --header-row ${found.line} if that line has the column names, or --columns if the file has none`,
    );
  }
  return found;
}

/** Rejects a row that does not fit the columns. Delimiters at the end of a row add empty fields, which are ignored. */
export function wrongColumnCount(
  { names, allowShortRows }: Layout,
  line: number,
  fields: readonly string[],
): ReturnType<typeof rejected> | undefined {
  const isShort = fields.length < names.length;
  if (isShort ? allowShortRows : withoutTail(fields).length <= names.length) {
    return undefined;
  }
  const hint = isShort ? '; remove the line if it is not data, or pass --allow-short-rows' : '';
  return rejected(line, 'WrongColumnCount', `${fields.length} columns instead of ${names.length}${hint}`);
}

/** Names as the header has them, without spaces around them; a column without a name gets its number. */
function namesOf(fields: readonly string[]): readonly string[] {
  if (fields.some((field) => field.length > COLUMN_NAME_CHARS_MAX)) {
    throw new UsageError(
      `the header line has a column name of more than ${COLUMN_NAME_CHARS_MAX} characters`,
      'check --delimiter, or name the columns with --columns',
    );
  }
  const names = withoutTail(fields).map((field, i) => (field.trim() === '' ? `column${i + 1}` : field.trim()));
  requireDistinct(names, 'the header line');
  return names;
}

function layoutOf(given: readonly string[], options: LayoutOptions, headerLine: number): Layout {
  const keyNames = options.keyColumns?.map(({ name }) => name) ?? [options.keyColumn];
  const keyAt = keyNames.map((name) => columnAt(given, name, options.keyColumns ? '--key-columns' : '--key-column'));
  const valueAt = options.valueColumns?.map((column) => columnAt(given, column, '--value-columns'));
  // Who names a column has chosen its spelling.
  const names = [...given];
  [...keyNames, ...(options.valueColumns ?? [])].forEach((wanted, i) => {
    const at = (keyAt[i] ?? valueAt?.[i - keyAt.length]) as number;
    if (plainName(given[at] as string) === plainName(wanted)) {
      names[at] = wanted;
    }
  });
  return { names, keyAt, valueAt, headerLine, allowShortRows: options.allowShortRows === true };
}

function columnAt(names: readonly string[], wanted: string, flag: string): number {
  const named = placeOf(names, wanted);
  if (named >= 0) {
    return named;
  }
  const number = columnNumber(wanted);
  if (number !== undefined && number <= names.length) {
    return number - 1;
  }
  const closest = closestName(wanted, names);
  throw new UsageError(
    `${flag}: there is no column ${JSON.stringify(wanted)}`,
    `${closest === undefined ? '' : `did you mean ${closest}? `}columns: ${names.join(', ')}`,
  );
}

function requireDistinct(names: readonly string[], where: string): void {
  const seen = new Set<string>();
  for (const name of names) {
    if (name === '' || seen.has(name)) {
      throw new UsageError(
        name === '' ? `${where} has a column without a name` : `${where} has the column ${JSON.stringify(name)} twice`,
        'name the columns with --columns a,b,c; add --header if the file has its own header line',
      );
    }
    seen.add(name);
  }
}

export function preview(fields: readonly string[]): string {
  const shown = fields.slice(0, 5).map((field) => (field.length > 24 ? `${field.slice(0, 24)}…` : field));
  return `${shown.join(', ')}${fields.length > 5 ? ', …' : ''}`;
}
