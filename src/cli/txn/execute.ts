/** Runs the script of `braid txn` inside a transaction. */
import { compareBytes } from '../../base/bytes.ts';
import { portionsOf } from '../../base/portions.ts';
import type { DetailedEntry, KeyValue } from '../../client/kv/kv-types.ts';
import type { Transaction } from '../../client/txn/transaction.ts';
import { HOLDS } from '../output/select.ts';
import type { Condition, Operation, Script } from './script.ts';

export type Result =
  | { readonly type: 'put'; readonly key: Uint8Array }
  | { readonly type: 'del'; readonly key: Uint8Array; readonly deleted: number }
  | { readonly type: 'get'; readonly key: Uint8Array; readonly entries: readonly KeyValue<Uint8Array, Uint8Array>[] };

export interface Executed {
  /** The line numbers of the conditions that did not hold. */
  readonly failedLines: readonly number[];
  readonly results: readonly Result[];
}

/** The number of conditions that are read at a time. */
const READS_MAX = 1024;

export async function execute(tx: Transaction, { conditions, success, failure }: Script): Promise<Executed> {
  const failedLines: number[] = [];
  for (const some of portionsOf(conditions, () => 1, READS_MAX)) {
    const found = await Promise.all(some.map(({ key }) => tx.get(key, { details: true })));
    failedLines.push(...some.filter((condition, i) => !holds(condition, found[i])).map(({ line }) => line));
  }
  const results: Result[] = [];
  for (const operation of failedLines.length === 0 ? success : failure) {
    results.push(await apply(tx, operation));
  }
  return { failedLines, results };
}

function holds(condition: Condition, found: DetailedEntry<Uint8Array, Uint8Array> | undefined): boolean {
  switch (condition.type) {
    case 'exists':
      return condition.exists === (found !== undefined);
    case 'value':
      return found !== undefined && HOLDS[condition.comparison](compareBytes(found.value, condition.value));
    case 'revision': {
      // A value from before revisions existed is older than any other, but it must not look absent.
      const revision = found === undefined ? 0n : (found.revision ?? 1n);
      return HOLDS[condition.comparison](Number(revision - condition.revision));
    }
  }
}

async function apply(tx: Transaction, operation: Operation): Promise<Result> {
  const { key } = operation;
  if (operation.type === 'put') {
    tx.put(key, operation.value, operation.ttlMs === undefined ? {} : { ttlMs: operation.ttlMs });
    return { type: 'put', key };
  }
  const { type, range } = operation;
  if (range === undefined && type === 'get') {
    const value = await tx.get(key);
    return { type, key, entries: value === undefined ? [] : [{ key, value }] };
  }
  if (range === undefined) {
    const existed = await tx.has(key);
    tx.delete(key);
    return { type: 'del', key, deleted: Number(existed) };
  }
  if (type === 'get') {
    return { type, key, entries: await tx.scan(range).toArray() };
  }
  let deleted = 0;
  for await (const entry of tx.scan(range, { keysOnly: true })) {
    tx.delete(entry.key);
    deleted++;
  }
  return { type, key, deleted };
}
