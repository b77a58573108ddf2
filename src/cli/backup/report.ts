/** Shows the events and the errors of the backup library in the words of the command line. */
import { BackupError, type BackupProblem } from '../../backup/errors.ts';
import type { BackupEvent, Phase, Progress } from '../../backup/events.ts';
import { AppError } from '../../base/app-error.ts';
import { isoTime } from '../../base/iso-time.ts';
import { formatBytes } from '../../base/units.ts';
import { LOCK_EXPIRY_MS } from '../../objectstore/directory.ts';
import { ProgressLine, type ProgressState } from '../output/progress.ts';
import type { Session } from '../session.ts';
import { formatCount, formatNumberOf } from '../text-form.ts';

/** Runs a function of the library with options that print its events. Its errors get hints that name commands and flags. */
export async function reporting<T>(
  session: Session,
  dir: string,
  work: (options: {
    readonly signal: AbortSignal;
    readonly onEvent: (event: BackupEvent) => Promise<void>;
  }) => Promise<T>,
): Promise<T> {
  let line: ProgressLine | undefined;
  let unfinishedNote: string | undefined;
  let pointMs: number | undefined;
  const onEvent = async (event: BackupEvent): Promise<void> => {
    if (event.type === 'progress') {
      const current = (line ??= new ProgressLine(session.io.stderr, session.options.quiet));
      await current.update(() => progressState(event, current.elapsedMs));
    } else if (event.type === 'phase-ended') {
      await line?.clear();
      line = undefined;
    } else if (event.type === 'unfinished') {
      unfinishedNote = `${dir} is not finished; run the same command to ${event.isResumable ? 'resume it, which is possible for ten minutes' : 'start it again'}`;
    } else {
      pointMs = event.type === 'point-chosen' ? event.untilMs : pointMs;
      await session.printer.note(noteOf(event, pointMs));
      for (const warning of event.type === 'point-chosen' ? (event.warnings ?? []) : []) {
        await session.io.stderr.write(`warning: ${warning}\n`);
      }
    }
  };
  try {
    return await work({ signal: session.signal, onEvent });
  } catch (error) {
    // The hint of a failed write already says how to resume.
    if (unfinishedNote !== undefined && !(error instanceof AppError && error.code === 'Output')) {
      await session.printer.note(unfinishedNote);
    }
    const hint = error instanceof BackupError ? hintsFor(dir)[error.problem] : undefined;
    throw error instanceof BackupError && hint !== undefined
      ? new AppError(error.code, error.message, { hint, cause: error })
      : error;
  }
}

export const planText = ({ added, replaced, deleted }: Extract<BackupEvent, { readonly type: 'planned' }>): string =>
  `the restore will add ${formatNumberOf(added, 'key')}, replace ${formatCount(replaced)} and delete ${formatCount(deleted)}`;

function noteOf(
  event: Exclude<BackupEvent, { readonly type: 'progress' | 'phase-ended' | 'unfinished' }>,
  pointMs: number | undefined,
): string {
  switch (event.type) {
    case 'resumed':
      return `resuming the backup that started at ${new Date(event.startedAtMs).toISOString()}: ${formatNumberOf(event.entries, 'entry', 'entries')} in ${formatNumberOf(event.files, 'file')} so far`;
    case 'restarted':
      return `starting the backup again, because ${event.reason}`;
    case 'documents-skipped':
      return `${event.reason}; --documents restores them`;
    case 'not-spread':
      return `warning: ${event.warning}`;
    case 'point-chosen':
      return `restore point: it has the writes that were acknowledged before ${isoTime(event.fromMs)}, and none that began after ${isoTime(event.untilMs)}`;
    case 'planned':
      return planText(event);
    case 'partly-restored':
      return `${formatNumberOf(event.written, 'entry', 'entries')} written; run the same command${pointMs === undefined ? '' : ` with --to ${isoTime(pointMs)}`} to restore the rest`;
  }
}

function progressState(progress: Progress, elapsedMs: number): ProgressState {
  const { phase, entries, bytes = 0, totalEntries = 0, totalBytes = 0, retries = 0 } = progress;
  const size = formatBytes(bytes);
  const remarks: Readonly<Record<Phase, string>> = {
    copy: `${size}  ${formatBytes(Math.round((bytes * 1000) / elapsedMs))}/s${retries === 0 ? '' : `  ${retries} retried`}`,
    verify: '',
    replay: 'changes read',
    assemble: 'assembled',
    check: 'checked',
    compare: `${size}  compared`,
    restore: `${size}  restored`,
  };
  const [done, total] = phase === 'copy' ? [bytes, totalBytes] : [entries, totalEntries];
  return { done, total, unit: 'entries', count: entries, remark: remarks[phase] };
}

const hintsFor = (dir: string): Partial<Record<BackupProblem, string>> => ({
  archive: `restore it with --to TIME or --to latest; "braid archive status ${dir}" shows the times, and "braid archive verify" checks it`,
  'not-an-archive': 'name the location that "braid archive run" writes to; restore a backup without --to',
  corrupt: 'copy the backup again from its source, or use another one; "braid backup verify" lists every corrupt file',
  'unknown-format': 'use a newer version of braid; "braid version" prints the one you have',
  'too-large': 'check that it belongs to a backup; split a larger backup into several with --prefix',
  unfinished: `resume it by running the same "braid backup ${dir}" command again`,
  'unreadable-tar':
    'give a directory, or an archive as "braid backup -" wrote it; decompress it first if it was compressed',
  finished: `use a new directory; "braid backup verify ${dir}" shows the contents of this one`,
  'other-backup': 'use a new directory, or repeat the exact command that started that backup',
  'other-writer': `wait for it, or use another directory; the lock of a backup that was killed on another machine expires after ${LOCK_EXPIRY_MS / 1000} s`,
  'no-documents': 'it was made with --no-documents; omit --documents',
});
