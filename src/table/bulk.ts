/** Writes and deletions that take many transactions. */
import { toLatin1 } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { KeyCodec } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';
import { rangeFor } from '../client/kv/ranges.ts';
import { Expiry } from '../client/txn/transaction.ts';
import { Batches, type BatchOptions, leading } from './batches.ts';
import { StoredRecord } from './fields.ts';
import { Layout } from './layout.ts';
import { type Outcome, replace } from './writes.ts';

/** A record as it is stored. Without a value, it is deleted. */
export interface RawRecord {
  readonly id: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly ttlMs?: number | undefined;
  readonly expireAtMs?: number | undefined;
  /** A stored record stays if it has this revision or a higher one. */
  readonly keepsFrom?: bigint | undefined;
}

export interface RawWriteOptions extends BatchOptions {
  readonly ifAbsent?: boolean | undefined;
  /** It decodes the keys that errors show. */
  readonly key?: KeyCodec<unknown> | undefined;
}

/** Writes records in their order through the stored indexes of a table, and returns the outcome of each. */
export async function writeRecords<K, V>(
  view: Braid<K, V>,
  records: readonly RawRecord[],
  options: RawWriteOptions = {},
): Promise<Outcome[]> {
  const layout = Layout.raw(view, options.key);
  const batches = new Batches(layout, 'writeRecords', options, ['ifAbsent', 'key']);
  const steps = batches.over(records, async (tx, some) => {
    // A record that is written again begins the next batch.
    const ids = new Set<string>();
    const repeated = some.findIndex(({ id }) => ids.size === ids.add(toLatin1(id)).size);
    const writes = leading(some.slice(0, repeated === -1 ? undefined : repeated), (weight, { id, value }) =>
      weight.add(value?.length ?? 0, [], id.length),
    ).map(({ id, value, ttlMs, expireAtMs, keepsFrom }) => ({
      id,
      keepsFrom,
      record: value && new StoredRecord(id, value),
      life: expireAtMs === undefined ? { ttlMs } : { expiry: new Expiry(0, expireAtMs) },
    }));
    const outcomes = await replace(tx, layout, writes, { ifAbsent: options.ifAbsent, isBatch: true });
    return { used: outcomes.length, outcomes };
  });
  return (await Array.fromAsync(steps)).flatMap(({ outcomes }) => outcomes);
}

export async function deleteInBatches(layout: Layout, range: KeyRange, options: BatchOptions): Promise<void> {
  const batches = new Batches(layout, 'deleteRange', options, []);
  const steps = batches.through(layout.records, rangeFor(layout.keyCodec, range, 'deleteRange'), async (tx, ids) => {
    const writes = ids.map((id) => ({ id }));
    return { used: (await replace(tx, layout, writes, { isBatch: true })).length };
  });
  for await (const _ of steps) {
    // The steps have no results.
  }
}
