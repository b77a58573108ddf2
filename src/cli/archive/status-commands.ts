/** `braid archive status` and `braid archive verify`. Neither needs a cluster. */
import type { Command } from 'commander';
import { type ArchiveProblem, type ArchiveStatus, archiveStatus, verifyArchive } from '../../backup/archive/inspect.ts';
import type { Hole } from '../../backup/archive/manifest.ts';
import type { TimeSpan } from '../../backup/archive/points.ts';
import { isoTime } from '../../base/iso-time.ts';
import { formatBytes } from '../../base/units.ts';
import { openLocation } from '../../objectstore/location.ts';
import { reporting } from '../backup/report.ts';
import { type LocationFlags, locationFlags } from '../backup/location-flags.ts';
import { type App, addCommand } from '../command.ts';
import { flag, span } from '../common-options.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { type Single, sectionIfAny } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import type { Session } from '../session.ts';
import { formatAge, formatCount, formatKey } from '../text-form.ts';

/** A point that is further in the future than this shows a wrong clock. */
const CLOCK_MARGIN_MS = 5_000;
const WRONG_CLOCK = "in the future, so this machine's clock or the cluster's is wrong";

interface StatusFlags extends LocationFlags {
  readonly maxLag?: number;
}

export function registerStatusCommands(archive: Command, app: App): void {
  addCommand<StatusFlags>(archive, app, {
    usage: 'status <archive>',
    summary: 'Show the times that an archive can restore, its holes, and the age of its newest restore point',
    details:
      'This command does not need a cluster. An idle archive makes one restore point a minute. The exit code is 5 if an object of the newest point is missing.',
    arguments: { archive: 'a directory, or s3://BUCKET/PATH' },
    examples: ['braid archive status /mnt/backup/braid', 'braid archive status s3://backups/braid --max-lag 5m'],
    modes: COMMON_MODES,
    options: [
      flag(
        '--max-lag <duration>',
        'exit with code 5 if the newest restore point is older than this, or if there is none',
      ).argParser(span),
      ...locationFlags(),
    ],
    task: ([location]) => `read the archive ${location}`,
    run: (session, [location], flags) => status(session, location as string, flags),
  });
  addCommand<LocationFlags>(archive, app, {
    usage: 'verify <archive>',
    summary: 'Read a whole archive, and name each missing or corrupt object and the affected times',
    details: 'This command does not need a cluster. The exit code is 5 if anything is corrupt or missing.',
    arguments: { archive: 'a directory, or s3://BUCKET/PATH' },
    examples: [
      'braid archive verify /mnt/backup/braid',
      'braid archive verify s3://backups/braid --key-file archive.key',
    ],
    modes: COMMON_MODES,
    options: locationFlags(),
    task: ([location]) => `verify the archive ${location}`,
    run: (session, [location], flags) => verify(session, location as string, flags),
  });
}

async function status(session: Session, location: string, flags: StatusFlags): Promise<ExitCode> {
  const found = await archiveStatus(await openLocation(location, flags));
  await session.printer.single(statusSingle(session, found));
  const loss = found.problems.find(({ lost }) => lost?.untilMs === Infinity);
  if (loss !== undefined) {
    await session.io.stderr.write(
      `the newest restore point is lost: ${loss.message}\nnext: check the storage, and run "braid archive verify"\n`,
    );
    return EXIT_NO;
  }
  const lagMs = lagOf(found);
  if (flags.maxLag === undefined || (lagMs !== null && lagMs <= flags.maxLag)) {
    return EXIT_DONE;
  }
  const problem =
    found.restorable.length === 0
      ? 'the archive has no restore point'
      : `the newest restore point is ${lagMs === null ? WRONG_CLOCK : `${formatAge(lagMs)} old`}`;
  await session.io.stderr.write(`${problem}\nnext: check that "braid archive run" is running, and read its output\n`);
  return EXIT_NO;
}

