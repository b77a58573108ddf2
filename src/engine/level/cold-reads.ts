/** Notices when blocking reads wait for the disk. Node cannot ask whether data is in the page cache, so their duration decides. */
import { MIB } from '../../base/units.ts';

/** A read from memory takes much less than this, and a read from most disks takes more. */
const ALLOWED_MS = 0.1;
/** Reads without other work between them are allowed less. Thousands of them block for long, even on a disk that is faster than that. */
const ALLOWED_MS_MIN = 0.04;
const ALLOWED_MS_PER_BYTE: number = 4 / MIB;
/** A longer read counts as this long, because the process may only have been descheduled. */
const COUNTED_MS_MAX = 2;
const EXCESS_MS_MAX: number = 5 * COUNTED_MS_MAX;
/** Callers read ahead meanwhile, so their blocking reads say nothing about the disk. */
const COLD_MS = 1_000;

export class ColdReads {
  readonly #diskBlocksRead: () => number | undefined;
  #blocks: number | undefined;
  #excessMs = 0;
  #untilMs = -Infinity;
  #lastEndMs = -Infinity;

  constructor(diskBlocksRead: () => number | undefined = () => undefined) {
    this.#diskBlocksRead = diskBlocksRead;
  }

  isCold(nowMs: number): boolean {
    return nowMs < this.#untilMs;
  }

  note(startMs: number, endMs: number, bytes: number): void {
    const ms = Math.min(COUNTED_MS_MAX, Math.max(0, endMs - startMs - bytes * ALLOWED_MS_PER_BYTE));
    const allowedMs = Math.min(ALLOWED_MS, Math.max(ALLOWED_MS_MIN, startMs - this.#lastEndMs));
    this.#lastEndMs = endMs;
    this.#excessMs = Math.max(0, this.#excessMs + ms - allowedMs);
    if (this.#excessMs > EXCESS_MS_MAX) {
      this.#excessMs = 0;
      // On a busy or limited CPU, reads from memory are slow too, and reading ahead would only double their work.
      const blocks = this.#diskBlocksRead();
      if (blocks === undefined || blocks !== this.#blocks) {
        this.#untilMs = endMs + COLD_MS;
        // The disk is probably still cold afterwards, so a single slow read suffices then.
        this.#excessMs = EXCESS_MS_MAX - COUNTED_MS_MAX / 2;
      }
      this.#blocks = blocks;
    }
  }
}
