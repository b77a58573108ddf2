/**
 * Knows the key families that have no record at all. Most stores never use those of transactions and watches, and each move of a
 * replica would otherwise scan all of them twice.
 */
import { FULL_RANGE, type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { familyOf } from '../families.ts';
import type { EngineWriteBatch } from '../write-batch.ts';

const bitOf = (key: Uint8Array): number => 1 << ((key[0] ?? 0) & 31);

export class UnusedFamilies {
  #foundEmpty = 0;
  #written = 0;

  /** Call this before the batch can become visible. */
  noteWrite(batch: EngineWriteBatch): void {
    this.#written |= batch.firstBytes;
  }

  /** Call this when a scan that filters nothing has found no record. */
  noteEmpty(range: KeyRange): void {
    const whole = familyOf(range.start)?.storedRange(FULL_RANGE);
    this.#foundEmpty |= whole !== undefined && rangeCovers(range, whole) ? bitOf(range.start) : 0;
  }

  /** A family that nothing has written since the engine was opened is the same in every view. */
  covers(range: KeyRange): boolean {
    const family = (this.#foundEmpty & ~this.#written & bitOf(range.start)) === 0 ? undefined : familyOf(range.start);
    return family !== undefined && rangeCovers(family.storedRange(FULL_RANGE), range);
  }
}
