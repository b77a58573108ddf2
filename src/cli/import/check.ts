/**
 * Reads a whole file before anything of it is stored. What was recognised from its beginning must hold to its end: if it
 * does not, the file is read once more in the other way, or refused with what the user can say. On the way it finds the
 * keys that occur more than once.
 */
import { MIB } from '../../base/units.ts';
import { InputFileError } from '../failure.ts';
import { DelimitedReader, QUOTE, type QuoteEvidence } from './delimited-reader.ts';
import { delimiterText } from './delimiter.ts';
import type { DumpedRowMapper } from './dumped-row.ts';
import { DuplicateKeys, type Duplicates } from './duplicate-keys.ts';
import { UTF8, toUtf8 } from './encoding.ts';
import { EtcdReader, type ForeignDumpMapper, withLinePerObject } from './foreign-dumps.ts';
import { KeySample } from './key-sample.ts';
import { otherEncoding } from './legacy-encoding.ts';
import { readLines } from './line-reader.ts';
import {
  type Findings,
  type Reading,
  type ReadingOptions,
  readerOf,
  recognise,
  withoutLongPreamble,
} from './recognise.ts';
import { type RecordReader, readRecords } from './record-reader.ts';
import type { MappedRow, RowMapper } from './row-mapper.ts';
import type { ImportSource } from './source.ts';

export type Mapper = RowMapper | DumpedRowMapper | ForeignDumpMapper;

export interface CheckedFile {
  readonly reading: Reading;
  /** The mapper of the latest reading, with what it counted. */
  readonly mapper: Mapper;
  /** Every row in the order of the file: from memory if it is short, else read again. */
  readonly mappedRows: () => AsyncIterable<readonly MappedRow[]>;
  readonly duplicates: Duplicates;
  readonly sample: KeySample;
  /** Rows that can be stored, those with a key that comes again among them. */
  readonly rows: number;
  readonly rejected: number;
  /** Keys that begin or end with a space, which is hardly ever meant. */
  readonly spacedKeys: number;
  /** The file says that it has only some of the entries that were asked for. */
  readonly isPartial: boolean;
}

export interface CheckOptions extends ReadingOptions {
  readonly lineBytesMax: number;
  /** A new mapper for each time the file is read. */
  readonly mapperOf: (reading: Reading) => Mapper;
  /** Called now and then; throws to end it. */
  readonly onProgress: (rows: number) => Promise<void>;
}

/** Rows of files up to this size are kept for storing them. */
const KEPT_BYTES_MAX: number = 32 * MIB;
/** What a row takes beside its key and value. */
const ROW_OVERHEAD_BYTES = 200;

/** The rows of a file, block by block, in an order that is the same each time. */
async function* mapRows(
  source: ImportSource,
  reading: Reading,
  mapper: Mapper,
  lineBytesMax: number,
  reader: RecordReader,
): AsyncGenerator<readonly MappedRow[], void, undefined> {
  const { format, encoding, lineEnd } = reading;
  const text = toUtf8(source.content(), encoding);
  const lines = readLines(format === 'etcd' ? withLinePerObject(text, lineEnd) : text, lineBytesMax, lineEnd);
  for await (const records of readRecords(withoutLongPreamble(lines, reading.layout?.headerLine), reader)) {
    const rows: MappedRow[] = [];
    for (const record of records) {
      const mapped = mapper.map(record);
      if (mapped !== undefined) {
        rows.push(mapped);
      }
    }
    yield rows;
  }
}

/** @throws UsageError, InputFileError when the file is refused as a whole */
export async function checkFile(source: ImportSource, options: CheckOptions): Promise<CheckedFile> {
  let findings: Findings = {};
  // Each further reading settles one finding for good, so there are three at most.
  for (;;) {
    const reading = await recognise(source, options, findings);
    const found = await readOnce(source, reading, options);
    const more = await contradictionOf(source, reading, found, options, findings);
    if (more === undefined) {
      return { reading, ...found };
    }
    findings = { ...findings, ...more };
  }
}

interface FoundInFile extends Omit<CheckedFile, 'reading'> {
  readonly reader: RecordReader;
  readonly notUtf8: number;
  readonly wrongColumns: number;
  readonly wrongColumnsLine: number;
}

