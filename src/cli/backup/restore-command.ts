/** `braid restore`: the entries of a backup, its documents, its task groups and its region borders into a cluster. */
import type { Command } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { FULL_RANGE, rangesEqual } from '../../base/key-range.ts';
import { formatBytes } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import { PermissionDeniedError } from '../../client/core/errors.ts';
import { STAMPED_LEVEL } from '../../meta/feature-level.ts';
import { type App, addCommand } from '../command.ts';
import { choice, count, flag } from '../common-options.ts';
import { EXIT_DONE, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { section, type Single } from '../output/printer.ts';
import { ProgressLine } from '../output/progress.ts';
import type { Session } from '../session.ts';
import { formatAge, formatCount, formatKey, formatNumberOf, parseKey } from '../text-form.ts';
import { CONCURRENCY_DEFAULT, CONCURRENCY_MAX, PATIENCE_MS } from './backup-command.ts';
import type { RangeFile } from './format/manifest.ts';
import { BackupInput, checkRange } from './input.ts';
import { KeyMapping } from './key-mapping.ts';
import { Patience } from './patience.ts';
import { CONFLICT_POLICIES, type ConflictPolicy, PuttingBack, type RestoreCounts } from './put-back.ts';
import { type DocumentPlan, planDocuments, type RestoredDocuments, restoreDocuments } from './restore-documents.ts';
import { GROUP_OUTCOME_COLUMNS, type GroupOutcome, isClusterEmpty, restoreGroups } from './restore-groups.ts';
import { splitAhead } from './split-ahead.ts';
import { clusterLevel } from './cluster-level.ts';

interface RestoreFlags {
  readonly dryRun?: true;
  readonly onConflict: ConflictPolicy;
  readonly prefix?: string;
  readonly toPrefix?: string;
  /** Undefined: if the cluster has none of its own. */
  readonly documents?: boolean;
  readonly groups: boolean;
  readonly concurrency: number;
}

export function registerRestoreCommand(program: Command, app: App): void {
  addCommand<RestoreFlags>(program, app, {
    usage: 'restore <dir>',
    summary: 'Restore a backup into an empty or non-empty cluster',
    details: [
      'The whole backup is checked before anything is written.',
      'Entries that the cluster already has, with the same value and expiry, are skipped, so running the command again resumes an interrupted restore.',
      'A conflict is a key that has a different value in the cluster. Expired entries are skipped.',
      'Revocations are always restored, first. A restore of the whole backup also creates the users that the cluster lacks, and restores the other documents and settings if the cluster has none of its own.',
      'Task groups that the cluster lacks are created if their streams exist, and the command prints what each delivers next.',
      'With -, the backup is read from stdin and first copied to TMPDIR.',
    ].join(' '),
    arguments: { dir: 'directory of a backup, or - for stdin' },
    examples: [
      'braid restore backups/monday --dry-run',
      'braid restore backups/monday --on-conflict newer',
      'braid restore backups/monday --prefix user: --to-prefix restored:user:',
      'ssh archive "cat monday.tar" | braid restore -',
    ],
    modes: COMMON_MODES,
    mode: 'table',
    options: [
      flag('--dry-run', 'verify the backup and compare it with the cluster without writing anything'),
      flag(
        '--on-conflict <policy>',
        `what to do with keys that have a different value in the cluster: ${CONFLICT_POLICIES.join(', ')}`,
      )
        .default('refuse')
        .argParser(choice(CONFLICT_POLICIES)),
      flag('--prefix <key>', 'only keys with this prefix'),
      flag('--to-prefix <key>', 'replace --prefix with this prefix'),
      flag('--documents', 'restore documents and settings even if the cluster has its own'),
      flag('--no-documents', 'omit them and the task groups, except for revocations'),
      flag('--no-groups', 'omit the task groups'),
      flag('--concurrency <files>', 'number of files restored concurrently')
        .default(CONCURRENCY_DEFAULT)
        .argParser(count(1, CONCURRENCY_MAX)),
    ],
    task: ([dir]) => `restore ${dir === '-' ? 'the backup from stdin' : dir}`,
    run: (session, [dir], flags) => restore(session, dir as string, flags),
  }).helpGroup('Data:');
}

async function restore(session: Session, dir: string, flags: RestoreFlags): Promise<ExitCode> {
  const keys = mappingOf(session, flags);
  // Whoever cannot be reached is known before a long stream is read.
  const admin = await session.admin();
  await using input = dir === '-' ? await BackupInput.spool(session.io.stdin) : await BackupInput.open(dir);
  const run = new RestoreRun(session, admin, input, keys, flags);
  // Awaited here, because the input is given back at the end of this block.
  return await run.run();
}

function mappingOf(session: Session, { prefix = '', toPrefix }: RestoreFlags): KeyMapping {
  const from = parseKey(prefix, session.options.keyFormat);
  return toPrefix === undefined
    ? new KeyMapping(from)
    : new KeyMapping(from, parseKey(toPrefix, session.options.keyFormat));
}

class RestoreRun {
  readonly #session: Session;
  readonly #admin: AdminClient;
  readonly #input: BackupInput;
  readonly #keys: KeyMapping;
  readonly #flags: RestoreFlags;
  readonly #files: readonly RangeFile[];
  readonly #progress: ProgressLine;

  constructor(session: Session, admin: AdminClient, input: BackupInput, keys: KeyMapping, flags: RestoreFlags) {
    this.#session = session;
    this.#admin = admin;
    this.#input = input;
    this.#keys = keys;
    this.#flags = flags;
    this.#files = input.manifest.files.filter(({ range }) => keys.rangeOf(range) !== undefined);
    this.#progress = new ProgressLine(session.io.stderr, session.options.quiet);
  }

  async run(): Promise<ExitCode> {
    const { dryRun, onConflict } = this.#flags;
    const documents = await this.#planDocuments();
    const restoreWantedGroups = await this.#prepareGroups();
    // Comparing reads every file to its end, so it checks them, too.
    const plan = dryRun === true || onConflict === 'refuse' ? await this.#put(true) : undefined;
    if (plan === undefined) {
      await this.#check();
    }
    const isRefused = onConflict === 'refuse' && plan !== undefined && plan.counts.conflicts > 0;
    if (dryRun === true) {
      const { count: applied, hasOthers } = await this.#applyDocuments(documents, true);
      await this.#print(plan as PuttingBack, applied, await restoreWantedGroups(hasOthers));
      await this.#session.printer.note('dry run: nothing was changed');
    }
    if (isRefused) {
      throw this.#conflictError(plan);
    }
    if (dryRun === true) {
      return EXIT_DONE;
    }
    await this.#audit();
    const { count: applied, problems } = await this.#applyDocuments(documents, false);
    // Where nothing is missing there is no need to look again.
    const done = plan?.counts.written === 0 ? plan : await this.#write();
    const groups = await restoreWantedGroups(false);
    await this.#print(done, applied, groups);
    for (const { part, error } of problems) {
      await this.#session.io.stderr.write(
        `the entries were restored, but the ${part} were not: ${error.message}\nnext: correct documents.yaml in the backup and pass it to "braid ctl apply -f" as an administrator${part === 'revocations' ? '' : ', or use --no-documents'}\n`,
      );
    }
    const isPartly =
      // An application that restores its own keys has no right to revoke certificates.
      problems.some(({ error }) => this.#isAboutCluster || !(error instanceof PermissionDeniedError)) ||
      groups.some(({ outcome }) => outcome === 'refused') ||
      (onConflict === 'refuse' && done.counts.conflicts > 0);
    return isPartly ? EXIT_PARTLY : EXIT_DONE;
  }

  get #limits(): { readonly timeoutMs: number; readonly signal: AbortSignal } {
    return { timeoutMs: this.#session.options.timeout, signal: this.#session.signal };
  }

  /** Reads every file that is restored, before the first entry is written. */
  async #check(): Promise<void> {
    let entries = 0;
    const total = this.#files.reduce((sum, file) => sum + file.entries, 0);
    try {
      for (const file of this.#files) {
        await using reader = await this.#input.openRange(file);
        await checkRange(reader, file, async (read) => {
          this.#session.signal.throwIfAborted();
          entries += read;
          await this.#progress.update(() => ({
            done: entries,
            total,
            unit: 'entries',
            count: entries,
            remark: 'checked',
          }));
        });
      }
    } finally {
      await this.#progress.clear();
    }
  }

  async #write(): Promise<PuttingBack> {
    await splitAhead(this.#admin, this.#files, this.#keys, this.#limits).catch((error: unknown) => {
      // A user may not list the regions. They then split as they grow.
      if (!(error instanceof PermissionDeniedError)) {
        throw error;
      }
    });
    return this.#put(false);
  }

  async #put(isDryRun: boolean): Promise<PuttingBack> {
    const { signal, options } = this.#session;
    const total = this.#files.reduce((sum, file) => sum + file.entries, 0);
    const progress = new ProgressLine(this.#session.io.stderr, options.quiet);
    const { featureLevel } = await clusterLevel(this.#admin, this.#limits);
    const putting: PuttingBack = new PuttingBack({
      input: this.#input,
      files: this.#files,
      cluster: this.#admin.regionData(this.#limits),
      keys: this.#keys,
      onConflict: this.#flags.onConflict,
      isGuarded: featureLevel >= STAMPED_LEVEL,
      isDryRun,
      concurrency: this.#flags.concurrency,
      patience: new Patience(Math.max(PATIENCE_MS, options.timeout), signal),
      signal,
      onProgress: () =>
        progress.update(() => {
          const { entries, bytes } = putting.counts;
          const remark = `${formatBytes(bytes)}  ${isDryRun ? 'compared' : 'restored'}`;
          return { done: entries, total, unit: 'entries', count: entries, remark };
        }),
    });
    try {
      await putting.run();
      return putting;
    } catch (error) {
      await progress.clear();
      if (!isDryRun) {
        await this.#session.printer.note(
          `${formatNumberOf(putting.counts.written, 'entry', 'entries')} written; run the same command to restore the rest`,
        );
      }
      throw error;
    } finally {
      await progress.clear();
    }
  }

  /** Whether more than entries is restored: by default only with the whole backup. */
  get #isAboutCluster(): boolean {
    const { documents, toPrefix } = this.#flags;
    return documents ?? (rangesEqual(this.#keys.range, FULL_RANGE) && toPrefix === undefined);
  }

  /** Reads the groups and looks at the cluster before anything is written. The result restores them afterwards. */
  async #prepareGroups(): Promise<(willGetStreams: boolean) => Promise<readonly GroupOutcome[]>> {
    const [admin, limits, { manifest }] = [this.#admin, this.#limits, this.#input];
    const { groups: isWanted, toPrefix, dryRun } = this.#flags;
    const groups = isWanted && this.#isAboutCluster ? await this.#input.groups() : [];
    const isCopy = groups.length > 0 && toPrefix === undefined && (await isClusterEmpty(admin, limits));
    return (willGetStreams) =>
      restoreGroups(groups, { admin, limits, manifest, isCopy, isDryRun: dryRun === true, willGetStreams });
  }

  async #planDocuments(): Promise<DocumentPlan> {
    const { documents } = this.#flags;
    const text = await this.#input.documents();
    if (text === undefined && documents === true) {
      throw new UsageError('the backup has no documents', 'it was made with --no-documents; omit --documents');
    }
    const scope = documents === true ? 'all' : this.#isAboutCluster ? 'missing' : 'revocations';
    const plan = await planDocuments(this.#admin, text ?? '', scope, this.#limits);
    for (const note of plan.notes) {
      await this.#session.printer.note(`${note}; --documents restores them`);
    }
    return plan;
  }

  /** Documents come before the entries, so that these go where they belong. A problem is an error if they were asked for. */
  async #applyDocuments(plan: DocumentPlan, dryRun: boolean): Promise<RestoredDocuments> {
    const restored = await restoreDocuments(this.#admin, plan, { ...this.#limits, dryRun });
    if (this.#flags.documents === true && restored.problems[0] !== undefined) {
      throw restored.problems[0].error;
    }
    return restored;
  }

  #audit(): Promise<void> {
    const { clusterId, startedAtMs } = this.#input.manifest;
    const { prefix, toPrefix, onConflict } = this.#flags;
    const keys = prefix === undefined ? 'all keys' : `the prefix ${JSON.stringify(prefix)}`;
    const target = toPrefix === undefined ? '' : ` under ${JSON.stringify(toPrefix)}`;
    const backup = `the backup of cluster ${clusterId} from ${new Date(startedAtMs).toISOString()}`;
    return this.#admin.auditRestore(
      `${keys} of ${backup}${target}, with the conflict policy ${onConflict}`,
      this.#limits,
    );
  }

  #conflictError({ counts, conflictKeys }: PuttingBack): AppError {
    const shown = conflictKeys.slice(0, 3).map((key) => formatKey(key, this.#session.options.keyFormat));
    return new AppError(
      'Refused',
      counts.conflicts === 1
        ? `the key ${shown.join('')} has another value in the cluster`
        : `${formatCount(counts.conflicts)} keys have another value in the cluster, for example ${shown.join(', ')}`,
      {
        hint: 'nothing was written; choose --on-conflict keep, replace or newer, or restore under another prefix with --to-prefix',
      },
    );
  }

  async #print(
    { counts, conflictKeys }: PuttingBack,
    documents: number,
    groups: readonly GroupOutcome[],
  ): Promise<void> {
    await this.#session.printer.single(
      summarySingle(counts, {
        isDryRun: this.#flags.dryRun === true,
        conflictKeys: conflictKeys.map((key) => formatKey(key, this.#session.options.keyFormat)),
        documents,
        groups,
        elapsedMs: this.#session.elapsedMs,
      }),
    );
  }
}

