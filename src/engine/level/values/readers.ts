/** Reads the files of large values, and removes one when nobody can hold a pointer into it any more. */
import type { ReadableFile } from '../../../env/files.ts';
import type { Directory } from '../directory.ts';
import type { Pointer } from './pointer.ts';

export const VALUE_FILE_NAME: RegExp = /^\d+\.values$/;
const OPEN_FILES_MAX = 256;
/** Reading so much in vain is cheaper than another trip to the thread pool. */
const GAP_BYTES_MAX = 20_000;

export const valueFileName = (file: number): string => `${String(file).padStart(6, '0')}.values`;

/** The reads and snapshots that began between the ends of two files. */
export interface Generation {
  users: number;
}

interface OpenFile {
  readonly handle: ReadableFile;
  reads: number;
}

export class ValueReaders {
  readonly #directory: Directory;
  readonly #open = new Map<number, OpenFile>();
  /** Oldest first, each with the last generation that knows it. */
  readonly #ended: { readonly file: number; readonly generation: Generation }[] = [];
  #generation: Generation = { users: 0 };
  #removal: Promise<void> = Promise.resolve();

  constructor(directory: Directory) {
    this.#directory = directory;
  }

  /** Before the database is asked. @param generation of the snapshot that is read */
  enter(generation: Generation = this.#generation): Generation {
    generation.users++;
    return generation;
  }

  leave(generation: Generation): void {
    generation.users--;
    this.#removeUnused();
  }

  /** The database has no pointer into the file any more. */
  end(file: number): void {
    this.#ended.push({ file, generation: this.#generation });
    this.#generation = { users: 0 };
    this.#removeUnused();
  }

  readSync({ file, offset, length }: Pointer): Uint8Array {
    return this.#opened(file).handle.readSync(offset, length);
  }

  async read({ file, offset, length }: Pointer): Promise<Uint8Array> {
    const opened = this.#opened(file);
    opened.reads++;
    try {
      return await opened.handle.read(offset, length);
    } finally {
      opened.reads--;
      if (this.#open.get(file) !== opened) {
        closeIfUnread(opened);
      }
    }
  }

  /** Neighbours in a file share one read. */
  async readMany(pointers: readonly Pointer[]): Promise<Uint8Array[]> {
    const runs: { file: number; offset: number; length: number; readonly parts: Pointer[] }[] = [];
    for (const pointer of pointers) {
      const { file, offset, length } = pointer;
      const run = runs.at(-1);
      const gap = run?.file === file ? offset - run.offset - run.length : -1;
      if (run !== undefined && gap >= 0 && gap <= GAP_BYTES_MAX) {
        run.length += gap + length;
        run.parts.push(pointer);
      } else {
        runs.push({ file, offset, length, parts: [pointer] });
      }
    }
    const found = await Promise.all(runs.map((run) => this.read(run)));
    return runs.flatMap((run, i) =>
      run.parts.map(({ offset, length }) =>
        (found[i] as Uint8Array).subarray(offset - run.offset, offset - run.offset + length),
      ),
    );
  }

  close(): Promise<void> {
    for (const file of this.#open.keys()) {
      this.#forget(file);
    }
    return this.#removal;
  }

  #opened(file: number): OpenFile {
    let opened = this.#open.get(file);
    if (opened === undefined) {
      if (this.#open.size >= OPEN_FILES_MAX) {
        this.#forget(this.#open.keys().next().value as number);
      }
      opened = { handle: this.#directory.openForReading(valueFileName(file)), reads: 0 };
      this.#open.set(file, opened);
    }
    return opened;
  }

  #forget(file: number): void {
    closeIfUnread(this.#open.get(file));
    this.#open.delete(file);
  }

  #removeUnused(): void {
    for (let oldest = this.#ended[0]; oldest?.generation.users === 0; oldest = this.#ended[0]) {
      const name = valueFileName(oldest.file);
      this.#ended.shift();
      this.#forget(oldest.file);
      this.#removal = this.#removal
        .then(() => this.#directory.remove(name))
        .catch(() => {
          // The next start removes it.
        });
    }
  }
}

function closeIfUnread(opened: OpenFile | undefined): void {
  if (opened?.reads === 0) {
    opened.handle.close();
  }
}
