/**
 * The files of the journal, each named after its first record. A sync of bytes that the file had before leaves the metadata
 * of the file system alone, so files are filled with zeros ahead of the records, and used again.
 */
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { KIB, MIB } from '../../../base/units.ts';
import { SyncedFile } from '../synced-file.ts';

export const SEGMENT_BYTES: number = 8 * MIB;
export const SEGMENT_NAME: RegExp = /^\d{16}\.raft$/;
const AHEAD_BYTES: number = 256 * KIB;
const SPARES_MAX = 12;

interface Spare {
  readonly first: number;
  fileBytes: number;
}

export interface Segment extends Spare {
  readonly file: SyncedFile;
  /** Where the next record goes. */
  end: number;
  /** Of values that count and lie nowhere else. */
  liveBytes: number;
}

/** What to write for a record of `bytes`, with the zeros behind it. */
export const withZerosAhead = ({ end, fileBytes }: Segment, bytes: number): number =>
  end + bytes <= fileBytes ? bytes : Math.max(bytes, AHEAD_BYTES);

export class Segments {
  /** Oldest first; records go to the last one. */
  readonly inUse: Segment[] = [];
  readonly #spares: Spare[] = [];
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  get fileBytes(): number {
    return [...this.inUse, ...this.#spares].reduce((sum, { fileBytes }) => sum + fileBytes, 0);
  }

  async begin(first: number): Promise<Segment> {
    const spare = this.#spares.pop();
    if (spare !== undefined) {
      await rename(this.#pathOf(spare.first), this.#pathOf(first));
    }
    const file = await SyncedFile.open(this.#pathOf(first), spare === undefined ? 'empty' : 'kept');
    const segment = { first, file, fileBytes: spare?.fileBytes ?? 0, end: 0, liveBytes: 0 };
    this.inUse.push(segment);
    return segment;
  }

  /** The database has synced that the oldest one does not count any more. */
  async retireOldest(): Promise<void> {
    const { file, first, fileBytes } = this.inUse.shift() as Segment;
    await file.close();
    this.#spares.push({ first, fileBytes });
    await this.removeSpares(SPARES_MAX);
  }

  async removeSpares(kept: number): Promise<void> {
    for (const { first } of this.#spares.splice(kept)) {
      await rm(this.#pathOf(first), { force: true });
    }
  }

  async close(): Promise<void> {
    // Everything that was acknowledged is synced: a disk that fails here loses nothing.
    await Promise.allSettled([this.removeSpares(0), ...this.inUse.map(({ file }) => file.close())]);
  }

  #pathOf(first: number): string {
    return join(this.#directory, `${String(first).padStart(16, '0')}.raft`);
  }
}
