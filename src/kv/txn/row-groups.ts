/**
 * Divides rows into groups whose old values are read in parallel. The size of an old value is unknown until it is read, so the groups
 * start with one, and grow only while the values are small. A reader that stops early has then read little more than it returns.
 */
import { KIB } from '../../base/units.ts';
import type { Row } from '../../storage/versions.ts';

const OLD_VALUES_MAX = 16;
const SMALL_GROUP_BYTES: number = 256 * KIB;

export class RowGroups {
  readonly #rows: readonly Row[];
  readonly #ts: bigint;
  #at = 0;
  #oldValues = 0;
  #replyBytes = 0;

  constructor(rows: readonly Row[], ts: bigint) {
    this.#rows = rows;
    this.#ts = ts;
  }

  get isDone(): boolean {
    return this.#at >= this.#rows.length;
  }

  /** @param replyBytes the size of the reader's result so far */
  next(rowsMax: number, replyBytes: number): readonly Row[] {
    const from = this.#at;
    const mayGrow = from > 0 && replyBytes - this.#replyBytes < SMALL_GROUP_BYTES;
    this.#oldValues = mayGrow ? Math.min(OLD_VALUES_MAX, 2 * this.#oldValues) : 1;
    this.#replyBytes = replyBytes;
    for (let left = this.#oldValues; left > 0 && this.#at - from < rowsMax && !this.isDone; this.#at++) {
      left -= Number((this.#rows[this.#at] as Row).state.changedTs > this.#ts);
    }
    return from === 0 && this.isDone ? this.#rows : this.#rows.slice(from, this.#at);
  }
}
