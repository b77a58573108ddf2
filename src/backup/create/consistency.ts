/**
 * Decides whether a backup is read region by region or as of one timestamp. Regions that are read at different moments could show
 * half of a transaction. A read at one timestamp cannot, but it makes every write of those regions depend on PD, and it cannot be
 * resumed. So it is used only if it was requested or if transactions use the keys:
 *
 *   no region is versioned ─► copy region by region ─► still none is, and none can have been ─► done
 *              │ otherwise                                             │ otherwise
 *              └───────► discard the files, and copy as of one timestamp ◄┘
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { RECENT_USE_MS } from '../../meta/txn.ts';
import { BackupError } from '../errors.ts';
import type { BackupOrigin, RangeFile } from '../format/manifest.ts';
import { type CopyJob, copyMissingRanges } from './copy.ts';
import { openSnapshotReader, withRevisionMax } from './snapshot-reader.ts';

export interface ConsistencyJob extends CopyJob {
  /** The origin of a backup that begins with this run. The output has an older one while it resumes an earlier run. */
  readonly newOrigin: BackupOrigin;
  readonly isSnapshotRequested: boolean;
  /** Only the restore of task groups uses `revisionMax`, which costs a request for each region. */
  readonly needsRevisionMax: boolean;
}

/** Returns the range files of a backup in which every transaction is whole. The caller holds the history since `newOrigin.startedTs`. */
export async function copyConsistently(job: ConsistencyJob): Promise<readonly RangeFile[]> {
  const { cluster, output, newOrigin } = job;
  if (newOrigin.startedTs === undefined) {
    // The cluster does not support transactions.
    return copyMissingRanges(job, cluster.data);
  }
  const isAnyVersioned = transactionCheck();
  if (job.isSnapshotRequested || output.origin.consistentAt !== undefined || (await isAnyVersioned(job))) {
    if (output.earlierFiles.length > 0) {
      await restart(job, 'all of its keys must be read as of one timestamp');
    }
    return copySnapshot(job);
  }
  if (await mayHaveBeenVersioned(job)) {
    await restart(job, 'transactions may have run since it began');
  }
  const files = await copyMissingRanges(job, cluster.data);
  if ((await isAnyVersioned(job)) || (await mayHaveBeenVersioned(job))) {
    await restart(job, 'a transaction used its keys while they were read');
    return copySnapshot(job);
  }
  return files;
}

async function copySnapshot(job: ConsistencyJob): Promise<readonly RangeFile[]> {
  const { cluster, output, newOrigin, retryBudget } = job;
  const snapshot = await openSnapshotReader(cluster.data, newOrigin.ranges, retryBudget);
  try {
    await output.restart({ ...newOrigin, consistentAt: snapshot.ts });
    const files = await copyMissingRanges(job, snapshot);
    return job.needsRevisionMax ? await withRevisionMax(files, cluster.data, newOrigin.ranges, retryBudget) : files;
  } finally {
    await snapshot.close();
  }
}

/**
 * Returns a function that says whether transactions use the keys. Call it before and after the copy.
 *
 * A transaction within one region leaves it plain, so the stores look for those that have committed since the backup began. Their
 * record stays under the start key that the region had, and a split can leave that key outside of all regions of a range. So all
 * keys before a range count too, unless its first region is known to be the same as before the copy.
 */
function transactionCheck(): (job: ConsistencyJob) => Promise<boolean> {
  /** The epoch version that the first region of each range had at the previous call. Every split and merge raises it. */
  const versions = new Map<KeyRange, number | undefined>();
  return async ({ cluster, output, newOrigin, retryBudget }) => {
    const ageMs = (): number => Math.max(0, Math.ceil(cluster.admin.clock.wallMs() - output.origin.startedAtMs));
    const isUsed = (range: KeyRange): Promise<boolean> =>
      retryBudget.retrying(() => cluster.data.isVersioned(range, RECENT_USE_MS + ageMs()));
    const mayHaveSplit = (range: KeyRange): boolean => {
      // The store has just confirmed the cached region, whereas PD may not have heard of a split yet.
      const version = cluster.admin.core.router.cache.locate(range.start)?.region.epoch.version;
      const hasCopied = versions.has(range) || output.earlierFiles.length > 0;
      const isSame = version !== undefined && version === versions.get(range);
      versions.set(range, version);
      return hasCopied && !isSame;
    };
    for (const range of newOrigin.ranges) {
      const before = { start: EMPTY_BYTES, end: range.start };
      if ((await isUsed(range)) || (range.start.length > 0 && mayHaveSplit(range) && (await isUsed(before)))) {
        return true;
      }
    }
    return false;
  };
}

/**
 * Whether a region may have had a transaction since the backup began, and have stopped versioning again. It can stop only after the
 * safe point has passed the start of the backup, so ask this after {@link transactionCheck}.
 */
async function mayHaveBeenVersioned({ cluster, output, retryBudget }: ConsistencyJob): Promise<boolean> {
  return (await retryBudget.retrying(() => cluster.data.safePoint())) > (output.origin.startedTs ?? 0n);
}

async function restart({ output, newOrigin, onEvent }: ConsistencyJob, reason: string): Promise<void> {
  if (!(await output.restart(newOrigin))) {
    throw new BackupError('needs-consistency', `the archive was not finished, because ${reason}`);
  }
  await onEvent?.({ type: 'restarted', reason });
}
