/**
 * Ranges of user data that a range deletion has emptied. LevelDB steps over deleted keys one by one until it has compacted
 * them, so a scan begins after the empty ranges at its start. Forgetting a range only costs time. Marks are those of
 * `row-cache.ts`.
 */
import { compareBytes } from '../../../base/bytes.ts';
import { KeyMap } from '../../../base/key-map.ts';
import { isEmptyRange, type KeyRange } from '../../../base/key-range.ts';

const RANGES_MAX = 4096;

interface Empty extends KeyRange {
  /** Views from this mark on show the range empty. */
  mark: number;
}

export class EmptyRanges {
  /** By their starts. They do not overlap, and each has an end. */
  readonly #ranges = new KeyMap<Empty>();
  /** Oldest first. */
  readonly #ages = new Set<Empty>();
  #unsettled: Empty[] = [];

  /** Call this before the puts of the same batch are noted. */
  add({ start, end }: KeyRange): void {
    if (compareBytes(start, end) >= 0) {
      return;
    }
    for (let old = this.#before(end); old !== undefined && compareBytes(old.end, start) > 0; old = this.#before(end)) {
      this.#forget(old);
    }
    const empty = { start, end, mark: Infinity };
    this.#ranges.set(start, empty);
    this.#ages.add(empty);
    this.#unsettled.push(empty);
    if (this.#ages.size > RANGES_MAX) {
      this.#forget(this.#ages.values().next().value as Empty);
    }
  }

  /** Call this before the database may show the key. */
  notePut(key: Uint8Array): void {
    const empty = this.#ages.size === 0 ? undefined : this.#at(key);
    if (empty !== undefined) {
      this.#forget(empty);
    }
  }

  /** The database shows all that was noted, and so do views from this mark on. */
  settle(mark: number): void {
    if (this.#unsettled.length > 0) {
      this.#unsettled.forEach((empty) => (empty.mark = mark));
      this.#unsettled = [];
    }
  }

  /** Returns the range without the empty ranges at both of its ends, or undefined if nothing is left. */
  trim(range: KeyRange, mark: number): KeyRange | undefined {
    if (this.#ages.size === 0 || range.end.length === 0) {
      return range;
    }
    let { start, end } = range;
    const isLeft = (): boolean => !isEmptyRange({ start, end });
    for (let at = this.#at(start); at !== undefined && at.mark <= mark && isLeft(); at = this.#at(start)) {
      start = at.end;
    }
    for (let at = this.#before(end); at !== undefined && at.mark <= mark && isLeft(); at = this.#before(end)) {
      if (compareBytes(at.end, end) < 0) {
        break;
      }
      end = at.start;
    }
    return isLeft() ? { start, end } : undefined;
  }

  #at(key: Uint8Array): Empty | undefined {
    const empty = this.#ranges.floor(key)?.[1];
    return empty !== undefined && compareBytes(key, empty.end) < 0 ? empty : undefined;
  }

  #before(key: Uint8Array): Empty | undefined {
    return this.#ranges.lower(key)?.[1];
  }

  #forget(empty: Empty): void {
    this.#ranges.delete(empty.start);
    this.#ages.delete(empty);
  }
}
