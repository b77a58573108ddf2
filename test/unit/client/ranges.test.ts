/** Ranges with a program's own codec, empty ranges, and the keys of nested views. */
import { expect, expectTypeOf, test } from 'vitest';
import { all, arrayKey, type Braid, range, type TupleCodec, utf8, within } from '../../../src/index.ts';
import { withView } from './fake-view.ts';

type Key = readonly [string, unknown];

const slashed = (parse: (year: string) => unknown): TupleCodec<Key> => ({
  ordered: true,
  encode: ([name, year]) => utf8.encode(`${name.toLowerCase()}/${String(year)}`),
  decode(bytes) {
    const [name, year] = utf8.decode(bytes).split('/');
    return [name!, parse(year!)];
  },
  prefix: (...parts) => utf8.encode(parts.map((part) => `${String(part)}/`).join('')),
});

test.each([String, Number, BigInt])('a codec that accepts too few elements gets them as a prefix (%o)', (parse) =>
  withView(async (root, cluster) => {
    const codec = slashed(parse);
    for (const wanted of [range<Key>(['ann'], ['bob'], codec), range(['ann'], ['bob'])]) {
      ['ann/2026', 'bob/2026'].forEach((key) => cluster.put(key, ''));
      await root.withCodec({ key: codec }).deleteRange(wanted);
      expect(cluster.keys()).toEqual(['bob/2026']);
    }
  }),
);

test('a bound comes before the longer keys of a codec that takes any number of elements', () =>
  withView(async (root, cluster) => {
    const codec: TupleCodec<Key> = {
      ordered: true,
      encode: (key) => utf8.encode(JSON.stringify(key)),
      decode: (bytes) => JSON.parse(utf8.decode(bytes)) as Key,
      prefix: (...parts) => utf8.encode(JSON.stringify(parts).slice(0, -1)),
    };
    for (const wanted of [range<Key>(['ann'], ['bob'], codec), range(['ann'], ['bob'])]) {
      ['["ann",1]', '["bob",1]'].forEach((key) => cluster.put(key, ''));
      await root.withCodec({ key: codec }).deleteRange(wanted);
      expect(cluster.keys()).toEqual(['["bob",1]']);
    }
  }));

test('whole keys ignore a helper named prefix, even if the codec normalizes them or cannot decode', () => {
  const codec = { ...slashed(Number), prefix: (name: string) => utf8.encode(name) };
  for (const one of [codec, { ...codec, decode: undefined as never }]) {
    expect(utf8.decode(range<Key>(['Ann', 1], ['bob', 1], one).start)).toBe('ann/1');
  }
});

test.each([
  [2, 2],
  [3, 1],
])('within from %i to %i has no keys', (from, to) =>
  withView(async (root, cluster) => {
    const db = root.sub('s/').withCodec({ key: arrayKey('string', 'float') });
    await db.put(['a', 2], '');
    const empty = within(['a'], { from: [from], to: [to] });
    const read = (reader: typeof db) =>
      Promise.all([
        reader.scan(empty).toArray(),
        reader.page(empty, { limit: 1, reverse: true }),
        reader.count(empty),
        reader.deleteRange(empty),
      ]);
    for (const results of [await read(db), await db.transaction((tx) => read(tx as never))]) {
      expect(results.slice(0, 3)).toEqual([[], { entries: [] }, { keys: 0, bytes: 0 }]);
    }
    expect(cluster.keys()).toHaveLength(1);
    expect(() => db.scan(range(['a', from], ['a', to]))).toThrow('is empty');
  }),
);

test('the key of a nested view is an array that fits the whole key and its rest', () =>
  withView(async (root) => {
    type Whole = readonly [string, string, number];
    const acme = root.withCodec({ key: arrayKey('string', 'string', 'integer') }).sub(['acme']);
    await acme.transaction((tx) => tx.put(['ann', 1], ''));
    const { key } = (await acme.scan(all()).toArray())[0]!;
    expect(key.map((part) => String(part))).toEqual(['ann', '1']);
    expectTypeOf(key).not.toBeAny();
    const keys: [Whole, [string, number]] = [key, key];
    const views: [Braid<Whole>, Braid<[string, number]>] = [acme, acme.with({})];
    const put = <K>(view: Braid<K>, given: K) => view.put(given, '');
    await put(acme, ['bob', 2]);
    const literal: typeof key = ['cy', 'ann', 1];
    const whole: typeof acme = views[0];
    expect(await whole.has(literal)).toBe(false);
    expect([await acme.has(keys[0]), await views[1].has([...keys[1]]), await acme.sub(['bob']).has([2])]).toEqual([
      true,
      true,
      true,
    ]);
  }));
