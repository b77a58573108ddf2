/**
 * Opens a database that is not in use for reading, without changing its directory.
 *
 * LevelDB has no read-only mode: every open replays the write-ahead log into new tables and deletes files. A scratch directory is
 * therefore opened instead. Its tables, which never change, are links to the real ones, and its logs and manifests are copies. A
 * second, empty scratch database takes the real lock through a link. As a result no process can start on the directory while the
 * copy is open, and no copy can be opened while a process uses the directory.
 *
 * ```text
 * <scratch>/lock/LOCK        -> <database>/LOCK          held from before the first byte is read
 * <scratch>/db/000005.ldb    -> <database>/000005.ldb
 * <scratch>/db/CURRENT, MANIFEST-*, *.log, SUSPECT       copies
 * ```
 *
 * LMDB has a read-only mode, so its file is read in place. The lock is held in the same way.
 */
import { constants, copyFile, mkdir, mkdtemp, readdir, readFile, rm, stat, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { AppError } from '../base/app-error.ts';
import { createLevelEngineFactory, engineOf, loadLmdb } from '../engine/index.ts';
import { nativeErrorCode } from '../engine/level/native.ts';
import { SuspectDatabaseError } from '../engine/level/suspect.ts';
import { scanWal, type WalFinding } from '../engine/level/wal-scan.ts';
import { CorruptionError, type Engine, EngineOpenError } from '../env/engine.ts';

const LOCK = 'LOCK';
/** The folder next to an LMDB file that contains the lock. */
const LMDB_OWNER = 'owner';
const SCRATCH_PREFIX = 'braid-offline-';
/** Files whose content changes while the database is in use. */
const COPIED = /^(?:CURRENT|SUSPECT|MANIFEST-\d+|\d+\.log)$/;
/** Files whose content does not change when the database is opened. */
const LINKED = /^\d+\.(?:ldb|sst|values|raft)$/;

/** A running process is using the directory. */
export class DirectoryInUseError extends AppError {
  constructor(path: string, cause?: unknown) {
    super('EngineOpen', `${path} is in use by a running process`, {
      hint: 'stop the process that uses it; use "braid ctl" to inspect running stores',
      cause,
    });
  }
}

/** The scratch copy cannot be created, for lack of free space or of permission. */
export class ScratchError extends AppError {
  constructor(cause: unknown) {
    super(
      'Scratch',
      `the scratch copy in ${tmpdir()} cannot be made: ${cause instanceof Error ? cause.message : String(cause)}`,
      {
        hint: 'set TMPDIR to a writable directory with enough space for the write-ahead log',
        cause,
      },
    );
  }
}

/** The size and scan result of one write-ahead log file. */
export interface LogFile {
  readonly name: string;
  readonly sizeBytes: number;
  readonly finding: WalFinding;
}

/** A summary of the files in the database's original directory. */
export interface DatabaseFiles {
  readonly tables: number;
  readonly tableBytes: number;
  readonly logs: readonly LogFile[];
}

export type FrozenState =
  | { readonly type: 'sound'; readonly engine: Engine }
  /** The database is a braid database, but has lost or corrupt records and cannot be read. */
  | { readonly type: 'damaged'; readonly error: EngineOpenError };

/** Holds the lock of a database until it is disposed of. No operation on the copy changes the original directory. */
export class FrozenCopy implements AsyncDisposable {
  readonly files: DatabaseFiles;
  readonly state: FrozenState;
  readonly #opened: AsyncDisposableStack;

  private constructor(files: DatabaseFiles, state: FrozenState, opened: AsyncDisposableStack) {
    this.files = files;
    this.state = state;
    this.#opened = opened;
  }

  /**
   * @param path the directory of the database itself
   * @throws DirectoryInUseError, or EngineOpenError if the directory is not a database that this binary can open
   */
  static async open(path: string): Promise<FrozenCopy> {
    const scratch = await mkdtemp(join(tmpdir(), SCRATCH_PREFIX)).catch((error: unknown) => {
      throw new ScratchError(error);
    });
    await using opened = new AsyncDisposableStack();
    opened.defer(() => rm(scratch, { recursive: true, force: true }));
    if ((await engineOf(path)) === 'lmdb') {
      await holdLock(join(path, LMDB_OWNER), scratch, opened, path);
      return await FrozenCopy.#openLmdb(path, opened);
    }
    const hasLock = await holdLock(path, scratch, opened);
    const files = await copyFiles(path, join(scratch, 'db')).catch((error: unknown) => {
      throw isNoSpace(error) ? new ScratchError(error) : error;
    });
    if (!hasLock && (await exists(join(path, LOCK)))) {
      // A process started on the directory while its files were being copied.
      throw new DirectoryInUseError(path);
    }
    return new FrozenCopy(files, await openCopy(path, join(scratch, 'db'), opened), opened.move());
  }

  static async #openLmdb(path: string, opened: AsyncDisposableStack): Promise<FrozenCopy> {
    const { LMDB_FILE, openLmdbForReading } = await loadLmdb();
    const files: DatabaseFiles = { tables: 1, tableBytes: (await stat(join(path, LMDB_FILE))).size, logs: [] };
    try {
      const engine = await openLmdbForReading(path);
      opened.defer(() => engine.close());
      return new FrozenCopy(files, { type: 'sound', engine }, opened.move());
    } catch (error) {
      if (error instanceof EngineOpenError && isDamage(error)) {
        return new FrozenCopy(files, { type: 'damaged', error }, opened.move());
      }
      throw error;
    }
  }

  /** @throws EngineOpenError when the database is corrupt */
  get engine(): Engine {
    if (this.state.type === 'damaged') {
      throw this.state.error;
    }
    return this.state.engine;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync();
  }
}