async function verify(session: Session, location: string, flags: LocationFlags): Promise<ExitCode> {
  const store = await openLocation(location, flags);
  const found = await reporting(session, location, (reported) => verifyArchive(store, reported));
  const { objects, problems } = found;
  const { document, fields, sections = [] } = statusSingle(session, found);
  const verdict =
    problems.length === 0 ? 'the archive is intact' : `${formatCount(problems.length)} missing or corrupt`;
  await session.printer.single({
    document: { ...document, objects, sound: problems.length === 0 },
    fields: [...fields, { name: 'verified', value: `${formatCount(objects)} objects; ${verdict}` }],
    sections,
  });
  return problems.length === 0 ? EXIT_DONE : EXIT_NO;
}

const lagOf = ({ restorable }: ArchiveStatus): number | null => {
  const newest = restorable.at(-1);
  return newest === undefined || newest.untilMs > Date.now() + CLOCK_MARGIN_MS
    ? null
    : Math.max(0, Date.now() - newest.untilMs);
};

const timeOrNull = (unixMs: number | null): string | null =>
  unixMs === null || unixMs === Infinity ? null : isoTime(unixMs);

const spanObject = ({ fromMs, untilMs }: Pick<Hole, 'fromMs' | 'untilMs'>): { from: string; until: string | null } => ({
  from: isoTime(fromMs),
  until: timeOrNull(untilMs),
});

const SPAN_COLUMNS: readonly Column<Pick<Hole, 'fromMs' | 'untilMs'>>[] = [
  { head: 'from', cell: ({ fromMs }) => isoTime(fromMs) },
  { head: 'until', cell: ({ untilMs }) => timeOrNull(untilMs) ?? 'now' },
];

const lostText = ({ fromMs, untilMs }: TimeSpan): string =>
  `from ${isoTime(fromMs)} ${untilMs === Infinity ? 'on' : `until before ${isoTime(untilMs)}`}`;

const PROBLEM_COLUMNS: readonly Column<ArchiveProblem>[] = [
  { head: 'cannot restore', cell: ({ lost }) => (lost === undefined ? 'no time is lost' : lostText(lost)) },
  { head: 'what', cell: ({ message }) => message },
];

function statusSingle(session: Session, found: ArchiveStatus): Single {
  const { clusterId, range, stream, restorable, holes, gaps, problems, bases, isStopped } = found;
  const prefix = formatKey(range.start, session.options.keyFormat);
  const lagMs = lagOf(found);
  const newest = timeOrNull(restorable.at(-1)?.untilMs ?? null);
  const base = bases.at(-1);
  return {
    document: {
      kind: 'Archive',
      clusterId,
      prefix,
      stream,
      stopped: isStopped,
      newest,
      lagMs,
      restorable: restorable.map(spanObject),
      holes: holes.map((hole) => ({ ...spanObject(hole), reason: hole.reason })),
      gaps: gaps.map(spanObject),
      damage: problems.map(({ object, message, lost }) => ({
        object,
        message,
        lost: lost === undefined ? null : spanObject(lost),
      })),
      bases: bases.map(({ finishedMs, entries, bytes }) => ({
        finished: isoTime(finishedMs),
        entries,
        sizeBytes: bytes,
      })),
    },
    fields: [
      { name: 'cluster', value: clusterId },
      { name: 'keys', value: prefix === '' ? 'all' : `prefix ${prefix}` },
      {
        name: 'newest point',
        value:
          newest === null
            ? 'none yet'
            : `${newest}, ${lagMs === null ? WRONG_CLOCK : `${formatAge(lagMs)} ago`}${isStopped ? '; the archive is stopped' : ''}`,
      },
      {
        name: 'bases',
        value:
          base === undefined
            ? 'none yet'
            : `${bases.length}; the newest has ${formatCount(base.entries)} entries in ${formatBytes(base.bytes)}`,
      },
      { name: 'stream', value: stream, isWide: true },
    ],
    sections: [
      sectionIfAny('Restorable', SPAN_COLUMNS, restorable),
      sectionIfAny<Hole>('Holes', [...SPAN_COLUMNS, { head: 'reason', cell: ({ reason }) => reason }], holes),
      sectionIfAny('Gaps without restore points', SPAN_COLUMNS, gaps),
      sectionIfAny('Damage', PROBLEM_COLUMNS, problems),
    ],
  };
}
