/**
 * Changes records together with their entries. A call first reads and checks everything, and then buffers all of its writes in one
 * turn, so that a caller who catches its error can still commit.
 */
import { copyBytes, equalBytes, toLatin1 } from '../base/bytes.ts';
import { type BraidError, InvalidArgumentError, TransactionTooLargeError } from '../client/core/errors.ts';
import { decodePresent } from '../client/kv/entry-codec.ts';
import type { DetailedEntry } from '../client/kv/kv-types.ts';
import { isPromise } from '../client/kv/promises.ts';
import { DELETE } from '../client/kv/update.ts';
import { TRANSACTION_KEYS_MAX } from '../client/txn/limits.ts';
import type { Expiry } from '../client/txn/transaction.ts';
import { TRANSACTION_BYTES_MAX } from '../meta/txn.ts';
import { leading, Weight } from './batches.ts';
import { Catalog, expectedIndexes, type StoredIndex } from './catalog.ts';
import { cannotHold, keyText, UniqueViolationError } from './errors.ts';
import { type Entries, type IndexRule, StoredRecord } from './fields.ts';
import type { AnyTransaction, Layout } from './layout.ts';
import { invalidKey } from './states.ts';

/** Without a record, it deletes the stored one. */
export interface Write {
  readonly id: Uint8Array;
  readonly record?: StoredRecord | undefined;
  /** A stored record stays if it has this revision or a higher one. */
  readonly keepsFrom?: bigint | undefined;
  readonly life?: { readonly ttlMs?: number | undefined; readonly expiry?: Expiry | undefined } | undefined;
}

/** `exists` means that `ifAbsent` or `keepsFrom` has prevented the write. */
export type Outcome = 'written' | 'exists' | BraidError;

export interface WriteMode {
  readonly ifAbsent?: boolean | undefined;
  /** Only the first writes are made, as many as fit into one batch. Those that an index refuses are left out instead of failing all. */
  readonly isBatch?: boolean | undefined;
}

interface Change extends Write {
  readonly old: StoredRecord | undefined;
  readonly oldMayExpire: boolean;
  /** The expiry changes, so the entries that stay must be written too. */
  readonly renews: boolean;
}

interface EntryWrite {
  readonly text: string;
  readonly key: Uint8Array;
  readonly change: Change;
}

/** The state of one call. */
interface Call {
  readonly tx: AnyTransaction;
  readonly layout: Layout;
  /** The ids in the entries of unique indexes that it has read. */
  readonly owners: Map<string, Promise<Uint8Array | undefined>>;
  readonly refusals: Map<Write, BraidError>;
}

const callOf = (tx: AnyTransaction, layout: Layout): Call => ({ tx, layout, owners: new Map(), refusals: new Map() });

const ownerOf = (
  { tx, owners }: Call,
  index: StoredIndex,
  text: string,
  key: Uint8Array,
): Promise<Uint8Array | undefined> =>
  owners.getOrInsertComputed(`${index.slot} ${text}`, () => tx.use(index.view).get(key));

const entriesOf = (record: StoredRecord | undefined, rule: IndexRule): Entries => record?.entriesIn(rule) ?? new Map();

/** A value that this transaction has written shows neither a revision nor its expiry. */
const mayExpire = (found: DetailedEntry<unknown, unknown> | undefined): boolean =>
  found !== undefined && (found.expireAtMs !== undefined || found.revision === undefined);

const hintFor = ({ declared }: Layout, { name, shape }: IndexRule, hint: string): string =>
  declared.get(name)?.shape === shape
    ? hint
    : `this program does not declare that version of the index; correct the record, or remove the index with dropIndex('${name}')`;

function refusalOf(layout: Layout, { id, record }: Write, rule: IndexRule): BraidError | undefined {
  const problem = record?.read(rule);
  return typeof problem === 'string'
    ? cannotHold(
        rule.name,
        [layout.keyOf(id)],
        problem,
        hintFor(layout, rule, 'correct the record, or change the index'),
      )
    : undefined;
}

function requireRoom(weight: Weight, { id, record }: Write, rules: readonly IndexRule[]): void {
  const entries = rules.map((rule) => entriesOf(record, rule));
  const { keys, bytes } = weight.add(record?.bytes.length ?? 0, entries, id.length);
  if (keys > TRANSACTION_KEYS_MAX || bytes > TRANSACTION_BYTES_MAX) {
    throw new TransactionTooLargeError(
      `the records and their entries exceed the limit of one transaction, which is ${TRANSACTION_KEYS_MAX} keys and ${TRANSACTION_BYTES_MAX} bytes`,
      { hint: 'write the records in several calls, or with braid table import' },
    );
  }
}

