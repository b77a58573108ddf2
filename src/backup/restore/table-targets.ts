/** What the cluster has where a restore will write the keys of tables. The plan finds that out before anything is written. */
import { AppError } from '../../base/app-error.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { equalBytes, fromUtf8, startsWith, toLatin1 } from '../../base/bytes.ts';
import { type Braid, rootView } from '../../client/kv/kv.ts';
import type { EntryToWrite } from '../../client/kv/region-data.ts';
import { CATALOG_KEY, CODECS_KEY, statesIn } from '../../table/states.ts';
import {
  type FoundTable,
  hasKeys,
  mayDivideTable,
  ownerPrefixes,
  rangeFrom,
  RECORDS,
  TableLocator,
} from '../../table/locate.ts';
import type { Cluster } from '../cluster.ts';

/** The role of a key of the backup. Any other key has none, and is copied. */
export type Role =
  /** A record of a table that the cluster has. */
  | { readonly type: 'record'; readonly table: FoundTable }
  /** Any other key of such a table. */
  | { readonly type: 'derived' }
  /** The catalog of a table that the cluster lacks. `isOccupied` says that the cluster has records or entries there. */
  | { readonly type: 'catalog'; readonly table: FoundTable; readonly isOccupied: boolean };

const rootOf = ({ admin, limits }: Cluster): Braid => rootView(admin.core).with(limits);

/** Returns the name of an index that 0.15.0 has stored with a key function. */
export const functionIndexOf = ({ states }: FoundTable): string | undefined =>
  states.find(({ state, fields }) => state !== 'dropped' && fields === undefined)?.name;

/** A table without indexes would accept records that its application cannot read. */
function requireSameFormat({ prefix }: FoundTable, stored: Uint8Array | undefined, restored: Uint8Array): void {
  const formatIn = (codecs: Uint8Array): string => (JSON.parse(fromUtf8(codecs)) as { value: string }).value;
  if (stored !== undefined && formatIn(stored) !== formatIn(restored)) {
    const message = `the table ${keyLabel(prefix)} stores ${formatIn(stored)}, but the one in the backup stores ${formatIn(restored)}`;
    throw new AppError('Refused', message, {
      hint: 'restore it under another prefix, or replace the table with an exact restore',
    });
  }
}

/** An exact restore copies keys, so it would leave a table's records and index entries in disagreement unless it replaces both. */
export async function requireWholeTables(cluster: Cluster, ranges: readonly KeyRange[]): Promise<void> {
  if (!ranges.some(({ start }) => mayDivideTable(start))) {
    return;
  }
  const partial = await cluster
    .newRetryBudget()
    .retrying(() => new TableLocator(rootOf(cluster)).partlyCovered(ranges));
  if (partial !== undefined) {
    const table = keyLabel(partial.prefix);
    throw new AppError('Refused', `an exact restore cannot replace only a part of the table ${table}`, {
      hint: 'select the whole table, or restore its records with the conflict policy replace, which maintains the indexes',
      details: { table },
    });
  }
}

export class TableTargets {
  /** Whether a table cannot be written, so that the plan must find out whether the restore needs to. */
  hasFunctionIndex = false;
  readonly #cluster: Cluster;
  readonly #occupied = new Map<string, boolean>();
  #locator: TableLocator | undefined;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  get db(): Braid {
    return rootOf(this.#cluster);
  }

  /** Returns the roles in the order of the entries, or no elements if no key looks like that of a table. */
  async rolesOf(entries: readonly EntryToWrite[]): Promise<(Role | undefined)[]> {
    if (!entries.some(({ key }) => ownerPrefixes(key).length > 0)) {
      return [];
    }
    const [locator, budget] = [(this.#locator ??= new TableLocator(this.db)), this.#cluster.newRetryBudget()];
    const candidates = entries.map(({ key }) => ownerPrefixes(key));
    const tables = await budget.retrying(() => locator.find(candidates.flat()));
    this.hasFunctionIndex ||= tables.values().some((table) => functionIndexOf(table) !== undefined);
    const roles: (Role | undefined)[] = [];
    for (const [i, { key, value }] of entries.entries()) {
      const prefixes = candidates[i] as Uint8Array[];
      const table = prefixes.map((prefix) => tables.get(toLatin1(prefix))).find(Boolean);
      const prefix = prefixes.at(-1);
      const states = prefix && equalBytes(key.subarray(prefix.length), CATALOG_KEY) ? statesIn(value) : undefined;
      if (table !== undefined) {
        if (equalBytes(key.subarray(table.prefix.length), CODECS_KEY)) {
          requireSameFormat(table, await budget.retrying(() => this.db.get(key)), value);
        }
        roles[i] = startsWith(key.subarray(table.prefix.length), RECORDS)
          ? { type: 'record', table }
          : { type: 'derived' };
      } else if (prefix !== undefined && states !== undefined) {
        const isOccupied =
          this.#occupied.get(toLatin1(prefix)) ??
          (states.length > 0 && (await budget.retrying(() => hasKeys(this.db, rangeFrom(prefix, 'index')))));
        this.#occupied.set(toLatin1(prefix), isOccupied);
        roles[i] = { type: 'catalog', table: { prefix, states }, isOccupied };
      }
    }
    return roles;
  }
}
