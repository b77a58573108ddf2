/**
 * Keeps two programs from writing into one directory. The owner touches a file again and again, so that one that was
 * killed, wherever it ran, keeps nobody out for long; one that was killed on this machine keeps nobody out at all.
 */
import { readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { AppError } from '../../base/app-error.ts';
import { FileWriteError } from './file-writing.ts';

export const LOCK_FILE = 'in-use';
const TOUCH_MS = 5_000;
const ABANDONED_MS = 30_000;

const errorCode = (error: unknown): unknown => (error as { readonly code?: unknown } | undefined)?.code;

export class DirectoryLock {
  readonly #path: string;
  readonly #timer: NodeJS.Timeout;

  private constructor(path: string) {
    this.#path = path;
    this.#timer = setInterval(() => {
      const now = new Date();
      utimes(path, now, now).catch(() => undefined);
    }, TOUCH_MS);
    this.#timer.unref();
  }

  /** @throws AppError `Refused` while another program has it */
  static async take(directory: string): Promise<DirectoryLock> {
    const path = join(directory, LOCK_FILE);
    const owner = JSON.stringify({ host: hostname(), pid: process.pid });
    for (;;) {
      try {
        await writeFile(path, owner, { flag: 'wx' });
        return new DirectoryLock(path);
      } catch (cause) {
        if (errorCode(cause) !== 'EEXIST') {
          throw new FileWriteError(path, cause);
        }
      }
      if (!(await isAbandoned(path))) {
        throw new AppError('Refused', `another backup is being written into ${directory}`, {
          hint: `wait for it, or use another directory; the lock of a backup that was killed on another machine expires after ${ABANDONED_MS / 1000} s`,
        });
      }
      await rm(path, { force: true });
    }
  }

  async release(): Promise<void> {
    clearInterval(this.#timer);
    await rm(this.#path, { force: true }).catch(() => undefined);
  }
}

async function isAbandoned(path: string): Promise<boolean> {
  try {
    const [text, { mtimeMs }] = await Promise.all([readFile(path, 'utf8'), stat(path)]);
    return Date.now() - mtimeMs > ABANDONED_MS || isDeadHere(text);
  } catch (error) {
    // Given back in the meantime.
    return errorCode(error) === 'ENOENT';
  }
}

function isDeadHere(text: string): boolean {
  try {
    const { host, pid } = JSON.parse(text) as { readonly host: unknown; readonly pid: unknown };
    if (host !== hostname() || !Number.isSafeInteger(pid)) {
      return false;
    }
    process.kill(pid as number, 0);
    return false;
  } catch (error) {
    return errorCode(error) === 'ESRCH';
  }
}
