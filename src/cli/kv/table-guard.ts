/** Refuses plain writes beneath a table, because they would bypass its indexes. */
import { AppError } from '../../base/app-error.ts';
import { startsWith } from '../../base/bytes.ts';
import { formatRange, type KeyRange } from '../../base/key-range.ts';
import { keyLabel } from '../../base/readable-key.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { prefixesOf, TableLocator } from '../../table/locate.ts';

const HINTS = {
  write: 'write records with "braid table import", which maintains the indexes',
  delete:
    'delete records with "braid table delete", which maintains the indexes, or delete the whole table by its prefix',
};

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

  /** Allows the deletion of whole tables. */
  async checkRanges(ranges: readonly KeyRange[]): Promise<void> {
    const partial = await this.#tables.partlyCovered(ranges);
    if (partial !== undefined) {
      throw refusal(`the range ${formatRange(partial.range)} covers only a part of`, partial.prefix, 'delete');
    }
  }
}

/** Returns the view, unless the key is beneath a table. */
export async function outsideTables(db: Braid, key: Uint8Array, action: keyof typeof HINTS = 'write'): Promise<Braid> {
  await new TableGuard(db).checkKeys([key], action);
  return db;
}
