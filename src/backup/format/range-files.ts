/** Writes the entries of a range into one file, or into several adjacent ones. */
import { copyBytes } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { BackupOutput } from '../output.ts';
import type { BackupEntry } from './entry-block.ts';
import type { RangeFile } from './manifest.ts';
import { type RangeSummary, RangeWriter } from './range-writer.ts';

/** Entries in key order. No page is empty. */
export type Pages = AsyncIterator<readonly BackupEntry[], void>;

export interface RangeOrigin extends Pick<RangeFile, 'regionId' | 'readAtMs'> {
  readonly clusterId: string;
  /** The newest revision of the region when it was read. */
  readonly revision: bigint | undefined;
}

export async function writeRangeFiles(
  output: Pick<BackupOutput, 'fileBytesTarget' | 'writeRange'>,
  { clusterId, regionId, readAtMs, revision }: RangeOrigin,
  range: KeyRange,
  pages: Pages,
): Promise<RangeFile[]> {
  const files: RangeFile[] = [];
  let next = await pages.next();
  do {
    const start = files.at(-1)?.range.end ?? range.start;
    let end = range.end;
    let summary: RangeSummary | undefined;
    async function* content(): AsyncGenerator<Uint8Array, void, undefined> {
      const encoded: Uint8Array[] = [];
      const head = { clusterId, regionId, start, readAtMs };
      const writer = await RangeWriter.open(async (bytes) => void encoded.push(bytes), head);
      for (; next.done !== true; next = await pages.next()) {
        if (writer.entries > 0 && writer.fileBytes >= output.fileBytesTarget) {
          end = copyBytes((next.value[0] as BackupEntry).key);
          break;
        }
        await writer.add(next.value);
        yield* encoded.splice(0);
      }
      summary = await writer.finish(end, revision);
      yield* encoded;
    }
    const file = await output.writeRange(content());
    files.push({ file, range: { start, end }, regionId, readAtMs, ...(summary as RangeSummary) });
  } while (next.done !== true);
  return files;
}
