/** `braid backup`: everything of a running cluster, or the keys with a prefix, into a directory or one stream. */
import type { Command } from 'commander';
import { CONCURRENCY_DEFAULT, CONCURRENCY_MAX } from '../../backup/cluster.ts';
import { BYTES_PER_SECOND_MIN, createBackup } from '../../backup/create/create.ts';
import { countEntries } from '../../backup/format/manifest.ts';
import { formatBytes } from '../../base/units.ts';
import { type App, addCommand } from '../command.ts';
import { count, flag, repeated, sizeBytes } from '../common-options.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { formatNumberOf, parseKey } from '../text-form.ts';
import { contentSingle } from './content.ts';
import { type LocationFlags, locationFlags, targetOf } from './location-flags.ts';
import { reporting } from './report.ts';

interface BackupFlags extends LocationFlags {
  readonly prefix?: readonly string[];
  readonly documents: boolean;
  readonly concurrency: number;
  readonly rate?: number;
}

export function registerBackupCommand(program: Command, app: App): Command {
  return addCommand<BackupFlags>(program, app, {
    usage: 'backup <dir>',
    summary: 'Back up the entries, documents, settings and task groups of a running cluster',
    details: [
      'DIR is created. With -, the backup is written to stdout as a tar archive.',
      'The whole backup is as of one timestamp.',
      'If it is interrupted or fails, the same command with the same DIR resumes it for ten minutes, and later starts it again.',
      'Writes, splits, merges and moves can continue during the backup; --rate limits its load on the stores.',
      'With -o wide or -o json, it prints a position from which "braid watch --after" can resume, if a stream retains the changes.',
    ].join(' '),
    arguments: { dir: 'directory to create, s3://BUCKET/PATH, or - for stdout' },
    examples: [
      'braid backup backups/monday',
      'braid backup backups/users --prefix user: --prefix session: --rate 20MiB',
      'braid backup s3://backups/monday --region eu-west-1 --key-file backup.key',
      'braid backup - | ssh archive "cat > monday.tar"',
      'braid backup verify backups/monday',
    ],
    modes: COMMON_MODES,
    options: [
      flag('--prefix <key>', 'only keys with this prefix; may be repeated').argParser(repeated),
      flag(
        '--no-documents',
        'omit Partitions, Assignments, placement rules, schedulers, streams, task groups and settings',
      ),
      flag('--concurrency <regions>', 'number of regions read concurrently')
        .default(CONCURRENCY_DEFAULT)
        .argParser(count(1, CONCURRENCY_MAX)),
      flag('--rate <size>', 'maximum read rate per second, for example 20MiB').argParser(sizeBytes),
      ...locationFlags(),
    ],
    isExport: ([dir]) => dir === '-',
    task: ([dir]) => `back up the cluster into ${dir === '-' ? 'stdout' : dir}`,
    run: (session, [dir], flags) => backup(session, dir as string, flags),
  });
}

async function backup(session: Session, dir: string, flags: BackupFlags): Promise<void> {
  if (flags.rate !== undefined && flags.rate < BYTES_PER_SECOND_MIN) {
    throw new UsageError(
      `--rate is below ${formatBytes(BYTES_PER_SECOND_MIN)} per second`,
      'give a higher rate, for example --rate 1MiB',
    );
  }
  if (dir === '-' && session.io.stdout.isTerminal) {
    throw new UsageError(
      'a backup cannot be written to a terminal',
      'give a directory, or redirect the output: braid backup - > FILE',
    );
  }
  const { options, printer } = session;
  const prefixes = flags.prefix?.map((text) => parseKey(text, options.inputKeyFormat));
  const target = await targetOf(session, dir, flags);
  const admin = await session.admin();
  const manifest = await reporting(session, dir, (reported) =>
    createBackup(admin, target, {
      ...reported,
      prefixes,
      documents: flags.documents,
      concurrency: flags.concurrency,
      bytesPerSecond: flags.rate,
      timeoutMs: options.timeout,
    }),
  );
  if (dir === '-') {
    await printer.note(`saved ${formatNumberOf(countEntries(manifest.files), 'entry', 'entries')}`);
  } else {
    await printer.single(contentSingle(manifest, options.keyFormat));
  }
}
