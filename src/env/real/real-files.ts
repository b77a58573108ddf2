/** The operating system's implementation of the FileSystem interface. */
import { closeSync, constants, openSync, read, readSync } from 'node:fs';
import { type FileHandle, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import type { FileSystem, ReadableFile, WritableFile } from '../files.ts';
import { BlockingReads } from './blocking-reads.ts';
import { syncDirectory } from './directories.ts';

/** Saves a second trip to the thread pool. Elsewhere the flag is missing, or leaves the bytes in the cache of the drive. */
const SYNCS_BY_FLAG: boolean = process.platform === 'linux';

const blocking: BlockingReads = new BlockingReads();

function readPart(descriptor: number, offset: number, length: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(length);
  return bytes.subarray(0, readSync(descriptor, bytes, 0, length, offset));
}

class RealReadableFile implements ReadableFile {
  readonly #descriptor: number;

  constructor(path: string) {
    this.#descriptor = openSync(path, 'r');
  }

  read(offset: number, length: number): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      read(this.#descriptor, Buffer.allocUnsafe(length), 0, length, offset, (error, count, bytes) =>
        error === null ? resolve(bytes.subarray(0, count)) : reject(error),
      );
    });
  }

  readSync(offset: number, length: number): Uint8Array {
    return readPart(this.#descriptor, offset, length);
  }

  tryRead(into: Uint8Array, offset: number): boolean {
    if (!blocking.mayBlock()) {
      return false;
    }
    const startMs = performance.now();
    const count = readSync(this.#descriptor, into, 0, into.length, offset);
    blocking.noteBlocked(performance.now() - startMs);
    return count === into.length;
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

class RealWritableFile implements WritableFile {
  readonly #handle: FileHandle;

  constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  async write(bytes: Uint8Array, position: number): Promise<void> {
    // A disk that fills up takes a part, and names the reason at the next call.
    for (let done = 0; done < bytes.length;) {
      const { bytesWritten } = await this.#handle.write(bytes, done, bytes.length - done, position + done);
      if (bytesWritten === 0) {
        throw new Error('no more bytes can be written to the file');
      }
      done += bytesWritten;
    }
    if (!SYNCS_BY_FLAG) {
      await this.#handle.datasync();
    }
  }

  readSync(offset: number, length: number): Uint8Array {
    return readPart(this.#handle.fd, offset, length);
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}

export const REAL_FILES: FileSystem = {
  list: (directory) => readdir(directory),
  readFile: (path) => readFile(path),
  openForReading: (path) => new RealReadableFile(path),
  async openForWriting(path, content) {
    const creation = content === 'empty' ? constants.O_CREAT | constants.O_TRUNC : 0;
    return new RealWritableFile(
      await open(path, constants.O_RDWR | creation | (SYNCS_BY_FLAG ? constants.O_DSYNC : 0)),
    );
  },
  rename,
  remove: (path) => rm(path, { force: true }),
  syncDirectory,
};
