/**
 * The type of a view below the first elements of array keys. Its keys are the remaining elements or whole keys, and only `any` lets
 * a program use it as a view of either. Further overloads, which take precedence, type the keys that it returns as arrays.
 */
import type { TransactionResult } from '../txn/run.ts';
import type { Snapshot, SnapshotOptions } from '../txn/snapshot.ts';
import type { Transaction, TransactionOptions } from '../txn/transaction.ts';
import type { Watch } from '../watch/typed-watch.ts';
import type { Prefix } from './array-key.ts';
import type { Codec } from './codecs.ts';
import type { WithDetails } from './kv-types.ts';
import type { Braid } from './kv.ts';

// oxlint-disable-next-line typescript/no-explicit-any -- No other type fits both uses.
export type Unchecked = any;

/** An array that can be assigned to `K` and to the type of its remaining elements. */
export type NestedKey<K> = unknown extends K ? K : Unchecked[] & Record<(keyof K & `${number}`) | 'length', Unchecked>;

export type NestedTransaction<K, V> = Pick<Transaction<NestedKey<K>, V>, 'scan' | 'page'> & Transaction<Unchecked, V>;

/**
 * Keeps a type parameter at its default. TypeScript ignores type parameters when it compares overloads, so with them a view that
 * has read-only keys can still be assigned to a nested one.
 */
export type Fixed<T> = [T][T extends unknown ? 0 : never];

export type ForCallsOnly<F> = F extends {
  (...args: infer A1): infer R1;
  (...args: infer A2): infer R2;
  (...args: infer A3): infer R3;
  (...args: infer A4): infer R4;
}
  ? {
      <A extends unknown[] = A1, R = R1>(...args: Fixed<A>): Fixed<R>;
      <A extends unknown[] = A2, R = R2>(...args: Fixed<A>): Fixed<R>;
      <A extends unknown[] = A3, R = R3>(...args: Fixed<A>): Fixed<R>;
      <A extends unknown[] = A4, R = R4>(...args: Fixed<A>): Fixed<R>;
    }
  : never;

export interface NestedOverloads<K, V> {
  get: ForCallsOnly<Braid<NestedKey<K>, V>['get']>;
  scan: ForCallsOnly<Braid<NestedKey<K>, V>['scan']>;
  page: ForCallsOnly<Braid<NestedKey<K>, V>['page']>;
  changes: ForCallsOnly<Braid<NestedKey<K>, V>['changes']>;
  sub(prefix: Prefix): NestedView<K, V>;
  with(options: Parameters<Braid['with']>[0]): NestedView<K, V>;
  withCodec<V2>(codecs: { readonly key?: undefined; readonly value: Codec<V2> }): NestedView<K, V2>;
  watch: ForCallsOnly<(...args: Parameters<Braid['watch']>) => Watch<NestedKey<K>, V> & Watch<Unchecked, V>>;
  watchKey: ForCallsOnly<
    (...args: Parameters<Braid<Unchecked>['watchKey']>) => Watch<NestedKey<K>, V> & Watch<Unchecked, V>
  >;
  snapshot: ForCallsOnly<(options?: SnapshotOptions) => Promise<Snapshot<NestedKey<K>, V> & Snapshot<Unchecked, V>>>;
  subscribe<N = NestedKey<K>>(
    ...args: Parameters<Braid<Fixed<N>, V>['subscribe']>
  ): ReturnType<Braid<Fixed<N>, V>['subscribe']>;
  subscribe(...args: Parameters<Braid<Unchecked, V>['subscribe']>): ReturnType<Braid<Unchecked, V>['subscribe']>;
  transaction<R, T = NestedTransaction<K, V>>(
    body: (tx: Fixed<T>) => R | Promise<R>,
    options: TransactionOptions & WithDetails,
  ): Promise<TransactionResult<R>>;
  transaction<R, T = NestedTransaction<K, V>>(
    body: (tx: Fixed<T>) => R | Promise<R>,
    options?: TransactionOptions,
  ): Promise<R>;
}

export type NestedView<K, V> = NestedOverloads<K, V> & Braid<Unchecked, V>;
