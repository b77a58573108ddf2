/**
 * Objects as the files of a directory. A file is written under a temporary name, synced, and then linked to its real name, which
 * fails if that name exists. This is the only file of the backup code that uses the file system.
 */
import { randomBytes } from 'node:crypto';
import { createReadStream, type Dirent, type Stats } from 'node:fs';
import { link, mkdtemp, open, readdir, readFile, rename, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { KIB } from '../base/units.ts';
import type { Clock, TimerId } from '../env/clock.ts';
import { makeDirectories, PRIVATE_DIRECTORY, PRIVATE_FILE, syncDirectory } from '../env/real/directories.ts';
import {
  type ObjectContent,
  type ObjectInfo,
  ObjectNotFoundError,
  ObjectReadError,
  type ObjectStore,
  ObjectWriteError,
  partsOf,
  requireObjectName,
} from './object-store.ts';

const TEMPORARY_SUFFIX = '.part';
const LOCK_FILE = 'in-use';
const LOCK_TOUCH_MS = 5_000;
/** A lock that was not touched for this long belongs to a process that has died, on whichever machine. */
export const LOCK_EXPIRY_MS = 30_000;
const READ_BYTES: number = 256 * KIB;

const codeOf = (error: unknown): string | undefined => (error as { readonly code?: string } | undefined)?.code;
const isAbsence = (error: unknown): boolean => codeOf(error) === 'ENOENT' || codeOf(error) === 'ENOTDIR';
const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

const readError = (path: string, cause: unknown): ObjectReadError =>
  new ObjectReadError(path, codeOf(cause) ?? messageOf(cause), cause);

/** Reports a failure of `work` as one of writing `path`, without the system call and the temporary name that Node adds. */
async function writing<T>(path: string, work: () => T | Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (cause) {
    throw new ObjectWriteError(path, messageOf(cause).replace(/^(E[A-Z0-9]+): ([^,]*).*$/s, '$2 ($1)'), cause);
  }
}

/** The directory is created by the first write. */
export class DirectoryStore implements ObjectStore {
  readonly objectBytesTarget: number = Infinity;
  readonly #path: string;

  constructor(path: string) {
    // PD recognizes an archive by this text, so a trailing slash or a relative path must not change it.
    this.#path = resolve(path);
  }

  describe(name?: string): string {
    return name === undefined ? this.#path : join(this.#path, name);
  }

  async *read(name: string): AsyncGenerator<Uint8Array, void, undefined> {
    yield* readPath(this.#pathOf(name));
  }

  async create(name: string, content: ObjectContent): Promise<boolean> {
    const path = this.#pathOf(name);
    const temporary = `${path}.${randomBytes(6).toString('hex')}${TEMPORARY_SUFFIX}`;
    await writing(path, () => makeDirectories(dirname(path), PRIVATE_DIRECTORY));
    const file = await writing(path, () => open(temporary, 'wx', PRIVATE_FILE));
    let isCreated: boolean;
    try {
      for await (const part of partsOf(content)) {
        // A disk that is nearly full accepts only some of the bytes.
        for (let offset = 0; offset < part.length;) {
          offset += (await writing(path, () => file.write(part, offset))).bytesWritten;
        }
      }
      await writing(path, () => file.sync());
      await writing(path, () => file.close());
      isCreated = await writing(path, () => publish(temporary, path));
    } catch (error) {
      await file.close().catch(() => {});
      throw error;
    } finally {
      await rm(temporary, { force: true }).catch(() => {});
    }
    // The folders within the name may be new too.
    for (let depth = name.split('/').length, folder = dirname(path); depth > 0; depth--, folder = dirname(folder)) {
      await writing(folder, () => syncDirectory(folder));
    }
    return isCreated;
  }

  list(prefix: string, after = ''): AsyncIterable<ObjectInfo> {
    return this.#listFolder('', prefix, after);
  }

  async has(name: string): Promise<boolean> {
    return (await statOf(this.#pathOf(name))) !== undefined;
  }

  async remove(name: string): Promise<void> {
    const path = this.#pathOf(name);
    await writing(path, () => rm(path, { force: true }));
  }

  /** The lock is a file that its owner touches regularly. Taking it also removes the temporary files of writers that were killed. */
  async lock(clock: Clock): Promise<AsyncDisposable | undefined> {
    const path = join(this.#path, LOCK_FILE);
    await writing(this.#path, () => makeDirectories(this.#path, PRIVATE_DIRECTORY));
    if (!(await writing(path, () => createLockFile(path, clock)))) {
      return undefined;
    }
    let timer: TimerId;
    const touchLater = (): void => {
      timer = clock.setTimer(LOCK_TOUCH_MS, touch, 'directory-lock');
    };
    const touch = (): void => {
      const seconds = clock.wallMs() / 1000;
      utimes(path, seconds, seconds).catch(() => {});
      touchLater();
    };
    touchLater();
    // A file that stays only wastes space.
    await this.#removeTemporaryFiles().catch(() => {});
    return {
      async [Symbol.asyncDispose]() {
        clock.clearTimer(timer);
        await rm(path, { force: true }).catch(() => {});
      },
    };
  }

  #pathOf(name: string): string {
    requireObjectName(name);
    return join(this.#path, name);
  }

  /** @param folder empty, or a name that ends with `/` */
  async *#listFolder(folder: string, prefix: string, after: string): AsyncGenerator<ObjectInfo, void, undefined> {
    const path = join(this.#path, folder);
    const entries = await readdir(path, { withFileTypes: true }).catch((cause: unknown): Dirent[] => {
      if (isAbsence(cause)) {
        return [];
      }
      throw readError(path, cause);
    });
    for (const name of entries.map((entry) => folder + entry.name + (entry.isDirectory() ? '/' : '')).sort()) {
      if (name.endsWith('/')) {
        if (name.startsWith(prefix) || prefix.startsWith(name)) {
          yield* this.#listFolder(name, prefix, after);
        }
      } else if (name.startsWith(prefix) && name > after && name !== LOCK_FILE && !name.endsWith(TEMPORARY_SUFFIX)) {
        // The file may have been removed since the directory was read.
        const found = await statOf(join(this.#path, name));
        if (found !== undefined) {
          yield { name, sizeBytes: found.size };
        }
      }
    }
  }

  async #removeTemporaryFiles(): Promise<void> {
    for (const name of await readdir(this.#path)) {
      if (name.endsWith(TEMPORARY_SUFFIX)) {
        await rm(join(this.#path, name), { force: true });
      }
    }
  }
}

/** Creates an empty store in the system's temporary directory. Disposing it removes the directory. */
export async function temporaryDirectory(prefix: string): Promise<DirectoryStore & AsyncDisposable> {
  const path = await writing(tmpdir(), () => mkdtemp(join(tmpdir(), prefix)));
  const remove = (): Promise<void> => rm(path, { recursive: true, force: true });
  return Object.assign(new DirectoryStore(path), { [Symbol.asyncDispose]: remove });
}

/** Anything that exists and is not a directory counts as a file, so that a named pipe can be read too. */
export async function kindOfPath(path: string): Promise<'directory' | 'file' | 'absent'> {
  const found = await statOf(path);
  return found === undefined ? 'absent' : found.isDirectory() ? 'directory' : 'file';
}

export const isSpecialFile = async (path: string): Promise<boolean> => (await statOf(path))?.isFile() === false;

/** Yields the content of any file. @throws ObjectNotFoundError, ObjectReadError */
export async function* readPath(path: string): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    yield* createReadStream(path, { highWaterMark: READ_BYTES }) as AsyncIterable<Uint8Array>;
  } catch (cause) {
    throw isAbsence(cause) ? new ObjectNotFoundError(path, cause) : readError(path, cause);
  }
}

function statOf(path: string): Promise<Stats | undefined> {
  return stat(path).catch((cause: unknown) => {
    if (isAbsence(cause)) {
      return undefined;
    }
    throw readError(path, cause);
  });
}

/** Gives a finished file its name, or returns false if the name exists. */
async function publish(temporary: string, path: string): Promise<boolean> {
  try {
    await link(temporary, path);
    return true;
  } catch (error) {
    if (codeOf(error) === 'EEXIST' || (await statOf(path)) !== undefined) {
      return false;
    }
  }
  // FAT and some network file systems have no hard links, and report that with various codes. There, only the lock excludes a second writer.
  await rename(temporary, path);
  return true;
}

/** Returns false if a live process has the lock. */
async function createLockFile(path: string, clock: Clock): Promise<boolean> {
  for (;;) {
    try {
      await writeFile(path, JSON.stringify({ host: hostname(), pid: process.pid }), { flag: 'wx' });
      return true;
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') {
        throw error;
      }
    }
    if (!(await isAbandoned(path, clock))) {
      return false;
    }
    await rm(path, { force: true });
  }
}

async function isAbandoned(lockPath: string, clock: Clock): Promise<boolean> {
  try {
    const [owner, { mtimeMs }] = await Promise.all([readFile(lockPath, 'utf8'), stat(lockPath)]);
    return clock.wallMs() - mtimeMs > LOCK_EXPIRY_MS || isDeadLocalProcess(owner);
  } catch (error) {
    // The owner has released the lock meanwhile.
    return codeOf(error) === 'ENOENT';
  }
}

function isDeadLocalProcess(owner: string): boolean {
  try {
    const { host, pid } = JSON.parse(owner) as { readonly host: unknown; readonly pid: unknown };
    if (host === hostname() && Number.isSafeInteger(pid)) {
      // Signal 0 only tests whether the process exists.
      process.kill(pid as number, 0);
    }
    return false;
  } catch (error) {
    return codeOf(error) === 'ESRCH';
  }
}
