/** `braid restore`: restores the entries, documents and task groups of a backup into a cluster. */
import type { Command } from 'commander';
import type { TimeSpan } from '../../backup/archive/points.ts';
import { restoreArchive } from '../../backup/archive/restore.ts';
import { CONCURRENCY_DEFAULT, CONCURRENCY_MAX } from '../../backup/cluster.ts';
import { RestoreConflictError } from '../../backup/errors.ts';
import type { BackupEvent } from '../../backup/events.ts';
import { CONFLICT_POLICIES, type ConflictPolicy } from '../../backup/restore/entry-restorer.ts';
import type { GroupOutcome } from '../../backup/restore/groups.ts';
import type { RestoreResult } from '../../backup/restore/options.ts';
import { restoreBackup } from '../../backup/restore/restore.ts';
import { AppError } from '../../base/app-error.ts';
import { isoTime } from '../../base/iso-time.ts';
import { formatBytes } from '../../base/units.ts';
import type { ObjectStore } from '../../objectstore/index.ts';
import { openLocation } from '../../objectstore/location.ts';
import { type GivenTime, givenTime, onClusterClock, restoreTime } from '../archive/time.ts';
import { type App, addCommand } from '../command.ts';
import { choice, count, flag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { allowEmptyFlag, type BoundFlags, refuseEmptyBounds } from '../empty-bounds.ts';
import { EXIT_DONE, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { type Single, sectionIfAny } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import type { Session } from '../session.ts';
import { formatAge, formatCount, formatKey, formatNumberOf, parseKey } from '../text-form.ts';
import { type LocationFlags, locationFlags, sourceOf } from './location-flags.ts';
import { planText, reporting } from './report.ts';

interface RestoreFlags extends LocationFlags, BoundFlags {
  readonly dryRun?: true;
  readonly to?: GivenTime | 'latest';
  readonly undeleteSince?: GivenTime;
  readonly allowOlder?: true;
  readonly exact?: true;
  readonly yes?: true;
  readonly onConflict?: ConflictPolicy;
  /** Undefined if neither --documents nor --no-documents is given. */
  readonly documents?: boolean;
  readonly groups: boolean;
  readonly concurrency: number;
}

export function registerRestoreCommand(program: Command, app: App): void {
  addCommand<RestoreFlags>(program, app, {
    usage: 'restore <dir>',
    summary: 'Restore a backup, or an archive to a point in time',
    details: [
      'The whole backup is checked before anything is written. An archive needs --to, and is first assembled in TMPDIR.',
      'Entries that the cluster already has, with the same value and expiry, are skipped, so running the command again resumes an interrupted restore.',
      'A conflict is a key that has a different value in the cluster. Expired entries are skipped.',
      'Without --exact, the records of a table that the cluster has are written through its indexes, and the exit code is 2 if an index refuses one.',
      'Revocations are always restored, first. A restore of the whole backup also creates the users that the cluster lacks, and restores the other documents and settings if the cluster has none of its own.',
      'Task groups that the cluster lacks are created if their streams exist, and the command prints what each delivers next.',
      'A tar archive, from a file or from stdin, is first unpacked into TMPDIR.',
    ].join(' '),
    arguments: { dir: 'directory, tar file or s3://BUCKET/PATH of a backup or an archive, or - for stdin' },
    examples: [
      'braid restore backups/monday --dry-run',
      'braid restore backups/monday --on-conflict newer',
      'braid restore backups/monday --prefix user: --to-prefix restored:user:',
      'braid restore monday.tar',
      'braid restore /mnt/backup/braid --to latest',
      'braid restore /mnt/backup/braid --to 2030-01-31T12:00:00Z --prefix shop/ --exact',
      'braid restore /mnt/backup/braid --to latest --undelete-since 1h --prefix shop/ --on-conflict keep',
      'ssh archive "cat monday.tar" | braid restore -',
    ],
    modes: COMMON_MODES,
    options: [
      flag('--dry-run', 'verify the backup and compare it with the cluster without writing anything'),
      flag(
        '--on-conflict <policy>',
        `what to do with keys that have a different value in the cluster: ${CONFLICT_POLICIES.join(', ')} (default: "refuse")`,
      ).argParser(choice(CONFLICT_POLICIES)),
      flag(
        '--to <time>',
        'for an archive: an ISO 8601 time with a zone, a duration before now such as 10m, or latest',
      ).argParser(restoreTime),
      flag(
        '--undelete-since <time>',
        'with --to: leave out the range deletions after this time, and restore all other changes',
      ).argParser(givenTime),
      flag('--allow-older', 'with --to: accept an older point if the time is in a gap, or its objects are missing'),
      flag('--exact', 'also replace other values, and delete the selected keys that the backup lacks'),
      flag('-y, --yes', 'do not ask before --exact replaces or deletes keys'),
      flag('--prefix <key>', 'only keys with this prefix'),
      flag('--to-prefix <key>', 'replace --prefix with this prefix'),
      allowEmptyFlag(),
      flag('--documents', 'restore documents and settings even if the cluster has its own'),
      flag('--no-documents', 'omit them and the task groups, except for revocations'),
      flag('--no-groups', 'omit the task groups'),
      flag('--concurrency <files>', 'number of files restored concurrently')
        .default(CONCURRENCY_DEFAULT)
        .argParser(count(1, CONCURRENCY_MAX)),
      ...locationFlags(),
    ],
    task: ([dir]) => `restore ${dir === '-' ? 'the backup from stdin' : dir}`,
    run: (session, [dir], flags) => restore(session, dir as string, flags),
  });
}

type Restored = RestoreResult & { readonly point?: TimeSpan; readonly deletionsKept?: number };

async function restore(session: Session, dir: string, flags: RestoreFlags): Promise<ExitCode> {
  const { io, options, printer } = session;
  const [prefix, toPrefix] = [flags.prefix, flags.toPrefix].map((text) =>
    text === undefined ? undefined : parseKey(text, options.inputKeyFormat),
  );
  const { to, undeleteSince, dryRun, exact, documents, groups, concurrency } = flags;
  const onConflict = flags.onConflict ?? (exact === true ? 'replace' : 'refuse');
  if (exact === true && onConflict !== 'replace') {
    throw new UsageError(
      `--exact replaces values, so it cannot be used with --on-conflict ${onConflict}`,
      'omit one of them',
    );
  }
  if (undeleteSince !== undefined && to === undefined) {
    throw new UsageError('--undelete-since needs an archive and --to', 'add --to latest');
  }
  refuseEmptyBounds(flags);
  const settings = {
    prefix,
    toPrefix,
    allowEmpty: flags.allowEmpty,
    dryRun,
    exact,
    onConflict,
    documents,
    groups,
    concurrency,
    timeoutMs: options.timeout,
  };
  const source = await (to === undefined ? sourceOf(session, dir, flags) : openLocation(dir, flags));
  const admin = await session.admin();
  const sinceMs = undeleteSince && (await onClusterClock(session, undeleteSince, toPrefix ?? prefix));
  const result = await reporting<Restored>(session, dir, async ({ signal, onEvent: print }) => {
    const onEvent = async (event: BackupEvent): Promise<void> => {
      const isAsking =
        event.type === 'planned' && exact === true && event.replaced + event.deleted > 0 && flags.yes !== true;
      await (isAsking
        ? confirmByName(session, `With --exact, ${planText(event)}.`, 'restore', undefined)
        : print(event));
    };
    return to === undefined
      ? restoreBackup(admin, source, { ...settings, signal, onEvent })
      : restoreArchive(admin, source as ObjectStore, {
          ...settings,
          to: to === 'latest' ? to : await onClusterClock(session, to, toPrefix ?? prefix),
          undeleteSince: sinceMs,
          allowOlder: flags.allowOlder,
          signal,
          onEvent,
        });
  }).catch((error: unknown) => {
    throw error instanceof RestoreConflictError ? conflictError(session, error) : error;
  });
  const keepsDeletions = (result.deletionsKept ?? 0) > 0;
  if (result.similarPrefixes !== undefined && exact === true) {
    const similar = keyTexts(session, result.similarPrefixes).join(', ');
    await printer.note(
      `no key of the backup starts with ${flags.prefix}${similar && `; it has keys that start with ${similar}`}`,
    );
  }
  await printer.single(summarySingle(session, result, flags));
  if (sinceMs !== undefined && keepsDeletions) {
    const deletions = formatNumberOf(result.deletionsKept ?? 0, 'deletion');
    await io.stderr.write(
      `--undelete-since does not undo ${deletions} of single keys; a range that a transaction deletes is recorded in that way\n` +
        `next: to return those keys, run "braid restore" again with --to ${isoTime(sinceMs)} --on-conflict keep, and without --undelete-since\n`,
    );
  }
  if (dryRun === true) {
    await printer.note('dry run: nothing was changed');
    if (result.tableKeysSkipped > 0) {
      await printer.note('a dry run does not check records against the indexes of their tables');
    }
    if (onConflict === 'refuse' && result.conflicts > 0) {
      throw conflictError(session, result);
    }
    return EXIT_DONE;
  }
  for (const { part, error } of result.documentProblems) {
    await io.stderr.write(
      `the entries were restored, but the ${part} were not: ${error.message}\nnext: correct documents.yaml in the backup and pass it to "braid ctl apply -f" as an administrator${part === 'revocations' ? '' : ', or use --no-documents'}\n`,
    );
  }
  if (result.violations.length > 0) {
    const shown = result.violations.length > VIOLATIONS_SHOWN ? '; -o json lists all of them' : '';
    await io.stderr.write(
      `the indexes of tables refused ${formatNumberOf(result.violations.length, 'record')}${shown}\n` +
        'next: change or delete the records that have their unique keys, and run the command again; call migrate() if an index is then not ready\n',
    );
  }
  return result.isPartial || keepsDeletions ? EXIT_PARTLY : EXIT_DONE;
}

const keyTexts = (session: Session, keys: readonly Uint8Array[]): string[] =>
  keys.map((key) => formatKey(key, session.options.keyFormat));

function conflictError(
  session: Session,
  { conflicts, conflictKeys }: Pick<RestoreResult, 'conflicts' | 'conflictKeys'>,
): AppError {
  const shown = keyTexts(session, conflictKeys.slice(0, 3)).join(', ');
  return new AppError(
    'Refused',
    conflicts === 1
      ? `the key ${shown} has another value in the cluster`
      : `${formatCount(conflicts)} keys have another value in the cluster, for example ${shown}`,
    {
      hint: 'nothing was written; choose --on-conflict keep, replace or newer, or restore under another prefix with --to-prefix',
    },
  );
}

const GROUP_OUTCOME_COLUMNS: readonly Column<GroupOutcome>[] = [
  { head: 'group', cell: ({ name }) => name },
  { head: 'outcome', cell: ({ outcome }) => outcome },
  { head: 'remark', cell: ({ remark }) => remark },
];

const VIOLATIONS_SHOWN = 20;

const VIOLATION_COLUMNS: readonly Column<{ key: string; index: string; otherKey?: string; message: string }>[] = [
  { head: 'record', cell: ({ key }) => key },
  { head: 'index', cell: ({ index }) => index },
  { head: 'problem', cell: ({ otherKey, message }) => (otherKey ? `${otherKey} has the same unique key` : message) },
];

function summarySingle(session: Session, result: Restored, { dryRun, exact }: RestoreFlags): Single {
  const { documents, groups, point } = result;
  const isDryRun = dryRun === true;
  const { elapsedMs, options } = session;
  const violations = result.violations.map(({ key, index, otherKey, message }) => ({
    key: formatKey(key, options.keyFormat),
    index,
    ...(otherKey && { otherKey: formatKey(otherKey, options.keyFormat) }),
    message,
  }));
  return {
    document: {
      kind: 'RestoreSummary',
      dryRun: isDryRun,
      entries: result.entries,
      sizeBytes: result.bytes,
      written: result.written,
      writtenBytes: result.writtenBytes,
      same: result.same,
      expired: result.expired,
      conflicts: result.conflicts,
      kept: result.kept,
      deleted: exact && result.deleted,
      deletionsKept: result.deletionsKept,
      point: point && { from: isoTime(point.fromMs), until: isoTime(point.untilMs) },
      conflictKeys: keyTexts(session, result.conflictKeys),
      tableKeysSkipped: result.tableKeysSkipped || undefined,
      violations: violations.length === 0 ? undefined : violations,
      documents,
      groups,
      elapsedMs: Math.round(elapsedMs),
    },
    fields: [
      { name: 'restore point', value: point && isoTime(point.untilMs) },
      { name: 'entries', value: formatCount(result.entries) },
      {
        name: isDryRun ? 'would write' : 'written',
        value: `${formatCount(result.written)}, ${formatBytes(result.writtenBytes)}`,
      },
      { name: 'already present', value: formatCount(result.same) },
      { name: 'expired', value: formatCount(result.expired) },
      {
        name: 'conflicts',
        value: result.conflicts === 0 ? '0' : `${formatCount(result.conflicts)}, ${formatCount(result.kept)} kept`,
      },
      { name: isDryRun ? 'would delete' : 'deleted', value: exact && formatCount(result.deleted) },
      {
        name: 'index keys skipped',
        value: result.tableKeysSkipped === 0 ? undefined : formatCount(result.tableKeysSkipped),
      },
      { name: 'documents', value: documents },
      { name: 'time', value: formatAge(elapsedMs) },
    ],
    sections: [
      sectionIfAny('Task groups', GROUP_OUTCOME_COLUMNS, groups),
      sectionIfAny('Refused records', VIOLATION_COLUMNS, violations.slice(0, VIOLATIONS_SHOWN)),
    ],
  };
}
