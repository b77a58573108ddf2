/** Copies the keys that an output still lacks, and reports the progress. */
import { type KeyRange, subtractRange } from '../../base/key-range.ts';
import type { Cluster, ClusterReader } from '../cluster.ts';
import { inPhase, type RunOptions } from '../events.ts';
import { countEntries, inKeyOrder, type RangeFile, requireTiling } from '../format/manifest.ts';
import type { BackupOutput } from '../output.ts';
import type { RetryBudget } from '../retry-budget.ts';
import { estimateBytes } from './estimate.ts';
import { RangeCopier } from './range-copier.ts';
import { Throttle } from './throttle.ts';

export interface CopyJob extends RunOptions {
  readonly cluster: Cluster;
  readonly output: BackupOutput;
  readonly retryBudget: RetryBudget;
  /** Infinity means that there is no limit. */
  readonly bytesPerSecond: number;
}

/** Returns all range files of the output in key order, including those of an earlier run. */
export async function copyMissingRanges(job: CopyJob, reader: ClusterReader): Promise<RangeFile[]> {
  const { cluster, output, retryBudget, signal } = job;
  const { origin, earlierFiles } = output;
  const missing = earlierFiles.reduce<readonly KeyRange[]>(
    (ranges, file) => ranges.flatMap((range) => subtractRange(range, file.range)),
    origin.ranges,
  );
  if (earlierFiles.length > 0) {
    const { startedAtMs } = origin;
    await job.onEvent?.({
      type: 'resumed',
      startedAtMs,
      entries: countEntries(earlierFiles),
      files: earlierFiles.length,
    });
  }
  const totalBytes = await estimateBytes(cluster.admin, missing, cluster.limits);
  const newFiles = await inPhase('copy', job, (report) =>
    new RangeCopier(missing, {
      cluster: reader,
      clusterId: origin.clusterId,
      output,
      concurrency: cluster.concurrency,
      throttle: new Throttle(cluster.admin.clock, job.bytesPerSecond),
      retryBudget,
      signal,
      onProgress: (progress) => report({ ...progress, totalBytes, retries: retryBudget.retries }),
    }).run(),
  );
  const files = inKeyOrder([...earlierFiles, ...newFiles]);
  requireTiling(output.name, origin.ranges, files);
  return files;
}
