/**
 * Copies the keys of a backup as of one timestamp, and reports the progress.
 *
 *   an earlier run left files ─► take over its snapshot ─► copy the rest ─► done
 *              │ otherwise                                     │ the cluster no longer has that snapshot
 *              └───────► discard all files, take a snapshot, and copy everything ◄┘
 */
import { type KeyRange, subtractRange } from '../../base/key-range.ts';
import { TooOldError } from '../../client/core/errors.ts';
import type { RangesSnapshot } from '../../client/txn/ranges-snapshot.ts';
import type { Cluster } from '../cluster.ts';
import { inPhase, type RunOptions } from '../events.ts';
import { type BackupOrigin, countEntries, inKeyOrder, type RangeFile, requireTiling } from '../format/manifest.ts';
import type { BackupOutput } from '../output.ts';
import type { RetryBudget } from '../retry-budget.ts';
import { estimateBytes } from './estimate.ts';
import { RangeCopier } from './range-copier.ts';
import { markRegions, marksBefore, type RegionMark, snapshotReader } from './snapshot-reader.ts';
import { Throttle } from './throttle.ts';

export interface CopyJob extends RunOptions {
  readonly cluster: Cluster;
  readonly output: BackupOutput;
  /** The origin of a backup that begins with this run. The output has an older one while it resumes an earlier run. */
  readonly newOrigin: BackupOrigin;
  readonly retryBudget: RetryBudget;
  /** Infinity means that there is no limit. */
  readonly bytesPerSecond: number;
}

export class SnapshotCopy implements AsyncDisposable {
  readonly #job: CopyJob;
  #snapshot: RangesSnapshot | undefined;

  constructor(job: CopyJob) {
    this.#job = job;
  }

  /** Returns all range files of the output in key order, including those of an earlier run. */
  async run(): Promise<RangeFile[]> {
    return (await this.#resume()) ?? this.#start();
  }

  /** Lets the cluster keep the snapshot after a failure, if a later run can use it. Returns whether it can. */
  async leaveAfter(error: unknown): Promise<boolean> {
    const isResumable = !(error instanceof TooOldError) && (await this.#job.output.hasRecordedFiles());
    if (isResumable) {
      this.#snapshot?.leave();
    }
    return isResumable;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#snapshot?.close();
  }

  /** Returns undefined if the backup must start from the beginning. */
  async #resume(): Promise<RangeFile[] | undefined> {
    const { cluster, output, retryBudget, onEvent } = this.#job;
    const { earlierFiles, origin } = output;
    const { startedAtMs, startedTs: heldTs, consistentAt: ts } = origin;
    const missing = earlierFiles.reduce<readonly KeyRange[]>(
      (ranges, file) => ranges.flatMap((range) => subtractRange(range, file.range)),
      origin.ranges,
    );
    try {
      if (heldTs !== undefined && ts !== undefined) {
        // The snapshot of a run that completed no file is taken over too, in order to end it.
        this.#snapshot = await retryBudget.retrying(() => cluster.data.snapshot(missing, { heldTs, ts }));
      }
      if (this.#snapshot !== undefined && earlierFiles.length > 0) {
        const entries = countEntries(earlierFiles);
        await onEvent?.({ type: 'resumed', startedAtMs, entries, files: earlierFiles.length });
        const marks = marksBefore(earlierFiles, await markRegions(cluster.data, missing, retryBudget));
        return await this.#copy(this.#snapshot, missing, marks);
      }
    } catch (error) {
      if (!(error instanceof TooOldError)) {
        throw error;
      }
    }
    await this.#snapshot?.close();
    if (earlierFiles.length > 0) {
      await onEvent?.({ type: 'restarted', reason: 'the cluster no longer has the data as of its timestamp' });
      await output.restart(this.#job.newOrigin);
    }
    return undefined;
  }

  async #start(): Promise<RangeFile[]> {
    const { cluster, output, newOrigin, retryBudget } = this.#job;
    const { ranges } = newOrigin;
    const marks = await markRegions(cluster.data, ranges, retryBudget);
    const snapshot = await retryBudget.retrying(() => cluster.data.snapshot(ranges));
    this.#snapshot = snapshot;
    await output.restart({ ...newOrigin, startedTs: snapshot.heldTs, consistentAt: snapshot.ts });
    return this.#copy(snapshot, ranges, marks);
  }

  async #copy(
    snapshot: RangesSnapshot,
    missing: readonly KeyRange[],
    marks: readonly RegionMark[],
  ): Promise<RangeFile[]> {
    const job = this.#job;
    const { cluster, output, retryBudget } = job;
    const totalBytes = await estimateBytes(cluster.admin, missing, cluster.limits);
    const newFiles = await inPhase('copy', job, (report) =>
      new RangeCopier(missing, {
        cluster: snapshotReader(snapshot, marks),
        clusterId: output.origin.clusterId,
        output,
        concurrency: cluster.concurrency,
        throttle: new Throttle(cluster.admin.clock, job.bytesPerSecond),
        retryBudget,
        signal: job.signal,
        onProgress: (progress) => report({ ...progress, totalBytes, retries: retryBudget.retries }),
        // A region is released only after its checkpoint, because a later run would otherwise have to read it again.
        onCopied: (range, files) =>
          void output.checkpoint(files).then((isRecorded) => (isRecorded ? snapshot.release(range) : undefined)),
      }).run(),
    );
    const files = inKeyOrder([...output.earlierFiles, ...newFiles]);
    requireTiling(output.name, output.origin.ranges, files);
    return files;
  }
}
