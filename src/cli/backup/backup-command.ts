/** `braid backup`: everything of a running cluster, or the keys with a prefix, into a directory or one stream. */
import { createHash } from 'node:crypto';
import type { Command } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { compareBytes, prefixEnd, startsWith } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange, subtractRange } from '../../base/key-range.ts';
import { KIB, formatBytes } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import { TASK_GROUP_LEVEL, TRANSACTION_LEVEL } from '../../meta/feature-level.ts';
import { type App, addCommand } from '../command.ts';
import { count, flag, sizeBytes } from '../common-options.ts';
import { exportText, inApplyOrder, isWorthKeeping } from '../ctl/document-export.ts';
import { EXIT_DONE, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { ProgressLine } from '../output/progress.ts';
import { packageVersion } from '../package-version.ts';
import type { Session } from '../session.ts';
import { formatNumberOf, parseKey } from '../text-form.ts';
import { contentSingle } from './content.ts';
import { DirectoryOutput } from './directory-output.ts';
import { estimateBytes } from './estimate.ts';
import { groupsText } from './format/groups-file.ts';
import {
  type BackupOrigin,
  DOCUMENTS_FILE,
  type DocumentsFile,
  GROUPS_FILE,
  type GroupsFile,
  type Manifest,
  type RangeFile,
  inKeyOrder,
  requireTiling,
} from './format/manifest.ts';
import type { BackupOutput } from './output.ts';
import { Throttle } from './throttle.ts';
import { Patience } from './patience.ts';
import { StreamOutput } from './stream-output.ts';
import { Moments } from './moment.ts';
import { type ClusterReader, Taking } from './take.ts';
import { UnsupportedError } from '../../client/core/errors.ts';
import { UPGRADE_HINT } from '../../client/txn/calls.ts';
import { clusterLevel } from './cluster-level.ts';

interface BackupFlags {
  readonly prefix?: readonly string[];
  readonly documents: boolean;
  readonly consistent?: true;
  readonly concurrency: number;
  readonly rate?: number;
}

export const CONCURRENCY_DEFAULT = 4;
export const CONCURRENCY_MAX = 64;
/** Below that a store would take the reader for dead. */
const RATE_MIN: number = 64 * KIB;
/** How long the cluster may give nothing before the command gives up. */
export const PATIENCE_MS = 60_000;

export function registerBackupCommand(program: Command, app: App): Command {
  return addCommand<BackupFlags>(program, app, {
    usage: 'backup <dir>',
    summary: 'Back up the entries, documents, settings and task groups of a running cluster',
    details: [
      'DIR is created. With -, the backup is written to stdout as a tar archive.',
      'If transactions use any of its regions, or with --consistent, the whole backup is as of one timestamp.',
      'Otherwise each region is saved as a consistent snapshot, but different regions are saved at different times.',
      'If the backup is interrupted or fails, run the same command with the same DIR to resume it; a consistent backup starts again.',
      'Writes, splits, merges and moves can continue during the backup; --rate limits its load on the stores.',
      'With -o wide or -o json, it prints a position from which "braid watch --after" can resume, if a stream retains the changes.',
    ].join(' '),
    arguments: { dir: 'directory to create, or - for stdout' },
    examples: [
      'braid backup backups/monday',
      'braid backup backups/users --prefix user: --prefix session: --rate 20MiB',
      'braid backup - | ssh archive "cat > monday.tar"',
      'braid backup verify backups/monday',
    ],
    modes: COMMON_MODES,
    mode: 'table',
    options: [
      flag('--prefix <key>', 'only keys with this prefix; may be repeated').argParser(
        (text: string, before: readonly string[] | undefined) => [...(before ?? []), text],
      ),
      flag(
        '--no-documents',
        'omit Partitions, Assignments, placement rules, schedulers, streams, task groups and settings',
      ),
      flag('--consistent', 'save all regions as of one timestamp, even if no transaction uses them'),
      flag('--concurrency <regions>', 'number of regions read concurrently')
        .default(CONCURRENCY_DEFAULT)
        .argParser(count(1, CONCURRENCY_MAX)),
      flag('--rate <size>', 'maximum read rate per second, for example 20MiB').argParser(sizeBytes),
    ],
    isExport: ([dir]) => dir === '-',
    task: ([dir]) => `back up the cluster into ${dir === '-' ? 'stdout' : dir}`,
    run: (session, [dir], flags) => backup(session, dir as string, flags),
  }).helpGroup('Data:');
}

async function backup(session: Session, dir: string, flags: BackupFlags): Promise<ExitCode> {
  if (flags.rate !== undefined && flags.rate < RATE_MIN) {
    throw new UsageError(
      `--rate is below ${formatBytes(RATE_MIN)} per second`,
      'give a higher rate, for example --rate 1MiB',
    );
  }
  if (dir === '-' && session.io.stdout.isTerminal) {
    throw new UsageError(
      'a backup cannot be written to a terminal',
      'give a directory, or redirect the output: braid backup - > FILE',
    );
  }
  const ranges = rangesOf((flags.prefix ?? []).map((text) => parseKey(text, session.options.keyFormat)));
  const admin = await session.admin();
  const { featureLevel, isUser } = await clusterLevel(admin, session.limits());
  const hasTransactions = featureLevel >= TRANSACTION_LEVEL;
  if (flags.consistent === true && !hasTransactions) {
    throw new UnsupportedError(
      `--consistent needs feature level ${TRANSACTION_LEVEL}, but the cluster has level ${featureLevel}`,
      { hint: UPGRADE_HINT },
    );
  }
  // While it is held, a region that a transaction uses stays versioned, so that is noticed at the end.
  const hold = hasTransactions ? await admin.regionData(session.limits()).holdHistory() : undefined;
  const origin: BackupOrigin = {
    clusterId: String(admin.clusterId),
    braidVersion: packageVersion(),
    featureLevel,
    startedAtMs: Date.now(),
    ranges,
    startedTs: hold?.ts,
  };
  const output =
    dir === '-'
      ? new StreamOutput(origin, (bytes) => session.io.stdout.write(bytes))
      : await DirectoryOutput.open(dir, origin);
  try {
    const manifest = await writeBackup({
      session,
      admin,
      output,
      dir,
      flags: { ...flags, documents: flags.documents && !isUser },
      fresh: origin,
    });
    const single = contentSingle(manifest, session.options.keyFormat);
    if (dir === '-') {
      await session.printer.note(
        `saved ${formatNumberOf(
          manifest.files.reduce((sum, { entries }) => sum + entries, 0),
          'entry',
          'entries',
        )}`,
      );
    } else {
      await session.printer.single(single);
    }
    return EXIT_DONE;
  } finally {
    await output.close();
    await hold?.close();
  }
}

/** What is asked for, in order and without overlaps. */
function rangesOf(prefixes: readonly Uint8Array[]): readonly KeyRange[] {
  if (prefixes.length === 0) {
    return [FULL_RANGE];
  }
  const sorted = prefixes.toSorted(compareBytes);
  const outermost = sorted.filter((prefix, i) => !sorted.slice(0, i).some((shorter) => startsWith(prefix, shorter)));
  return outermost.map((start) => ({ start, end: prefixEnd(start) }));
}

interface BackupRun {
  readonly session: Session;
  readonly admin: AdminClient;
  readonly output: BackupOutput;
  readonly dir: string;
  readonly flags: BackupFlags;
  /** The origin of a backup that begins with this run. The output has that of an earlier run if it resumes one. */
  readonly fresh: BackupOrigin;
}

const limitsOf = (session: Session): ReturnType<Session['limits']> => ({
  timeoutMs: session.options.timeout,
  signal: session.signal,
});

async function writeBackup(run: BackupRun): Promise<Manifest> {
  const { session, admin, output, dir, flags } = run;
  const limits = limitsOf(session);
  try {
    const files = await takeEntries(run);
    const { origin } = output;
    const documents = flags.documents ? await writeDocuments(admin, output, limits) : undefined;
    // The positions are read after the entries, so that a group that keeps up has passed the revisions of the files.
    const hasGroups = flags.documents && origin.featureLevel >= TASK_GROUP_LEVEL;
    const groups = hasGroups ? await writeGroups(admin, output, limits) : undefined;
    const manifest: Manifest = { ...origin, finishedAtMs: Date.now(), files, documents, groups };
    await output.finish(manifest);
    return manifest;
  } catch (error) {
    if (dir !== '-' && !(error instanceof AppError && error.code === 'Output')) {
      const next = output.origin.consistentAt === undefined ? 'resume' : 'start it again';
      if (next === 'resume' && run.fresh.startedTs !== undefined) {
        // The next run must be able to tell that no transaction has used the keys meanwhile.
        admin.regionData(limits).leaveHistory();
      }
      await session.printer.note(`${dir} is not finished; run the same command to ${next}`);
    }
    throw error;
  }
}

/** Reads region by region unless that could show half a transaction. */
async function takeEntries(run: BackupRun): Promise<readonly RangeFile[]> {
  const { session, admin, output, flags, fresh } = run;
  const data = admin.regionData(limitsOf(session));
  const patience = new Patience(Math.max(PATIENCE_MS, session.options.timeout), session.signal);
  if (fresh.startedTs === undefined) {
    return takeFiles(run, data, patience);
  }
  const moments = new Moments(data, fresh.ranges, patience);
  const mayHaveForgotten = (): Promise<boolean> => moments.mayHaveForgotten(output.origin.startedTs ?? 0n);
  const isWanted = flags.consistent === true || output.origin.consistentAt !== undefined;
  if (!isWanted && !(await moments.isAnyVersioned())) {
    if (await mayHaveForgotten()) {
      await session.printer.note('starting the backup again, because transactions may have run since it began');
      await output.restart(fresh);
    }
    const files = await takeFiles(run, data, patience);
    if (!(await moments.isAnyVersioned()) && !(await mayHaveForgotten())) {
      return files;
    }
    await startAgain(run, 'a transaction used its keys while they were read');
  } else if (output.files.length > 0) {
    await startAgain(run, 'all of its keys must be read as of one timestamp');
  }
  const snapshot = await moments.open();
  try {
    await output.restart({ ...fresh, consistentAt: snapshot.ts });
    const files = await takeFiles(run, snapshot, patience);
    // Only the restore of task groups needs the upper bounds.
    return flags.documents ? await moments.withRevisionMax(files) : files;
  } finally {
    await snapshot.close();
  }
}

async function startAgain({ session, output, fresh }: BackupRun, reason: string): Promise<void> {
  if (!(await output.restart(fresh))) {
    throw new AppError('Refused', `the archive was not finished, because ${reason}`, {
      hint: 'run the command again with --consistent',
    });
  }
  await session.printer.note(`starting the backup again, because ${reason}`);
}

/** Reads what the output does not have yet, and returns all of its files in key order. */
async function takeFiles(
  { session, admin, output, dir, flags }: BackupRun,
  cluster: ClusterReader,
  patience: Patience,
): Promise<readonly RangeFile[]> {
  const { origin } = output;
  const todo = output.files.reduce<readonly KeyRange[]>(
    (left, { range }) => left.flatMap((one) => subtractRange(one, range)),
    origin.ranges,
  );
  if (output.files.length > 0) {
    const entries = output.files.reduce((sum, file) => sum + file.entries, 0);
    await session.printer.note(
      `resuming the backup that started at ${new Date(origin.startedAtMs).toISOString()}: ${formatNumberOf(entries, 'entry', 'entries')} in ${formatNumberOf(output.files.length, 'file')} so far`,
    );
  }
  const totalBytes = await estimateBytes(admin, todo, limitsOf(session));
  const progress = new ProgressLine(session.io.stderr, session.options.quiet);
  const taking = new Taking(todo, {
    cluster,
    clusterId: origin.clusterId,
    output,
    concurrency: flags.concurrency,
    throttle: new Throttle(flags.rate ?? Number.POSITIVE_INFINITY),
    patience,
    signal: session.signal,
    onProgress: ({ entries, bytes }) =>
      progress.update(() => ({
        done: bytes,
        total: totalBytes,
        unit: 'entries',
        count: entries,
        remark: `${formatBytes(bytes)}  ${formatBytes(Math.round((bytes * 1000) / progress.elapsedMs))}/s${patience.repeats === 0 ? '' : `  ${patience.repeats} retried`}`,
      })),
  });
  try {
    const files = inKeyOrder([...output.files, ...(await taking.run())]);
    requireTiling(dir, origin.ranges, files);
    return files;
  } finally {
    await progress.clear();
  }
}

async function writeDocuments(
  admin: AdminClient,
  output: BackupOutput,
  limits: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<DocumentsFile> {
  const { documents } = await admin.documents.list(limits);
  const kept = inApplyOrder(documents.filter(isWorthKeeping));
  const text = exportText(kept);
  await output.writeDocuments(text);
  return {
    file: DOCUMENTS_FILE,
    documents: kept.length,
    sha256: createHash('sha256').update(text).digest('hex'),
  };
}

/** A group whose stream was dropped has nothing to read, and is left out. */
async function writeGroups(
  admin: AdminClient,
  output: BackupOutput,
  limits: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<GroupsFile | undefined> {
  const [saved, streams] = await Promise.all([admin.groups.save(limits), admin.streams.list(limits)]);
  const groups = saved.flatMap((group) => {
    const stream = streams.find(({ name }) => name === group.stream);
    return stream === undefined ? [] : { ...group, range: stream.range };
  });
  if (groups.length === 0) {
    return undefined;
  }
  const text = groupsText(groups);
  await output.writeGroups(text);
  return { file: GROUPS_FILE, groups: groups.length, sha256: createHash('sha256').update(text).digest('hex') };
}
