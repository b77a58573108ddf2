/**
 * A sorted list of range bounds that every write of a recorded region searches. The bytes lie in one array, because a search
 * among strings or separate arrays costs several times as much.
 */

/** A key, or undefined for the bound that follows all keys. */
export type Bound = Uint8Array | undefined;

const NO_END = -1;
const FIRST_BYTES = 64;

/** Turns the end of a range, where an empty key means that there is no end, into a bound. */
export const endBound = (end: Uint8Array): Bound => (end.length === 0 ? undefined : end);

export class Bounds {
  #bytes: Uint8Array = new Uint8Array(FIRST_BYTES);
  #usedBytes = 0;
  /** The offset and the length of each bound. */
  readonly #places: number[] = [];

  /** @param bounds in ascending order */
  constructor(bounds: readonly Bound[] = []) {
    bounds.forEach((bound, at) => this.insert(at, bound));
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
  }

  replace(index: number, bound: Bound): void {
    this.#places[2 * index] = this.#store(bound);
    this.#places[2 * index + 1] = bound?.length ?? NO_END;
  }

  /** Counts the bounds that are not after the key. */
  countUpTo(key: Uint8Array): number {
    const bytes = this.#bytes;
    const places = this.#places;
    let low = 0;
    let high = places.length >> 1;
    // The key shares this many bytes with the bounds on each side, so it shares the smaller number with all between them.
    let sharedLow = 0;
    let sharedHigh = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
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

  /** Leaves the bytes of replaced bounds out. */
  #reallocate(moreBytes: number): void {
    const bounds = Array.from({ length: this.length }, (_, index) => this.at(index));
    const liveBytes = bounds.reduce((sum, bound) => sum + (bound?.length ?? 0), moreBytes);
    this.#bytes = new Uint8Array(Math.max(FIRST_BYTES, 2 * liveBytes));
    this.#usedBytes = 0;
    bounds.forEach((bound, index) => this.replace(index, bound));
  }
}
