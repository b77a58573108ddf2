/** Tables for people and for grep and awk: no borders, upper-case heads, one line per row, nothing truncated. */
import widthOf from 'fast-string-width';
import { escapeKey, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { type KeyFormat, formatEnd, formatStart } from '../text-form.ts';

export interface Column<R> {
  /** Head as shown; also the name for --columns, without case. */
  readonly head: string;
  readonly cell: (row: R) => string | number;
  /** What `--where` and `--sort-by` compare when the cell is not it: bytes, milliseconds, counts. */
  readonly value?: (row: R) => string | number | bigint | boolean | undefined;
  readonly align?: 'left' | 'right';
  /** Left out unless the output mode is wide or the column is asked for by name. */
  readonly isWide?: boolean;
}

/** Returns a right-aligned column. `--where` and `--sort-by` compare its amounts instead of their texts. */
export const amountColumn = <R, V extends number | undefined>(
  head: string,
  value: (row: R) => V,
  text: (amount: V) => string,
): Column<R> => ({ head, cell: (row) => text(value(row)), value, align: 'right' });

/** Returns the columns `start` and `end`. */
export const rangeColumns = <R>(format: KeyFormat, rangeOf: (row: R) => KeyRange): Column<R>[] => [
  { head: 'start', cell: (row) => formatStart(rangeOf(row).start, format) },
  { head: 'end', cell: (row) => formatEnd(rangeOf(row).end, format) },
];

const GAP = '   ';
/** Rows that decide the widths of a table that is written while its rows still come. */
export const WIDTH_SAMPLE_ROWS = 200;

/** What an empty cell looks like, so that columns can be counted by awk. */
const EMPTY_CELL = '-';

/** Control characters would break lines and columns, and those for the direction of text would mix up cells. */
const UNFIT = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

const escaped = (value: string | number): string => String(value).replace(UNFIT, (c) => escapeKey(utf8(c)));
const cellText = (value: string | number): string => escaped(value) || EMPTY_CELL;

/** A table before it is laid out. Its empty cells are still empty. */
export interface Cells {
  readonly title: string;
  readonly heads: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

export const cellsOf = <R>(title: string, columns: readonly Column<R>[], rows: readonly R[]): Cells => ({
  title,
  heads: columns.map(({ head }) => head),
  rows: rows.map((row) => columns.map(({ cell }) => escaped(cell(row)))),
});

const pad = (text: string, width: number, align: 'left' | 'right'): string => {
  const space = ' '.repeat(Math.max(0, width - widthOf(text)));
  return align === 'right' ? space + text : text + space;
};

/** Writes rows in blocks: the first block fixes the widths, later rows may only widen their own line. */
export class TableLayout<R> {
  readonly #columns: readonly Column<R>[];
  readonly #hasHead: boolean;
  #widths: number[] | undefined;

  constructor(columns: readonly Column<R>[], hasHead: boolean) {
    this.#columns = columns;
    this.#hasHead = hasHead;
  }

  /** The lines of a block of rows, the head before the first one. */
  block(rows: readonly R[]): string {
    const cells = rows.map((row) => this.#columns.map((column) => cellText(column.cell(row))));
    const isFirst = this.#widths === undefined;
    this.#widths ??= this.#columns.map((column, i) =>
      cells.reduce(
        (most, line) => Math.max(most, widthOf(line[i] as string)),
        this.#hasHead ? widthOf(column.head) : 0,
      ),
    );
    let text = '';
    if (isFirst && this.#hasHead) {
      text += this.#line(this.#columns.map((column) => column.head.toUpperCase()));
    }
    for (const line of cells) {
      text += this.#line(line);
    }
    return text;
  }

  #line(cells: readonly string[]): string {
    const widths = this.#widths as number[];
    return `${cells
      .map((cell, i) => pad(cell, widths[i] as number, this.#columns[i]?.align ?? 'left'))
      .join(GAP)
      .trimEnd()}\n`;
  }
}

export function formatTable<R>(columns: readonly Column<R>[], rows: readonly R[], hasHead: boolean): string {
  return new TableLayout(columns, hasHead).block(rows);
}
