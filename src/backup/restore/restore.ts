/**
 * Restores a backup into a running cluster.
 *
 *   plan.ts:    choose the documents ─► check every file, and compare it with the cluster if conflicts are refused
 *   apply.ts:   revocations, documents, users ─► split regions ─► write the missing entries ─► task groups
 */
import { InvalidArgumentError } from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import { type BackupClient, CLUSTER_OPTIONS, openCluster, prefixBytes } from '../cluster.ts';
import { BackupReader, type BackupSource } from '../reader.ts';
import { applyRestore } from './apply.ts';
import { CONFLICT_POLICIES } from './entry-restorer.ts';
import type { RestoreJob } from './job.ts';
import { KeyMapping } from './key-mapping.ts';
import type { RestoreOptions, RestoreResult } from './options.ts';
import { planRestore } from './plan.ts';

const OPTIONS: readonly string[] = [
  ...CLUSTER_OPTIONS,
  'prefix',
  'toPrefix',
  'onConflict',
  'documents',
  'groups',
  'dryRun',
];

/**
 * Checks a backup and writes what the cluster lacks of it. It deletes nothing. After a failure, the same call resumes the restore.
 * @throws BackupError if the backup is unfinished or corrupt, RestoreConflictError; nothing has been written then
 */
export async function restoreBackup(
  client: BackupClient,
  source: BackupSource,
  options: RestoreOptions = {},
): Promise<RestoreResult> {
  requireKnownOptions('restoreBackup', options, OPTIONS);
  const { prefix = '', toPrefix, onConflict = 'refuse' } = options;
  if (!CONFLICT_POLICIES.includes(onConflict)) {
    throw new InvalidArgumentError(
      `onConflict must be one of ${CONFLICT_POLICIES.join(', ')}, got ${JSON.stringify(onConflict)}`,
    );
  }
  const keys = new KeyMapping(prefixBytes(prefix), toPrefix === undefined ? undefined : prefixBytes(toPrefix));
  // An unreachable cluster is noticed before a long archive is unpacked.
  const cluster = await openCluster(client, options);
  await using backup = await BackupReader.open(source);
  const job: RestoreJob = {
    cluster,
    backup,
    options,
    onConflict,
    keys,
    files: backup.manifest.files.filter(({ range }) => keys.rangeOf(range) !== undefined),
    includesMetadata: options.documents ?? (keys.from.length === 0 && toPrefix === undefined),
  };
  return await applyRestore(job, await planRestore(job));
}