async function readOnce(source: ImportSource, reading: Reading, options: CheckOptions): Promise<FoundInFile> {
  const { lineBytesMax, recordCharsMax } = options;
  const reader = readerOf(reading, recordCharsMax);
  const mapper = options.mapperOf(reading);
  let kept: (readonly MappedRow[])[] | undefined = [];
  let keptBytes = 0;
  const keys = new DuplicateKeys();
  const sample = new KeySample();
  let rows = 0;
  let rejected = 0;
  let spacedKeys = 0;
  let notUtf8 = 0;
  let wrongColumns = 0;
  let wrongColumnsLine = 0;
  try {
    for await (const block of mapRows(source, reading, mapper, lineBytesMax, reader)) {
      kept?.push(block);
      for (const mapped of block) {
        if (mapped.type === 'row') {
          const { key, value, line } = mapped.row;
          keptBytes += key.length + value.length + ROW_OVERHEAD_BYTES;
          rows++;
          spacedKeys += key[0] === 0x20 || key.at(-1) === 0x20 ? 1 : 0;
          if (keys.isFull) {
            await keys.makeRoom();
          }
          keys.add(key, line);
          sample.add(key, key.length + value.length);
          continue;
        }
        rejected++;
        keptBytes += ROW_OVERHEAD_BYTES + mapped.reject.reason.length;
        const { code, line } = mapped.reject;
        notUtf8 += code === 'NotUtf8' ? 1 : 0;
        if (code === 'WrongColumnCount') {
          wrongColumns++;
          wrongColumnsLine ||= line;
        }
      }
      if (keptBytes > KEPT_BYTES_MAX) {
        kept = undefined;
      }
      await options.onProgress(rows);
    }
    const duplicates = await keys.finish();
    const blocks = kept;
    const mappedRows = (): AsyncIterable<readonly MappedRow[]> =>
      blocks === undefined
        ? mapRows(source, reading, options.mapperOf(reading), lineBytesMax, readerOf(reading, recordCharsMax))
        : inTurn(blocks);
    return {
      reader,
      mapper,
      mappedRows,
      duplicates,
      sample,
      rows,
      rejected,
      spacedKeys,
      isPartial: reader instanceof EtcdReader && reader.isPartial,
      notUtf8,
      wrongColumns,
      wrongColumnsLine,
    };
  } finally {
    await keys.close();
  }
}

// Async like a reading of the file.
// oxlint-disable-next-line typescript/require-await -- see above
async function* inTurn<T>(items: readonly T[]): AsyncGenerator<T, void, undefined> {
  yield* items;
}

/** What the whole file says against the way it was read; undefined when nothing does. */
async function contradictionOf(
  source: ImportSource,
  reading: Reading,
  found: FoundInFile,
  options: CheckOptions,
  findings: Findings,
): Promise<Findings | undefined> {
  if (
    found.notUtf8 > 0 &&
    reading.encoding === UTF8 &&
    options.encoding === undefined &&
    findings.encoding === undefined
  ) {
    const encoding = await otherEncoding(source);
    if (encoding !== undefined) {
      return encoding;
    }
  }
  const { dialect, jsonForm } = reading;
  if (found.notUtf8 > 0 && jsonForm !== undefined && jsonForm !== 'lines') {
    throw new InputFileError(
      'some of the text is not UTF-8, and multi-line values cannot be skipped',
      'save the file as UTF-8, or specify its encoding with --encoding',
    );
  }
  if (dialect?.isQuoteGuessed === true && findings.quote === undefined && found.reader instanceof DelimitedReader) {
    const quote = quoteOf(found.reader.quotes);
    if (quote !== undefined && quote !== dialect.quote) {
      return { quote };
    }
  }
  if (dialect !== undefined && reading.isDelimiterGuessed && found.wrongColumns > found.rows) {
    throw new InputFileError(
      `${found.wrongColumns} rows have a different number of columns than the header with ${delimiterText(dialect.delimiter)} as the delimiter, the first in line ${found.wrongColumnsLine}`,
      'specify the delimiter with --delimiter, or the header line with --header-row',
    );
  }
  return undefined;
}

/** What quotes are in text with tabs: spreadsheets write them around fields, others know no quoting. */
function quoteOf(evidence: QuoteEvidence): string | undefined {
  const { needed, bare, bareLine, broken, brokenLine, plainWords, rowsInQuotesLine } = evidence;
  if (needed + bare + broken === 0) {
    return undefined;
  }
  if (broken > 0) {
    if (needed <= broken) {
      return '';
    }
    throw new InputFileError(
      `most quotes enclose fields, but those in line ${brokenLine} do not`,
      "pass --quote '\"' to refuse only such rows, or --quote none if quotes are ordinary characters",
    );
  }
  if (rowsInQuotesLine > 0) {
    // Ditto marks, or a quotation that begins in one row and ends in another.
    throw new InputFileError(
      `the quote in line ${rowsInQuotesLine} may start a multi-line value, but each of its lines looks like a row`,
      "pass --quote none if they are rows, or --quote '\"' if they are one value",
    );
  }
  if (needed > 0 || plainWords === 0) {
    return QUOTE;
  }
  throw new InputFileError(
    `the quotes in line ${bareLine} may be part of the value or may enclose it`,
    "pass --quote none to keep them, or --quote '\"' to remove them",
  );
}