/** Checks the writes of one call before anything is read. Of several writes to one record, the last one counts. */
export function checked(layout: Layout, writes: Iterable<Write>): Write[] {
  const [unique, weight, rules] = [new Map<string, Write>(), new Weight(), [...layout.declared.values()]];
  for (const write of writes) {
    for (const rule of rules) {
      const refusal = refusalOf(layout, write, rule);
      if (refusal !== undefined) {
        throw refusal;
      }
    }
    requireRoom(weight, write, rules);
    unique.set(toLatin1(write.id), write);
  }
  return [...unique.values()];
}

/** With more writes than this, a call reads the catalog first, to learn whether they fit. */
const READ_AHEAD_MAX = 1000;

/** Replaces or deletes different records. */
export async function replace(
  tx: AnyTransaction,
  layout: Layout,
  writes: readonly Write[],
  { ifAbsent = false, isBatch = false }: WriteMode = {},
): Promise<Outcome[]> {
  const [call, records, reading] = [callOf(tx, layout), tx.use(layout.records), Catalog.read(tx, layout)];
  const expected = writes.length > READ_AHEAD_MAX ? (await reading).indexes : expectedIndexes(layout);
  if (writes.length > READ_AHEAD_MAX && !isBatch) {
    const [weight, rules] = [new Weight(), expected.map(({ rule }) => rule)];
    writes.forEach((write) => requireRoom(weight, write, rules));
  }
  // The owners are read ahead, so that all reads share one request.
  const ahead = expected.flatMap((index) =>
    (index.rule.isUnique ? writes : []).flatMap(({ record }) =>
      Array.from(entriesOf(record, index.rule), ([text, key]) => ownerOf(call, index, text, key)),
    ),
  );
  const [catalog, found] = await Promise.all([
    reading,
    Promise.all(writes.map(({ id }) => records.get(id, { details: true }))),
    Promise.all(ahead),
  ]);
  const all = writes.map((write, i): Change => {
    const [old, oldMayExpire] = [found[i] && new StoredRecord(write.id, found[i].value), mayExpire(found[i])];
    return {
      ...write,
      old,
      oldMayExpire,
      renews: oldMayExpire || (write.life?.ttlMs ?? write.life?.expiry) !== undefined,
    };
  });
  const weigh = (weight: Weight, { id, old, record }: Change): Weight => {
    const entries = catalog.indexes.flatMap(({ rule }) => [entriesOf(old, rule), entriesOf(record, rule)]);
    return weight.add(record?.bytes.length ?? 0, entries, id.length);
  };
  const changes = isBatch ? leading(all, weigh) : all;
  const kept = new Set(
    changes.filter(
      ({ keepsFrom }, i) =>
        found[i] && (ifAbsent || (keepsFrom !== undefined && (found[i].revision ?? 0n) >= keepsFrom)),
    ),
  );
  await apply(
    call,
    catalog,
    changes.filter((change) => !kept.has(change)),
    isBatch,
  );
  return changes.map((change) => call.refusals.get(change) ?? (kept.has(change) ? 'exists' : 'written'));
}

/** Follows the rules of `db.update`, except that `change` is synchronous. */
export async function update(
  tx: AnyTransaction,
  layout: Layout,
  { id, change, ttlMs }: { id: Uint8Array; change: (current: unknown) => unknown; ttlMs: number | undefined },
): Promise<{ readonly value: unknown }> {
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
  const record = next === undefined || next === DELETE ? undefined : layout.encode(id, next);
  const old = found && new StoredRecord(id, found.value);
  const renews = ttlMs !== undefined;
  if (renews || record === undefined || old === undefined || !equalBytes(record.bytes, old.bytes)) {
    checked(layout, [{ id, record }]);
    const oldMayExpire = mayExpire(found);
    const life = oldMayExpire && !renews && record !== undefined ? { expiry: await records.expiryOf(id) } : { ttlMs };
    await apply(callOf(tx, layout), catalog, [{ id, record, life, old, oldMayExpire, renews }], false);
  }
  // A codec may decode in place, and the transaction still needs these bytes.
  return { value: record && decodePresent(layout.valueCodec, id, copyBytes(record.bytes)) };
}

interface IndexWrites {
  readonly index: StoredIndex;
  readonly deletes: readonly EntryWrite[];
  readonly puts: readonly EntryWrite[];
  /** A record that an unfinished index cannot hold. */
  readonly invalidId: Uint8Array | undefined;
}

