/**
 * How a file is to be read, from its beginning and from what the user says about it: encoding, line ends, format,
 * delimiter, quotes, header. What the beginning cannot prove is checked over the whole file, see `check.ts`; what that
 * finds comes back here as `Findings`.
 */
import { UsageError } from '../failure.ts';
import { DelimitedReader, type Dialect, QUOTE } from './delimited-reader.ts';
import { DIALECT, delimiterText, findDelimiter, toldDelimiter } from './delimiter.ts';
import { UTF8, encodingOfHead, toUtf8 } from './encoding.ts';
import { areConsulEntries, type DumpFormat, EtcdReader, startsLikeEtcd } from './foreign-dumps.ts';
import { JsonMembersReader, noKeyColumn } from './json-members.ts';
import { type JsonForm, JsonLinesReader, JsonValuesReader } from './json-reader.ts';
import { firstValueEnd } from './json-text.ts';
import { asHeadRow, HEADER_ROWS_MAX, type Layout, type LayoutOptions, hasName, resolveLayout } from './layout.ts';
import { otherEncoding } from './legacy-encoding.ts';
import { HEAD_CHARS_MAX, HEAD_LINES_MAX } from './limits.ts';
import { type LineEnd, type SourceLine, readLines } from './line-reader.ts';
import type { ImportFormat, RecordReader } from './record-reader.ts';
import { rowsLayout } from './row-columns.ts';
import type { ImportSource } from './source.ts';
import { isFence } from './source-record.ts';

/** What the user says about the file; undefined is for the file to tell. */
export interface ReadingOptions extends Omit<LayoutOptions, 'keyColumn'> {
  /** Undefined for rows, which say it themselves. */
  readonly keyColumn: string | undefined;
  readonly format: ImportFormat | undefined;
  /** No flag asks for anything but the keys and values of a dump of etcd or Consul, so the file is tested for being one. */
  readonly mayBeDump?: boolean;
  /** No flag names a column, so the file may be one JSON object of keys and values. */
  readonly mayBeMembers?: boolean;
  /** The format that the name of the file ends in. */
  readonly formatOfName: ImportFormat | undefined;
  readonly encoding: string | undefined;
  readonly lineEnd: LineEnd | undefined;
  readonly delimiter: string | undefined;
  /** Empty for none. */
  readonly quote: string | undefined;
  readonly trim: boolean | undefined;
  readonly recordCharsMax: number;
}

/** What only the whole file could tell. */
export interface Findings {
  readonly encoding?: string;
  /** A word that shows the encoding. */
  readonly example?: string;
  readonly quote?: string;
}

export interface Reading {
  readonly format: ImportFormat;
  readonly encoding: string;
  readonly lineEnd: LineEnd;
  /** Of text with columns. */
  readonly dialect: Dialect | undefined;
  readonly layout: Layout | undefined;
  /** Of JSON. */
  readonly jsonForm: JsonForm | undefined;
  /** Neither the user nor the format says what separates the columns. */
  readonly isDelimiterGuessed: boolean;
  /** What was recognised and which flags overrule it, for the user. */
  readonly remark: string;
}

export function readerOf(
  reading: Pick<Reading, 'format' | 'dialect' | 'jsonForm'>,
  recordCharsMax: number,
): RecordReader {
  if (reading.format === 'etcd') {
    return new EtcdReader(recordCharsMax);
  }
  if (reading.dialect !== undefined) {
    return new DelimitedReader(reading.dialect);
  }
  if (reading.jsonForm === 'members') {
    return new JsonMembersReader(recordCharsMax);
  }
  return reading.jsonForm === 'lines'
    ? new JsonLinesReader()
    : new JsonValuesReader(reading.jsonForm === 'array', recordCharsMax);
}

