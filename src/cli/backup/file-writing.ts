/** Files that are either there whole or not at all, whatever ends the program: temporary name, sync, rename. */
import { type FileHandle, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { AppError } from '../../base/app-error.ts';
import { utf8 } from '../../base/bytes.ts';
import { syncDirectory } from '../../env/real/directories.ts';

/** What a file is called until it is whole. */
export const PART_ENDING = '.part';

/** A file could not be written: a full disk, a quota, missing rights. */
export class FileWriteError extends AppError {
  constructor(path: string, cause: unknown) {
    const message = cause instanceof Error ? cause.message : String(cause);
    super('Output', `${path} could not be written: ${message.replace(/^(E[A-Z0-9]+): ([^,]*).*$/s, '$2 ($1)')}`, {
      hint: 'free some space or check the permissions, then run the same command again to resume the backup',
      cause,
    });
  }
}

const writing = <T>(path: string, work: Promise<T>): Promise<T> =>
  work.catch((cause: unknown) => {
    throw new FileWriteError(path, cause);
  });

export class NewFile {
  readonly #path: string;
  readonly #handle: FileHandle;

  private constructor(path: string, handle: FileHandle) {
    this.#path = path;
    this.#handle = handle;
  }

  static async create(path: string): Promise<NewFile> {
    return new NewFile(path, await writing(path, open(path + PART_ENDING, 'w')));
  }

  async write(bytes: Uint8Array): Promise<void> {
    // A disk that is nearly full takes a part.
    for (let at = 0; at < bytes.length; ) {
      const { bytesWritten } = await writing(this.#path, this.#handle.write(bytes, at));
      at += bytesWritten;
    }
  }

  /** The file has its name, on the disk, when this resolves. */
  async keep(): Promise<void> {
    await writing(this.#path, this.#handle.sync());
    await writing(this.#path, this.#handle.close());
    await writing(this.#path, rename(this.#path + PART_ENDING, this.#path));
    await writing(dirname(this.#path), syncDirectory(dirname(this.#path)));
  }

  async discard(): Promise<void> {
    await this.#handle.close().catch(() => undefined);
    await rm(this.#path + PART_ENDING, { force: true }).catch(() => undefined);
  }
}

export async function writeWhole(path: string, text: string): Promise<void> {
  const file = await NewFile.create(path);
  try {
    await file.write(utf8(text));
    await file.keep();
  } catch (error) {
    await file.discard();
    throw error;
  }
}
