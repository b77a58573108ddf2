/** The transactions that a workload needs in order to run unchanged on braid and on etcd. */
import type { KeyRange } from '../../src/base/key-range.ts';
import type { Braid } from '../../src/client/kv/kv.ts';

export interface Entry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Reads need not see the writes of their own transaction, and a key may be written only once. */
export interface Tx {
  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]>;
  page(range: KeyRange, limit: number): Promise<readonly Entry[]>;
  count(range: KeyRange): Promise<number>;
  put(key: Uint8Array, value: Uint8Array): void;
  delete(key: Uint8Array): void;
  deleteRange(range: KeyRange): void;
  /** Await the result, because a system without a blind addition reads the counter. */
  add(key: Uint8Array, amount: number): unknown;
}

export type Transact = <T>(body: (tx: Tx) => Promise<T>) => Promise<T>;

export const transactInBraid =
  (db: Braid): Transact =>
  (body) =>
    db.transaction((tx) =>
      body({
        getMany: (keys) => tx.getMany(keys),
        page: async (range, limit) => (await tx.page(range, { limit })).entries,
        count: async (range) => (await tx.count(range)).keys,
        put: (key, value) => tx.put(key, value),
        delete: (key) => tx.delete(key),
        deleteRange: (range) => tx.deleteRange(range),
        // The SDK of an earlier build has no `add`.
        add: (key, amount) => ((tx as Partial<Pick<Tx, 'add'>>).add ?? tx.increment).call(tx, key, amount),
      }),
    );
