/** The first half of a restore. It reads and checks everything that will be restored, and writes nothing. */
import { STRING_CODE } from '../../base/tuple-encoding.ts';
import { BackupError } from '../errors.ts';
import { inPhase } from '../events.ts';
import type { BackedUpGroup } from '../format/groups-file.ts';
import { countEntries } from '../format/manifest.ts';
import { type DocumentPlan, planDocuments } from './documents.ts';
import { isClusterEmpty } from './groups.ts';
import { type EntryReport, passOverEntries, type RestoreJob } from './job.ts';

export interface RestorePlan {
  readonly documents: DocumentPlan;
  readonly groups: readonly BackedUpGroup[];
  /** The cluster is empty and the keys keep their names, so it will hold nothing that the backup lacks. Known only if there are groups. */
  readonly isExactCopy: boolean;
  /** What would happen to the entries. It is computed only if something depends on it, because it reads the cluster. */
  readonly comparison: EntryReport | undefined;
  /** Whether the backup has an entry among the selected keys. */
  readonly hasEntries: boolean;
}

export const isPlanShown = ({ backup, deletesOthers }: RestoreJob): boolean =>
  deletesOthers || backup.isPointInTime === true;

export async function planRestore(job: RestoreJob): Promise<RestorePlan> {
  const { cluster, backup, options } = job;
  const documents = await selectDocuments(job);
  const groups = options.groups !== false && job.includesMetadata ? await backup.groups() : [];
  const isExactCopy = groups.length > 0 && options.toPrefix === undefined && (await isClusterEmpty(cluster.data));
  if (options.dryRun === true || job.onConflict === 'refuse' || isPlanShown(job)) {
    // The comparison reads every file to its end, so it also checks them.
    const comparison = await passOverEntries(job, 'compare');
    return { documents, groups, isExactCopy, comparison, hasEntries: comparison.counts.entries > 0 };
  }
  const hasEntries = await checkFiles(job);
  // The comparison refuses the restore if it would write to such a table.
  const comparison = job.targets?.hasFunctionIndex === true ? await passOverEntries(job, 'compare') : undefined;
  return { documents, groups, isExactCopy, comparison, hasEntries };
}

async function selectDocuments({ cluster, backup, options, includesMetadata }: RestoreJob): Promise<DocumentPlan> {
  const text = await backup.documents();
  if (text === undefined && options.documents === true) {
    throw new BackupError('no-documents', 'the backup has no documents');
  }
  const scope = options.documents === true ? 'all' : includesMetadata ? 'missing' : 'revocations';
  const plan = await planDocuments(cluster.admin, text ?? '', scope, cluster.limits);
  for (const reason of plan.notes) {
    await options.onEvent?.({ type: 'documents-skipped', reason });
  }
  return plan;
}

/** Returns whether the files have an entry among the selected keys. */
function checkFiles({ backup, files, keys, targets, options }: RestoreJob): Promise<boolean> {
  return inPhase('check', options, async (report) => {
    const totalEntries = countEntries(files);
    let entries = 0;
    let hasEntries = false;
    for (const file of files) {
      for await (const block of backup.blocks(file)) {
        await targets?.rolesOf(
          block.flatMap(({ key, value }) => {
            const renamed = keys.keyOf(key);
            return renamed?.includes(STRING_CODE) === true ? { key: renamed, value } : [];
          }),
        );
        hasEntries ||= block.some(({ key }) => keys.keyOf(key) !== undefined);
        entries += block.length;
        await report({ entries, totalEntries });
      }
    }
    return hasEntries;
  });
}