function indexWrites({ layout, refusals }: Call, index: StoredIndex, changes: readonly Change[]): IndexWrites {
  const [deletes, puts]: [EntryWrite[], EntryWrite[]] = [[], []];
  let invalidId: Uint8Array | undefined;
  for (const change of changes) {
    const refusal = refusalOf(layout, change, index.rule);
    if (refusal !== undefined && index.isReady) {
      refusals.set(change, refusal);
    } else if (refusal !== undefined) {
      // An index that may never become ready must not stop the programs that do not declare it.
      invalidId = change.id;
    }
    const [before, after] = [entriesOf(change.old, index.rule), entriesOf(change.record, index.rule)];
    before.forEach((key, text) => after.has(text) || deletes.push({ text, key, change }));
    after.forEach((key, text) => (before.has(text) && !change.renews) || puts.push({ text, key, change }));
  }
  return { index, deletes, puts, invalidId };
}

/** Notes the violations, and returns the writes without the deletes of entries that belong to other records. */
async function checkUnique(
  call: Call,
  { index, deletes, puts, invalidId }: IndexWrites,
  changes: readonly Change[],
): Promise<IndexWrites> {
  const { tx, layout, refusals } = call;
  // Another record can own the entry only if the build has not reached this one, or if the entry has expired just before it.
  const deletedOwner = ({ text, key, change }: EntryWrite): Promise<Uint8Array | undefined> =>
    !index.isReady || change.oldMayExpire ? ownerOf(call, index, text, key) : Promise.resolve(change.id);
  const [ofDeletes, ofPuts] = await Promise.all([
    Promise.all(deletes.map(deletedOwner)),
    Promise.all(puts.map(({ text, key }) => ownerOf(call, index, text, key))),
  ]);
  // An entry alone does not prove that its record has this key, because it may be stray or outlive the record briefly.
  const otherIds = ofPuts.filter(
    (id, i): id is Uint8Array => id !== undefined && !equalBytes(id, (puts[i] as EntryWrite).change.id),
  );
  const others = new Map<Uint8Array | undefined, StoredRecord | undefined>();
  if (otherIds.length > 0) {
    const changed = new Map(changes.map((change) => [toLatin1(change.id), change]));
    const stored = await layout.read(tx, otherIds);
    otherIds.forEach((id, i) => others.set(id, (changed.get(toLatin1(id)) ?? { record: stored[i] }).record));
  }
  const claimed = new Map<string, StoredRecord | undefined>();
  for (const [i, { text, change }] of puts.entries()) {
    const other = claimed.get(text) ?? others.get(ofPuts[i]);
    if (other?.entriesIn(index.rule).has(text) === true) {
      const hint = hintFor(layout, index.rule, 'change or delete one of the records');
      refusals.getOrInsertComputed(
        change,
        () =>
          new UniqueViolationError(
            index.rule.name,
            [{ key: layout.keyOf(change.id), otherKey: layout.keyOf(other.id) }],
            hint,
          ),
      );
    } else if (!refusals.has(change)) {
      claimed.set(text, change.record);
    }
  }
  return {
    index,
    puts,
    invalidId,
    deletes: deletes.filter(({ change }, i) => ofDeletes[i] && equalBytes(ofDeletes[i], change.id)),
  };
}

async function apply(call: Call, catalog: Catalog, all: readonly Change[], skipsRefused: boolean): Promise<void> {
  const { tx, layout, refusals } = call;
  const changes = all.filter((change) => (change.old ?? change.record) !== undefined && !refusals.has(change));
  if (changes.length === 0) {
    return;
  }
  const [planned, refusedBefore] = [[] as IndexWrites[], refusals.size];
  for (const index of catalog.maintained(changes.some(({ record }) => record !== undefined))) {
    const writes = indexWrites(call, index, changes);
    planned.push(index.rule.isUnique ? await checkUnique(call, writes, changes) : writes);
  }
  if (refusals.size > refusedBefore) {
    if (!skipsRefused) {
      throw refusals.values().next().value as BraidError;
    }
    // A refused record keeps its old entries, which another one may have claimed.
    return apply(call, catalog, changes, true);
  }
  try {
    const records = tx.use(layout.records);
    changes.forEach(({ id, record, life }) =>
      record === undefined ? records.delete(id) : records.put(id, record.bytes, life),
    );
    for (const { index, deletes, puts, invalidId } of planned) {
      if (invalidId !== undefined) {
        tx.use(layout.root).put(invalidKey(index.slot), invalidId);
      }
      const entries = tx.use(index.view);
      deletes.forEach(({ key }) => entries.delete(key));
      puts.forEach(({ key, change }) => entries.put(key, change.id, change.life));
    }
    catalog.save(tx);
  } catch (error) {
    // A limit was exceeded, for example, and some of the writes may be buffered.
    tx.abort(error);
  }
}