/**
 * Takes the lock of the database. Returns false if there is no lock file, as in a copy that omitted it: no process holds the lock
 * then.
 */
async function holdLock(
  path: string,
  scratch: string,
  opened: AsyncDisposableStack,
  named: string = path,
): Promise<boolean> {
  if (!(await exists(join(path, LOCK)))) {
    return false;
  }
  const holder = join(scratch, 'lock');
  await mkdir(holder);
  await symlink(resolve(path, LOCK), join(holder, LOCK));
  try {
    const engine = await createLevelEngineFactory({ blockCacheBytes: 0 }).open({ path: holder, createIfMissing: true });
    opened.defer(() => engine.close());
  } catch (error) {
    throw nativeErrorCode(error) === 'LEVEL_LOCKED'
      ? new DirectoryInUseError(named, error)
      : new EngineOpenError(
          `the lock of ${named} cannot be taken: ${error instanceof Error ? error.message : String(error)}`,
          'run this as the user the store runs as; the file LOCK must be writable, although nothing is written to it',
          error,
        );
  }
  return true;
}

async function copyFiles(from: string, to: string): Promise<DatabaseFiles> {
  await mkdir(to);
  let tables = 0;
  let tableBytes = 0;
  const logs: LogFile[] = [];
  for (const name of (await readdir(from)).toSorted()) {
    const source = join(from, name);
    if (LINKED.test(name)) {
      await symlink(resolve(source), join(to, name));
      tables++;
      tableBytes += (await stat(source)).size;
    } else if (COPIED.test(name)) {
      await copyFile(source, join(to, name), constants.COPYFILE_FICLONE);
      if (name.endsWith('.log')) {
        const log = await readFile(join(to, name));
        logs.push({ name, sizeBytes: log.length, finding: scanWal(log) });
      }
    }
  }
  return { tables, tableBytes, logs };
}

async function openCopy(path: string, copy: string, opened: AsyncDisposableStack): Promise<FrozenState> {
  try {
    const engine = await createLevelEngineFactory({ patrolRestMs: Infinity }).open({
      path: copy,
      createIfMissing: false,
    });
    opened.defer(() => engine.close());
    return { type: 'sound', engine };
  } catch (error) {
    if (!(error instanceof EngineOpenError)) {
      throw error;
    }
    // The error must name the user's directory, not the scratch copy.
    const named = new EngineOpenError(
      error.message.replaceAll(copy, path),
      (error.hint ?? '').replaceAll(copy, path),
      error,
    );
    if (isDamage(error)) {
      return { type: 'damaged', error: named };
    }
    throw named;
  }
}

const isDamage = (error: EngineOpenError): boolean =>
  error instanceof SuspectDatabaseError ||
  error.cause instanceof CorruptionError ||
  nativeErrorCode(error) === 'LEVEL_CORRUPTION' ||
  /^the database at .* is corrupt:/.test(error.message);

const isNoSpace = (error: unknown): boolean =>
  ['ENOSPC', 'EDQUOT', 'EROFS'].includes((error as NodeJS.ErrnoException).code ?? '');

async function exists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') {
      return false;
    }
    throw error;
  }
}
