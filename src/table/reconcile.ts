/** Compares some records or entries with the other side in one transaction. A backfill, a check and a repair all consist of this. */
import { equalBytes, toLatin1 } from '../base/bytes.ts';
import type { IndexLayout, Layout, AnyTransaction } from './layout.ts';

export interface IndexProblem<K = unknown> {
  /**
   * `missing`: the record lacks an entry. `stray`: an entry names a record that is absent or has other index keys. `expiry`: an entry
   * does not expire with its record. `duplicate`: the record `otherKey` has the same key in a unique index.
   */
  readonly type: 'missing' | 'stray' | 'expiry' | 'duplicate';
  /** The key of the record. */
  readonly key: K;
  readonly otherKey?: K;
}

/** Regions can start the time to live of one transaction's values at slightly different times. */
const EXPIRY_SKEW_MS = 1000;

const expireTogether = (a: number | undefined, b: number | undefined): boolean =>
  a === undefined || b === undefined ? a === b : Math.abs(a - b) <= EXPIRY_SKEW_MS;

/** Finds the entries that these records lack. With `repair`, it writes them, except for duplicates. */
export async function reconcileRecords(
  tx: AnyTransaction,
  layout: Layout,
  index: IndexLayout,
  ids: readonly Uint8Array[],
  repair: boolean,
): Promise<IndexProblem[]> {
  const [records, entries] = [tx.use(layout.records), tx.use(index.view)];
  const found = await Promise.all(ids.map((id) => records.get(id, { details: true })));
  const wanted = found.flatMap((record) => {
    if (record === undefined) {
      return [];
    }
    const row = layout.decode(record.key, record.value);
    return Array.from(index.entriesOf(row).values(), ({ key }) => ({ key, row, expireAtMs: record.expireAtMs }));
  });
  const read = await Promise.all(
    wanted.map(async (entry) => {
      const [stored, expiry] = await Promise.all([
        entries.get(entry.key, { details: true }),
        repair && entry.expireAtMs !== undefined ? records.expiryOf(entry.row.id) : undefined,
      ]);
      return { ...entry, stored, expiry };
    }),
  );
  const problems: IndexProblem[] = [];
  const claimed = new Map<string, Uint8Array>();
  for (const { key, row, expireAtMs, stored, expiry } of read) {
    const owner = claimed.get(toLatin1(key)) ?? stored?.value;
    const isOwn = owner !== undefined && equalBytes(owner, row.id);
    if (!isOwn && owner !== undefined && (await layout.hasEntry(tx, index, owner, key))) {
      problems.push({ type: 'duplicate', key: row.key, otherKey: layout.keyOf(owner) });
    } else if (!isOwn || !expireTogether(stored?.expireAtMs, expireAtMs)) {
      problems.push({ type: isOwn ? 'expiry' : 'missing', key: row.key });
      claimed.set(toLatin1(key), row.id);
      if (repair) {
        entries.put(key, row.id, { expiry });
      }
    }
  }
  return problems;
}

/** Finds the stray ones among these entries. With `repair`, it deletes them. */
export async function reconcileEntries(
  tx: AnyTransaction,
  layout: Layout,
  index: IndexLayout,
  keys: readonly Uint8Array[],
  repair: boolean,
): Promise<IndexProblem[]> {
  const entries = tx.use(index.view);
  const ids = await entries.getMany(keys);
  const problems = await Promise.all(
    keys.map(async (key, i): Promise<IndexProblem[]> => {
      const id = ids[i];
      if (id === undefined || (await layout.hasEntry(tx, index, id, key))) {
        return [];
      }
      if (repair) {
        entries.delete(key);
      }
      return [{ type: 'stray', key: layout.keyOf(id) }];
    }),
  );
  return problems.flat();
}
