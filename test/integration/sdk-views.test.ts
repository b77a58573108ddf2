/** Schemas, array keys, pages and counters of typed views, against a real store. */
import { type } from 'arktype';
import * as v from 'valibot';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { z } from 'zod';
import { KeyvBraid } from '../../src/adapters/keyv.ts';
import { msgpack } from '../../src/client/kv/msgpack-codec.ts';
import {
  all,
  arrayKey,
  type Braid,
  type Codec,
  json,
  type KeyCodec,
  prefix,
  range,
  type Schema,
  tuple,
  type TupleCodec,
  u64be,
  utf8,
  within,
} from '../../src/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';

let cluster: TestCluster;
let root: Braid;
let views = 0;
const fresh = () => root.sub(`${++views}/`);
const viewOf = <V>(value: Codec<V>) => fresh().withCodec({ key: utf8, value });
const keysOf = <K>(entries: readonly { key: K }[]) => entries.map(({ key }) => key);

beforeAll(async () => {
  cluster = await startCluster({ stores: 1 });
  root = await cluster.connect({ timeoutMs: 60_000 });
});
afterAll(() => cluster.close());

type Item = { price: number; stock: number };
const SCHEMAS: [string, Schema<Item>][] = [
  ['Zod', z.object({ price: z.number(), stock: z.number() })],
  ['Valibot', v.object({ price: v.number(), stock: v.number() })],
  ['ArkType', type({ '+': 'delete', price: 'number', stock: 'number' })],
];

test.each(SCHEMAS)('a schema of %s needs no braces, and erases no field of a newer program', async (_, schema) => {
  for (const format of [json, msgpack] as (typeof msgpack)[]) {
    const db = viewOf(format(schema));
    await expect(db.put('k', { price: 3 } as never)).rejects.toMatchObject({
      details: { issues: [{ path: 'stock' }] },
    });
    await db.withCodec({ value: format() }).put('k', { price: 3, stock: 1, color: 'red' });
    expect(await db.get('k')).toEqual({ price: 3, stock: 1 });
    await expect(db.update('k', (item) => ({ ...item!, stock: 2 }))).rejects.toThrow('field color');
    await expect(db.transaction(async (tx) => tx.put('k', (await tx.get('k'))!))).rejects.toThrow('field color');
  }
});

describe('ranges', () => {
  type Key = readonly [string, bigint];
  const pair = tuple<Key>(utf8, u64be);
  const own: KeyCodec<Key> = {
    ordered: true,
    encode: (key) => pair.encode(key),
    decode: (bytes) => pair.decode(bytes),
  };
  const keys: Key[] = [
    ['ann', 1n],
    ['ann', 3n],
    ['bob', 1n],
    ['bob', 3n],
  ];
  async function filled(key: KeyCodec<Key>) {
    const db = fresh().withCodec({ key });
    await Promise.all(keys.map((one) => db.put(one, '')));
    return db;
  }

  test("ignore a codec's helper that is named prefix", async () => {
    const codec = { ...own, prefix: (name: string) => pair.prefix(name) };
    for (const wanted of [range<Key>(['ann', 3n], ['bob', 3n], codec), range(['ann', 3n], ['bob', 3n])]) {
      const db = await filled(codec);
      await db.deleteRange(wanted);
      await expect(db.deleteRange(prefix(['ann', 2n]))).rejects.toThrow('cannot encode the first 2');
      expect(keysOf(await db.scan(all()).toArray())).toEqual([keys[0], keys[3]]);
    }
  });

  test("take leading elements with a program's own TupleCodec", async () => {
    const codec: TupleCodec<Key> = { ...own, prefix: (...parts) => pair.prefix(...parts) };
    const db = await filled(codec);
    for (const wanted of [prefix(['ann']), range(['ann'], ['bob']), range<Key>(['ann'], ['bob'], codec)]) {
      expect(keysOf(await db.scan(wanted).toArray())).toEqual(keys.slice(0, 2));
    }
  });

  test('stay within a prefix', async () => {
    for (const db of [await filled(pair), await filled(arrayKey('string', 'bigint'))]) {
      expect(keysOf(await db.scan(within(['ann'], { from: [2n] })).toArray())).toEqual([keys[1]]);
      expect(keysOf(await db.scan(within(['bob'], { from: undefined, to: [3n] })).toArray())).toEqual([keys[2]]);
    }
    expect(within('a/', { from: '3' })).toEqual(range('a/3', 'a0'));
    expect(() => within(['ann'], { from: 2 } as never)).toThrow('must all be arrays');
    expect(() => within('a', { start: 'b' } as never)).toThrow('start');
  });
});

