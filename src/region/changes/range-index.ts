/**
 * Finds the items whose key ranges contain a key, in a time that does not depend on how many other ranges there are. Each item
 * is filed under a prefix that all keys of its range share, so a search looks only at the prefixes of its key.
 */
import { commonPrefixLength, equalBytes, prefixEnd, toLatin1 } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';

const prefixOf = ({ start, end }: KeyRange): string =>
  toLatin1(equalBytes(end, prefixEnd(start)) ? start : start.subarray(0, commonPrefixLength(start, end)));

export class RangeIndex<Item extends { readonly range: KeyRange }> {
  /** The items by the length of their prefix, and then by that prefix. */
  readonly #levels: Map<number, Map<string, Set<Item>>> = new Map();

  get isEmpty(): boolean {
    return this.#levels.size === 0;
  }

  add(item: Item): void {
    const prefix = prefixOf(item.range);
    const level = this.#levels.get(prefix.length) ?? new Map<string, Set<Item>>();
    this.#levels.set(prefix.length, level.set(prefix, (level.get(prefix) ?? new Set<Item>()).add(item)));
  }

  delete(item: Item): void {
    const prefix = prefixOf(item.range);
    const level = this.#levels.get(prefix.length);
    const items = level?.get(prefix);
    if (items?.delete(item) === true && items.size === 0) {
      level?.delete(prefix);
      if (level?.size === 0) {
        this.#levels.delete(prefix.length);
      }
    }
  }

  containing(key: Uint8Array): Item[] {
    const text = toLatin1(key);
    const found: Item[] = [];
    for (const [length, level] of this.#levels) {
      const items = length > text.length ? undefined : level.get(text.slice(0, length));
      items?.forEach((item) => rangeContains(item.range, key) && found.push(item));
    }
    return found;
  }

  all(): Item[] {
    return [...this.#levels.values()].flatMap((level) => [...level.values()].flatMap((items) => [...items]));
  }
}
