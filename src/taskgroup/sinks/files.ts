/** JSON lines in numbered files, `<task id>-000001.jsonl` and on. A file is complete once the next one exists. */
import { type FileHandle, open, rm, truncate, writeFile } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { MIB } from '../../base/units.ts';
import type { Clock } from '../../env/clock.ts';
import { makeDirectories, PRIVATE_DIRECTORY, PRIVATE_FILE, syncDirectory } from '../../env/real/directories.ts';
import { BatchFailure, type Formatted, type Outlet, SinkError } from './outlet.ts';
import type { FileTarget } from './target.ts';

/** Those that can pass while the task waits. */
const SHORTAGES = ['ENOSPC', 'EDQUOT', 'EMFILE', 'ENFILE'];

interface OpenFile {
  readonly path: string;
  readonly handle: FileHandle;
  readonly openedMs: number;
  /** The size of its synced lines. */
  bytes: number;
}

export class FileOutlet implements Outlet {
  readonly batchMax: Outlet['batchMax'];
  readonly #target: FileTarget;
  readonly #taskID: string;
  readonly #clock: Clock;
  #file: OpenFile | undefined;
  #number = 0;

  constructor(target: FileTarget, taskID: string, clock: Clock) {
    this.batchMax = { bytes: Math.min(MIB, target.rotateBytes), records: Number.POSITIVE_INFINITY };
    this.#target = target;
    this.#taskID = taskID;
    this.#clock = clock;
  }

  async prepare(): Promise<void> {
    try {
      const { path } = await this.#fileFor(0);
      // A full disk still has room for an empty file.
      const probe = `${path}.probe`;
      try {
        await writeFile(probe, '\n');
      } finally {
        await rm(probe, { force: true });
      }
    } catch (cause) {
      throw await this.#abandonFile(cause);
    }
  }

  async deliver(batch: readonly Formatted[]): Promise<void> {
    const bytes = Buffer.from(batch.map(({ json }) => `${json}\n`).join(''));
    try {
      const file = await this.#fileFor(bytes.length);
      await file.handle.appendFile(bytes);
      await file.handle.sync();
      file.bytes += bytes.length;
    } catch (cause) {
      const wasEmpty = this.#file?.bytes === 0;
      const failure = await this.#abandonFile(cause);
      if ((cause as NodeJS.ErrnoException).code !== 'EFBIG') {
        throw failure;
      }
      // The file system or the process has a maximum file size. The batch may fit into a new file.
      if (wasEmpty) {
        throw new BatchFailure(new SinkError(failure.message, { hint: 'raise the maximum file size', cause }));
      }
      await this.deliver(batch);
    }
  }

  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await file?.handle.close();
    if (file?.bytes === 0) {
      await rm(file.path, { force: true });
      this.#number--;
    }
  }

  async #fileFor(more: number): Promise<OpenFile> {
    const file = this.#file;
    if (file !== undefined) {
      const { rotateBytes, rotateMs } = this.#target;
      const isDue = file.bytes + more > rotateBytes || this.#clock.monoMs() - file.openedMs >= rotateMs;
      // A file that somebody has deleted still takes writes, and keeps none.
      if (!isDue && (await file.handle.stat()).nlink > 0) {
        return file;
      }
      await this.close();
    }
    return this.#begin();
  }

  async #begin(): Promise<OpenFile> {
    const directory = resolve(this.#target.directory);
    makeDirectories(directory, PRIVATE_DIRECTORY);
    const path = join(
      directory,
      `${encodeURIComponent(this.#taskID)}-${String(this.#number + 1).padStart(6, '0')}.jsonl`,
    );
    const file = { path, handle: await open(path, 'ax', PRIVATE_FILE), openedMs: this.#clock.monoMs(), bytes: 0 };
    this.#number++;
    this.#file = file;
    await syncDirectory(directory);
    // The directory may be new itself. Those above that cannot be opened were not made here.
    for (let below = directory; dirname(below) !== below; below = dirname(below)) {
      await syncDirectory(dirname(below)).catch(() => {});
    }
    return file;
  }

  /** The file is given up without its torn line: after a failed sync, a later one would vouch for pages that were dropped. */
  async #abandonFile(cause: unknown): Promise<SinkError> {
    if (this.#file !== undefined) {
      // The handle also reaches a file that was moved. Windows needs the path, because it cannot truncate through a handle that appends.
      const { handle, path, bytes } = this.#file;
      await handle.truncate(bytes).catch(() => truncate(path, bytes).catch(() => {}));
    }
    await this.close().catch(() => {});
    const { code = '', message } = cause as NodeJS.ErrnoException;
    return new SinkError(`cannot write to the directory ${this.#target.directory}: ${message}`, {
      retry: SHORTAGES.includes(code) ? 'backoff' : 'never',
      hint: 'check that it is a directory, and check its permissions and free space; the group resumes where it stopped',
      cause,
    });
  }
}
