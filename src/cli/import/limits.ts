/**
 * The limits of an import. A parsed row takes many times the memory of its text, so each limit is checked on the text.
 * Within them, any file is read with a heap of 512 MiB.
 */
import { MIB } from '../../base/units.ts';
import { ENTRY_BYTES_MAX } from '../../client/core/defaults.ts';

/** A row's text may be longer than its entry, by columns that are not stored and by escapes: JSON has six signs for a zero byte. */
export const LINE_BYTES_MAX: number = 7 * ENTRY_BYTES_MAX;

/** Columns of a table, or fields of a JSON row. */
export const COLUMNS_MAX = 100_000;
export const COLUMN_NAME_CHARS_MAX = 10_000;

/** Nesting of a JSON row. */
export const JSON_DEPTH_MAX = 10_000;
/** Values and names in a JSON row: as many as the largest entry has room for. */
export const JSON_PARTS_MAX: number = ENTRY_BYTES_MAX / 2;

/** The format is recognised from the first lines. They end at either limit, but there are at least two. */
export const HEAD_LINES_MAX = 1000;
export const HEAD_CHARS_MAX: number = 4 * MIB;

/** A reader hands on its records after this much text, even in the middle of a line. */
export const BLOCK_CHARS_MAX: number = MIB / 4;
