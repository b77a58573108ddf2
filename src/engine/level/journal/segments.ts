/**
 * The files of the journal, each named after its first record. A sync of bytes that the file had before leaves the metadata
 * of the file system alone, so files are filled with zeros ahead of the records, and used again.
 */
import type { WritableFile } from '../../../env/files.ts';
import type { Directory } from '../directory.ts';
import type { Limits } from '../limits.ts';

export const SEGMENT_NAME: RegExp = /^\d{16}\.raft$/;

const nameOf = (first: number): string => `${String(first).padStart(16, '0')}.raft`;

interface Spare {
  readonly first: number;
  fileBytes: number;
}

export interface Segment extends Spare {
  readonly file: WritableFile;
  /** Where the next record goes. */
  end: number;
  /** Of values that count and lie nowhere else. */
  liveBytes: number;
}

export class Segments {
  /** Oldest first; records go to the last one. */
  readonly inUse: Segment[] = [];
  readonly #spares: Spare[] = [];
  readonly #directory: Directory;
  readonly #limits: Limits;

  constructor(directory: Directory, limits: Limits) {
    this.#directory = directory;
    this.#limits = limits;
  }

  /** How much to write for a record of `bytes`, with the zeros after it. */
  withZerosAhead({ end, fileBytes }: Segment, bytes: number): number {
    return end + bytes <= fileBytes ? bytes : Math.max(bytes, this.#limits.zerosAheadBytes);
  }

  get fileBytes(): number {
    return [...this.inUse, ...this.#spares].reduce((sum, { fileBytes }) => sum + fileBytes, 0);
  }

  async begin(first: number): Promise<Segment> {
    const spare = this.#spares.pop();
    if (spare !== undefined) {
      await this.#directory.rename(nameOf(spare.first), nameOf(first));
    }
    const file = await this.#directory.openForWriting(nameOf(first), spare === undefined ? 'empty' : 'kept');
    const segment = { first, file, fileBytes: spare?.fileBytes ?? 0, end: 0, liveBytes: 0 };
    this.inUse.push(segment);
    return segment;
  }

  /** The database has synced that the oldest one does not count any more. */
  async retireOldest(): Promise<void> {
    const { file, first, fileBytes } = this.inUse.shift() as Segment;
    await file.close();
    this.#spares.push({ first, fileBytes });
    await this.removeSpares(this.#limits.sparesMax);
  }

  async removeSpares(kept: number): Promise<void> {
    for (const { first } of this.#spares.splice(kept)) {
      await this.#directory.remove(nameOf(first));
    }
  }

  async close(): Promise<void> {
    // Everything that was acknowledged is synced: a disk that fails here loses nothing.
    await Promise.allSettled([this.removeSpares(0), ...this.inUse.map(({ file }) => file.close())]);
  }
}
