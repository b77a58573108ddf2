/**
 * Copies key ranges from a running cluster into range files. A range is opened at its start, the store says where its region ends,
 * and the rest becomes a new range in the queue. No region is looked up in advance, so every key is in exactly one file, whatever
 * splits, merges or moves meanwhile.
 *
 * ```text
 * [a, z) ── open ──► the region ends at k: this worker copies [a, k), and [k, z) is queued
 *                └─► the read fails midway: its files are dropped, and [a, k) is opened again
 * ```
 */
import { copyBytes } from '../../base/bytes.ts';
import { compareEnds, type KeyRange } from '../../base/key-range.ts';
import type { StoredEntry } from '../../client/kv/records.ts';
import type { RegionPart } from '../../client/kv/region-data.ts';
import type { ClusterReader } from '../cluster.ts';
import { type BackupEntry, storedBytes } from '../format/entry-block.ts';
import type { RangeFile } from '../format/manifest.ts';
import { type RangeSummary, RangeWriter } from '../format/range-writer.ts';
import type { BackupOutput } from '../output.ts';
import type { RetryBudget } from '../retry-budget.ts';
import { runWorkers, type Worker } from '../worker-pool.ts';
import type { Throttle } from './throttle.ts';

export interface CopyProgress {
  entries: number;
  bytes: number;
}

export interface CopyOptions {
  readonly cluster: ClusterReader;
  readonly clusterId: string;
  readonly output: Pick<BackupOutput, 'fileBytesTarget' | 'writeRange' | 'checkpoint'>;
  /** The number of regions that are read concurrently. */
  readonly concurrency: number;
  readonly throttle: Throttle;
  readonly signal: AbortSignal | undefined;
  readonly retryBudget: RetryBudget;
  /** Called after every page. */
  readonly onProgress: (progress: Readonly<CopyProgress>) => Promise<void>;
}

/** The pages of one region. None of them is empty. */
type Pages = AsyncIterator<readonly BackupEntry[], void>;

const toBackupEntry = ({ key, value, expireAtMs, revision }: StoredEntry): BackupEntry => ({
  key,
  value,
  expireAtMs: expireAtMs ?? 0,
  revision: revision ?? 0n,
});

export class RangeCopier {
  /** What a failed attempt had read does not count. */
  readonly progress: CopyProgress = { entries: 0, bytes: 0 };
  readonly #ranges: readonly KeyRange[];
  readonly #options: CopyOptions;
  readonly #files: RangeFile[] = [];

  constructor(ranges: readonly KeyRange[], options: CopyOptions) {
    this.#ranges = ranges;
    this.#options = options;
  }

  /** Returns the files in no particular order. After a failure, the output keeps the regions that were completed. */
  async run(): Promise<readonly RangeFile[]> {
    await runWorkers(this.#ranges, this.#options, (range, worker) => this.#copyFirstRegion(range, worker));
    return this.#files;
  }

  async #copyFirstRegion(requested: KeyRange, { signal, add }: Worker<KeyRange>): Promise<void> {
    const { cluster, output, retryBudget } = this.#options;
    let range = requested;
    for (let failures = 0; !signal.aborted; failures++) {
      const attempt: CopyProgress = { entries: 0, bytes: 0 };
      let part: RegionPart | undefined;
      try {
        try {
          part = await cluster.read(range);
          // The boundary is a view of a message that holds a whole page.
          const end = copyBytes(part.range.end);
          if (compareEnds(end, range.end) < 0) {
            add({ start: end, end: range.end });
          }
          // A later attempt must not extend into the queued keys, even if the regions have merged.
          range = { start: range.start, end };
          const files = await this.#writeFiles(part, range, this.#pagesOf(part, attempt, signal));
          output.checkpoint(files);
          this.#files.push(...files);
          retryBudget.succeeded();
          return;
        } finally {
          part?.close();
        }
      } catch (error) {
        this.progress.entries -= attempt.entries;
        this.progress.bytes -= attempt.bytes;
        signal.throwIfAborted();
        await retryBudget.afterFailure(error, failures);
      }
    }
  }

  /** Counts each page and waits for the rate limit after the page was consumed. */
  async *#pagesOf(part: RegionPart, attempt: CopyProgress, signal: AbortSignal): Pages {
    const { retryBudget, throttle, onProgress } = this.#options;
    for await (const page of part) {
      signal.throwIfAborted();
      const entries = page.map(toBackupEntry);
      if (entries.length > 0) {
        yield entries;
      }
      const bytes = entries.reduce((sum, entry) => sum + storedBytes(entry), 0);
      for (const counts of [attempt, this.progress]) {
        counts.entries += entries.length;
        counts.bytes += bytes;
      }
      retryBudget.succeeded();
      await onProgress(this.progress);
      await throttle.take(bytes, signal);
    }
  }

  /** Writes one snapshot of a region into one file, or into several adjacent ones. */
  async #writeFiles({ regionId, nowMs, revision }: RegionPart, range: KeyRange, pages: Pages): Promise<RangeFile[]> {
    const { output, clusterId } = this.#options;
    const readAtMs = nowMs ?? 0;
    const files: RangeFile[] = [];
    let next = await pages.next();
    do {
      const start = files.at(-1)?.range.end ?? range.start;
      let end = range.end;
      let summary: RangeSummary | undefined;
      async function* content(): AsyncGenerator<Uint8Array, void, undefined> {
        const encoded: Uint8Array[] = [];
        const writer = await RangeWriter.open(async (bytes) => void encoded.push(bytes), {
          clusterId,
          regionId,
          start,
          readAtMs,
        });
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
}
