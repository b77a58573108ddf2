/** Compares some records or entries with the other side in one transaction. A build, a check and a repair all consist of this. */
import { copyBytes, equalBytes, toLatin1 } from '../base/bytes.ts';
import { briefOf } from '../client/core/errors.ts';
import { HAS_SCHEMA } from '../client/kv/codecs.ts';
import { Expiry } from '../client/txn/transaction.ts';
import { leading } from './batches.ts';
import type { StoredIndex } from './catalog.ts';
import { type IndexRule, StoredRecord } from './fields.ts';
import type { AnyTransaction, Layout } from './layout.ts';

export interface IndexProblem<K = unknown> {
  /**
   * `missing`: the record lacks an entry. `stray`: an entry names a record that is absent or has other index keys. `expiry`: an entry
   * does not expire with its record. `duplicate`: the record `otherKey` has the same key in a unique index. `invalid`: the index cannot
   * hold the record. `schema`: the schema refuses the record, or changes an indexed field when it reads it.
   */
  readonly type: 'missing' | 'stray' | 'expiry' | 'duplicate' | 'invalid' | 'schema';
  /** The key of the record. */
  readonly key: K;
  readonly otherKey?: K;
  /** It describes a problem of the type `invalid` or `schema`. */
  readonly message?: string;
}

export interface Reconciled {
  /** The number of the given keys that were compared. */
  readonly used: number;
  readonly problems: readonly IndexProblem[];
}

export interface Task {
  readonly layout: Layout;
  readonly index: StoredIndex;
  readonly repair: boolean;
  readonly checksSchema: boolean;
}

/** Regions can start the time to live of one transaction's values at slightly different times. */
const EXPIRY_SKEW_MS = 1000;

const expireTogether = (a: number | undefined, b: number | undefined): boolean =>
  a === undefined || b === undefined ? a === b : Math.abs(a - b) <= EXPIRY_SKEW_MS;

/** Says why queries would disagree with a filter over what the program reads. */
function schemaProblem({ valueCodec }: Layout, rule: IndexRule, record: StoredRecord): string | undefined {
  try {
    const [stored, read] = [
      record.entriesIn(rule),
      rule.entriesIn(valueCodec.decode(copyBytes(record.bytes)), record.id),
    ];
    const isSame = stored.size === read.size && stored.keys().every((key) => read.has(key));
    return isSame ? undefined : 'the schema changes an indexed field when it reads the record';
  } catch (error) {
    return briefOf(error);
  }
}

/** Finds the entries that these records lack. With `repair`, it writes them, except for duplicates. */
export async function reconcileRecords(
  tx: AnyTransaction,
  { layout, index: { rule, view }, repair, checksSchema }: Task,
  ids: readonly Uint8Array[],
): Promise<Reconciled> {
  const [records, entries] = [tx.use(layout.records), tx.use(view)];
  const found = await Promise.all(ids.map((id) => records.get(id, { details: true })));
  const batch = leading(
    found.map((one) => one && { record: new StoredRecord(one.key, one.value), expireAtMs: one.expireAtMs }),
    (weight, one) => (one ? weight.add(0, [one.record.entriesIn(rule)], one.record.id.length) : weight),
  );
  const problems: IndexProblem[] = [];
  const wanted = batch.flatMap((one) => {
    if (one === undefined) {
      return [];
    }
    const own = one.record.read(rule);
    const message =
      typeof own === 'string'
        ? own
        : checksSchema && HAS_SCHEMA in layout.valueCodec
          ? schemaProblem(layout, rule, one.record)
          : undefined;
    if (message !== undefined) {
      problems.push({
        type: typeof own === 'string' ? 'invalid' : 'schema',
        key: layout.keyOf(one.record.id),
        message,
      });
    }
    return Array.from(one.record.entriesIn(rule), ([text, key]) => ({ text, key, ...one }));
  });
  const stored = await Promise.all(wanted.map(({ key }) => entries.get(key, { details: true })));
  // An entry alone does not prove that its record has this key, because it may be stray or outlive the record briefly.
  const otherIds = wanted.flatMap(({ record }, i) =>
    stored[i] && !equalBytes(stored[i].value, record.id) ? [stored[i].value] : [],
  );
  const others = new Map((await layout.read(tx, otherIds)).map((one, i) => [otherIds[i], one]));
  const claimed = new Map<string, StoredRecord>();
  for (const [i, { text, key, record, expireAtMs }] of wanted.entries()) {
    const entry = stored[i];
    const isOwn = entry !== undefined && equalBytes(entry.value, record.id);
    const other = claimed.get(text) ?? others.get(entry?.value);
    if (other?.entriesIn(rule).has(text) === true) {
      problems.push({ type: 'duplicate', key: layout.keyOf(record.id), otherKey: layout.keyOf(other.id) });
    } else if (!isOwn || !expireTogether(entry.expireAtMs, expireAtMs)) {
      problems.push({ type: isOwn ? 'expiry' : 'missing', key: layout.keyOf(record.id) });
      claimed.set(text, record);
      if (repair) {
        entries.put(key, record.id, { expiry: expireAtMs === undefined ? undefined : new Expiry(0, expireAtMs) });
      }
    }
  }
  return { used: batch.length, problems };
}

/** Finds the stray ones among these entries. With `repair`, it deletes them. */
export async function reconcileEntries(
  tx: AnyTransaction,
  { layout, index: { rule, view }, repair }: Task,
  keys: readonly Uint8Array[],
): Promise<Reconciled> {
  const entries = tx.use(view);
  const found = (await entries.getMany(keys)).flatMap((id, i) => (id ? [{ id, key: keys[i] as Uint8Array }] : []));
  const records = await layout.read(
    tx,
    found.map(({ id }) => id),
  );
  const stray = found.filter(({ key }, i) => records[i]?.entriesIn(rule).has(toLatin1(key)) !== true);
  if (repair) {
    stray.forEach(({ key }) => entries.delete(key));
  }
  return { used: keys.length, problems: stray.map(({ id }) => ({ type: 'stray', key: layout.keyOf(id) })) };
}
