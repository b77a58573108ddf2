/** The second half of a restore. It executes a plan, or in a dry run asks the cluster what that would do. */
import { AppError } from '../../base/app-error.ts';
import { escapeKey } from '../../base/bytes.ts';
import { isoTime } from '../../base/iso-time.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { BoundaryLease } from '../../client/admin/boundary-lease.ts';
import { PermissionDeniedError } from '../../client/core/errors.ts';
import { RestoreConflictError } from '../errors.ts';
import { splitAhead } from './boundaries.ts';
import { type RestoredDocuments, restoreDocuments } from './documents.ts';
import { restoreGroups } from './groups.ts';
import { type EntryReport, passOverEntries, type RestoreJob } from './job.ts';
import type { RestoreResult } from './options.ts';
import { isPlanShown, type RestorePlan } from './plan.ts';
import { similarPrefixes } from './similar-prefixes.ts';

export async function applyRestore(job: RestoreJob, plan: RestorePlan): Promise<RestoreResult> {
  const { cluster, backup, options, onConflict, keys } = job;
  const { admin, limits } = cluster;
  const { comparison } = plan;
  const isDryRun = options.dryRun === true;
  await requirePrefix(job, plan);
  if (!isDryRun) {
    if (onConflict === 'refuse' && comparison !== undefined && comparison.counts.conflicts > 0) {
      throw new RestoreConflictError(comparison.counts.conflicts, comparison.conflictKeys);
    }
    if (comparison !== undefined && isPlanShown(job)) {
      const { written, conflicts, kept, deleted } = comparison.counts;
      const replaced = conflicts - kept;
      await options.onEvent?.({ type: 'planned', added: written - replaced, replaced, deleted });
    }
    if (options.documents === true) {
      // The audit log must not record a restore that is then refused.
      await applyDocuments(job, plan, true);
    }
    await admin.auditRestore(auditText(job), { ...limits, isArchive: job.backup.isPointInTime });
  }
  // Documents come before the entries, so that Partitions and placement rules decide where those are stored.
  const documents = await applyDocuments(job, plan, isDryRun);
  // A plan without deletions may not have been confirmed, so keys that have appeared since then stay.
  const deletesOthers = (comparison?.counts.deleted ?? 0) > 0;
  const isComparisonFinal =
    comparison !== undefined && (isDryRun || (comparison.counts.written === 0 && !deletesOthers));
  const report = isComparisonFinal ? comparison : await writeEntries({ ...job, deletesOthers });
  const { counts, conflictKeys, tables } = report;
  const violations = tables?.violations ?? [];
  const groups = await restoreGroups(plan.groups, {
    admin,
    limits,
    manifest: backup.manifest,
    isPointInTime: backup.isPointInTime === true,
    isExactCopy: plan.isExactCopy,
    isDryRun,
    willGetStreams: isDryRun && documents.hasOthers,
  });
  const isPartial =
    // An application that restores its own keys has no right to revoke certificates.
    documents.problems.some(({ error }) => job.includesMetadata || !(error instanceof PermissionDeniedError)) ||
    groups.some(({ outcome }) => outcome === 'refused') ||
    violations.length > 0 ||
    (onConflict === 'refuse' && counts.conflicts > 0);
  const isPrefixAbsent = keys.from.length > 0 && counts.entries === 0;
  return {
    ...counts,
    conflictKeys,
    tableKeysSkipped: tables?.skipped ?? 0,
    violations,
    documents: documents.count,
    documentProblems: documents.problems,
    groups,
    isPartial,
    similarPrefixes: isPrefixAbsent ? await similarPrefixes(backup, keys.from, options.signal) : undefined,
  };
}

async function applyDocuments(
  { cluster, options }: RestoreJob,
  plan: RestorePlan,
  dryRun: boolean,
): Promise<RestoredDocuments> {
  const documents = await restoreDocuments(cluster.admin, plan.documents, { ...cluster.limits, dryRun });
  if (options.documents === true && documents.problems[0] !== undefined) {
    throw documents.problems[0].error;
  }
  return documents;
}

/** A prefix without keys is most likely mistyped. An exact restore in place may rightly empty it, and an archive may hold only deletions there. */
async function requirePrefix({ backup, keys, options }: RestoreJob, { hasEntries }: RestorePlan): Promise<void> {
  const mayEmpty = options.exact === true && options.toPrefix === undefined;
  if (keys.from.length > 0 && !hasEntries && !mayEmpty && (backup.deletionsKept ?? 0) === 0) {
    const similar = (await similarPrefixes(backup, keys.from, options.signal)).map(keyLabel);
    throw new AppError('Refused', `no key of the backup starts with ${keyLabel(keys.from)}`, {
      hint: `check the prefix${similar.length === 0 ? '' : `; the backup has keys that start with ${similar.join(', ')}`}`,
      details: { similarPrefixes: similar },
    });
  }
}

async function writeEntries(job: RestoreJob): Promise<EntryReport> {
  await using lease = new BoundaryLease();
  const onNotSpread = async (warning: string): Promise<void> => job.options.onEvent?.({ type: 'not-spread', warning });
  await splitAhead(job.cluster.admin, job, lease, job.cluster.limits, onNotSpread).catch((error: unknown) => {
    // A user may not list the regions. They then split as they grow.
    if (!(error instanceof PermissionDeniedError)) {
      throw error;
    }
  });
  return await passOverEntries(job, 'restore');
}

function auditText({ backup, options, onConflict, keys }: RestoreJob): string {
  const { clusterId, startedAtMs } = backup.manifest;
  const selection = options.prefix === undefined ? 'all keys' : `the prefix ${JSON.stringify(escapeKey(keys.from))}`;
  const target = options.toPrefix === undefined ? '' : ` under ${JSON.stringify(escapeKey(keys.to))}`;
  const source = backup.isPointInTime === true ? 'archive' : 'backup';
  const manner = options.exact === true ? 'deleting other keys' : `with the conflict policy ${onConflict}`;
  return `${selection} of the ${source} of cluster ${clusterId} from ${isoTime(startedAtMs)}${target}, ${manner}`;
}
