/** Selects the keys of a backup that are restored, and gives them their new names. */
import { concatBytes, endOfPrefix, equalBytes, prefixEnd } from '../../base/bytes.ts';
import { FULL_RANGE, intersectRanges, type KeyRange, rangeContains } from '../../base/key-range.ts';

export class KeyMapping {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly #selected: KeyRange;

  /** Selects the keys that start with `from`, and replaces that prefix with `to`. */
  constructor(from: Uint8Array, to: Uint8Array = from) {
    this.from = from;
    this.to = to;
    this.#selected = from.length === 0 ? FULL_RANGE : { start: from, end: endOfPrefix(from) };
  }

  /** Returns the new name of a key, or undefined if the key is not selected. */
  keyOf(key: Uint8Array): Uint8Array | undefined {
    if (this.from.length > 0 && !rangeContains(this.#selected, key)) {
      return undefined;
    }
    return this.from === this.to ? key : this.#rename(key);
  }

  /** Returns the range of the new names, or undefined if no key of `range` is selected. Renaming preserves the order. */
  rangeOf(range: KeyRange): KeyRange | undefined {
    const selected = intersectRanges(range, this.#selected);
    if (selected === undefined) {
      return undefined;
    }
    const reachesEnd = equalBytes(selected.end, prefixEnd(this.from));
    return { start: this.#rename(selected.start), end: reachesEnd ? prefixEnd(this.to) : this.#rename(selected.end) };
  }

  #rename(key: Uint8Array): Uint8Array {
    return concatBytes(this.to, key.subarray(this.from.length));
  }
}
