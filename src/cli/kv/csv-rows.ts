/**
 * The CSV form of entries, which `braid scan -o csv` writes and `braid import --format rows` reads. A cell is escaped text. It gets
 * an apostrophe in front if a spreadsheet could take it for a formula, or would change it as a number, a date or a boolean.
 */
import { formatKey } from '../text-form.ts';

/** Excel needs the byte order mark to recognize UTF-8. */
export const CSV_START = '\uFEFF';

const SHORT_INTEGER = /^(0|-?[1-9]\d{0,10})$/;
const PLAIN_START = /^[\p{L}{[/_~\\]/u;
const CONVERTED_WORD = /^((true|false) *$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[ ./-]*\d)/i;
/** In many locales a semicolon separates cells, and the quotes of this file then protect nothing. */
const SEMICOLON_BEFORE_FORMULA = /;(?=[\s"]*[=+\-@])/g;

export const csvCell = (bytes: Uint8Array): string => csvText(formatKey(bytes, 'text'));

/** Returns the cell of a key or text that is already escaped. The strings in an array key have the escapes of JSON. */
export function csvText(escaped: string): string {
  const semicolon = /(?<!\\)(\\\\)*\\\[/.test(escaped) ? '\\u003b' : '\\x3b';
  const text = escaped.replaceAll(SEMICOLON_BEFORE_FORMULA, semicolon);
  const isKept = text === '' || SHORT_INTEGER.test(text) || (PLAIN_START.test(text) && !CONVERTED_WORD.test(text));
  const cell = isKept ? text : `'${text}`;
  return /[",; ]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;
}

export const csvLine = (cells: readonly string[]): string => `${cells.join(',')}\r\n`;

/** Returns the escaped text of a cell whose quotes have been removed. */
export const textOfCell = (cell: string): string => (cell.startsWith("'") ? cell.substring(1) : cell);