test('views with array keys nest, and still serve as a namespace for whole keys', async () => {
  const db = fresh().withCodec({ key: arrayKey('string', 'date', 'float'), value: utf8 });
  const day = new Date(5);
  await Promise.all([db.put(['acme', day, 1], 'a'), db.put(['acme', day, 2], 'b'), db.put(['acme2', day, 1], 'c')]);
  const acme = db.sub(['acme']);
  expect(await acme.get([day, 1])).toBe('a');
  expect(keysOf(await acme.scan(within([day], { from: [2] })).toArray())).toEqual([[day, 2]]);
  expect(keysOf(await acme.sub([day]).scan(all()).toArray())).toEqual([[1], [2]]);
  await db.sub(['space']).put(['acme', day, 1], 'd');
  expect(
    keysOf(
      await db
        .sub(['space'])
        .scan(prefix(['acme']))
        .toArray(),
    ),
  ).toEqual([['acme', day, 1]]);
});

test('a range in a namespace does not take the integer of a whole key for a float', async () => {
  const db = fresh().withCodec({ key: arrayKey('integer', 'float') });
  const space = db.sub([7]);
  await Promise.all([space.put([5, 1.5], ''), space.put([6, 1.5], ''), db.put([8, 2], '')]);
  expect(keysOf(await space.scan(prefix([5])).toArray())).toEqual([[5, 1.5]]);
  await space.deleteRange(range([0], [6]));
  expect(keysOf(await space.scan(all()).toArray())).toEqual([[6, 1.5]]);
  const nested = db.sub([8]).withCodec({ key: arrayKey('float') });
  expect(await nested.has([2])).toBe(true);
});

test('pages skip bad entries and stay full', async () => {
  const db = viewOf(json(z.number()));
  const raw = db.withCodec({ value: utf8 });
  await Promise.all(['1', 'x', 'x', 'x', 'x', '2', '3'].map((value, i) => raw.put(String(i), value)));
  await using snapshot = await db.snapshot();
  for (const reader of [db, snapshot] as Pick<typeof snapshot, 'page'>[]) {
    const onBadEntry = vi.fn<() => void>();
    await expect(reader.page(all(), { limit: 2 })).rejects.toMatchObject({ code: 'Codec' });
    const { entries, cursor } = await reader.page(all(), { limit: 2, cursor: '', onBadEntry });
    expect([keysOf(entries), onBadEntry.mock.calls.length]).toEqual([['0', '5'], 4]);
    expect(await reader.page(all(), { limit: 2, cursor, details: true })).toEqual({
      entries: [{ key: '6', value: 3, revision: expect.any(BigInt) }],
    });
    expect((await reader.page(all(), { limit: 2, keysOnly: true })).entries).toEqual([{ key: '0' }, { key: '1' }]);
  }
});

test.each([false, true])('the pages of a scan with details are bounded in bytes (reverse: %s)', async (reverse) => {
  const db = fresh();
  for (let i = 0; i < 16; i++) {
    await db.put(String(i), new Uint8Array(500_000));
  }
  const sizes: number[] = [];
  for await (const { entries } of db.scan(all(), { details: true, reverse }).pages()) {
    sizes.push(entries.length);
  }
  expect(Math.max(...sizes)).toBeLessThanOrEqual(8);
  expect(sizes.reduce((sum, size) => sum + size)).toBe(16);
});

describe('an increment in a transaction', () => {
  test('loses no concurrent increment, and keeps an expiry', async () => {
    const db = viewOf(json<number>());
    expect(await db.transaction((tx) => tx.increment('n', 5, { ttlMs: 600_000 }))).toBe(5);
    const twice = () => db.transaction((tx) => Promise.all([tx.increment('n'), tx.increment('n', 1, { ttlMs: 1 })]));
    await Promise.all([db.increment('n'), ...Array.from({ length: 8 }, twice)]);
    expect(await db.get('n')).toBe(22);
    expect(await db.ttl('n')).toBeLessThanOrEqual(600_000);
  });

  test('writes nothing if it fails or is not awaited', async () => {
    const db = viewOf(utf8);
    await db.put('text', 'x');
    await expect(db.transaction((tx) => Promise.all([tx.increment('n'), tx.increment('text')]))).rejects.toThrow(
      'not a counter',
    );
    await expect(db.transaction((tx) => void tx.increment('n'))).rejects.toThrow('await');
    await expect(db.transaction((tx) => void tx.increment('text'))).rejects.toThrow('not a counter');
    const unawaited = db.transaction((tx) => {
      tx.put('n', 'x');
      void tx.increment('n');
    });
    await expect(unawaited).rejects.toThrow('not a counter');
    expect(await db.has('n')).toBe(false);
  });
});

