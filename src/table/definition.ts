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
export interface StoredFieldTypes extends Omit<KeyPartTypes, 'bigint' | 'date'> {
  readonly lowercase: string;
  readonly bigint: bigint | number;
  readonly date: Date | number | string;
}

/** The names that a type lists. A loose schema also admits every other name, which would hide a misspelling. */
export type FieldNames<T> = keyof { [N in keyof T as string extends N ? never : N]: true };

export type FieldOf<T, N extends string> = T extends null | undefined
  ? T
  : T extends readonly unknown[] | string | number | boolean
    ? never
    : N extends ([FieldNames<T>] extends [never] ? keyof T : FieldNames<T>)
      ? T[N & keyof T]
      : never;

export type ListElement<L> = L extends null | undefined
  ? L
  : L extends readonly (infer E)[] | ReadonlySet<infer E>
    ? E
    : never;

/** The type at a path. It is `never` for a path that does not exist, and includes `undefined` if the field can be absent. */
export type FieldAt<T, P extends string> = unknown extends T
  ? unknown
  : P extends ''
    ? T
    : P extends `${infer List}[].${infer Rest}`
      ? FieldAt<Exclude<FieldAt<T, `${List}[]`>, null | undefined>, Rest>
      : P extends `${infer List}[]`
        ? unknown extends FieldAt<T, List>
          ? unknown
          : ListElement<FieldAt<T, List>>
        : P extends `${infer First}.${infer Rest}`
          ? FieldAt<FieldOf<T, First>, Rest>
          : FieldOf<T, P>;

/** The field types that can hold every value of `T`. */
export type FittingFieldTypes<T> = {
  [N in FieldType]: unknown extends T ? N : [Exclude<T, null | undefined>] extends [StoredFieldTypes[N]] ? N : never;
}[FieldType];

export type FieldDefault<P, T> = P extends `${string}[]`
  ? readonly Exclude<T, null | undefined>[]
  : Exclude<T, null | undefined>;

/** A schema has a default if the stored value `S` can be absent and its output `V` cannot. */
export type CheckedField<P, V, S> = [Exclude<S, null | undefined>] extends [never]
  ? 'the records have no such field'
  : [undefined, Extract<V, undefined>, unknown extends S ? true : false] extends [S, never, false]
    ? { readonly type: FittingFieldTypes<S>; readonly default: FieldDefault<P, S> }
    : FittingFieldTypes<S> | { readonly type: FittingFieldTypes<S>; readonly default?: FieldDefault<P, S> };

export interface IndexDefinition<F = IndexFields> {
  readonly fields: F;
  /** No two records may have the same index key. */
  readonly unique?: boolean | undefined;
}

export type CheckedIndexes<I, V, S> = {
  readonly [N in keyof I]: IndexDefinition<
    I[N] extends IndexDefinition<infer F>
      ? { readonly [P in keyof F & string]: CheckedField<P, FieldAt<V, P>, FieldAt<S, P>> }
      : never
  >;
};

/** `V` is the type of the records as they are read, and `S` as they are stored. */
export interface TableDefinition<K, V, I, S = V> {
  readonly key: KeyCodec<K>;
  readonly value: ValueCodec<V, S>;
  readonly indexes: I & NoInfer<string extends keyof I ? unknown : CheckedIndexes<I, V, unknown extends S ? V : S>>;
}

export type IndexKeyPart<F> = F extends { readonly type: infer N }
  ? IndexKeyPart<N>
  : F extends keyof KeyPartTypes
    ? KeyPartTypes[F]
    : string;

/** The key of an index. TypeScript does not know the order of an object's fields, so each element can have the type of any of them. */
export type IndexKey<D> =
  D extends IndexDefinition<infer F> ? readonly [IndexKeyPart<F[keyof F]>, ...IndexKeyPart<F[keyof F]>[]] : never;
