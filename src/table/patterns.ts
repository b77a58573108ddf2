/** Finds and follows the tables whose prefixes match a pattern, such as the orders of all tenants. */
import { concatBytes, keyAfter, startsWith } from '../base/bytes.ts';
import { elementEnd, tuplePrefixEnd } from '../base/tuple-encoding.ts';
import { argumentText } from '../client/core/argument-text.ts';
import { CodecError, InvalidArgumentError } from '../client/core/errors.ts';
import { type CallOptions, requireKnownOptions } from '../client/core/options.ts';
import type { ChangesOptions, GroupChanges } from '../client/group/changes.ts';
import type { SoloChanges, SoloOptions } from '../client/group/solo-changes.ts';
import type { ChangeHandler, SubscribeOptions, Subscription } from '../client/group/subscription.ts';
import { arrayKey, encodePattern, type KeyPart, type KeyPattern } from '../client/kv/array-key.ts';
import { bytesCodec, type Codec, encodeKey, type KeyCodec } from '../client/kv/codecs.ts';
import { ENDS_WITH_BYTES } from '../client/kv/key-filter.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { Watch, WatchOptions } from '../client/watch/typed-watch.ts';
import { RECORDS } from './locate.ts';
import { CATALOG_KEY, statesIn } from './states.ts';

/** The prefix of a table, as `db.sub` takes it. */
export type TablePath = readonly KeyPart[];

const ELEMENTS = arrayKey();
/** Every element starts with a byte from the first of these up to the second. */
const [FIRST_CODE, END_CODE] = [Uint8Array.of(0x01), Uint8Array.of(0x28)];

function elementsOf(pattern: KeyPattern): (Uint8Array | undefined)[] {
  if (!Array.isArray(pattern) || pattern.length === 0) {
    throw new InvalidArgumentError(`a pattern must be an array with elements, got ${argumentText(pattern)}`, {
      hint: "for example ['shop', ANY, 'orders']",
    });
  }
  return encodePattern(ELEMENTS, pattern);
}

/** Yields the paths of the tables that match a pattern, in key order. It reads one key for each value of a wildcard. */
export async function* listTables<K, V>(
  view: Braid<K, V>,
  pattern: KeyPattern,
  options: CallOptions = {},
): AsyncGenerator<TablePath> {
  requireKnownOptions('listTables', options, ['timeoutMs', 'signal']);
  const root = view.withCodec({ key: bytesCodec, value: bytesCodec }).with({ read: 'leader' });
  async function* below(known: Uint8Array, rest: readonly (Uint8Array | undefined)[]): AsyncGenerator<TablePath> {
    if (rest.length === 0) {
      const catalog = await root.get(concatBytes(known, CATALOG_KEY), options);
      yield* catalog && statesIn(catalog) ? [ELEMENTS.decode(known)] : [];
      return;
    }
    if (rest[0] !== undefined) {
      yield* below(concatBytes(known, rest[0]), rest.slice(1));
      return;
    }
    for (let start = concatBytes(known, FIRST_CODE); ;) {
      const range = { start, end: concatBytes(known, END_CODE) };
      const [first] = await root.scan(range, { ...options, limit: 1, keysOnly: true }).toArray();
      if (first === undefined) {
        return;
      }
      const end = elementEnd(first.key, known.length);
      if (end !== undefined) {
        yield* below(first.key.subarray(0, end), rest.slice(1));
      }
      start = end === undefined ? keyAfter(first.key) : tuplePrefixEnd(first.key.subarray(0, end));
    }
  }
  yield* below(new Uint8Array(0), elementsOf(pattern));
}

/** The path of a record's table, and its key there. */
export type PathAndKey<K> = readonly [path: TablePath, key: K];

export type WithoutPattern<T> = T extends unknown ? Omit<T, 'pattern'> : never;

/** The changes of the records of several tables. The calls are those of a view. */
export interface TableChanges<K, V> {
  watch(options?: WatchOptions): Watch<K, V>;
  changes(options: WithoutPattern<ChangesOptions<K>>): GroupChanges<K, V>;
  changes(options: WithoutPattern<SoloOptions<K>>): SoloChanges<K, V>;
  subscribe(options: WithoutPattern<SubscribeOptions<K, V>>, handler: ChangeHandler<K, V>): Subscription<K, V>;
}

/** Returns the changes of the records of all tables that match a pattern, including tables that are created later. */
export function followTables<K, V, ViewKey = Uint8Array, ViewValue = Uint8Array>(
  view: Braid<ViewKey, ViewValue>,
  pattern: KeyPattern,
  definition: { readonly key: KeyCodec<K>; readonly value: Codec<V> },
): TableChanges<PathAndKey<K>, V> {
  const { length } = elementsOf(pattern);
  const key: KeyCodec<PathAndKey<K>> & { [ENDS_WITH_BYTES]: true } = {
    [ENDS_WITH_BYTES]: true,
    ordered: true,
    encode: ([path, own]) => concatBytes(ELEMENTS.encode(path), RECORDS, encodeKey(definition.key, own)),
    decode(bytes) {
      let end: number | undefined = 0;
      for (let i = 0; i < length && end !== undefined; i++) {
        end = elementEnd(bytes, end);
      }
      if (end === undefined || !startsWith(bytes.subarray(end), RECORDS)) {
        throw new CodecError('the key is not that of a record');
      }
      return [ELEMENTS.decode(bytes.subarray(0, end)), definition.key.decode(bytes.subarray(end + RECORDS.length))];
    },
  };
  const records = view.withCodec({ key, value: definition.value });
  const ofRecords = [...pattern, 'records'] as never;
  return {
    watch: (options) => records.watch(ofRecords, options),
    changes: ((options: SoloOptions) => records.changes({ ...options, pattern: ofRecords } as never)) as never,
    subscribe: (options, handler) => records.subscribe({ ...options, pattern: ofRecords }, handler),
  };
}