test('the admin client takes strings and arrays as keys', async () => {
  const admin = root.admin();
  const { id } = await root.locate('m');
  await expect(admin.splitRegion(id, 'mn' as never)).rejects.toThrow('a list of keys');
  await expect(admin.splitRegion(id, { keys: ['m'] } as never)).rejects.toThrow('a list of keys');
  await vi.waitFor(() => admin.splitRegion(id, [['acme', 1], 'm']), 30_000);
  await expect.poll(async () => (await root.regions(all())).length, { timeout: 30_000 }).toBe(3);
  expect((await root.regions(all())).map(({ range: { start } }) => Buffer.from(start).toString())).toEqual([
    '',
    '\x02acme\0\x15\x01',
    'm',
  ]);
  expect(await admin.region({ key: 'n' })).toHaveProperty('next', undefined);
  expect(await admin.region({ key: ['acme'] })).toHaveProperty('previous', undefined);
});

test('subclasses of KeyvBraid override its methods with the signatures of either release', async () => {
  class Plain extends KeyvBraid {
    override async set(key: string, value: string, ttlMs?: number): Promise<void> {
      await super.set(key, value.toUpperCase(), ttlMs);
    }
    override deleteMany(keys: string[]): Promise<boolean> {
      return super.deleteMany(keys);
    }
  }
  class Generic extends KeyvBraid {
    override set<Result extends boolean | void = void>(key: string, value: string, expiry?: number): Promise<Result> {
      return super.set<Result>(key, value.toUpperCase(), expiry);
    }
  }
  for (const Adapter of [Plain, Generic]) {
    const store: KeyvBraid = new Adapter(fresh().with({ timeoutMs: 10_000 }));
    await store.set('k', 'v');
    expect([await store.get('k'), await store.deleteMany(['k'])]).toEqual(['V', true]);
  }
});

describe.each(['group', 'solo'])('a change that fails its schema (%s)', (kind) => {
  async function job() {
    const name = `job${++views}`;
    const db = root.sub(`${name}/`).withCodec({ key: utf8, value: json(z.number()) });
    await root.admin().streams.create(name, { prefix: `${name}/` });
    await root.admin().groups.create(name, { stream: name, rebalanceDelayMs: 0, sessionTimeoutMs: 60_000 });
    await root.put(`${name}/a`, '"text"');
    await db.put('b', 1);
    return { db, source: kind === 'group' ? { group: name } : { stream: name, from: 'initial' } };
  }

  test('is not acknowledged if onBadEntry rejects, and then goes to deadLetter', async () => {
    const { db, source } = await job();
    const handled: unknown[] = [];
    const onBadEntry = () => db.has('a').then(() => Promise.reject(new Error('cannot keep it')));
    await expect(db.subscribe({ ...source, onBadEntry }, () => {}).done).rejects.toThrow('cannot keep it');
    await using _job = db.subscribe(
      {
        ...source,
        retries: Infinity,
        deadLetter: ({ key }, error, bad) => handled.push([key, error, utf8.decode(bad!.value)]),
      },
      ({ key }) => handled.push(key),
    );
    await expect.poll(() => handled.length, { timeout: 60_000 }).toBe(2);
    expect(handled).toEqual(expect.arrayContaining(['b', ['a', expect.objectContaining({ code: 'Codec' }), '"text"']]));
  });
});

test('a raw value keeps little more than its own bytes in memory', async () => {
  const db = fresh();
  const value = new Uint8Array(1_000);
  await using watch = db.watchKey('k');
  await watch.ready;
  await db.put('k', value);
  const read: Record<string, () => Promise<Uint8Array | undefined>> = {
    get: () => db.get('k'),
    details: async () => (await db.get('k', { details: true }))?.value,
    getMany: async () => (await db.getMany(['k', 'l']))[0],
    scan: async () => (await db.scan(all()).toArray())[0]?.value,
    transaction: () => db.transaction((tx) => tx.get('k')),
    'scan in a transaction': () => db.transaction(async (tx) => (await tx.scan(all()).toArray())[0]?.value),
    watch: async () => ((await watch[Symbol.asyncIterator]().next()).value as { value: Uint8Array }).value,
  };
  for (const [name, call] of Object.entries(read)) {
    expect((await call())?.buffer.byteLength, name).toBeLessThan(2 * value.length);
  }
});
