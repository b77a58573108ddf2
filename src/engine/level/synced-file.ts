/** A file whose writes are durable when they resolve. */
import { constants, readSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory } from './suspect.ts';

/** Saves a second trip to the thread pool. Elsewhere the flag is missing, or leaves the bytes in the cache of the drive. */
const SYNCS_BY_FLAG: boolean = process.platform === 'linux';

export class SyncedFile {
  readonly #handle: FileHandle;

  private constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  /** Its name is durable, too. */
  static async open(path: string, content: 'empty' | 'kept'): Promise<SyncedFile> {
    const creation = content === 'empty' ? constants.O_CREAT | constants.O_TRUNC : 0;
    const handle = await open(path, constants.O_RDWR | creation | (SYNCS_BY_FLAG ? constants.O_DSYNC : 0));
    try {
      await syncDirectory(dirname(path));
    } catch (error) {
      await handle.close();
      throw error;
    }
    return new SyncedFile(handle);
  }

  get descriptor(): number {
    return this.#handle.fd;
  }

  async write(bytes: Uint8Array, position: number): Promise<void> {
    // A disk that fills up takes a part, and names the reason at the next call.
    for (let done = 0; done < bytes.length; ) {
      const { bytesWritten } = await this.#handle.write(bytes, done, bytes.length - done, position + done);
      if (bytesWritten === 0) {
        throw new Error('the file takes no more bytes');
      }
      done += bytesWritten;
    }
    if (!SYNCS_BY_FLAG) {
      await this.#handle.datasync();
    }
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}

/** Fewer bytes if the file ends before. */
export function readPart(descriptor: number, offset: number, length: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(length);
  return bytes.subarray(0, readSync(descriptor, bytes, 0, length, offset));
}
