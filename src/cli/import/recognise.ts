/** Decides how to read a file, from its beginning and from the flags: line ends, format, delimiter and header. */
import { UsageError } from '../failure.ts';
import { DelimitedReader, type Dialect, QUOTE } from './delimited-reader.ts';
import { delimiterText, findDelimiter } from './delimiter.ts';
import { readText } from './encoding.ts';
import { areConsulEntries, type DumpFormat, EtcdReader, startsLikeEtcd } from './foreign-dumps.ts';
import { JsonMembersReader, ambiguousObject, noKeyColumn } from './json-members.ts';
import { type JsonForm, JsonLinesReader, JsonValuesReader } from './json-reader.ts';
import { firstValueEnd } from './json-text.ts';
import { asHeadRow, HEADER_ROWS_MAX, type Layout, type LayoutOptions, resolveLayout } from './layout.ts';
import { HEAD_CHARS_MAX, HEAD_LINES_MAX } from './limits.ts';
import { type LineEnd, type SourceLine, readLines } from './line-reader.ts';
import type { ImportFormat, RecordReader } from './record-reader.ts';
import { rowsLayout } from './row-columns.ts';
import type { ImportSource } from './source.ts';

/** What the user says about the file; undefined is for the file to tell. */
export interface ReadingOptions extends Omit<LayoutOptions, 'keyColumn'> {
  /** Undefined for rows, which say it themselves. */
  readonly keyColumn?: string | undefined;
  readonly format?: ImportFormat | undefined;
  /** No flag asks for anything but the keys and values of a dump of etcd or Consul, so the file is tested for being one. */
  readonly mayBeDump?: boolean;
  /** The format is `json` and no flag names a column, so the file may be one JSON object of keys and values. */
  readonly mayBeMembers?: boolean;
  /** The format that the name of the file ends in. */
  readonly formatOfName?: ImportFormat | undefined;
  readonly encoding?: string | undefined;
  readonly lineEnd?: LineEnd | undefined;
  readonly delimiter?: string | undefined;
  /** Empty for none. */
  readonly quote?: string | undefined;
  readonly trim?: boolean | undefined;
  readonly recordCharsMax: number;
}