/** @throws UsageError, InputFileError when the file cannot be understood without a word of the user */
export async function recognise(source: ImportSource, options: ReadingOptions, found: Findings): Promise<Reading> {
  const encoding = options.encoding ?? found.encoding ?? encodingOfHead(await headOf(source));
  const lineEnd = options.lineEnd ?? (await lineEndOf(toUtf8(source.content(), encoding)));
  const asDump = (format: DumpFormat, jsonForm: JsonForm): Reading => {
    refuseTableOptions(options);
    const what = format === 'etcd' ? 'the output of etcdctl, with each entry counted as a line' : 'an export of Consul';
    const remark = remarkOf([what, 'base64 is decoded'], options.format === undefined ? ['--format'] : []);
    const columns = { dialect: undefined, layout: undefined, isDelimiterGuessed: false };
    return { format, encoding, lineEnd, jsonForm, remark, ...columns };
  };
  if (options.format === 'etcd' || (options.mayBeDump === true && startsLikeEtcd(await headText(source, encoding)))) {
    return asDump('etcd', 'array');
  }
  const lines = await headLines(source, encoding, lineEnd, options);
  if (
    options.encoding === undefined &&
    found.encoding === undefined &&
    lines.some((line) => line.type === 'bad' && line.problem === 'not-utf8')
  ) {
    // Names and delimiters are looked for only in text that can be read.
    return recognise(source, options, { ...found, ...((await otherEncoding(source)) ?? { encoding: UTF8 }) });
  }
  const texts = lines.flatMap((line) => (line.type === 'line' && line.text.trim() !== '' ? [line.text] : []));
  const firstText = texts.find((text) => !isFence(text)) ?? '';
  const areMembers = options.mayBeMembers === true && startsLikeMembers(await headText(source, encoding), options);
  const format = options.format ?? options.formatOfName ?? (areMembers || /^\s*[[{]/.test(firstText) ? 'json' : 'csv');
  const isJson = format === 'rows' ? !areCsvRows(texts, options) : format !== 'csv' && format !== 'tsv';
  const spelled =
    encoding === UTF8
      ? 'UTF-8'
      : `${encoding}${found.example === undefined ? '' : ` (it has ${JSON.stringify(found.example)})`}`;
  if (isJson) {
    if (format === 'rows') {
      refuseTableOptions(options);
    }
    const rowsForm = jsonFormOf(texts, options.format);
    if (format === 'consul' || (options.mayBeDump === true && startsLikeConsul(lines, rowsForm, options))) {
      return asDump('consul', rowsForm);
    }
    const jsonForm = areMembers ? 'members' : rowsForm;
    if (format !== 'rows' && !areMembers && options.keyColumn === undefined) {
      throw noKeyColumn();
    }
    const shape = {
      lines: 'one object per line',
      array: 'an array',
      values: 'objects over several lines',
      members: 'one object of keys and values',
    }[jsonForm];
    const remark = remarkOf([`JSON, ${shape}`, spelled], options.encoding === undefined ? ['--encoding'] : []);
    return {
      format,
      encoding,
      lineEnd,
      dialect: undefined,
      layout: undefined,
      jsonForm,
      isDelimiterGuessed: false,
      remark,
    };
  }
  const {
    dialect,
    layout: columns,
    isDelimiterGuessed,
  } = format === 'csv' || format === 'tsv'
    ? tableOf(lines, firstText, format, lineEnd, options, found)
    : tableOf(lines, firstText, 'csv', lineEnd, { ...options, keyColumn: 'key', quote: options.quote ?? QUOTE }, found);
  const layout = format === 'rows' ? rowsLayout(columns) : columns;
  const { headerLine, firstLine } = layout;
  const names =
    headerLine > 0
      ? `names in line ${headerLine}`
      : firstLine > 1
        ? `no names, rows from line ${firstLine}`
        : 'no names';
  const parts = [
    `columns separated by ${delimiterText(dialect.delimiter)}`,
    ...(dialect.quote === QUOTE
      ? []
      : [dialect.quote === '' ? 'quotes are ordinary characters' : `quotes are ${dialect.quote}`]),
    ...(dialect.trim === 'start' && options.trim === undefined ? ['spaces after them removed'] : []),
    names,
    spelled,
    ...(lineEnd === 'cr' ? ['CR line endings'] : []),
  ];
  const flags = [
    ...(options.delimiter === undefined ? ['--delimiter'] : []),
    ...(options.quote === undefined && dialect.quote !== QUOTE ? ['--quote'] : []),
    ...(options.trim === undefined && dialect.trim === 'start' ? ['--no-trim'] : []),
    ...(options.headerRow === undefined && options.header === undefined ? ['--header-row'] : []),
    ...(options.encoding === undefined ? ['--encoding'] : []),
    ...(options.lineEnd === undefined && lineEnd === 'cr' ? ['--line-end'] : []),
  ];
  return {
    format,
    encoding,
    lineEnd,
    dialect,
    layout,
    jsonForm: undefined,
    isDelimiterGuessed,
    remark: remarkOf(parts, flags),
  };
}

/** The output of `braid scan` and of etcdctl can be one object too. It is read as members only with `--format json`. */
const startsLikeMembers = (head: string, { format }: ReadingOptions): boolean =>
  format === 'json'
    ? /^[^[]*\{/.test(head)
    : /^\s*(?:(?:```|~~~)\w*\s*)?\{/.test(head) && !/^[^"]*"(?:key|apiVersion)"/.test(head) && !startsLikeEtcd(head);

function startsLikeConsul(
  lines: readonly SourceLine[],
  jsonForm: JsonForm,
  { recordCharsMax }: ReadingOptions,
): boolean {
  const [records = []] = readerOf({ format: 'json', dialect: undefined, jsonForm }, recordCharsMax).blocks(lines);
  return areConsulEntries(records);
}

type TableOptions = Partial<Pick<ReadingOptions, 'delimiter' | 'quote' | 'trim' | 'columns' | 'header' | 'headerRow'>>;

/** Call for JSON input. @throws UsageError */
export function refuseTableOptions({ delimiter, quote, trim, columns, header, headerRow }: TableOptions): void {
  if (delimiter !== undefined || quote !== undefined || trim !== undefined) {
    throw new UsageError('delimiter and quote options do not apply to JSON', 'omit --delimiter, --quote and --trim');
  }
  if (columns !== undefined || header !== undefined || headerRow !== undefined) {
    throw new UsageError('JSON objects already name their fields', 'omit --columns, --header and --header-row');
  }
}

/** Rows are CSV if a line before the first JSON line names the key column, or if the user has described its columns. */
function areCsvRows(texts: readonly string[], { columns, delimiter }: ReadingOptions): boolean {
  const jsonAt = texts.findIndex((text) => /^\s*[[{]/.test(text));
  const isHeader = (text: string): boolean => /(^|[,;|\t]) *"?key"?\s*([,;|\t]|$)/i.test(text);
  return (jsonAt < 0 ? texts : texts.slice(0, jsonAt)).some(
    (text) => (columns ?? delimiter) !== undefined || isHeader(text),
  );
}

const remarkOf = (parts: readonly string[], flags: readonly string[]): string =>
  `recognised: ${parts.join('; ')}${flags.length === 0 ? '' : ` (override with ${flags.join(', ')})`}`;

function tableOf(
  lines: readonly SourceLine[],
  firstText: string,
  format: 'csv' | 'tsv',
  lineEnd: LineEnd,
  options: ReadingOptions,
  found: Findings,
): Pick<Reading, 'isDelimiterGuessed'> & { readonly dialect: Dialect; readonly layout: Layout } {
  const { keyColumn, columns, recordCharsMax } = options;
  const first = lines.find((line) => line.type === 'line' && line.text.trim() !== '');
  const isFenced = first?.type === 'line' && isFence(first.text);
  if (keyColumn === undefined) {
    throw noKeyColumn();
  }
  const own = { csv: ',', tsv: '\t' }[
    options.format === undefined && options.formatOfName === undefined ? 'csv' : format
  ];
  const told = toldDelimiter(firstText);
  const given = options.delimiter ?? told;
  const sniffed =
    given === undefined
      ? findDelimiter(told === undefined ? lines : lines.slice(1), {
          keyColumn,
          columns,
          own: options.format === undefined && options.formatOfName === undefined ? undefined : own,
          isOwnNamed: options.format !== undefined,
          quote: options.quote,
          lineEnd,
        })
      : { delimiter: given, quote: QUOTE };
  const isQuoteGuessed = options.quote === undefined && sniffed.delimiter === '\t';
  const base: Dialect = {
    ...DIALECT,
    delimiter: sniffed.delimiter,
    quote: options.quote ?? found.quote ?? sniffed.quote,
    trim: options.trim === true ? 'both' : 'none',
    lineEnd,
    isFenced,
    isQuoteGuessed,
    recordCharsMax,
  };
  const dialect = {
    ...base,
    ...(options.trim === undefined && areSpaced(lines, base, columns === undefined ? keyColumn : undefined)
      ? { trim: 'start' as const }
      : {}),
    ...(isQuoteGuessed && found.quote === undefined && areLetters(lines, base) ? { quote: '' } : {}),
  };
  const reader = new DelimitedReader(dialect);
  const rows = [...reader.take(lines), ...reader.end()].flatMap((record) =>
    record.type === 'fields' && !(told !== undefined && toldDelimiter(record.raw) !== undefined) ? [record] : [],
  );
  return {
    dialect,
    layout: resolveLayout(rows.slice(0, HEADER_ROWS_MAX).map(asHeadRow), { ...options, keyColumn }),
    isDelimiterGuessed: given === undefined && sniffed.delimiter !== own,
  };
}

/** Without a header so many fields must begin with a space before it counts as part of the delimiter. */
const SPACED_FIELDS_MIN = 10;

/** Whether a space follows every delimiter, as people type it. */
function areSpaced(lines: readonly SourceLine[], dialect: Dialect, nameInHeader: string | undefined): boolean {
  if (dialect.delimiter === '\t' || dialect.delimiter.endsWith(' ')) {
    return false;
  }
  const reader = new DelimitedReader({ ...dialect, trim: 'start' });
  const rows = reader.take(lines);
  const { spaced, tight } = reader.spaces;
  const hasHeader =
    nameInHeader !== undefined && rows.some((row) => row.type === 'fields' && hasName(row.fields, nameInHeader));
  return tight === 0 && spaced >= (hasHeader ? 1 : SPACED_FIELDS_MIN);
}

/** Whether quotes in text with tabs look like letters of it; the whole file decides. */
function areLetters(lines: readonly SourceLine[], dialect: Dialect): boolean {
  const reader = new DelimitedReader({ ...dialect, quote: QUOTE });
  reader.take(lines);
  reader.end();
  return reader.quotes.broken > reader.quotes.needed;
}

/** By the first line that begins like JSON; a remark above it is refused alone. */
function jsonFormOf(texts: readonly string[], format: ImportFormat | undefined): JsonForm {
  const first = texts.find((text) => /^\s*[[{]/.test(text))?.trim() ?? '';
  if (first.startsWith('[')) {
    return 'array';
  }
  if (format === 'jsonl' || format === 'rows') {
    return 'lines';
  }
  const end = firstValueEnd(first);
  if (end === 'open') {
    // A line that lacks a brace ends with one all the same; one that goes on in the next does not.
    return texts.length < 2 || first.endsWith('}') ? 'lines' : 'values';
  }
  return end !== 'broken' && /^[\s,]*\{/.test(first.substring(end)) ? 'values' : 'lines';
}

async function headOf(source: ImportSource): Promise<Uint8Array> {
  for await (const part of source.content()) {
    return part;
  }
  return new Uint8Array(0);
}

const HEAD_TEXT_BYTES = 16_384;

async function headText(source: ImportSource, encoding: string): Promise<string> {
  let head = Buffer.alloc(0);
  for await (const part of toUtf8(source.content(), encoding)) {
    head = Buffer.concat([head, part.subarray(0, HEAD_TEXT_BYTES)]);
    if (head.length >= HEAD_TEXT_BYTES) {
      break;
    }
  }
  return head.toString();
}

const LF = 0x0a;
const CR = 0x0d;

/** By the first line end. Several carriage returns before a line feed are a mishap of Windows, and one line end. */
async function lineEndOf(content: AsyncIterable<Uint8Array>): Promise<LineEnd> {
  let returns = 0;
  for await (const part of content) {
    for (const byte of part) {
      if (byte === LF) {
        return 'lf';
      }
      if (byte === CR) {
        returns++;
      } else if (returns > 0) {
        return 'cr';
      }
    }
  }
  return returns > 0 ? 'cr' : 'lf';
}

/** Omits the lines above a header that is too far down to be among the first rows. A first line that describes the table stays. */
export async function* withoutLongPreamble(
  blocks: AsyncIterable<readonly SourceLine[]>,
  headerLine: number = 0,
): AsyncGenerator<readonly SourceLine[], void, undefined> {
  const isKept = (one: SourceLine): boolean =>
    one.line >= headerLine ||
    (one.line === 1 && one.type === 'line' && (isFence(one.text) || toldDelimiter(one.text) !== undefined));
  for await (const lines of blocks) {
    yield headerLine > HEADER_ROWS_MAX ? lines.filter(isKept) : lines;
  }
}

async function headLines(
  source: ImportSource,
  encoding: string,
  lineEnd: LineEnd,
  { recordCharsMax, headerRow }: ReadingOptions,
): Promise<readonly SourceLine[]> {
  const head: SourceLine[] = [];
  let chars = 0;
  const all = readLines(toUtf8(source.content(), encoding), recordCharsMax, lineEnd);
  for await (const lines of withoutLongPreamble(all, headerRow)) {
    for (const line of lines) {
      chars += line.type === 'line' ? line.text.length : 0;
      if (head.push(line) >= HEAD_LINES_MAX || (chars >= HEAD_CHARS_MAX && head.length >= 2)) {
        return head;
      }
    }
  }
  return head;
}
