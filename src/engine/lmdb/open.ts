/**
 * Opens and checks an LMDB directory. A file that lost its end would kill the process at the first read after it, so
 * a file that is shorter than it claims is searched for missing pages before anything is read.
 *
 * ```text
 * <path>/data.mdb   the database
 * <path>/lock.mdb   its readers
 * <path>/owner/     an empty LevelDB, whose lock keeps other processes out: LMDB lets several in
 * ```
 */
import { readdir, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { EngineOpenError, type EngineOptions } from '../../env/engine.ts';
import { seal, unseal } from '../checksum.ts';
import { ENGINE_PREFIX } from '../keyspace.ts';
import { nativeErrorCode, nativeErrorMessage, openNative as openLevel } from '../level/native.ts';
import {
  isLengthFinding,
  readSuspectMark,
  removeSuspectMark,
  SuspectDatabaseError,
  writeSuspectMark,
} from '../level/suspect.ts';
import { isDamage } from '../damage.ts';
import { type NativeDatabase, openNative } from './native.ts';
import { hasAllUsedPages } from './used-pages.ts';
import { makeDirectories, syncDirectory } from '../../env/real/directories.ts';

export const DATA_FILE = 'data.mdb';
const OWNER_FOLDER = 'owner';
const FORMAT_KEY: Uint8Array = Uint8Array.of(ENGINE_PREFIX, 0x00);
const FORMAT = 'braid-engine-lmdb 1';

export interface OpenedDatabase {
  readonly database: NativeDatabase;
  /** Lets other processes in. */
  readonly unlock: () => Promise<void>;
}

/** @throws EngineOpenError in every case of failure; nothing is left open then. */
export async function openChecked({ path, createIfMissing }: EngineOptions): Promise<OpenedDatabase> {
  const isMarked = await checkDirectory(path, createIfMissing);
  makeDirectories(path);
  const unlock = await lock(path);
  try {
    return {
      database: await openNamed(path, { readOnly: false, createIfMissing: createIfMissing && !isMarked }),
      unlock,
    };
  } catch (error) {
    await unlock();
    throw error;
  }
}

/** Changes nothing, and nothing can be written. The caller holds the lock. @throws EngineOpenError */
export async function openForReading(path: string): Promise<OpenedDatabase> {
  await checkDirectory(path, false);
  const database = await openNamed(path, { readOnly: true, createIfMissing: false });
  return { database, unlock: () => Promise.resolve() };
}

/** @returns whether it has a mark that the check of its pages has to confirm */
async function checkDirectory(path: string, createIfMissing: boolean): Promise<boolean> {
  const names = await namesIn(path);
  const mark = await readSuspectMark(path, names ?? []);
  const isThere = names?.includes(DATA_FILE) === true;
  if (mark !== undefined && !(isThere && isLengthFinding(mark))) {
    throw new SuspectDatabaseError(path, mark);
  }
  if (!isThere && !createIfMissing) {
    throw new EngineOpenError(
      names === undefined ? `there is no directory ${path}` : `the directory ${path} holds no database`,
      'check the data directory in the configuration; a new store must be bootstrapped first, and one that lost its disk must join under a new id',
      undefined,
      // A disk that is not mounted looks like this.
      'backoff',
    );
  }
  return mark !== undefined;
}

async function openNamed(
  path: string,
  { readOnly, createIfMissing }: { readonly readOnly: boolean; readonly createIfMissing: boolean },
): Promise<NativeDatabase> {
  let database: NativeDatabase | undefined;
  try {
    database = openNative(path, readOnly);
    await checkLength(database, path, readOnly);
    await checkFormat(database, path, createIfMissing);
    if (!readOnly) {
      await removeSuspectMark(path);
    }
    return database;
  } catch (error) {
    await database?.close();
    throw error instanceof EngineOpenError
      ? error
      : new EngineOpenError(
          `the database at ${path} cannot be opened: ${nativeErrorMessage(error)}`,
          `move ${path} aside for analysis and start an empty store under a new id`,
          error,
          isDamage(error) ? 'never' : 'backoff',
        );
  }
}

async function namesIn(path: string): Promise<string[] | undefined> {
  try {
    return await readdir(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') {
      return undefined;
    }
    throw new EngineOpenError(
      `the database at ${path} cannot be opened: ${nativeErrorMessage(error)}`,
      'check that the directory belongs to the user who runs the store',
      error,
      'backoff',
    );
  }
}

async function lock(path: string): Promise<() => Promise<void>> {
  try {
    const owner = await openLevel(join(path, OWNER_FOLDER), {
      createIfMissing: true,
      writeBufferSize: 64 * 1024,
      cacheSize: 0,
      maxFileSize: 1024 * 1024,
      maxOpenFiles: 64,
    });
    return () => owner.close();
  } catch (error) {
    const isHeld = nativeErrorCode(error) === 'LEVEL_LOCKED';
    throw new EngineOpenError(
      isHeld
        ? `the database at ${path} is in use`
        : `the database at ${path} cannot be locked: ${nativeErrorMessage(error)}`,
      isHeld
        ? 'another process runs a store on this directory: stop it first'
        : 'check the disk and the owner of the directory',
      error,
      'backoff',
    );
  }
}

async function checkLength(database: NativeDatabase, path: string, readOnly: boolean): Promise<void> {
  const { pageSize, lastPageNumber } = database.getStats();
  const expected = pageSize * (lastPageNumber + 1);
  const { size } = await stat(join(path, DATA_FILE));
  if (size < expected && !(await hasAllUsedPages(join(path, DATA_FILE), pageSize))) {
    const finding = `the last ${expected - size} of ${expected} bytes of ${DATA_FILE} are lost`;
    if (!readOnly) {
      await writeSuspectMark(path, finding);
    }
    throw new SuspectDatabaseError(path, finding);
  }
}

async function checkFormat(database: NativeDatabase, path: string, createIfMissing: boolean): Promise<void> {
  const stored = database.getBinary(FORMAT_KEY);
  if (stored !== undefined) {
    const format = Buffer.from(unseal(FORMAT_KEY, stored)).toString('latin1');
    if (format !== FORMAT) {
      throw new EngineOpenError(
        `the database at ${path} has the format "${format}", but this version supports "${FORMAT}"`,
        'start the version of braid that wrote it',
      );
    }
    return;
  }
  const [first] = database.getKeys({});
  if (first !== undefined || !createIfMissing) {
    throw new EngineOpenError(
      first === undefined
        ? `the directory ${path} holds no database`
        : `the database at ${path} was not written by braid`,
      'choose another data directory',
    );
  }
  await database.batch(() => {
    database.put(FORMAT_KEY, seal(FORMAT_KEY, Buffer.from(FORMAT, 'latin1')));
  });
  await syncDirectory(path);
  await syncDirectory(dirname(resolve(path)));
}
