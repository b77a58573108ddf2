/** The types of a table's declaration. They check the fields of each index against the type of the stored records. */
import type { KeyPartTypes } from '../client/kv/array-key.ts';
import type { KeyCodec } from '../client/kv/codecs.ts';
import type { ValueCodec } from '../client/kv/schema.ts';

/** The types of `arrayKey`, and `lowercase` for text that is compared without case. */
export type FieldType = keyof KeyPartTypes | 'lowercase';

/** The fields of an index in their order, by their paths, such as `account.plan` or `labels[]`. */
export type IndexFields = Readonly<
  Record<string, FieldType | { readonly type: FieldType; readonly default?: unknown }>
>;

/** The values that a record may store in a field of each type. */
interface StoredTypes extends Omit<KeyPartTypes, 'bigint' | 'date'> {
  readonly lowercase: string;
  readonly bigint: bigint | number;
  readonly date: Date | number | string;
}

type Nothing = null | undefined;

/** The names that a type lists. A loose schema also admits every other name, which would hide a misspelling. */
type Names<T> = keyof { [N in keyof T as string extends N ? never : N]: true };

type Member<T, N extends string> = T extends Nothing
  ? T
  : T extends readonly unknown[] | string | number | boolean
    ? never
    : N extends ([Names<T>] extends [never] ? keyof T : Names<T>)
      ? T[N & keyof T]
      : never;

type Element<L> = L extends Nothing ? L : L extends readonly (infer E)[] | ReadonlySet<infer E> ? E : never;

/** The type at a path. It is `never` for a path that does not exist, and includes `undefined` if the field can be absent. */
type At<T, P extends string> = unknown extends T
  ? unknown
  : P extends ''
    ? T
    : P extends `${infer List}[].${infer Rest}`
      ? At<Exclude<At<T, `${List}[]`>, Nothing>, Rest>
      : P extends `${infer List}[]`
        ? unknown extends At<T, List>
          ? unknown
          : Element<At<T, List>>
        : P extends `${infer First}.${infer Rest}`
          ? At<Member<T, First>, Rest>
          : Member<T, P>;

/** The field types that can hold every value of `T`. */
type Fitting<T> = {
  [N in FieldType]: unknown extends T ? N : [Exclude<T, Nothing>] extends [StoredTypes[N]] ? N : never;
}[FieldType];

type Default<P, T> = P extends `${string}[]` ? readonly Exclude<T, Nothing>[] : Exclude<T, Nothing>;

/** A schema has a default if the stored value `S` can be absent and its output `V` cannot. */
type FieldFor<P, V, S> = [Exclude<S, Nothing>] extends [never]
  ? 'the records have no such field'
  : [undefined, Extract<V, undefined>, unknown extends S ? true : false] extends [S, never, false]
    ? { readonly type: Fitting<S>; readonly default: Default<P, S> }
    : Fitting<S> | { readonly type: Fitting<S>; readonly default?: Default<P, S> };

export interface IndexDefinition<F = IndexFields> {
  readonly fields: F;
  /** No two records may have the same index key. */
  readonly unique?: boolean | undefined;
}

type Checked<I, V, S> = {
  readonly [N in keyof I]: IndexDefinition<
    I[N] extends IndexDefinition<infer F>
      ? { readonly [P in keyof F & string]: FieldFor<P, At<V, P>, At<S, P>> }
      : never
  >;
};

/** `V` is the type of the records as they are read, and `S` as they are stored. */
export interface TableDefinition<K, V, I, S = V> {
  readonly key: KeyCodec<K>;
  readonly value: ValueCodec<V, S>;
  readonly indexes: I & NoInfer<string extends keyof I ? unknown : Checked<I, V, unknown extends S ? V : S>>;
}

type PartOf<F> = F extends { readonly type: infer N }
  ? PartOf<N>
  : F extends keyof KeyPartTypes
    ? KeyPartTypes[F]
    : string;

/** The key of an index. TypeScript does not know the order of an object's fields, so each element can have the type of any of them. */
export type IndexKey<D> =
  D extends IndexDefinition<infer F> ? readonly [PartOf<F[keyof F]>, ...PartOf<F[keyof F]>[]] : never;
