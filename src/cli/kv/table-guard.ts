/** Refuses plain writes beneath a table, because they would bypass its indexes. */
import { AppError } from '../../base/app-error.ts';
import { EMPTY_BYTES, prefixEnd, startsWith } from '../../base/bytes.ts';
import { formatRange, type KeyRange, rangeCovers, rangesOverlap } from '../../base/key-range.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { elementEnd, STRING_CODE } from '../../base/tuple-encoding.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { ownerPrefixes, rangeFrom, TableLocator } from '../../table/locate.ts';

const HINTS = {
  write: 'write records with "braid table import", which maintains the indexes',
  delete:
    'delete records with "braid table delete", which maintains the indexes, or delete the whole table by its prefix',
};

/** Returns the prefixes under which one of the keys would be beneath a table. A key that is plain text has none. */
function prefixesOf(keys: readonly Uint8Array[]): Uint8Array[] {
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

const refusal = (what: string, prefix: Uint8Array, action: keyof typeof HINTS): AppError =>
  new AppError('Refused', `${what} the table ${keyLabel(prefix)}`, {
    hint: `nothing was changed; ${HINTS[action]}`,
    details: { table: keyLabel(prefix) },
  });

export class TableGuard {
  readonly #tables: TableLocator;

  constructor(db: Braid) {
    this.#tables = new TableLocator(db);
  }

  async checkKeys(keys: readonly Uint8Array[], action: keyof typeof HINTS): Promise<void> {
    const [table] = (await this.#tables.find(prefixesOf(keys))).values();
    if (table !== undefined) {
      const key = keys.find((one) => one.length > table.prefix.length && startsWith(one, table.prefix)) as Uint8Array;
      throw refusal(`the key ${keyLabel(key)} is beneath`, table.prefix, action);
    }
  }

  /** Allows the deletion of whole tables. A range that covers only a part of a table has a bound within it. */
  async checkRanges(ranges: readonly KeyRange[]): Promise<void> {
    const prefixes = ranges
      .flatMap(({ start, end }) => [start, end])
      .flatMap((bound) => [
        ...prefixesOf([bound]),
        // A bound can end within the name of a part.
        ...[...bound.keys()].filter((at) => bound[at] === STRING_CODE).map((at) => bound.subarray(0, at)),
      ]);
    for (const { prefix } of (await this.#tables.find(prefixes)).values()) {
      const [beneath, own] = [{ start: prefix, end: prefixEnd(prefix) }, rangeFrom(prefix, 'catalog')];
      const partial = ranges.find((range) => rangesOverlap(range, beneath) && !rangeCovers(range, own));
      if (partial !== undefined) {
        throw refusal(`the range ${formatRange(partial)} covers only a part of`, prefix, 'delete');
      }
    }
  }
}

/** Returns the view, unless the key is beneath a table. */
export async function outsideTables(db: Braid, key: Uint8Array, action: keyof typeof HINTS = 'write'): Promise<Braid> {
  await new TableGuard(db).checkKeys([key], action);
  return db;
}
