/**
 * The type of a view below the first elements of array keys. Its keys are the remaining elements or whole keys, and only `any` lets
 * a program use it as a view of either. Further overloads, which take precedence, type the keys that it returns as arrays.
 */
import type { TransactionResult } from '../txn/run.ts';
import type { Snapshot, SnapshotOptions } from '../txn/snapshot.ts';
import type { Transaction, TransactionOptions } from '../txn/transaction.ts';
import type { Watch } from '../watch/typed-watch.ts';
import type { RawKey } from './array-key.ts';
import type { Codec } from './codecs.ts';
import type { WithDetails } from './kv-types.ts';
import type { Braid } from './kv.ts';

// oxlint-disable-next-line typescript/no-explicit-any -- No other type fits both uses.
export type Unchecked = any;

/** An array that can be assigned to `K` and to the type of its remaining elements. */
export type NestedKey<K> = unknown extends K
  ? K
  : (K extends unknown[] ? Unchecked[] : readonly Unchecked[]) & Record<(keyof K & `${number}`) | 'length', Unchecked>;

export type NestedTransaction<K, V, I> = Pick<Transaction<NestedKey<K>, V, I>, 'scan' | 'page'> &
  Transaction<Unchecked, V, I>;

export interface NestedOverloads<K, V, I>
  extends Pick<Braid<NestedKey<K>, V, I>, 'get' | 'scan' | 'page' | 'changes' | 'subscribe'> {
  sub(prefix: RawKey): NestedView<K, V, I>;
  with(options: Parameters<Braid['with']>[0]): NestedView<K, V, I>;
  withCodec<V2, I2 = I>(codecs: { readonly key?: undefined; readonly value: Codec<V2, I2> }): NestedView<K, V2, I2>;
  watch(...args: Parameters<Braid['watch']>): Watch<NestedKey<K>, V> & Watch<Unchecked, V>;
  watchKey(...args: Parameters<Braid<Unchecked>['watchKey']>): Watch<NestedKey<K>, V> & Watch<Unchecked, V>;
  snapshot(options?: SnapshotOptions): Promise<Snapshot<NestedKey<K>, V> & Snapshot<Unchecked, V>>;
  transaction<R>(
    body: (tx: NestedTransaction<K, V, I>) => R | Promise<R>,
    options: TransactionOptions & WithDetails,
  ): Promise<TransactionResult<R>>;
  transaction<R>(body: (tx: NestedTransaction<K, V, I>) => R | Promise<R>, options?: TransactionOptions): Promise<R>;
}

export type NestedView<K, V, I = never> = NestedOverloads<K, V, I> & Braid<Unchecked, V, I>;