interface SummaryFacts {
  readonly isDryRun: boolean;
  readonly conflictKeys: readonly string[];
  readonly documents: number;
  readonly groups: readonly GroupOutcome[];
  readonly elapsedMs: number;
}

function summarySingle(counts: RestoreCounts, facts: SummaryFacts): Single {
  const { isDryRun, conflictKeys, documents, groups, elapsedMs } = facts;
  return {
    document: {
      kind: 'RestoreSummary',
      dryRun: isDryRun,
      entries: counts.entries,
      sizeBytes: counts.bytes,
      written: counts.written,
      writtenBytes: counts.writtenBytes,
      same: counts.same,
      expired: counts.expired,
      conflicts: counts.conflicts,
      kept: counts.kept,
      conflictKeys,
      documents,
      groups,
      elapsedMs: Math.round(elapsedMs),
    },
    fields: [
      { name: 'entries', value: formatCount(counts.entries) },
      {
        name: isDryRun ? 'would write' : 'written',
        value: `${formatCount(counts.written)}, ${formatBytes(counts.writtenBytes)}`,
      },
      { name: 'already present', value: formatCount(counts.same) },
      { name: 'expired', value: formatCount(counts.expired) },
      {
        name: 'conflicts',
        value: counts.conflicts === 0 ? '0' : `${formatCount(counts.conflicts)}, ${formatCount(counts.kept)} kept`,
      },
      { name: 'documents', value: documents },
      { name: 'time', value: formatAge(elapsedMs) },
    ],
    sections: groups.length === 0 ? [] : [section('Task groups', GROUP_OUTCOME_COLUMNS, groups)],
  };
}
