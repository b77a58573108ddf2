/** Turns lines into records, whatever the format is. A line that is no record becomes a rejection with its number. */
import type { DelimitedReader } from './delimited-reader.ts';
import type { EtcdReader } from './foreign-dumps.ts';
import type { JsonMembersReader } from './json-members.ts';
import type { JsonLinesReader, JsonValuesReader } from './json-reader.ts';
import type { SourceLine } from './line-reader.ts';
import type { SourceRecord } from './source-record.ts';

export const IMPORT_FORMATS = ['tsv', 'csv', 'jsonl', 'json', 'rows', 'etcd', 'consul'] as const;
export type ImportFormat = (typeof IMPORT_FORMATS)[number];

export type RecordReader = DelimitedReader | JsonLinesReader | JsonValuesReader | JsonMembersReader | EtcdReader;

/** Blocks of records in file order. */
export async function* readRecords(
  blocks: AsyncIterable<readonly SourceLine[]>,
  reader: RecordReader,
): AsyncGenerator<readonly SourceRecord[], void, undefined> {
  for await (const lines of blocks) {
    yield* reader.blocks(lines);
  }
  yield* reader.lastBlocks();
}
