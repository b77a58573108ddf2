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
import { type Pages, writeRangeFiles } from '../format/range-files.ts';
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
  readonly output: Pick<BackupOutput, 'fileBytesTarget' | 'writeRange'>;
  /** The number of regions that are read concurrently. */
  readonly concurrency: number;
  readonly throttle: Throttle;
  readonly signal: AbortSignal | undefined;
  readonly retryBudget: RetryBudget;
  /** Called after every page. */
  readonly onProgress: (progress: Readonly<CopyProgress>) => Promise<void>;
  /** Called with the files of each region when they are complete. */
  readonly onCopied?: (range: KeyRange, files: readonly RangeFile[]) => void;
}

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

  /** Returns the files in no particular order. */
  async run(): Promise<readonly RangeFile[]> {
    await runWorkers(this.#ranges, this.#options, (range, worker) => this.#copyFirstRegion(range, worker));
    return this.#files;
  }

  async #copyFirstRegion(requested: KeyRange, { signal, add }: Worker<KeyRange>): Promise<void> {
    const { cluster, clusterId, output, retryBudget } = this.#options;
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
          const origin = { clusterId, regionId: part.regionId, readAtMs: part.nowMs ?? 0, revision: part.revision };
          const files = await writeRangeFiles(output, origin, range, this.#pagesOf(part, attempt, signal));
          this.#options.onCopied?.(range, files);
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
}
