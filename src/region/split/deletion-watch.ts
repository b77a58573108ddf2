/**
 * Says when so much was deleted from a region that its size has to be measured anew. Deletes do not know what they
 * removed, and measuring reads all that is left and every deletion not compacted away: it waits until that is in
 * proportion to what was deleted since the last time.
 */

/** A region is measured again when this part of its keys may be gone. */
const SHARE = 1 / 8;
/** So many deletions between two checks are probably steps of a range deletion. */
const BULK_KEYS_MIN = 4096;

export class DeletionWatch {
  #sinceMeasured = 0;
  /** Deletions that a scan may still pass; they go by and by. */
  #onDisk = 0;
  /** {@link #sinceMeasured} at the last look. */
  #seen = 0;

  get sinceMeasured(): number {
    return this.#sinceMeasured;
  }

  /** Keys were deleted, whether they existed or not. */
  note(keys: number): void {
    this.#sinceMeasured += keys;
    this.#onDisk += keys;
  }

  /**
   * Looks, at intervals; `keys` is what the region was last measured to hold.
   * @param isEstimated whether `keys` follows the deletions instead, so that a scan can wait until a range deletion has ended
   */
  isDue(keys: number, isEstimated: boolean): boolean {
    const deleted = this.#sinceMeasured;
    // Who has stopped deleting may have stopped for good.
    const isQuiet = deleted === this.#seen;
    // A scan would read the keys that the next steps delete. At this rate, the region is empty after a few checks.
    const recent = deleted - this.#seen;
    const isBeingEmptied = recent >= BULK_KEYS_MIN && (isEstimated || (deleted < keys && recent >= SHARE * keys));
    this.#seen = deleted;
    return deleted > 0 && !isBeingEmptied && deleted >= SHARE * (isQuiet ? keys : keys + this.#onDisk);
  }

  isNear(keys: number): boolean {
    return this.#sinceMeasured > 0 && this.#sinceMeasured >= SHARE * keys;
  }

  measured(): void {
    this.#sinceMeasured = 0;
    this.#seen = 0;
    this.#onDisk /= 2;
  }
}
