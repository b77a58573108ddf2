/** The failures of backups. `code` is the one that the command line reports, and `problem` tells the failures of one code apart. */
import { AppError } from '../base/app-error.ts';
import { brandClasses } from '../base/brand.ts';

/** The code of each problem, and what to do about it. */
const PROBLEMS = {
  'not-a-backup': ['InputFile', 'give the directory or the tar file of a backup'],
  archive: ['InputFile', 'use restoreArchive or verifyArchive'],
  'not-an-archive': ['InputFile', 'name the location that "braid archive run" writes to'],
  corrupt: ['InputFile', 'copy the backup again from its source, or use another one'],
  'unknown-format': ['InputFile', 'use a newer version of braid'],
  'too-large': ['InputFile', 'check that it belongs to a backup; split a larger backup into several by prefix'],
  unfinished: ['InputFile', 'resume it by creating the same backup again'],
  'unfinished-tar': ['InputFile', 'create the backup again'],
  'unreadable-tar': [
    'InputFile',
    'pass the tar archive as the backup wrote it; decompress it first if it was compressed',
  ],
  'empty-tar': ['InputFile', 'check the command that produces it'],
  'no-temporary-space': [
    'Output',
    'set TMPDIR to a directory with enough space for the whole backup; nothing was restored',
  ],
  finished: ['Refused', 'use a new directory'],
  'not-empty': ['Refused', 'use a new or an empty directory'],
  'other-backup': ['Refused', 'use a new directory, or repeat exactly the backup that was started there'],
  'other-writer': ['Refused', 'wait for it, or use another directory'],
  'no-documents': ['Usage', 'it was created without documents; restore it without them'],
  conflict: ['Refused', 'nothing was written; choose another conflict policy, or restore under another prefix'],
} as const;

export type BackupProblem = keyof typeof PROBLEMS;

export class BackupError extends AppError {
  readonly problem: BackupProblem;

  constructor(problem: BackupProblem, message: string, cause?: unknown) {
    const [code, hint] = PROBLEMS[problem];
    super(code, message, { hint, cause });
    this.problem = problem;
  }
}

/** A file of a backup does not contain what was written. */
export class CorruptBackupError extends BackupError {
  constructor(file: string, what: string) {
    super('corrupt', `${file} is corrupt: ${what}`);
  }
}

/** The cluster has other values for some keys of the backup, and the conflict policy is `refuse`. Nothing was written. */
export class RestoreConflictError extends BackupError {
  readonly conflicts: number;
  /** The first ten. */
  readonly conflictKeys: readonly Uint8Array[];

  constructor(conflicts: number, conflictKeys: readonly Uint8Array[]) {
    super('conflict', `${conflicts === 1 ? 'one key has' : `${conflicts} keys have`} another value in the cluster`);
    this.conflicts = conflicts;
    this.conflictKeys = conflictKeys;
  }
}

/** Whether the error says that a file is missing, unreadable or corrupt. The other files may still be intact. */
export const isFileProblem = (error: unknown): error is AppError =>
  error instanceof AppError && error.code === 'InputFile';

brandClasses({ BackupError, CorruptBackupError, RestoreConflictError });
