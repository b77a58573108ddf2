/**
 * Which character stands between the columns of a table. What people say about the file counts first: the name of the
 * key column, which must be in the header, and the number of `--columns`. Without that, rows of equal length do.
 */
import { UsageError } from '../failure.ts';
import { DelimitedReader, type Dialect, QUOTE } from './delimited-reader.ts';
import { HEADER_ROWS_MAX, hasName } from './layout.ts';
import type { LineEnd, SourceLine } from './line-reader.ts';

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
  readonly quote: string | undefined;
  readonly lineEnd: LineEnd;
}

export interface FoundDelimiter {
  readonly delimiter: string;
  readonly quote: string;
}

interface Candidate extends FoundDelimiter {
  /** Most rows have so many columns. */
  readonly columns: number;
  readonly hasKeyColumn: boolean;
  readonly isRegular: boolean;
}

export const DIALECT: Dialect = {
  delimiter: ',',
  quote: QUOTE,
  trim: 'none',
  lineEnd: 'lf',
  isFenced: true,
  isQuoteGuessed: false,
  recordCharsMax: 1 << 20,
};

/** The first line of some spreadsheets' files says it: `sep=;`. */
export const toldDelimiter = (line: string): string | undefined => /^"?sep=(.)"?\s*$/i.exec(line)?.[1];

/** @throws UsageError when nothing tells which of several it is */
export function findDelimiter(lines: readonly SourceLine[], hints: DelimiterHints): FoundDelimiter {
  const { own, columns, isOwnNamed } = hints;
  const first = lines.find((line) => line.type === 'line' && line.text.trim() !== '');
  const isApostrophe = hints.quote === undefined && first?.type === 'line' && /^\s*'[^']*'/.test(first.text);
  const quotes = [hints.quote ?? QUOTE, ...(isApostrophe ? ["'"] : [])];
  const candidates = quotes.flatMap((quote) => DELIMITERS.map((delimiter) => judge(lines, delimiter, quote, hints)));
  const pick = (from: readonly Candidate[]): Candidate | undefined =>
    from.find(({ delimiter }) => delimiter === own) ?? from.toSorted((a, b) => b.columns - a.columns)[0];

  const withKey = candidates.filter(({ hasKeyColumn }) => hasKeyColumn);
  if (withKey.length > 0) {
    return pick(withKey) as Candidate;
  }
  const plain = candidates.filter(({ quote }) => quote === quotes[0]);
  const asTold = plain.filter((one) => columns !== undefined && columns.length > 1 && one.columns === columns.length);
  if (asTold.length > 0) {
    return pick(asTold) as Candidate;
  }
  const mine = plain.find(({ delimiter }) => delimiter === own);
  const others = plain.filter((one) => one !== mine && one.columns > 1 && one.isRegular);
  if (mine !== undefined && mine.columns > 1 && (isOwnNamed || own === '\t' || others.length === 0)) {
    return mine;
  }
  const [other] = others;
  if (other === undefined) {
    return mine ?? (plain.find(({ delimiter }) => delimiter === ',') as Candidate);
  }
  if (others.length === 1 && mine === undefined) {
    return other;
  }
  const open = [...(mine === undefined ? [] : [mine]), ...others];
  throw new UsageError(
    `the delimiter is ambiguous: it may be ${open.map(({ delimiter }) => delimiterText(delimiter)).join(' or ')}`,
    `pass ${open.map(({ delimiter }) => `--delimiter ${TYPED[delimiter] as string}`).join(' or ')}`,
  );
}

function judge(lines: readonly SourceLine[], delimiter: string, quote: string, hints: DelimiterHints): Candidate {
  // Quotes in text with tabs may be characters like any other; where its columns end shows without them, too.
  const dialect = { ...DIALECT, delimiter, quote: delimiter === '\t' ? '' : quote, lineEnd: hints.lineEnd };
  const reader = new DelimitedReader(dialect);
  const rows = [...reader.take(lines), ...reader.end()].flatMap((record) =>
    record.type === 'fields' ? [record.fields] : [],
  );
  const counts = new Map<number, number>();
  let broken = 0;
  for (const fields of rows) {
    counts.set(fields.length, (counts.get(fields.length) ?? 0) + 1);
    // A delimiter inside quotes of another dialect leaves halves of them.
    broken += fields.some((field) => countOf(quote, field) % 2 === 1) ? 1 : 0;
  }
  const [columns = 1, most = 0] = [...counts].toSorted(([, a], [, b]) => b - a)[0] ?? [];
  const isNumber = /^\d+$/.test(hints.keyColumn);
  const named = (fields: readonly string[]): boolean =>
    hasName(delimiter === '\t' ? fields.map((field) => unquoted(field, quote)) : fields, hints.keyColumn);
  return {
    delimiter,
    quote,
    columns,
    hasKeyColumn: !isNumber && hints.columns === undefined && rows.slice(0, HEADER_ROWS_MAX).some(named),
    isRegular: most >= rows.length * REGULAR_SHARE && (delimiter === '\t' || broken === 0),
  };
}

function countOf(quote: string, field: string): number {
  let count = 0;
  for (let at = quote === '' ? -1 : field.indexOf(quote); at >= 0; at = field.indexOf(quote, at + quote.length)) {
    count++;
  }
  return count;
}

const unquoted = (field: string, quote: string): string =>
  quote !== '' && field.length > 1 && field.startsWith(quote) && field.endsWith(quote)
    ? field.substring(quote.length, field.length - quote.length)
    : field;
