/**
 * Which character stands between the columns of a table. What people say about the file counts first: the name of the
 * key column, which must be in the header, and the number of `--columns`. Without that, rows of equal length do.
 */
import { UsageError } from '../failure.ts';
import { DelimitedReader, type Dialect } from './delimited-reader.ts';
import { HEADER_ROWS_MAX, hasName } from './layout.ts';
import type { SourceLine } from './line-reader.ts';

const DELIMITERS = ['\t', ',', ';', '|'] as const;
const SHOWN: Readonly<Record<string, string>> = { '\t': 'a tab', ',': 'a comma', ';': 'a semicolon', '|': 'a pipe' };
/** As people type it behind `--delimiter`. */
const TYPED: Readonly<Record<string, string>> = { '\t': 'tab', ',': 'comma', ';': 'semicolon', '|': 'pipe' };
/** Rows of a table have the same number of columns, few of them aside. */
const REGULAR_SHARE = 0.9;

export const delimiterText = (delimiter: string): string => SHOWN[delimiter] ?? JSON.stringify(delimiter);

/** The delimiter somebody names with `--delimiter`: the character or its name. */
export function delimiterNamed(text: string): string {
  const named = Object.keys(TYPED).find((delimiter) => TYPED[delimiter] === text.toLowerCase());
  const delimiter = named ?? (text === 'space' ? ' ' : text.replaceAll(String.raw`\t`, '\t'));
  if (delimiter === '' || /["\r\n]/.test(delimiter)) {
    throw new UsageError(
      'the delimiter is empty, a quote or a line break',
      'for example --delimiter semicolon, or --delimiter ";"',
    );
  }
  return delimiter;
}

export interface DelimiterHints {
  readonly keyColumn: string;
  readonly columns: readonly string[] | undefined;
  /** The delimiter of the format that was named or that the file name ends in. */
  readonly own: string | undefined;
  /** Whether the user named that format. */
  readonly isOwnNamed: boolean;
}

interface Candidate {
  readonly delimiter: string;
  /** The most common number of columns. */
  readonly columns: number;
  readonly hasKeyColumn: boolean;
  readonly isRegular: boolean;
}

/** @throws UsageError if several delimiters fit */
export function findDelimiter(lines: readonly SourceLine[], dialect: Dialect, hints: DelimiterHints): string {
  const { own, columns, isOwnNamed } = hints;
  const candidates = DELIMITERS.map((delimiter) => judge(lines, { ...dialect, delimiter }, hints));
  const confirmed = candidates.filter((one) =>
    columns === undefined ? one.hasKeyColumn : one.columns > 1 && one.columns === columns.length,
  );
  const best = confirmed.find((one) => one.delimiter === own) ?? confirmed.toSorted((a, b) => b.columns - a.columns)[0];
  if (best !== undefined) {
    return best.delimiter;
  }
  const fitting = candidates
    .filter((one) => one.columns > 1 && (one.isRegular || one.delimiter === own))
    .map((one) => one.delimiter);
  if (own !== undefined && fitting.includes(own) && (isOwnNamed || own === '\t')) {
    return own;
  }
  // The only delimiter that fits is not enough if the file name suggests another, because the file may have one column.
  const possible = [...new Set([...(own === undefined ? [] : [own]), ...fitting])];
  if (possible.length <= 1) {
    return possible[0] ?? ',';
  }
  throw new UsageError(
    `the delimiter is ambiguous: it may be ${possible.map(delimiterText).join(' or ')}`,
    `pass ${possible.map((delimiter) => `--delimiter ${TYPED[delimiter] as string}`).join(' or ')}`,
  );
}

function judge(lines: readonly SourceLine[], dialect: Dialect, { keyColumn }: DelimiterHints): Candidate {
  const rows = new DelimitedReader(dialect).readAll(lines).filter((record) => record.type === 'fields');
  const byLength = Map.groupBy(rows, ({ fields }) => fields.length);
  const [columns = 1, most = []] = [...byLength].toSorted(([, a], [, b]) => b.length - a.length)[0] ?? [];
  return {
    delimiter: dialect.delimiter,
    columns,
    hasKeyColumn:
      !/^\d+$/.test(keyColumn) && rows.slice(0, HEADER_ROWS_MAX).some(({ fields }) => hasName(fields, keyColumn)),
    isRegular: most.length >= rows.length * REGULAR_SHARE,
  };
}
