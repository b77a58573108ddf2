/** The physical batches of a database: one at a time, synced, and numbered over its whole life. */
import type { CopyingBatch } from '../checksum.ts';
import { GROUP_BYTES_MAX } from '../write-queue.ts';
import { type NativeDatabase, type ReusableBatch, reusableBatch } from './native.ts';
import { ringFiller, ringRecord, WRITE_BUFFER_BYTES } from './ring.ts';

/** An emptied batch keeps its memory. */
const KEPT_BYTES_MAX: number = 5 * GROUP_BYTES_MAX;

/** A batch that is being filled; empty again behind `commit`. */
export interface DatabaseBatch extends CopyingBatch {
  commit(): Promise<void>;
}

/** Runs `work` behind all writes so far, while nobody else writes to the database. Its failure poisons the engine. */
export type Exclusively = (work: (batch: DatabaseBatch) => Promise<void>) => Promise<void>;

export class NumberedWrites implements DatabaseBatch {
  readonly #database: NativeDatabase;
  readonly #memtableBytes: number;
  /** Used again and again: the `level` package frees one only at a full garbage collection, which knows nothing of its size. */
  #batch: ReusableBatch;
  #acknowledged: number;
  #operations = 0;
  #bytes = 0;
  #isInFlight = false;

  constructor(database: NativeDatabase, lastNumber: number, memtableBytes: number = WRITE_BUFFER_BYTES) {
    this.#memtableBytes = memtableBytes;
    this.#database = database;
    this.#batch = reusableBatch(database);
    this.#acknowledged = lastNumber;
  }

  get acknowledged(): number {
    return this.#acknowledged;
  }

  get isInFlight(): boolean {
    return this.#isInFlight;
  }

  put(key: Uint8Array, sealed: Uint8Array): void {
    this.#batch.put(key, sealed);
    this.#operations++;
    this.#bytes += key.length + sealed.length;
  }

  del(key: Uint8Array): void {
    this.#batch.del(key);
    this.#operations++;
    this.#bytes += key.length;
  }

  async commit(): Promise<void> {
    const [key, record] = ringRecord(this.#acknowledged + 1, this.#operations, this.#bytes);
    const filler = ringFiller(this.#memtableBytes, this.#operations, this.#bytes);
    if (filler !== undefined) {
      this.#batch.put(key, filler);
    }
    this.#batch.put(key, record);
    this.#isInFlight = true;
    await this.#batch.write({ sync: true });
    this.#isInFlight = false;
    this.#acknowledged++;
    if (this.#bytes <= KEPT_BYTES_MAX) {
      this.#batch.clear();
    } else {
      // Does no I/O and cannot fail.
      void this.#batch.close();
      this.#batch = reusableBatch(this.#database);
    }
    this.#operations = 0;
    this.#bytes = 0;
  }
}
