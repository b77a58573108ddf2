/** The reads that views, transactions and snapshots have in common. Each returns what its answer says about the keys. */
import type { KeyRange } from '../../../src/base/key-range.ts';
import type { Reader, ScanAtOptions } from '../../../src/client/txn/reader.ts';
import { WorldError } from '../world-error.ts';
import type { Read } from './model.ts';
import { exists, holds, type Row, shows, type User } from './user.ts';

type Source = Reader<string, string>;
type Getter = Pick<Source, 'get' | 'getMany' | 'has'>;

/** @param keys those of the range, in the order of the scan */
export function scanned(
  keys: readonly string[],
  rows: readonly (Row & { readonly key: string })[],
  limit: number = Infinity,
): Read[] {
  const found = rows.map(({ key }) => key);
  if (rows.length > limit || keys.filter((key) => found.includes(key)).join() !== found.join()) {
    throw new WorldError('W3', `a scan of ${keys.join()} with the limit ${limit} returned ${found.join()}`);
  }
  const covered = rows.length < limit ? keys : keys.slice(0, keys.indexOf(found.at(-1)!) + 1);
  return covered.map((key) => shows(key, rows[found.indexOf(key)]));
}

export function drawScan(user: User): { keys: string[]; range: KeyRange; options: ScanAtOptions } {
  const { keys, range } = user.span();
  const options = {
    ...user.option('reverse', true),
    ...user.option('limit', 1 + user.rng.below(3)),
    ...user.option('details', true),
    ...user.option('keysOnly', user.rng.chance(0.5)),
  };
  return { keys: options.reverse === true ? keys.toReversed() : keys, range, options };
}

export const READS = {
  async get(user: User, source: Getter): Promise<Read[]> {
    const key = user.key();
    return [
      user.uses('details') ? shows(key, await source.get(key, { details: true })) : holds(key, await source.get(key)),
    ];
  },
  async getMany(user: User, source: Getter): Promise<Read[]> {
    const keys = user.someKeys();
    const values = await source.getMany(keys);
    return keys.map((key, i) => holds(key, values[i]));
  },
  async has(user: User, source: Getter): Promise<Read[]> {
    const key = user.key();
    return [exists(key, await source.has(key))];
  },
  /** The model checks single keys, so a count is compared with a read of its keys at the same timestamp. */
  async count(user: User, source: Source): Promise<Read[]> {
    const { keys, range } = user.span();
    const [counted, values] = await Promise.all([source.count(range), source.getMany(keys)]);
    const entries = values.flatMap((value, i) => (value === undefined ? [] : [keys[i]! + value]));
    if (counted.keys !== entries.length || counted.bytes !== entries.join('').length) {
      throw new WorldError('W3', `the count of ${entries.join()} was ${JSON.stringify(counted)}`);
    }
    return keys.map((key, i) => holds(key, values[i]));
  },
  async scan(user: User, source: Source): Promise<Read[]> {
    const { keys, range, options } = drawScan(user);
    return scanned(keys, await source.scan(range, options).toArray(), options.limit);
  },
  /** Reads the first page, and the second if there is one. */
  async page(user: User, source: Pick<Source, 'page'>): Promise<Read[]> {
    const { keys: ascending, range } = user.span();
    const options = { limit: 1 + user.rng.below(2), ...user.option('reverse', true) };
    const keys = options.reverse === true ? ascending.toReversed() : ascending;
    const first = await source.page(range, options);
    if (first.cursor === undefined) {
      return scanned(keys, first.entries);
    }
    const second = await source.page(range, { ...options, cursor: first.cursor });
    const entries = [...first.entries, ...second.entries];
    return scanned(keys, entries, second.cursor === undefined ? Infinity : 2 * options.limit);
  },
};

export const anyRead = (user: User, source: Source): Promise<Read[]> =>
  user.rng.pick(Object.values(READS))(user, source);
