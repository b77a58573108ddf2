/** What the two halves of a restore share: its inputs, and the pass over its entries. */
import type { Cluster } from '../cluster.ts';
import { inPhase } from '../events.ts';
import { countEntries, type RangeFile } from '../format/manifest.ts';
import type { BackupReader } from '../reader.ts';
import { type ConflictPolicy, EntryRestorer } from './entry-restorer.ts';
import type { KeyMapping } from './key-mapping.ts';
import type { RestoreOptions } from './options.ts';
import { TableMerge } from './table-merge.ts';
import type { TableTargets } from './table-targets.ts';

/** What a restore reads. Anything that yields sorted entries for the files of a manifest can take the place of a backup. */
export type RestoreSource = Pick<BackupReader, 'manifest' | 'blocks' | 'documents' | 'groups'> & {
  /** The source is a restore point of an archive. The sinks of its task groups have seen later changes. */
  readonly isPointInTime?: boolean;
  /** How many deletions of single keys a restore with `undeleteSince` cannot undo. */
  readonly deletionsKept?: number;
};

export interface RestoreJob {
  readonly cluster: Cluster;
  readonly backup: RestoreSource;
  readonly options: RestoreOptions;
  readonly onConflict: ConflictPolicy;
  readonly keys: KeyMapping;
  /** The files that can contain selected keys. */
  readonly files: readonly RangeFile[];
  /** Whether users, the other documents and task groups are restored besides entries and revocations. */
  readonly includesMetadata: boolean;
  /** Whether selected keys that only the cluster has are deleted. */
  readonly deletesOthers: boolean;
  /** It is undefined in an exact restore, which copies tables key by key. */
  readonly targets: TableTargets | undefined;
}

export type EntryReport = Pick<EntryRestorer, 'counts' | 'conflictKeys'> & { readonly tables: TableMerge | undefined };

/** Compares the selected entries with the cluster. The phase `restore` also writes the missing ones. */
export async function passOverEntries(job: RestoreJob, phase: 'compare' | 'restore'): Promise<EntryReport> {
  const { cluster, backup, options, onConflict, keys, files } = job;
  const totalEntries = countEntries(files);
  const tables = job.targets && new TableMerge(cluster, job.targets);
  let restorer: EntryRestorer | undefined;
  try {
    return await inPhase(phase, options, async (report) => {
      restorer = new EntryRestorer({
        backup,
        files,
        cluster: cluster.data,
        keys,
        onConflict,
        deletesOthers: job.deletesOthers,
        tables,
        isDryRun: phase === 'compare',
        concurrency: cluster.concurrency,
        retryBudget: cluster.newRetryBudget(),
        signal: options.signal,
        onProgress: ({ entries, bytes }) => report({ entries, bytes, totalEntries }),
      });
      await restorer.run();
      return { counts: restorer.counts, conflictKeys: restorer.conflictKeys, tables };
    });
  } catch (error) {
    if (phase === 'restore') {
      await options.onEvent?.({ type: 'partly-restored', written: restorer?.counts.written ?? 0 });
    }
    throw error;
  }
}
