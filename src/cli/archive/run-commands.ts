/** `braid archive run` and `braid archive stop`. */
import type { Command } from 'commander';
import type { ArchiveEvent } from '../../backup/archive/job.ts';
import { ARCHIVE_DEFAULTS, runArchive, stopArchive } from '../../backup/archive/run.ts';
import { ArchiveStoppedError } from '../../backup/archive/writer.ts';
import { onAbort } from '../../base/abort.ts';
import { isoTime } from '../../base/iso-time.ts';
import { formatBytes } from '../../base/units.ts';
import { openLocation } from '../../objectstore/location.ts';
import { type LocationFlags, locationFlags } from '../backup/location-flags.ts';
import { type App, addCommand } from '../command.ts';
import { duration, flag, sizeBytes, span } from '../common-options.ts';
import { EXIT_DONE, type ExitCode } from '../exit-code.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { exitWithin } from '../run/exit-within.ts';
import type { Session } from '../session.ts';
import { untilStopped } from '../stop-signal.ts';
import { formatAge, formatNumberOf, parseKey } from '../text-form.ts';

/** A failure that lasts is printed this often. */
const REPEAT_MS = 30_000;
/** The last restore point may take 10 s, and the deployments kill the process after 30 s. */
const EXIT_MS = 12_000;
const UNFINISHED = 'the last writes may be in no restore point: the storage or the cluster does not answer';

interface RunFlags extends LocationFlags {
  readonly keep?: number;
  readonly baseEvery?: number;
  readonly interval?: number;
  readonly rate?: number;
  readonly prefix?: string;
  readonly supervised?: true;
}

export function registerRunCommands(archive: Command, app: App): void {
  const { keepMs, baseEveryMs, intervalMs } = ARCHIVE_DEFAULTS;
  addCommand<RunFlags>(archive, app, {
    usage: 'run <archive>',
    summary: 'Copy all keys, then store every change, until Ctrl-C or SIGTERM',
    details: [
      'It takes bases, follows the changes and deletes what is older than the retention.',
      'It waits through failures of the cluster and of the storage.',
      'The archive stores --keep, --base-every, --interval and --rate, and uses them when they are omitted.',
      'After a crash, the same command continues on any machine. A second one takes over, and the first then stops.',
    ].join(' '),
    arguments: { archive: 'a directory, or s3://BUCKET/PATH' },
    examples: [
      'braid archive run /mnt/backup/braid',
      'braid archive run s3://backups/braid --keep 30d --key-file archive.key',
    ],
    modes: COMMON_MODES,
    options: [
      flag('--keep <duration>', `how far back the archive can restore (default: ${formatAge(keepMs)})`).argParser(span),
      flag(
        '--base-every <duration>',
        `how often all keys are copied again (default: ${formatAge(baseEveryMs)})`,
      ).argParser(span),
      flag(
        '--interval <duration>',
        `time between restore points while keys change (default: ${intervalMs / 1000}s)`,
      ).argParser(duration),
      flag('--rate <bytes>', 'read a base at no more than this many bytes per second').argParser(sizeBytes),
      flag('--prefix <key>', 'only keys with this prefix; an existing archive keeps the prefix that it began with'),
      flag(
        '--supervised',
        'for services: wait while the archive is stopped, and exit if S3 keeps refusing the credentials',
      ),
      ...locationFlags(),
    ],
    task: ([location]) => `archive the cluster to ${location}`,
    run: (session, [location], flags) => run(session, location as string, flags),
  });
  addCommand<LocationFlags>(archive, app, {
    usage: 'stop <archive>',
    summary: 'End an archive, so that the cluster no longer keeps changes for it',
    details:
      'It makes a last restore point, and all points remain. A running "archive run" exits, or waits if it has --supervised. Running it again without that flag takes a new base, and leaves a hole for the time in between.',
    arguments: { archive: 'a directory, or s3://BUCKET/PATH' },
    examples: ['braid archive stop /mnt/backup/braid', 'braid archive stop s3://backups/braid --key-file archive.key'],
    modes: COMMON_MODES,
    options: locationFlags(),
    task: ([location]) => `stop the archive ${location}`,
    run: async (session, [location], flags) => {
      const store = await openLocation(location as string, flags);
      const print = eventPrinter(session, store.describe());
      await stopArchive(await session.admin(), store, {
        timeoutMs: session.options.timeout,
        signal: session.signal,
        onEvent: (event) => (event.type === 'warning' ? print(event) : undefined),
      });
      await session.printer.note(`the archive ${store.describe()} is stopped; its restore points remain`);
    },
  });
}

async function run(session: Session, location: string, flags: RunFlags): Promise<ExitCode> {
  await untilStopped(session, async ({ signal }) => {
    if (session.io.ownsProcess === true) {
      onAbort(signal, () => exitWithin(EXIT_MS, UNFINISHED));
    }
    // These may hang too, and the first process of a container ignores SIGTERM until it has a handler.
    const store = await openLocation(location, flags);
    const admin = await session.admin();
    if (signal.aborted) {
      return;
    }
    await runArchive(admin, store, {
      prefix: flags.prefix === undefined ? undefined : parseKey(flags.prefix, session.options.inputKeyFormat),
      keepMs: flags.keep,
      baseEveryMs: flags.baseEvery,
      intervalMs: flags.interval,
      supervised: flags.supervised,
      bytesPerSecond: flags.rate,
      timeoutMs: session.options.timeout,
      signal,
      onEvent: eventPrinter(session, store.describe()),
    }).catch((error: unknown) =>
      error instanceof ArchiveStoppedError
        ? session.printer.note(`the archive ${store.describe()} was stopped`)
        : Promise.reject(error as Error),
    );
  });
  return EXIT_DONE;
}

/** Prints a restore point only if it is the first after a start, a base or a problem. Problems are printed even with `--quiet`. */
function eventPrinter({ printer, io }: Session, location: string): (event: ArchiveEvent) => Promise<void> {
  let isPointNews = true;
  let warnedAtMs = -Infinity;
  const note = (text: string): Promise<void> => printer.note(`${isoTime(Date.now())} ${text}`);
  const warn = (text: string): Promise<void> => io.stderr.write(`${isoTime(Date.now())} warning: ${text}\n`);
  const print = async (event: ArchiveEvent): Promise<void> => {
    switch (event.type) {
      case 'started':
        return note(`${event.isNew ? 'created' : 'continuing'} the archive ${location}`);
      case 'base-started':
        return note('taking a base');
      case 'base-finished':
        isPointNews = true;
        return note(
          `the base is complete: ${formatNumberOf(event.entries, 'entry', 'entries')}, ${formatBytes(event.bytes)}`,
        );
      case 'point':
        if (isPointNews) {
          isPointNews = false;
          await note(`restore point ${isoTime(event.untilMs)}; more follow`);
        }
        return;
      case 'hole':
        return warn(`the archive has a hole, because ${event.reason}; it resumes after a new base`);
      case 'warning':
        return warn(event.message);
      case 'retrying':
        if (Date.now() >= warnedAtMs + REPEAT_MS) {
          [warnedAtMs, isPointNews] = [Date.now(), true];
          await warn(`${event.error.message}; retrying`);
        }
    }
  };
  // A closed standard error is no reason to stop archiving.
  return (event) => print(event).catch(() => {});
}
