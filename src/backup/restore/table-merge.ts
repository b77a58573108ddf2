/**
 * One pass of a merging restore over the keys of tables.
 *
 *   the cluster has the table     only records are written, through its indexes
 *   it has no catalog there       the keys are copied, and the catalog is written last
 *
 * An interrupted copy therefore is no table yet, and the next run continues it. If the cluster had records or entries without a catalog,
 * the entries are compared with the records and repaired before the catalog is written.
 */
import { concatBytes, toLatin1, utf8 } from '../../base/bytes.ts';
import { FULL_RANGE } from '../../base/key-range.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { resultsOf } from '../../client/kv/batch.ts';
import type { EntryOutcome, EntryToWrite, WriteEntriesOptions } from '../../client/kv/region-data.ts';
import type { FormatName } from '../../client/kv/schema.ts';
import { Batches } from '../../table/batches.ts';
import { type IndexState, nameOf } from '../../table/states.ts';
import { functionIndex, IndexMismatchError } from '../../table/errors.ts';
import { IndexRule, loadFormats } from '../../table/fields.ts';
import { Layout } from '../../table/layout.ts';
import { type FoundTable, RECORDS, TableLocator } from '../../table/locate.ts';
import { reconcileEntries, reconcileRecords } from '../../table/reconcile.ts';
import type { Cluster } from '../cluster.ts';
import type { BackupEntry } from '../format/entry-block.ts';
import { DUPLICATE, type IndexViolation, RecordWriter, viewOf } from './table-records.ts';
import { functionIndexOf, type Role, type TableTargets } from './table-targets.ts';

type HeldCatalog = Extract<Role, { type: 'catalog' }> & WriteEntriesOptions & { readonly entry: EntryToWrite };

export class TableMerge {
  /** The keys of the backup that are omitted because the cluster's table has its own catalog and entries. */
  skipped = 0;
  readonly violations: IndexViolation[] = [];
  readonly #cluster: Cluster;
  readonly #targets: TableTargets;
  readonly #writers = new Map<string, RecordWriter>();
  readonly #catalogs = new Map<string, HeldCatalog>();

  constructor(cluster: Cluster, targets: TableTargets) {
    this.#cluster = cluster;
    this.#targets = targets;
  }

  /** Returns the entries that may be restored. */
  async select(entries: readonly BackupEntry[]): Promise<readonly BackupEntry[]> {
    const roles = await this.#targets.rolesOf(entries);
    const selected = roles.length === 0 ? entries : entries.filter((_, i) => roles[i]?.type !== 'derived');
    this.skipped += entries.length - selected.length;
    return selected;
  }

  /** @throws IndexMismatchError if one of these entries is a record of a table that cannot be written */
  async requireWritable(entries: readonly BackupEntry[]): Promise<void> {
    for (const role of this.#targets.hasFunctionIndex ? await this.#targets.rolesOf(entries) : []) {
      const name = role?.type === 'record' ? functionIndexOf(role.table) : undefined;
      if (role?.type === 'record' && name !== undefined) {
        const problem = `of the table ${keyLabel(role.table.prefix)} was stored with a key function, so a restore would leave it stale`;
        throw new IndexMismatchError(name, problem, functionIndex(name).hint as string);
      }
    }
  }

  /** Takes the place of `RegionData.write`. */
  async write(entries: readonly EntryToWrite[], { when }: WriteEntriesOptions): Promise<readonly EntryOutcome[]> {
    const { data } = this.#cluster;
    const roles = await this.#targets.rolesOf(entries);
    if (roles.length === 0) {
      return data.write(entries, { when });
    }
    const outcomes = entries.map((): EntryOutcome => ({ type: 'written' }));
    const destinations = new Map<RecordWriter | undefined, number[]>();
    for (const [i, entry] of entries.entries()) {
      const role = roles[i];
      if (role?.type === 'catalog') {
        this.#catalogs.set(toLatin1(entry.key), { ...role, entry, when });
      } else if (role?.type !== 'derived') {
        destinations.getOrInsert(role && this.#writerOf(role.table, when), []).push(i);
      }
    }
    for (const [writer, positions] of destinations) {
      const some = positions.map((i) => entries[i] as EntryToWrite);
      const results = await (writer?.write(some) ?? resultsOf(data.write(some, { when })));
      positions.forEach((at, i) => (outcomes[at] = results[i] as EntryOutcome));
    }
    return outcomes;
  }

  /** Call it after all other writes. Returns the entries that `write` has reported as written, but that are not. */
  async finish(): Promise<EntryToWrite[]> {
    const unwritten: EntryToWrite[] = [];
    for (const writer of this.#writers.values()) {
      await writer.retry();
      for (const { entry, violation } of writer.refused.values()) {
        unwritten.push(entry);
        this.violations.push(violation);
      }
    }
    for (const { table, isOccupied, entry, when } of this.#catalogs.values()) {
      const budget = this.#cluster.newRetryBudget();
      // An application may have created the table during the copy.
      const [created] = (await budget.retrying(() => new TableLocator(this.#targets.db).find([table.prefix]))).values();
      const states = created || isOccupied ? await this.#repair(created ?? table) : table.states;
      if (created === undefined) {
        const isSame = states.every((state, i) => state === table.states[i]);
        const catalog = isSame ? entry : { ...entry, value: utf8(JSON.stringify(states)) };
        await budget.retrying(() => this.#cluster.data.write([catalog], { when }));
      } else {
        unwritten.push(entry);
        this.skipped++;
      }
    }
    return unwritten;
  }

  #writerOf({ prefix }: FoundTable, when: WriteEntriesOptions['when']): RecordWriter {
    return this.#writers.getOrInsertComputed(
      toLatin1(prefix),
      () => new RecordWriter(this.#targets.db, prefix, when, this.#cluster),
    );
  }

  /** Makes the entries agree with the records. In the returned states, an index that cannot hold all records is not ready. */
  async #repair({ prefix, states }: FoundTable): Promise<IndexState[]> {
    const layout = Layout.raw(viewOf(this.#targets.db, prefix));
    const batches = new Batches(layout, 'restore', {}, []);
    const keyOf = (id: unknown): Uint8Array => concatBytes(prefix, RECORDS, id as Uint8Array);
    const repaired = [...states];
    await loadFormats(states);
    for (const [i, stored] of states.entries()) {
      const { name: slot, state, fields, unique, format } = stored;
      if (state === 'dropped' || fields === undefined) {
        continue;
      }
      const rule = new IndexRule(nameOf(slot), { fields, unique }, format as FormatName);
      const index = { slot, isReady: false, rule, view: layout.entriesOf(slot) };
      const task = { layout, index, repair: true, checksSchema: false };
      for (const [view, reconcile] of [
        [index.view, reconcileEntries],
        [layout.records, reconcileRecords],
      ] as const) {
        for await (const { problems } of batches.through(view, FULL_RANGE, (tx, keys) => reconcile(tx, task, keys))) {
          for (const { type, key, otherKey, message = DUPLICATE } of problems) {
            if (type === 'duplicate' || type === 'invalid') {
              const other = type === 'duplicate' ? keyOf(otherKey) : undefined;
              this.violations.push({ key: keyOf(key), index: rule.name, otherKey: other, message });
              repaired[i] = { ...stored, state: 'building' };
            }
          }
        }
      }
    }
    return repaired;
  }
}
