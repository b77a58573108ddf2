/**
 * Identifies the directory named on the command line and opens it. A directory of any other kind is refused with an error that says
 * what it is.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { AppError } from '../base/app-error.ts';
import type { StoreIdent } from '../codec/store-record.ts';
import { createEngineFactory } from '../engine/index.ts';
import { nativeErrorCode } from '../engine/level/native.ts';
import type { Engine } from '../env/engine.ts';
import { type DiskContent, inspectDisk } from '../pd/replication/group-disk.ts';
import { readStoreIdent } from '../store/bootstrap.ts';
import { DATABASE, IDENT_FILE, readIdentFile } from '../server/data-dir.ts';
import { DirectoryInUseError, FrozenCopy } from './frozen-copy.ts';

/** The directory cannot be used by an offline command. */
export class OfflineDirectoryError extends AppError {
  constructor(message: string, hint: string, cause?: unknown) {
    super('DataDir', message, { hint, cause });
  }
}

/** The kind of a directory, as far as it can be determined without opening the database. */
export type DirectoryKind =
  | { readonly type: 'store'; readonly ident: StoreIdent; readonly databasePath: string }
  /** A database without a store directory around it, possibly that of a PD member. */
  | { readonly type: 'bare'; readonly databasePath: string };

export type OpenDirectory =
  | { readonly type: 'store'; readonly path: string; readonly ident: StoreIdent; readonly copy: FrozenCopy }
  | {
      readonly type: 'placement';
      readonly path: string;
      /** Undefined when the database is corrupt. */
      readonly content: Exclude<DiskContent, { type: 'empty' }> | undefined;
      readonly copy: FrozenCopy;
    };

async function namesIn(path: string): Promise<readonly string[]> {
  try {
    return await readdir(path);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === 'ENOENT') {
      throw new OfflineDirectoryError(`there is no directory ${path}`, 'check the path', cause);
    }
    throw code === 'ENOTDIR'
      ? new OfflineDirectoryError(`${path} is not a directory`, 'name the data directory of a store', cause)
      : new OfflineDirectoryError(
          `${path} cannot be read: ${code ?? String(cause)}`,
          'run this as the user the store runs as',
          cause,
        );
  }
}

/** @throws OfflineDirectoryError, or DataDirError for a corrupt IDENT file */
export async function directoryKind(path: string): Promise<DirectoryKind> {
  const names = await namesIn(path);
  const databasePath = join(path, DATABASE);
  const ident = await readIdentFile(path);
  const hasDatabase = names.includes(DATABASE) && (await stat(databasePath)).isDirectory();
  if (ident !== undefined && hasDatabase) {
    return { type: 'store', ident, databasePath };
  }
  if (ident !== undefined) {
    throw new OfflineDirectoryError(
      `${path} is the directory of store ${ident.storeId}, but its database ${databasePath} is missing`,
      'restore the directory as a whole, or start an empty store with another --data-dir',
    );
  }
  if (names.includes('CURRENT')) {
    if (names.some((name) => name.startsWith('MANIFEST-'))) {
      return { type: 'bare', databasePath: path };
    }
    throw new OfflineDirectoryError(
      `${path} is an incomplete database: it has no manifest`,
      'restore the directory as a whole',
    );
  }
  if (hasDatabase) {
    throw new OfflineDirectoryError(
      `${path} has a database but no ${IDENT_FILE}: the first start of this store was never completed, so it holds no acknowledged data`,
      'start the store again with this --data-dir, or delete the directory',
    );
  }
  const [inside] = names.filter((name) => /^store-\d+$/.test(name)).toSorted();
  throw inside === undefined
    ? new OfflineDirectoryError(
        `${path} is not the data directory of a store`,
        `name the --data-dir of "braid server"; it holds ${IDENT_FILE} and ${DATABASE}/`,
      )
    : new OfflineDirectoryError(
        `${path} holds the directories of several processes`,
        `name one of them: ${join(path, inside)}`,
      );
}

/**
 * Opens a directory without changing it. The caller disposes of `copy`.
 * @throws OfflineDirectoryError, DirectoryInUseError, EngineOpenError
 */
export async function openDirectory(path: string): Promise<OpenDirectory> {
  const kind = await directoryKind(path);
  const copy = await FrozenCopy.open(kind.databasePath);
  try {
    if (kind.type === 'bare') {
      return { type: 'placement', path, content: await placementContent(path, copy), copy };
    }
    if (copy.state.type === 'sound') {
      await requireIdent(path, kind.ident, copy.state.engine);
    }
    return { type: 'store', path, ident: kind.ident, copy };
  } catch (error) {
    await copy[Symbol.asyncDispose]();
    throw error;
  }
}

/**
 * Like {@link openDirectory}, for commands that need a store.
 * @throws OfflineDirectoryError for the directory of a PD member
 */
export async function openStoreDirectory(path: string): Promise<Extract<OpenDirectory, { type: 'store' }>> {
  const opened = await openDirectory(path);
  if (opened.type === 'store') {
    return opened;
  }
  await opened.copy[Symbol.asyncDispose]();
  throw notOfAStore(path);
}

export interface OpenStore extends AsyncDisposable {
  readonly ident: StoreIdent;
  readonly engine: Engine;
}

/**
 * Opens the database of a store for writing. The store cannot start until the result is disposed of.
 * @throws OfflineDirectoryError, DirectoryInUseError, EngineOpenError
 */
export async function openStoreForWriting(directory: string): Promise<OpenStore> {
  const kind = await directoryKind(directory);
  if (kind.type !== 'store') {
    throw notOfAStore(directory);
  }
  const engine = await createEngineFactory()
    .open({ path: kind.databasePath, createIfMissing: false })
    .catch((error: unknown) => {
      throw nativeErrorCode(error) === 'LEVEL_LOCKED' ? new DirectoryInUseError(directory, error) : error;
    });
  await requireIdent(directory, kind.ident, engine).catch(async (error: unknown) => {
    await engine.close();
    throw error;
  });
  return { ident: kind.ident, engine, [Symbol.asyncDispose]: () => engine.close() };
}

export const notOfAStore = (path: string): OfflineDirectoryError =>
  new OfflineDirectoryError(
    `${path} is the directory of a PD member, which holds no region data`,
    'give the directory of a store; to recover PD, use "braid pd recover"',
  );

async function placementContent(
  path: string,
  copy: FrozenCopy,
): Promise<Exclude<DiskContent, { type: 'empty' }> | undefined> {
  if (copy.state.type === 'damaged') {
    return undefined;
  }
  if ((await readStoreIdent(copy.state.engine)) !== undefined) {
    throw new OfflineDirectoryError(
      `${path} is only the database inside the directory of a store`,
      'give its parent directory',
    );
  }
  const content = await inspectDisk(copy.state.engine);
  if (content.type === 'empty') {
    throw new OfflineDirectoryError(
      `${path} holds an empty database: its first start was never completed`,
      'delete the directory',
    );
  }
  return content;
}

/** Checks that the IDENT file and the database name the same store, as {@link openDataDir} requires in the store process. */
export async function requireIdent(path: string, ident: StoreIdent, engine: Engine): Promise<void> {
  const stored = await readStoreIdent(engine);
  if (stored === undefined || stored.storeId !== ident.storeId || stored.clusterId !== ident.clusterId) {
    const whose = stored === undefined ? 'of no store' : `of store ${stored.storeId} of cluster ${stored.clusterId}`;
    throw new OfflineDirectoryError(
      `${path} is the directory of store ${ident.storeId} of cluster ${ident.clusterId}, but its database is ${whose}`,
      'restore the directory as a whole',
    );
  }
}
