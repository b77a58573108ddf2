/**
 * Changes records together with their entries. A call first reads and checks everything, and then buffers all of its writes in one
 * turn, so that a caller who catches its error can still commit.
 */
import { equalBytes, toLatin1 } from '../base/bytes.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { ttlMsOf } from '../client/kv/exact-ttl.ts';
import type { DetailedEntry } from '../client/kv/kv-types.ts';
import { isPromise } from '../client/kv/promises.ts';
import { DELETE } from '../client/kv/update.ts';
import type { Expiry } from '../client/txn/transaction.ts';
import { Catalog } from './catalog.ts';
import { keyText, UniqueViolationError } from './errors.ts';
import type { Entries, IndexLayout, Layout, Row, AnyTransaction } from './layout.ts';

/** Without a row, it deletes the record. */
export interface Write {
  readonly id: Uint8Array;
  readonly row: Row | undefined;
}

/** A write with its entries in each declared index. */
interface Planned extends Write {
  readonly entries: ReadonlyMap<IndexLayout, Entries>;
}

interface Change extends Planned {
  readonly old: Row | undefined;
  readonly oldMayExpire: boolean;
  /** The expiry changes, so the entries that stay must be written too. */
  readonly renews: boolean;
  readonly life: { readonly ttlMs?: number | undefined; readonly expiry?: Expiry | undefined };
}

/** The ids in the entries of unique indexes that a call has read. */
type Owners = Map<string, Promise<Uint8Array | undefined>>;

function ownerOf(
  tx: AnyTransaction,
  owners: Owners,
  index: IndexLayout,
  key: Uint8Array,
): Promise<Uint8Array | undefined> {
  return owners.getOrInsertComputed(`${index.name} ${toLatin1(key)}`, () => tx.use(index.view).get(key));
}

/** A value that this transaction has written shows neither a revision nor its expiry. */
const mayExpire = (found: DetailedEntry<unknown, unknown> | undefined): boolean =>
  found !== undefined && (found.expireAtMs !== undefined || found.revision === undefined);

const plan = (layout: Layout, write: Write): Planned => ({
  ...write,
  entries: new Map(layout.indexes.values().map((index) => [index, index.entriesOf(write.row)])),
});

/** Returns the function that replaces or deletes these records. Of several writes to one record, the last one counts. */
export function replace(
  layout: Layout,
  writes: readonly Write[],
  ttlMs?: number,
): (tx: AnyTransaction) => Promise<void> {
  ttlMsOf(ttlMs);
  const planned = [...new Map(writes.map((write) => [toLatin1(write.id), plan(layout, write)])).values()];
  return async (tx) => {
    const records = tx.use(layout.records);
    const owners: Owners = new Map();
    // The owners are read ahead, so that all reads share one request.
    const ahead = planned.flatMap(({ entries }) =>
      [...entries].flatMap(([index, own]) =>
        index.isUnique ? Array.from(own.values(), ({ key }) => ownerOf(tx, owners, index, key)) : [],
      ),
    );
    const [catalog, found] = await Promise.all([
      Catalog.read(tx, layout),
      Promise.all(planned.map(({ id }) => records.get(id, { details: true }))),
      Promise.all(ahead),
    ]);
    const changes = planned.map((write, i): Change => {
      const [old, oldMayExpire] = [found[i] && layout.decode(write.id, found[i].value), mayExpire(found[i])];
      return { ...write, old, oldMayExpire, renews: oldMayExpire || ttlMs !== undefined, life: { ttlMs } };
    });
    await apply(tx, layout, catalog, changes, owners);
  };
}

/** Follows the rules of `db.update`, except that `change` is synchronous. */
export async function update(
  tx: AnyTransaction,
  layout: Layout,
  { id, change, ttlMs }: { id: Uint8Array; change: (current: unknown) => unknown; ttlMs: number | undefined },
): Promise<{ readonly value: unknown }> {
  ttlMsOf(ttlMs);
  const records = tx.use(layout.records);
  // The function may change its argument in place, so that is decoded separately, and with the checks of the schema.
  const [catalog, found, current] = await Promise.all([
    Catalog.read(tx, layout),
    records.get(id, { details: true }),
    tx.use(layout.values).get(id),
  ]);
  const next = change(current);
  if (isPromise(next) || (next === undefined && found !== undefined)) {
    const what = next === undefined ? 'nothing' : 'a promise';
    throw new InvalidArgumentError(`the update of ${keyText(layout.keyOf(id))} returned ${what}`, {
      hint: 'return the new value, the argument to keep the value, or DELETE, from a function that is not async',
    });
  }
  const row = next === undefined || next === DELETE ? undefined : layout.encode(id, next);
  const old = found && layout.decode(id, found.value);
  const renews = ttlMs !== undefined;
  if (renews || row === undefined || old === undefined || !equalBytes(row.bytes, old.bytes)) {
    const oldMayExpire = mayExpire(found);
    const life = oldMayExpire && !renews && row !== undefined ? { expiry: await records.expiryOf(id) } : { ttlMs };
    await apply(tx, layout, catalog, [{ ...plan(layout, { id, row }), old, oldMayExpire, renews, life }], new Map());
  }
  return { value: row?.value };
}

