/** Reads the files of large values, and removes one when nobody can hold a pointer into it any more. */
import { Mutex } from 'async-mutex';
import type { ReadableFile } from '../../../env/files.ts';
import type { Directory } from '../directory.ts';
import type { Pointer } from './pointer.ts';

export const VALUE_FILE_NAME: RegExp = /^\d+\.values$/;
/** Reading so much in vain is cheaper than another trip to the thread pool. */
const GAP_BYTES_MAX = 20_000;
/** A larger read always runs in the thread pool. */
const SMALL_READ_BYTES_MAX = 65_536;

/** One call usually has this many reads in the thread pool. The writes of the Raft log wait in the same queue. */
const POOLED_READS = 8;
/** A read is followed by the next one only in a later turn of the event loop, so a long list needs more on a busy store. */
const POOLED_READS_MAX = 64;
const POOLED_TURNS = 16;

export const valueFileName = (file: number): string => `${String(file).padStart(6, '0')}.values`;

/** The reads and snapshots that began while the same files existed. They cannot hold a pointer into any other file. */
export interface Generation {
  readonly newestFile: number;
  users: number;
}

interface OpenFile {
  readonly handle: ReadableFile;
  reads: number;
}

/** One read of a file, which covers the pointers from position `first` to before `end`. */
interface Run {
  readonly file: number;
  readonly offset: number;
  length: number;
  readonly first: number;
  end: number;
}

export class ValueReaders {
  readonly #directory: Directory;
  readonly #openFilesMax: number;
  readonly #open = new Map<number, OpenFile>();
  /** Files that the database has dropped, each with the generations that may still read it. */
  readonly #ended = new Map<number, readonly Generation[]>();
  /** Earlier generations that are still in use. */
  readonly #earlier = new Set<Generation>();
  #generation: Generation;
  readonly #removals = new Mutex();

  constructor(directory: Directory, newestFile: number, openFilesMax: number) {
    this.#directory = directory;
    this.#openFilesMax = openFilesMax;
    this.#generation = { newestFile, users: 0 };
  }

  /** Whether a file that the database has dropped still waits for its readers. */
  get hasPinnedFiles(): boolean {
    return this.#ended.size > 0;
  }

  /** Before the database is asked. @param generation of the snapshot that is read */
  enter(generation: Generation = this.#generation): Generation {
    generation.users++;
    return generation;
  }

  leave(generation: Generation): void {
    if (--generation.users === 0 && this.#earlier.delete(generation)) {
      this.#removeUnused();
    }
  }

  /** Call before the database gets the first pointer into the file. */
  begin(file: number): void {
    this.#nextGeneration(file);
  }

  /** The database has no pointer into the file any more. */
  end(file: number): void {
    this.#nextGeneration(this.#generation.newestFile);
    this.#ended.set(
      file,
      [...this.#earlier].filter(({ newestFile }) => newestFile >= file),
    );
    this.#removeUnused();
  }

  readSync({ file, offset, length }: Pointer): Uint8Array {
    return this.#opened(file).handle.readSync(offset, length);
  }

  async #read({ file, offset, length }: Pointer): Promise<Uint8Array> {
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

  /** Returns the sealed values in the order of the pointers. Neighbours in a file share one read. */
  async readMany(pointers: readonly Pointer[]): Promise<Uint8Array[]> {
    const runs = runsOf(pointers);
    const { buffer, byteOffset } = Buffer.allocUnsafe(
      runs.reduce((sum, run) => sum + (isSmall(run) ? run.length : 0), 0),
    );
    const values: Uint8Array[] = [];
    const pooled: Run[] = [];
    const cut = (run: Run, bytes: Uint8Array): void => {
      for (let i = run.first; i < run.end; i++) {
        const { offset, length } = pointers[i] as Pointer;
        values[i] = length === run.length ? bytes : bytes.subarray(offset - run.offset, offset - run.offset + length);
      }
    };
    let at = byteOffset;
    for (const run of runs) {
      const into = isSmall(run) ? new Uint8Array(buffer, at, run.length) : undefined;
      at += into?.length ?? 0;
      if (into !== undefined && this.#opened(run.file).handle.tryRead?.(into, run.offset) === true) {
        cut(run, into);
      } else {
        pooled.push(run);
      }
    }
    const readPooled = async (): Promise<void> => {
      for (let run = pooled.pop(); run !== undefined; run = pooled.pop()) {
        cut(run, await this.#read(run));
      }
    };
    if (pooled.length > 0) {
      const wanted = Math.max(POOLED_READS, Math.floor(pooled.length / POOLED_TURNS));
      const length = Math.min(pooled.length, wanted, POOLED_READS_MAX);
      try {
        await (length === 1 ? readPooled() : Promise.all(Array.from({ length }, readPooled)));
      } finally {
        pooled.length = 0;
      }
    }
    return values;
  }

  close(): Promise<void> {
    for (const file of this.#open.keys()) {
      this.#forget(file);
    }
    return this.#removals.waitForUnlock();
  }

  #opened(file: number): OpenFile {
    let opened = this.#open.get(file);
    if (opened === undefined) {
      if (this.#open.size >= this.#openFilesMax) {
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

  #nextGeneration(newestFile: number): void {
    if (this.#generation.users > 0) {
      this.#earlier.add(this.#generation);
    }
    this.#generation = { newestFile, users: 0 };
  }

  #removeUnused(): void {
    for (const [file, generations] of this.#ended) {
      if (generations.every(({ users }) => users === 0)) {
        this.#ended.delete(file);
        this.#forget(file);
        this.#removals
          .runExclusive(() => this.#directory.remove(valueFileName(file)))
          .catch(() => {
            // The next start removes it.
          });
      }
    }
  }
}

const isSmall = ({ length }: Run): boolean => length <= SMALL_READ_BYTES_MAX;

function runsOf(pointers: readonly Pointer[]): Run[] {
  const runs: Run[] = [];
  let run: Run | undefined;
  for (let i = 0; i < pointers.length; i++) {
    const { file, offset, length } = pointers[i] as Pointer;
    const gap = run?.file === file ? offset - run.offset - run.length : -1;
    if (run !== undefined && gap >= 0 && gap <= GAP_BYTES_MAX) {
      run.length += gap + length;
      run.end++;
    } else {
      run = { file, offset, length, first: i, end: i + 1 };
      runs.push(run);
    }
  }
  return runs;
}

function closeIfUnread(opened: OpenFile | undefined): void {
  if (opened?.reads === 0) {
    opened.handle.close();
  }
}
