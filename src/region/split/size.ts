/** What a region holds, as far as that is known without reading it, and when it is worth reading it again. */
import { DeletionWatch } from './deletion-watch.ts';

/** What was measured between two split keys. */
export interface MeasuredPart {
  readonly sizeBytes: number;
  readonly keys: number;
}

export class RegionSize {
  #bytes = 0;
  #keys = 0;
  /** Bytes written since the region was last measured. */
  #written = 0;
  /** From the first one on. */
  #deletions: DeletionWatch | undefined;

  /** 0 if unknown. */
  get bytes(): number {
    return this.#bytes;
  }

  get keys(): number {
    return this.#keys;
  }

  /** Bytes written since the region was last measured. */
  get written(): number {
    return this.#written;
  }

  /** So much was deleted that a look may find it due. */
  get hasShrunk(): boolean {
    return this.#deletions?.isNear(this.#keys) === true;
  }

  set(bytes: number, keys: number, written: number = this.#written): void {
    this.#bytes = bytes;
    this.#keys = keys;
    this.#written = written;
  }

  /** The region took in another one: nobody knows, and the next look measures it. */
  forget(): void {
    this.set(0, 0, Number.MAX_SAFE_INTEGER);
  }

  noteWritten(bytes: number, keysDeleted: number): void {
    this.#written += bytes;
    if (keysDeleted > 0) {
      this.#deletions ??= new DeletionWatch();
      this.#deletions.note(keysDeleted);
    }
  }

  /** Looks, at intervals, whether so much was written, or much deleted, that the region is another one now. */
  isDue(writtenBytes: number): boolean {
    return this.#deletions?.isDue(this.#keys) === true || this.#written >= writtenBytes;
  }

  /** It is being measured from now on. */
  measure(): void {
    this.#written = 0;
    this.#deletions?.measured();
  }
}
