/** Finds the table to which a raw key belongs, for tools that write keys without knowing the application. */
import { concatBytes, EMPTY_BYTES, prefixEnd, startsWith, toLatin1 } from '../base/bytes.ts';
import { type KeyRange, rangeCovers, rangesOverlap } from '../base/key-range.ts';
import { elementEnd, encodeTuple, STRING_CODE } from '../base/tuple-encoding.ts';
import { KEY_BYTES_MAX } from '../client/core/defaults.ts';
import { PermissionDeniedError } from '../client/core/errors.ts';
import type { Braid } from '../client/kv/kv.ts';
import { CATALOG_KEY, type IndexState, statesIn } from './states.ts';

export const RECORDS: Uint8Array = encodeTuple(['records']);
const PARTS: readonly Uint8Array[] = ['catalog', 'codecs', 'index', 'progress', 'records'].map((part) =>
  encodeTuple([part]),
);
const KNOWN_MAX = 100_000;

export interface FoundTable {
  readonly prefix: Uint8Array;
  readonly states: readonly IndexState[];
}

/** Returns the prefixes after which a key continues like a key of a table, the shortest first. */
export function ownerPrefixes(key: Uint8Array): Uint8Array[] {
  const prefixes: Uint8Array[] = [];
  for (let at = key.indexOf(STRING_CODE); at !== -1; at = key.indexOf(STRING_CODE, at + 1)) {
    if (PARTS.some((part) => part[1] === key[at + 1] && startsWith(key.subarray(at), part))) {
      prefixes.push(key.subarray(0, at));
    }
  }
  return prefixes;
}

/** Returns the prefixes under which one of the keys would be beneath a table. A key that is plain text has none. */
export function prefixesOf(keys: readonly Uint8Array[]): Uint8Array[] {
  const prefixes: Uint8Array[] = [];
  // The rows of an import mostly share their leading elements, which are decoded only once.
  let shared = EMPTY_BYTES;
  for (const key of keys) {
    const ends: number[] = [];
    let end = elementEnd(key, startsWith(key, shared) && key[shared.length] !== 0xff ? shared.length : 0);
    for (; end !== undefined && end < key.length; end = elementEnd(key, end)) {
      ends.push(end);
    }
    // Many binary keys begin like a number by chance.
    if (end === key.length || key[0] === STRING_CODE) {
      ends.forEach((at) => prefixes.push((shared = key.subarray(0, at))));
    }
    prefixes.push(...ownerPrefixes(key));
  }
  return prefixes;
}

/** Whether a prefix continues like a key of a table, or ends within the name of a part. No other prefix selects a part of a table. */
export const mayDivideTable = (prefix: Uint8Array): boolean =>
  ownerPrefixes(prefix).length > 0 ||
  (prefix.includes(STRING_CODE) &&
    PARTS.some((part) => startsWith(part, prefix.subarray(prefix.lastIndexOf(STRING_CODE)))));

/** Returns the range from one part of a table through its records, which are its last part. */
export const rangeFrom = (prefix: Uint8Array, part: string): KeyRange => ({
  start: concatBytes(prefix, encodeTuple([part])),
  end: prefixEnd(concatBytes(prefix, RECORDS)),
});

export const hasKeys = async (db: Braid, range: KeyRange): Promise<boolean> =>
  (await db.scan(range, { limit: 1, keysOnly: true }).toArray()).length > 0;

function unlessDenied(error: unknown): undefined {
  if (!(error instanceof PermissionDeniedError)) {
    throw error;
  }
}

/** Reads the catalogs of prefixes in batches, and remembers them. A catalog that the user may not read counts as absent. */
export class TableLocator {
  readonly #db: Braid;
  readonly #known = new Map<string, FoundTable | undefined>();

  /** @param db the root view */
  constructor(db: Braid) {
    this.#db = db;
  }

  /** Returns the tables at these prefixes, by the Latin-1 text of each prefix. */
  async find(prefixes: readonly Uint8Array[]): Promise<Map<string, FoundTable>> {
    const wanted = new Map(prefixes.map((prefix) => [toLatin1(prefix), prefix]));
    const unknown = [...wanted].filter(
      ([text, { length }]) => !this.#known.has(text) && length + CATALOG_KEY.length <= KEY_BYTES_MAX,
    );
    const tables = new Map(wanted.keys().map((text) => [text, this.#known.get(text)]));
    const keys = unknown.map(([, prefix]) => concatBytes(prefix, CATALOG_KEY));
    const values =
      (keys.length === 0 ? [] : await this.#db.getMany(keys).catch(unlessDenied)) ??
      (await Promise.all(keys.map((key) => this.#db.get(key).catch(unlessDenied))));
    if (this.#known.size > KNOWN_MAX) {
      this.#known.clear();
    }
    for (const [i, [text, prefix]] of unknown.entries()) {
      const table = values[i] && (await this.#tableOf(prefix, values[i]));
      this.#known.set(text, table);
      tables.set(text, table);
    }
    return new Map(tables.entries().filter((entry): entry is [string, FoundTable] => entry[1] !== undefined));
  }

  /** Returns a table of which one of the ranges covers only a part. Such a range has a bound within the table. */
  async partlyCovered(ranges: readonly KeyRange[]): Promise<{ prefix: Uint8Array; range: KeyRange } | undefined> {
    const prefixes = ranges
      .flatMap(({ start, end }) => [start, end])
      .flatMap((bound) => [
        ...prefixesOf([bound]),
        // A bound can end within the name of a part.
        ...[...bound.keys()].filter((at) => bound[at] === STRING_CODE).map((at) => bound.subarray(0, at)),
      ]);
    for (const { prefix } of (await this.find(prefixes)).values()) {
      const [beneath, own] = [{ start: prefix, end: prefixEnd(prefix) }, rangeFrom(prefix, 'catalog')];
      const range = ranges.find((one) => rangesOverlap(one, beneath) && !rangeCovers(one, own));
      if (range !== undefined) {
        return { prefix, range };
      }
    }
    return undefined;
  }

  /** An application's own key can hold an empty list too, so a table without indexes must also have records or codecs. */
  async #tableOf(prefix: Uint8Array, catalog: Uint8Array): Promise<FoundTable | undefined> {
    const states = statesIn(catalog);
    const has = (part: string): Promise<boolean | undefined> => {
      const { start } = rangeFrom(prefix, part);
      return hasKeys(this.#db, { start, end: prefixEnd(start) }).catch(unlessDenied);
    };
    return states && (states.length > 0 || (await has('codecs')) || (await has('records')))
      ? { prefix: Uint8Array.from(prefix), states }
      : undefined;
  }
}
