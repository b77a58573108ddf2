/**
 * Restores a backup into a running cluster.
 *
 *   plan.ts:    choose the documents ─► check every file, and compare it with the cluster if conflicts are refused
 *   apply.ts:   revocations, documents, users ─► split regions ─► write the missing entries ─► task groups
 */
import { InvalidArgumentError } from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import { requireLimit } from '../../client/kv/ranges.ts';
import { type BackupClient, type Cluster, CLUSTER_OPTIONS, openCluster, prefixBytes } from '../cluster.ts';
import { BackupReader, type BackupSource } from '../reader.ts';
import { applyRestore } from './apply.ts';
import { CONFLICT_POLICIES } from './entry-restorer.ts';
import type { RestoreJob, RestoreSource } from './job.ts';
import { KeyMapping } from './key-mapping.ts';
import type { RestoreOptions, RestoreResult } from './options.ts';
import { planRestore } from './plan.ts';
import { requireWholeTables, TableTargets } from './table-targets.ts';

const OPTIONS: readonly string[] = [
  ...CLUSTER_OPTIONS,
  'prefix',
  'toPrefix',
  'allowEmpty',
  'onConflict',
  'documents',
  'groups',
  'dryRun',
  'exact',
];

/**
 * Checks a backup and writes what the cluster lacks of it. It deletes only with `exact`. After a failure, the same call resumes the restore.
 * @throws BackupError if the backup is unfinished or corrupt, RestoreConflictError, IndexMismatchError; nothing has been written then
 */
export async function restoreBackup(
  client: BackupClient,
  source: BackupSource,
  options: RestoreOptions = {},
): Promise<RestoreResult> {
  checkRestoreOptions('restoreBackup', options);
  // An unreachable cluster is noticed before a long archive is unpacked.
  const cluster = await openCluster(client, options);
  await using backup = await BackupReader.open(source);
  return await restoreFrom(cluster, backup, options);
}

/** @param others the caller's own options */
export function checkRestoreOptions(caller: string, options: RestoreOptions, others: readonly string[] = []): void {
  requireKnownOptions(caller, options, [...OPTIONS, ...others]);
  const { onConflict = 'replace', exact } = options;
  for (const name of ['prefix', 'toPrefix'] as const) {
    const bytes = options[name] === undefined ? undefined : prefixBytes(options[name]);
    if (bytes !== undefined && options.allowEmpty !== true) {
      requireLimit(bytes, name, 'set allowEmpty if that is intended');
    }
  }
  if (!CONFLICT_POLICIES.includes(onConflict)) {
    throw new InvalidArgumentError(
      `onConflict must be one of ${CONFLICT_POLICIES.join(', ')}, got ${JSON.stringify(onConflict)}`,
    );
  }
  if (exact === true && onConflict !== 'replace') {
    throw new InvalidArgumentError(`an exact restore replaces values, so the conflict policy cannot be ${onConflict}`);
  }
}

export async function restoreFrom(
  cluster: Cluster,
  backup: RestoreSource,
  options: RestoreOptions,
): Promise<RestoreResult> {
  const { prefix = '', toPrefix, exact, onConflict = exact === true ? 'replace' : 'refuse' } = options;
  const keys = new KeyMapping(prefixBytes(prefix), toPrefix === undefined ? undefined : prefixBytes(toPrefix));
  if (exact === true) {
    await requireWholeTables(
      cluster,
      backup.manifest.ranges.flatMap((range) => keys.rangeOf(range) ?? []),
    );
  }
  const job: RestoreJob = {
    cluster,
    backup,
    options,
    onConflict,
    keys,
    files: backup.manifest.files.filter(({ range }) => keys.rangeOf(range) !== undefined),
    includesMetadata: options.documents ?? (keys.from.length === 0 && toPrefix === undefined),
    deletesOthers: exact === true,
    targets: exact === true ? undefined : new TableTargets(cluster),
  };
  return applyRestore(job, await planRestore(job));
}