export interface Reading {
  readonly format: ImportFormat;
  readonly lineEnd: LineEnd;
  /** The lines above this one, such as a title, are skipped. */
  readonly fromLine?: number;
  /** Only a table has a dialect and a layout. */
  readonly dialect?: Dialect;
  readonly layout?: Layout;
  readonly jsonForm?: JsonForm;
  /** Tells the user what was recognised. */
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

const JSON_SHAPES: Readonly<Record<JsonForm, string>> = {
  lines: 'one object per line',
  array: 'an array',
  values: 'objects over several lines',
  members: 'one object of keys and values',
};

/** @throws UsageError, InputFileError if the file is ambiguous */
export async function recognise(source: ImportSource, options: ReadingOptions): Promise<Reading> {
  const head = await headText(source, options);
  // Carriage returns before a line feed are part of one line end, however many there are.
  const lineEnd = options.lineEnd ?? (/^[^\r\n]*\r+[^\r\n]/.test(head) ? 'cr' : 'lf');
  const asDump = (format: DumpFormat, jsonForm: JsonForm): Reading => {
    refuseTableOptions(options);
    const what = format === 'etcd' ? 'the output of etcdctl, with each entry counted as a line' : 'an export of Consul';
    return { format, lineEnd, jsonForm, remark: `recognised: ${what}; base64 is decoded` };
  };
  if (options.format === 'etcd' || (options.mayBeDump === true && startsLikeEtcd(head))) {
    return asDump('etcd', 'array');
  }
  const lines = await headLines(source, lineEnd, options);
  const texts = lines.flatMap((line) => (line.type === 'line' && line.text.trim() !== '' ? [line.text] : []));
  const format = options.format ?? options.formatOfName ?? (/^\s*[[{]/.test(head) ? 'json' : 'csv');
  if (format === 'csv' || format === 'tsv' || (format === 'rows' && areCsvRows(texts, options))) {
    return tableOf(head, lines, format, lineEnd, options);
  }
  refuseTableOptions(options);
  const rowsForm = jsonFormOf(texts, options.format);
  if (format === 'consul' || (options.mayBeDump === true && startsLikeConsul(lines, rowsForm, options))) {
    return asDump('consul', rowsForm);
  }
  const isObject = /^[^[]*\{/.test(head);
  const jsonForm = options.mayBeMembers === true && isObject ? 'members' : rowsForm;
  if (jsonForm === 'members') {
    refuseDump(head);
  } else if (format !== 'rows' && options.keyColumn === undefined) {
    throw isObject ? ambiguousObject() : noKeyColumn();
  }
  return { format, lineEnd, jsonForm, remark: `recognised: JSON, ${JSON_SHAPES[jsonForm]}` };
}

/** A dump is one object too, but its members are not its entries. */
function refuseDump(head: string): void {
  if (startsLikeEtcd(head)) {
    throw new UsageError('the file is the output of etcdctl, not an object of keys and values', 'pass --format etcd');
  }
  if (/^\s*\{\s*"apiVersion"\s*:\s*"braid\//.test(head)) {
    throw new UsageError(
      'the file is the output of braid with -o json, not an object of keys and values',
      'export with "braid scan -o jsonl", and pass --format rows',
    );
  }
}

function startsLikeConsul(
  lines: readonly SourceLine[],
  jsonForm: JsonForm,
  { recordCharsMax }: ReadingOptions,
): boolean {
  const [records = []] = readerOf({ format: 'json', jsonForm }, recordCharsMax).blocks(lines);
  return areConsulEntries(records);
}

type TableOptions = Pick<ReadingOptions, 'delimiter' | 'quote' | 'trim' | 'columns' | 'header' | 'headerRow'>;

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

function tableOf(
  head: string,
  allLines: readonly SourceLine[],
  format: 'csv' | 'tsv' | 'rows',
  lineEnd: LineEnd,
  options: ReadingOptions,
): Reading {
  const { columns, recordCharsMax } = options;
  const keyColumn = format === 'rows' ? 'key' : options.keyColumn;
  if (keyColumn === undefined) {
    throw noKeyColumn();
  }
  // Some programs declare the delimiter for Excel in a first line, such as `sep=;`.
  const declared = /^"?sep=(.)"?[^\S\r\n]*[\r\n]/i.exec(head)?.[1];
  const firstLine = declared === undefined ? 1 : 2;
  const lines = allLines.filter(({ line }) => line >= firstLine);
  const quote = options.quote ?? QUOTE;
  const base = { delimiter: ',', quote, trim: options.trim === true, lineEnd, isQuoteAmbiguous: false, recordCharsMax };
  const own = (options.format ?? options.formatOfName) === undefined ? undefined : format === 'tsv' ? '\t' : ',';
  const hints = { keyColumn, columns, own, isOwnNamed: options.format !== undefined };
  const delimiter = options.delimiter ?? declared ?? findDelimiter(lines, base, hints);
  const isQuoteAmbiguous = delimiter === '\t' && options.quote === undefined && format !== 'rows';
  const dialect = { ...base, delimiter, isQuoteAmbiguous };
  const records = new DelimitedReader(dialect).readAll(lines);
  if (options.header === true && records[0]?.type === 'reject') {
    throw new UsageError(`the header cannot be read: ${records[0].reject.reason}`, 'fix the first line of the file');
  }
  const rows = records.filter((record) => record.type === 'fields').slice(0, HEADER_ROWS_MAX);
  const layout = resolveLayout(rows.map(asHeadRow), { ...options, keyColumn });
  const { headerLine } = layout;
  const first = rows.find(({ line }) => line >= headerLine);
  const laterFields = first?.raw.split(delimiter, HEADER_ROWS_MAX).slice(1).filter(Boolean) ?? [];
  if (options.trim === undefined && laterFields.length > 0 && laterFields.every((field) => field.startsWith(' '))) {
    throw new UsageError(
      `line ${first?.line} has a space after each delimiter, which may or may not be part of the values`,
      'pass --trim to remove the spaces around fields, or --no-trim to keep them',
    );
  }
  const names = headerLine > 0 ? `names in line ${headerLine}` : 'no names';
  return {
    format,
    lineEnd,
    fromLine: headerLine || firstLine,
    dialect,
    layout: format === 'rows' ? rowsLayout(layout) : layout,
    remark: `recognised: columns separated by ${delimiterText(delimiter)}; ${names} (override with --delimiter, --header-row)`,
  };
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

const HEAD_TEXT_CHARS = 16_384;

async function headText(source: ImportSource, { encoding }: ReadingOptions): Promise<string> {
  let head = '';
  for await (const part of readText(source.content(), encoding)) {
    head += part;
    if (head.length >= HEAD_TEXT_CHARS) {
      break;
    }
  }
  return head;
}

async function headLines(
  source: ImportSource,
  lineEnd: LineEnd,
  { encoding, recordCharsMax, headerRow }: ReadingOptions,
): Promise<readonly SourceLine[]> {
  const head: SourceLine[] = [];
  let chars = 0;
  for await (const lines of readLines(readText(source.content(), encoding), recordCharsMax, lineEnd, headerRow)) {
    for (const line of lines) {
      chars += line.type === 'line' ? line.text.length : 0;
      if (head.push(line) >= HEAD_LINES_MAX || (chars >= HEAD_CHARS_MAX && head.length >= 2)) {
        return head;
      }
    }
  }
  return head;
}