/** A record that an unfinished index cannot hold has no entries there, and the application must be able to correct it. */
function oldEntriesOf(index: IndexLayout, old: Row | undefined, isBuilding: boolean): Entries {
  try {
    return index.entriesOf(old);
  } catch (error) {
    if (isBuilding) {
      return new Map();
    }
    throw error;
  }
}

interface EntryWrite {
  readonly key: Uint8Array;
  readonly change: Change;
}

interface IndexWrites {
  readonly index: IndexLayout;
  readonly isBuilding: boolean;
  readonly deletes: readonly EntryWrite[];
  readonly puts: readonly EntryWrite[];
}

function indexWrites(index: IndexLayout, isBuilding: boolean, changes: readonly Change[]): IndexWrites {
  const [deletes, puts]: [EntryWrite[], EntryWrite[]] = [[], []];
  for (const change of changes) {
    const [before, after] = [oldEntriesOf(index, change.old, isBuilding), change.entries.get(index) as Entries];
    before.forEach(({ key }, text) => after.has(text) || deletes.push({ key, change }));
    after.forEach(({ key }, text) => (before.has(text) && !change.renews) || puts.push({ key, change }));
  }
  return { index, isBuilding, deletes, puts };
}

/** Returns the writes without the deletes of entries that belong to other records. @throws UniqueViolationError */
async function checkUnique(
  tx: AnyTransaction,
  layout: Layout,
  writes: IndexWrites,
  changes: readonly Change[],
  owners: Owners,
): Promise<IndexWrites> {
  const { index, isBuilding, deletes, puts } = writes;
  // Another record can own the entry only if the backfill has not reached this one, or if the entry has expired just before it.
  const deletedOwner = ({ key, change }: EntryWrite): Promise<Uint8Array | undefined> =>
    isBuilding || change.oldMayExpire ? ownerOf(tx, owners, index, key) : Promise.resolve(change.id);
  const [ofDeletes, ofPuts] = await Promise.all([
    Promise.all(deletes.map(deletedOwner)),
    Promise.all(puts.map(({ key }) => ownerOf(tx, owners, index, key))),
  ]);
  const claimed = new Map<string, Uint8Array>();
  for (const [i, { key, change }] of puts.entries()) {
    const text = toLatin1(key);
    const owner = claimed.get(text) ?? ofPuts[i];
    if (owner !== undefined && !equalBytes(owner, change.id)) {
      const changed = changes.find(({ id }) => equalBytes(id, owner));
      if (changed?.entries.get(index)?.has(text) ?? (await layout.hasEntry(tx, index, owner, key))) {
        throw new UniqueViolationError(index.name, layout.keyOf(change.id), layout.keyOf(owner));
      }
    }
    claimed.set(text, change.id);
  }
  return { ...writes, deletes: deletes.filter(({ change }, i) => ofDeletes[i] && equalBytes(ofDeletes[i], change.id)) };
}

async function apply(
  tx: AnyTransaction,
  layout: Layout,
  catalog: Catalog,
  all: readonly Change[],
  owners: Owners,
): Promise<void> {
  const changes = all.filter(({ old, row }) => old !== undefined || row !== undefined);
  if (changes.length === 0) {
    return;
  }
  const planned: IndexWrites[] = [];
  for (const index of await catalog.maintained()) {
    const writes = indexWrites(index, catalog.stateOf(index.name) === 'building', changes);
    planned.push(index.isUnique ? await checkUnique(tx, layout, writes, changes, owners) : writes);
  }
  try {
    const records = tx.use(layout.records);
    changes.forEach(({ id, row, life }) => (row === undefined ? records.delete(id) : records.put(id, row.bytes, life)));
    for (const { index, deletes, puts } of planned) {
      const entries = tx.use(index.view);
      deletes.forEach(({ key }) => entries.delete(key));
      puts.forEach(({ key, change }) => entries.put(key, change.id, change.life));
    }
    catalog.save();
  } catch (error) {
    // A limit was exceeded, for example, and some of the writes may be buffered.
    tx.abort(error);
  }
}
