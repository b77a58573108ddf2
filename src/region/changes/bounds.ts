/**
 * A sorted list of range bounds that every write of a recorded region searches. The bytes lie in one array, because a search
 * among strings or separate arrays costs several times as much. Most steps of a search do not read even those, and compare
 * abbreviations instead: the few bytes after the prefix that most bounds share, as one number.
 */
import { commonPrefixLength, copyBytes, EMPTY_BYTES } from '../../base/bytes.ts';

/** A key, or undefined for the bound that follows all keys. */
export type Bound = Uint8Array | undefined;

const NO_END = -1;
const FIRST_BYTES = 64;
const ABBREVIATION_BYTES = 6;

/** Whatever the prefix is, a smaller abbreviation means a smaller key. */
function abbreviate(key: Uint8Array, prefix: Uint8Array): number {
  const shared = commonPrefixLength(prefix, key);
  if (shared < prefix.length) {
    return (key[shared] ?? -1) < (prefix[shared] as number) ? -1 : Infinity;
  }
  let abbreviation = 0;
  for (let at = shared; at < shared + ABBREVIATION_BYTES; at++) {
    abbreviation = abbreviation * 256 + (at < key.length ? (key[at] as number) : 0);
  }
  return abbreviation;
}

/** Turns the end of a range, where an empty key means that there is no end, into a bound. */
export const endBound = (end: Uint8Array): Bound => (end.length === 0 ? undefined : end);

export class Bounds {
  #bytes: Uint8Array = new Uint8Array(FIRST_BYTES);
  #usedBytes = 0;
  /** The offset and the length of each bound. */
  readonly #places: number[] = [];
  readonly #abbreviations: number[] = [];
  #prefix: Uint8Array = EMPTY_BYTES;

  /** @param bounds in ascending order */
  constructor(bounds: readonly Bound[] = []) {
    bounds.forEach((bound, at) => this.insert(at, bound));
    this.#reallocate(0);
  }

  get length(): number {
    return this.#places.length >> 1;
  }

  /** The result is a view that must not be changed. */
  at(index: number): Bound {
    const offset = this.#places[2 * index] as number;
    const length = this.#places[2 * index + 1] as number;
    return length === NO_END ? undefined : this.#bytes.subarray(offset, offset + length);
  }

  /** The caller keeps the list sorted. */
  insert(index: number, bound: Bound): void {
    this.#places.splice(2 * index, 0, this.#store(bound), bound?.length ?? NO_END);
    this.#abbreviations.splice(index, 0, this.#abbreviate(bound));
  }

  replace(index: number, bound: Bound): void {
    this.#places[2 * index] = this.#store(bound);
    this.#places[2 * index + 1] = bound?.length ?? NO_END;
    this.#abbreviations[index] = this.#abbreviate(bound);
  }

  /** Counts the bounds that are not after the key. */
  countUpTo(key: Uint8Array): number {
    const bytes = this.#bytes;
    const places = this.#places;
    const abbreviations = this.#abbreviations;
    const abbreviation = abbreviate(key, this.#prefix);
    let low = 0;
    let high = places.length >> 1;
    // The key shares this many bytes with the bounds on each side, so it shares the smaller number with all between them.
    let sharedLow = 0;
    let sharedHigh = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = abbreviations[middle] as number;
      if (other < abbreviation) {
        low = middle + 1;
        continue;
      }
      if (other > abbreviation) {
        high = middle;
        continue;
      }
      const offset = places[2 * middle] as number;
      const length = places[2 * middle + 1] as number;
      const end = Math.min(length, key.length);
      let shared = Math.min(sharedLow, sharedHigh);
      while (shared < end && key[shared] === bytes[offset + shared]) {
        shared++;
      }
      const isAfterKey =
        shared < end
          ? (bytes[offset + shared] as number) > (key[shared] as number)
          : length === NO_END || length > key.length;
      if (isAfterKey) {
        high = middle;
        sharedHigh = shared;
      } else {
        low = middle + 1;
        sharedLow = shared;
      }
    }
    return low;
  }

  #abbreviate(bound: Bound): number {
    return bound === undefined ? Infinity : abbreviate(bound, this.#prefix);
  }

  /** Returns the offset of a copy of the bound. */
  #store(bound: Bound): number {
    if (bound === undefined) {
      return 0;
    }
    if (this.#usedBytes + bound.length > this.#bytes.length) {
      this.#reallocate(bound.length);
    }
    this.#bytes.set(bound, this.#usedBytes);
    this.#usedBytes += bound.length;
    return this.#usedBytes - bound.length;
  }

  /** Leaves the bytes of replaced bounds out, and chooses the prefix again. The outermost bounds do not count for it. */
  #reallocate(moreBytes: number): void {
    const bounds = Array.from({ length: this.length }, (_, index) => this.at(index));
    const liveBytes = bounds.reduce((sum, bound) => sum + (bound?.length ?? 0), moreBytes);
    this.#bytes = new Uint8Array(Math.max(FIRST_BYTES, 2 * liveBytes));
    this.#usedBytes = 0;
    const outer = bounds.length >> 4;
    const [first = EMPTY_BYTES, last = EMPTY_BYTES] = [bounds[outer], bounds.at(-1 - outer)];
    this.#prefix = copyBytes(first.subarray(0, commonPrefixLength(first, last)));
    bounds.forEach((bound, index) => this.replace(index, bound));
  }
}
