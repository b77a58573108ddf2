/** Reads a whole file before anything is stored, so that it can be refused as a whole, and finds its duplicate keys. */
import { MIB } from '../../base/units.ts';
import { contentDigest, DuplicateKeys, type Duplicates } from './duplicate-keys.ts';
import { readText } from './encoding.ts';
import { withLinePerObject } from './foreign-dumps.ts';
import { KeySample } from './key-sample.ts';
import { readLines } from './line-reader.ts';
import { type Reading, type ReadingOptions, readerOf, recognise } from './recognise.ts';
import { readRecords } from './record-reader.ts';
import type { MappedRow, RowMapper } from './row-mapper.ts';
import type { ImportSource } from './source.ts';

export type Mapper = Pick<RowMapper, 'map' | 'repeatedHeaders'>;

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
}

export interface CheckOptions extends ReadingOptions {
  /** A new mapper for each time the file is read. */
  readonly mapperOf: (reading: Reading) => Mapper;
  /** Called after each block; throws to end it. */
  readonly onProgress: (rows: number, block: readonly MappedRow[]) => Promise<void>;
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
  { encoding, recordCharsMax }: ReadingOptions,
): AsyncGenerator<readonly MappedRow[], void, undefined> {
  const { format, lineEnd, fromLine } = reading;
  const text = readText(source.content(), encoding);
  const lines = readLines(
    format === 'etcd' ? withLinePerObject(text, lineEnd) : text,
    recordCharsMax,
    lineEnd,
    fromLine,
  );
  for await (const records of readRecords(lines, readerOf(reading, recordCharsMax))) {
    yield records.map((record) => mapper.map(record)).filter((mapped) => mapped !== undefined);
  }
}

/** @throws UsageError, InputFileError when the file is refused as a whole */
export async function checkFile(source: ImportSource, options: CheckOptions): Promise<CheckedFile> {
  const reading = await recognise(source, options);
  const mapper = options.mapperOf(reading);
  let kept: (readonly MappedRow[])[] | undefined = [];
  let keptBytes = 0;
  const keys = new DuplicateKeys();
  const sample = new KeySample();
  let rows = 0;
  let rejected = 0;
  let spacedKeys = 0;
  try {
    for await (const block of mapRows(source, reading, mapper, options)) {
      kept?.push(block);
      for (const mapped of block) {
        if (mapped.type === 'row') {
          const { key, value, line, expireAtMs = 0 } = mapped.row;
          keptBytes += key.length + value.length + ROW_OVERHEAD_BYTES;
          rows++;
          spacedKeys += key[0] === 0x20 || key.at(-1) === 0x20 ? 1 : 0;
          if (keys.isFull) {
            await keys.makeRoom();
          }
          keys.add(key, line, contentDigest(value, expireAtMs));
          sample.add(key, key.length + value.length);
          continue;
        }
        rejected++;
        keptBytes += ROW_OVERHEAD_BYTES + mapped.reject.reason.length;
      }
      if (keptBytes > KEPT_BYTES_MAX) {
        kept = undefined;
      }
      await options.onProgress(rows, block);
    }
    const duplicates = await keys.finish();
    const blocks = kept;
    const mappedRows = (): AsyncIterable<readonly MappedRow[]> =>
      blocks === undefined ? mapRows(source, reading, options.mapperOf(reading), options) : inTurn(blocks);
    return { reading, mapper, mappedRows, duplicates, sample, rows, rejected, spacedKeys };
  } finally {
    await keys.close();
  }
}

// Async like a reading of the file.
// oxlint-disable-next-line typescript/require-await -- see above
async function* inTurn<T>(items: readonly T[]): AsyncGenerator<T, void, undefined> {
  yield* items;
}
