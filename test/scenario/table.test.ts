/** The writes and queries of `braidkv/table`, one rule at a time. `table-model.test.ts` mixes them at random. */
import { expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';
import { msgpack } from '../../src/client/kv/msgpack-codec.ts';
import {
  ANY,
  all,
  arrayKey,
  type BadEntry,
  type Braid,
  bytes,
  DELETE,
  json,
  prefix,
  range,
  textPrefix,
  utf8,
  within,
} from '../../src/index.ts';
import { followTables, listTables, table, UniqueViolationError } from '../../src/table/index.ts';
import { connectWith } from '../../src/client/connect.ts';
import { formatOf } from '../../src/client/kv/schema.ts';
import { IndexRule, StoredRecord } from '../../src/table/fields.ts';
import { scenario } from '../sim/one-region-scenario.ts';
import { numbered } from '../support/stubs.ts';
import {
  CLEAN,
  CODECS,
  codeOf,
  email,
  entriesIn,
  inBothLayouts,
  inOneRegion,
  keysOf,
  tag,
  usersIn,
} from '../support/tables.ts';

inBothLayouts('queries take prefixes and ranges in both directions, and have types', async ({ db }) => {
  const users = table(db.sub(['t']), {
    ...CODECS,
    indexes: {
      age: { fields: { 'tags[]': 'string', age: 'float' } },
    },
  });
  const index = users.index('age');
  expect([await index.count(all()), await db.count(all())]).toEqual([0, { keys: 0, bytes: 0 }]);
  await users.putMany([3, 1.5, 2, 10].map((age, i) => ({ key: `u${i}`, value: { age, tags: ['a', 'a', 'ab'] } })));
  const first = await index.page(prefix(['a']), { limit: 3 });
  expectTypeOf(first.entries[0]!.indexKey[0]).toEqualTypeOf<string | number>();
  expect(first.entries[0]).toEqual({ key: 'u1', value: { age: 1.5, tags: ['a', 'a', 'ab'] }, indexKey: ['a', 1.5] });
  const second = await index.page(prefix(['a']), { limit: 3, cursor: first.cursor });
  expect([keysOf(first), keysOf(second), second.cursor]).toEqual([['u1', 'u2', 'u0'], ['u3'], undefined]);
  expect(keysOf(await index.page(within(['a'], { from: [2], to: [10] }), { limit: 9, reverse: true }))).toEqual([
    'u0',
    'u2',
  ]);
  const ranges = [all(), prefix(['a', 2]), range(['a', 3], ['ab', 2]), within(['a'], { from: [5], to: [1] })];
  expect(await Promise.all(ranges.map((one) => index.count(one)))).toEqual([8, 1, 3, 0]);
  await users.deleteRange(range('u1', 'u3'), { batchSize: 1 });
  await db.transaction((tx) => users.in(tx).deleteRange(prefix('u3')));
  expect([keysOf(await index.page(all(), { limit: 9 })), await index.check()]).toEqual([['u0', 'u0'], CLEAN]);
});

inOneRegion('a write touches only the entries that change', async ({ db }) => {
  const users = usersIn(db);
  const revisions = async () =>
    (await entriesIn(db, 'tag').scan(all(), { details: true }).toArray()).map(({ key, revision }) => [
      key[0],
      revision,
    ]);
  await users.put('a', { tags: ['x', 'y'] });
  const [x] = await revisions();
  await users.put('a', { tags: ['x', 'z'] });
  await users.update('a', (user) => (user!.tags!.splice(1, 1, 'zz'), user));
  expect(await revisions()).toEqual([x, ['zz', expect.any(BigInt)]]);
  expect([await users.update('a', () => DELETE), await revisions()]).toEqual([{ value: undefined }, []]);
});

inBothLayouts('a unique key has one owner, also among the concurrent calls of one transaction', async ({ db }) => {
  const users = usersIn(db);
  await users.put('a', { email: 'a@' });
  const error = await users.put('b', { email: 'a@' }).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(UniqueViolationError);
  expect(error).toMatchObject({ index: 'email', key: 'b', otherKey: 'a', outcome: 'not-applied' });
  const codes = await db.transaction((tx) =>
    Promise.all(['b', 'c'].map((id) => codeOf(users.in(tx.use(db)).put(id, { email: 'b@', tags: [id] })))),
  );
  expect([codes, await users.has('c'), await users.index('tag').count(all())]).toEqual([
    ['done', 'UniqueViolation'],
    false,
    1,
  ]);
  const putMany = (...emails: string[]) =>
    users.putMany(emails.map((one, i) => ({ key: 'ab'[i]!, value: { email: one } })));
  expect([await codeOf(putMany('n@', 'n@')), await codeOf(putMany('b@', 'a@'))]).toEqual(['UniqueViolation', 'done']);
  expect([(await users.index('email').get(['a@']))?.key, await users.index('email').check()]).toEqual(['b', CLEAN]);
});

inBothLayouts('entries expire with their record, whichever call has set its expiry', async (calm) => {
  const { db } = calm;
  const users = usersIn(db);
  const expiries = async () =>
    new Set(
      (
        await db
          .sub(['t'])
          .scan(range(['index'], ['s']), { details: true })
          .toArray()
      ).map((one) => one.expireAtMs),
    );
  await users.put('a', { email: 'a@', tags: ['x'] }, { ttlMs: 5_000 });
  const before = await expiries();
  await calm.sleep(2_000);
  await users.update('a', () => ({ email: 'b@', tags: ['x', 'y'] }));
  expect([before.size, await expiries()]).toEqual([1, before]);
  await users.put('a', { email: 'b@', tags: ['x', 'y'] });
  expect(await expiries()).toEqual(new Set([undefined]));
  await db.transaction(async (tx) => {
    await users.in(tx).update('a', (user) => user, { ttlMs: 3_000 });
    await users.in(tx).update('a', (user) => ({ ...user, tags: ['x', 'z'] }));
  });
  expect([...(await expiries())]).toEqual([expect.any(Number)]);
  expect(await codeOf(users.put('b', { email: 'b@' }))).toBe('UniqueViolation');
  await calm.sleep(4_000);
  expect([(await expiries()).size, await codeOf(users.put('b', { email: 'b@' }))]).toEqual([0, 'done']);
});

inOneRegion('an entry that expires before or after its record harms no other record', async ({ db }) => {
  const users = usersIn(db);
  await users.put('early', { email: 'e@' }, { ttlMs: 60_000 });
  await entriesIn(db, 'email').delete(['e@']);
  await users.put('next', { email: 'e@' });
  await users.delete('early');
  await entriesIn(db, 'email').put(['a@'], 'late');
  expect(keysOf(await users.index('email').page(all(), { limit: 1 }))).toEqual(['next']);
  await users.put('other', { email: 'a@' });
  expect(await users.index('email').check()).toEqual(CLEAN);
});

inBothLayouts('a check finds what bypassed the table, and repairs it on request', async ({ db }) => {
  const users = usersIn(db);
  const raw = db.sub(['t', 'records']).withCodec(CODECS);
  await users.putMany(['a', 'b', 'c', 'd'].map((key) => ({ key, value: { email: key } })));
  await Promise.all([
    raw.put('a', { email: 'new' }),
    raw.delete('b'),
    raw.touch('c', 600_000),
    raw.put('e', { email: 'd' }),
  ]);
  const index = users.index('email');
  expect(await codeOf(index.get(['a']))).toBe('IndexMismatch');
  const duplicate = { type: 'duplicate', key: 'e', otherKey: 'd' };
  const problems = [
    ['stray', 'a'],
    ['stray', 'b'],
    ['missing', 'a'],
    ['expiry', 'c'],
  ].map(([type, key]) => ({ type, key }));
  const found = { ...CLEAN, missing: 1, stray: 2, expiry: 1, duplicate: 1, problems: [...problems, duplicate] };
  expect([await index.check({ batchSize: 2 }), await index.check({ repair: true })]).toEqual([found, found]);
  expect(await index.check()).toEqual({ ...CLEAN, duplicate: 1, problems: [duplicate] });
});

inOneRegion('mistakes are refused, and write nothing', async ({ db }) => {
  const users = usersIn(db);
  await users.put('a', { email: 'a@', age: 1 });
  const stripping = table(db.sub(['t']), {
    key: utf8,
    value: json(z.object({ email: z.string() })),
    indexes: { email },
  });
  const mistakes: (() => Promise<unknown>)[] = [
    () => users.put('b', { email: 5 as never }),
    () => users.put('b', {}, { ttl: 5 } as never),
    () => users.put('b', {}, { ttlMs: 0 }),
    () => users.putMany([{ key: 'b', value: {}, expireAtMs: 2e12 } as never]),
    () => users.update('a', () => undefined),
    () => users.update('a', (async () => ({})) as never),
    () => stripping.update('a', () => ({ email: 'b@' })),
    () => users.index('tag').get(['x']),
    () => users.index('tag').page(prefix('x'), { limit: 1 }),
    () => users.index('tag').page(all(), {} as never),
    () => users.index('tag').page(all(), { limit: 1, cursor: 'nonsense' }),
    async () => users.index('other' as never),
    async () => table(db, { ...CODECS, indexes: { email: { ...email, uniq: true } as typeof email } }),
    async () => table(db, { ...CODECS, indexes: { email: { types: ['string'], key: () => [] } as never } }),
    async () => table(db, { key: utf8, value: { ...CODECS.value }, indexes: { email } }),
    async () =>
      table(db, { key: utf8, value: json(), indexes: { two: { fields: { 'a[]': 'string', 'b[]': 'string' } } } }),
    async () =>
      table(db, { key: utf8, value: json(), indexes: { n: { fields: { n: { type: 'integer', default: 'x' } } } } }),
    () => db.transaction((tx) => users.in(tx).put('b', {}), { isolation: 'snapshot' }),
    () => db.transaction((tx) => void users.in(tx).put('b', {})),
    () => db.transaction((tx) => tx.put('b', '', { expiry: { ttlMs: 5, expireAtMs: 5 } })),
    // The prefix leaves room for the record, but not for its entry.
    () =>
      db.transaction((tx) =>
        codeOf(
          usersIn(db.sub('p'.repeat(8_000)))
            .in(tx)
            .put('b', { email: 'e'.repeat(500) }),
        ),
      ),
  ];
  const before = await db.scan(all()).toArray();
  for (const mistake of mistakes) {
    expect(await codeOf(mistake()), String(mistake)).toBe('InvalidArgument');
  }
  expect(await db.scan(all()).toArray()).toEqual(before);
});

test('a write and a page send the same requests as they would by hand, and take no timestamps', () =>
  scenario(async ({ db, sent, regions }) => {
    const users = usersIn(db as unknown as Braid);
    await users.putMany(numbered(30, (i) => ({ key: `u${i}`, value: { email: `${i}@`, tags: ['x'] } })));
    const requests = async (call: () => Promise<unknown>) => (sent(), await call(), sent().join());
    expect([
      await requests(() => users.put('new', { email: 'new@', tags: ['x'] })),
      await requests(() => users.put('new', { email: 'other@', tags: ['y'] }, { ttlMs: 60_000 })),
      await requests(() => db.transaction((tx) => users.in(tx).put('u1', { email: 'one@' }))),
      await requests(() => users.update('u2', (user) => ({ ...user, tags: [] }))),
      await requests(() => users.delete('u3')),
      await requests(() => users.update('u4', (user) => ({ ...user, email: 'four@' }))),
      await requests(() => users.index('tag').page(prefix(['x']), { limit: 20 })),
      await requests(() => users.index('tag').count(prefix(['x']))),
      await requests(() =>
        db.transaction(async (tx) => users.in(tx).put('u5', { tags: (await users.in(tx).get('u5'))!.tags! })),
      ),
      await regions(),
    ]).toEqual([
      ...numbered(5, () => 'read,commit'),
      'read,read,commit',
      'page,read',
      'read + page',
      'read,commit',
      'plain,plain',
    ]);
  }));

inOneRegion('a write maintains an index that was added after its transaction had read a record', async ({ db }) => {
  const before = table(db.sub(['t']), { ...CODECS, indexes: {} });
  const after = table(db.sub(['t']), { ...CODECS, indexes: { tag } });
  await before.putMany([{ key: 'a', value: { tags: ['old'] } }]);
  await before.put('b', {});
  await db.transaction(async (tx) => {
    const user = await before.in(tx).get('a');
    await after.migrate();
    await before.in(tx).put('a', { ...user, tags: ['new'] });
  });
  expect(await after.index('tag').scan(all()).toArray()).toMatchObject([{ key: 'a', indexKey: ['new'] }]);
});

inOneRegion('a count uses an index that another client has dropped and built again', async ({ db, cluster }) => {
  const mine = table(db.sub(['t']), { ...CODECS, indexes: { tag } });
  const { core } = await cluster.connect('client-2');
  const other = await connectWith(core.env, { pd: core.options.pd });
  const theirs = table(other.sub(['t']), { ...CODECS, indexes: { tag } });
  await mine.put('a', { tags: ['x'] });
  expect(await mine.index('tag').count(all())).toBe(1);
  await theirs.dropIndex('tag');
  await theirs.migrate();
  expect(await mine.index('tag').count(all())).toBe(1);
});

inOneRegion('put with ifAbsent keeps a record and its entries', async ({ db }) => {
  const users = usersIn(db);
  const put = (address: string) => users.put('a', { email: address }, { ifAbsent: true });
  expect([await put('first@'), await put('second@')]).toEqual([{ written: true }, { written: false }]);
  expect(await users.index('email').scan(all()).toArray()).toEqual([
    { key: 'a', value: { email: 'first@' }, indexKey: ['first@'] },
  ]);
});

inBothLayouts('an index is iterated, also by the beginning of a text and in a snapshot', async ({ db }) => {
  const books = table(db.sub(['t']), {
    key: arrayKey('integer'),
    value: json<{ price: number; title: string }>(),
    indexes: { title: { fields: { price: 'float', title: 'lowercase' } } },
  });
  const titles = ['Real', 'REALLY', 'rea', 'ream'];
  await books.putMany(numbered(600, (i) => ({ key: [i], value: { price: 5, title: titles[i % 4]! } })));
  const ids = [];
  for await (const { key } of books.index('title').scan(textPrefix([5, 'reAL']))) {
    ids.push(key[0]);
  }
  expect(ids).toEqual([...numbered(150, (i) => 4 * i), ...numbered(150, (i) => 4 * i + 1)]);
  await using snapshot = await db.snapshot();
  await books.deleteRange(all());
  const then = books.in(snapshot);
  expectTypeOf(then).not.toHaveProperty('put');
  expect([
    (await then.index('title').scan(all(), { limit: 257, reverse: true }).toArray()).length,
    await then.index('title').count(prefix([5, 'real'])),
    await then.index('title').count(textPrefix([5, ''])),
    await then.get([3]),
    await books.index('title').count(all()),
  ]).toEqual([257, 150, 600, { price: 5, title: 'ream' }, 0]);
});

inOneRegion('a record that a stricter schema refuses can be skipped, replaced and deleted', async ({ db }) => {
  await usersIn(db).putMany(
    ['a', 'b', 'c', 'd'].map((key) => ({ key, value: { tags: ['x'], ...(key > 'b' && { age: 1 }) } })),
  );
  const value = json(z.object({ tags: z.array(z.string()), age: z.number() }));
  const strict = table(db.sub(['t']), { key: utf8, value, indexes: { tag } });
  await expect(strict.index('tag').page(all(), { limit: 1 })).rejects.toMatchObject({
    code: 'Codec',
    hint: expect.stringContaining('onBadEntry'),
  });
  const bad: BadEntry[] = [];
  const page = await strict.index('tag').page(all(), { limit: 2, onBadEntry: (entry) => bad.push(entry) });
  expect([keysOf(page), bad.map(({ key, error }) => `${utf8.decode(key)} ${error.code}`)]).toEqual([
    ['c', 'd'],
    ['a Codec', 'b Codec'],
  ]);
  expect(await strict.index('tag').check()).toMatchObject({ schema: 2 });
  await Promise.all([strict.put('a', { tags: ['y'], age: 2 }), strict.delete('b')]);
  expect([keysOf(await strict.index('tag').page(all(), { limit: 9 })), await strict.index('tag').check()]).toEqual([
    ['c', 'd', 'a'],
    CLEAN,
  ]);
});

inOneRegion(
  'a record that was read through an index is not written back without its unknown fields',
  async ({ db }) => {
    await usersIn(db).put('a', { email: 'a@', age: 1 });
    const narrow = table(db.sub(['t']), {
      key: utf8,
      value: json(z.object({ email: z.string() })),
      indexes: { email },
    });
    const writeBack = db.transaction(async (tx) => {
      const found = await narrow.in(tx).index('email').get(['a@']);
      await narrow.in(tx).put('a', found!.value);
    });
    await expect(writeBack).rejects.toThrow('cannot be written back');
  },
);

const DAY = new Date('2027-01-09T00:00Z');

test.each<[string, object, unknown, unknown[][] | string]>([
  ['an absent field', { a: 'string', b: 'string' }, { a: 'x' }, []],
  ['null despite a default', { a: { type: 'string', default: 'd' } }, { a: null }, []],
  ['a default', { 'a.b': { type: 'lowercase', default: 'D' } }, {}, [['d']]],
  ['the default of a list', { 'a[]': { type: 'integer', default: [2, 1] } }, {}, [[1], [2]]],
  ['the default of a date', { a: { type: 'date', default: DAY } }, {}, [[DAY]]],
  ['an inherited name', { constructor: 'string' }, {}, []],
  ['false and zero', { a: 'boolean', b: 'integer' }, { a: false, b: 0 }, [[false, 0]]],
  [
    'fields of the same elements',
    { 'a[].x': 'string', n: 'float', 'a[].y': 'integer' },
    { n: 1, a: [{ x: 'p', y: 1 }, { x: 'q', y: 2 }, { x: 'r' }, null] },
    [
      ['p', 1, 1],
      ['q', 1, 2],
    ],
  ],
  ['dates', { 'a[]': 'date' }, { a: [DAY.getTime(), '2027-01-09', '2027-01-09T01:00:00+01:00'] }, [[DAY]]],
  ['a small bigint', { a: 'bigint' }, { a: 5 }, [[5n]]],
  ['a local time', { a: 'date' }, { a: '2027-01-09T01:00:00' }, 'ISO time with an offset'],
  ['an impossible day', { a: 'date' }, { a: '2027-02-30' }, 'ISO date'],
  ['another type', { a: 'string', b: 'integer' }, { a: 'x', b: '1' }, 'the field "b" must be a safe integer'],
  ['a list without []', { 'a.b': 'string' }, { a: [{ b: 'x' }] }, 'has no [] there'],
  ['text in place of a list', { 'a[]': 'string' }, { a: 'xy' }, 'is not a list'],
])('the entries for %s are the same in JSON and MessagePack', (_, fields, record, expected) => {
  for (const value of [json(), msgpack()]) {
    const rule = new IndexRule('i', { fields: fields as never }, formatOf(value)!);
    const stored = new IndexRule('i', { fields: JSON.parse(JSON.stringify(rule.fields)) as never }, rule.format);
    const entries = new StoredRecord(Uint8Array.of(1), value.encode(record)).read(stored);
    const found =
      typeof entries === 'string'
        ? entries
        : [...entries].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, key]) => stored.indexKeyAt(key, record));
    expect([found, stored.shape]).toEqual([
      typeof expected === 'string' ? expect.stringContaining(expected) : expected,
      rule.shape,
    ]);
  }
});

inOneRegion('a writer without the declaration keeps large integers and the types of MessagePack', async ({ db }) => {
  const big = 2n ** 60n + 1n;
  const ids = table(db.sub(['j']), {
    key: utf8,
    value: json({ numbers: 'bigint' }),
    indexes: { id: { fields: { id: 'bigint' }, unique: true } },
  });
  await ids.migrate();
  await table(db.sub(['j']), { key: utf8, value: utf8, indexes: {} }).put('a', `{"id": ${big}}`);
  expect([(await ids.index('id').get([big]))?.key, await ids.index('id').get([big - 1n])]).toEqual(['a', undefined]);
  const value = msgpack<{ at: Date; tags: Set<string> }>();
  const events = table(db.sub(['p']), {
    key: utf8,
    value,
    indexes: { at: { fields: { 'tags[]': 'string', at: 'date' } } },
  });
  await events.migrate();
  await table(db.sub(['p']), { key: utf8, value: bytes, indexes: {} }).put(
    'a',
    value.encode({ at: DAY, tags: new Set(['x']) }),
  );
  expect((await events.index('at').scan(all()).toArray())[0]?.indexKey).toEqual(['x', DAY]);
});

inOneRegion('TypeScript checks the paths, types and defaults of fields', async ({ db }) => {
  const schema = z.looseObject({
    email: z.string(),
    note: z.string().optional(),
    account: z.object({ plan: z.enum(['free', 'pro']).default('free') }),
    items: z.array(z.object({ sku: z.string(), count: z.number() })).default([]),
  });
  const codecs = { key: utf8, value: json({ schema, encode: (value) => value }) };
  const users = table(db, {
    ...codecs,
    indexes: {
      email: { fields: { email: 'lowercase' }, unique: true },
      note: { fields: { note: 'date' } },
      plan: { fields: { 'account.plan': { type: 'string', default: 'free' } } },
      item: { fields: { 'items[].sku': 'string', 'items[].count': 'integer' } },
    },
  });
  expectTypeOf(users.index('note').get).parameter(0).items.toEqualTypeOf<Date>();
  // @ts-expect-error The field is misspelled.
  table(db, { ...codecs, indexes: { i: { fields: { emial: 'string' } } } });
  // @ts-expect-error The field is not a number.
  table(db, { ...codecs, indexes: { i: { fields: { email: 'integer' } } } });
  // @ts-expect-error The schema has a default.
  table(db, { ...codecs, indexes: { i: { fields: { 'account.plan': 'string' } } } });
  // @ts-expect-error The default is not a value of the field.
  table(db, { ...codecs, indexes: { i: { fields: { 'account.plan': { type: 'string', default: 'gold' } } } } });
  // @ts-expect-error The path lacks [].
  table(db, { ...codecs, indexes: { i: { fields: { 'items.sku': 'string' } } } });
  expect(await users.describe()).toBeUndefined();
});

inOneRegion('tables are listed and followed by a pattern', async ({ db }) => {
  const definition = {
    key: bytes,
    value: json<{ n: number }>(),
    indexes: { n: { fields: { n: 'integer' } } },
  } as const;
  const pattern = ['shop', ANY, 'orders'] as const;
  const watch = followTables(db, pattern, definition).watch();
  await watch.ready;
  await db.sub(['shop', 'plain', 'orders']).withCodec({ key: arrayKey(), value: json() }).put(['catalog'], ['tea']);
  await db.put(Uint8Array.of(...prefix(['shop']).start, 0x05), '');
  await table(db.sub(['shop', 'ann', 'users']), definition).put('x', { n: 0 });
  const paths = ['ann', 'anna', 7].map((tenant) => ['shop', tenant, 'orders']);
  for (const [n, path] of paths.entries()) {
    await table(db.sub(path), definition).put(Uint8Array.of(0xff, n), { n });
  }
  expect(await Array.fromAsync(listTables(db, pattern))).toEqual(paths);
  expect((await Array.fromAsync(listTables(db.sub(['shop']), ['ann', ANY]))).flat()).toEqual([
    'ann',
    'orders',
    'ann',
    'users',
  ]);
  const seen = [];
  for await (const change of watch) {
    if (change.type === 'put' && seen.push([change.key, change.value.n]) === 3) {
      break;
    }
  }
  expect(seen).toEqual(paths.map((path, n) => [[path, Uint8Array.of(0xff, n)], n]));
});

inOneRegion(
  'texts that begin alike keep their own index keys, and an unreadable key is a bad entry',
  async ({ db }) => {
    const indexes = { tag: { fields: { 'tags[]': 'lowercase' } } } as const;
    const texts = table(db.sub(['t']), { ...CODECS, indexes });
    await texts.put('k', { tags: ['a', 'a\0b', 'ΟΔΟΣΤΡΩΜΑ'] });
    const found = await texts
      .index('tag')
      .scan(textPrefix(['a']))
      .toArray();
    expect([found.map(({ indexKey }) => indexKey[0]), await texts.index('tag').count(textPrefix(['ΟΔΟΣ']))]).toEqual([
      ['a', 'a\0b'],
      1,
    ]);
    const bad: BadEntry[] = [];
    const byNumber = table(db.sub(['t']), { ...CODECS, key: arrayKey('integer'), indexes });
    const page = await byNumber.index('tag').page(prefix(['a']), { limit: 1, onBadEntry: (entry) => bad.push(entry) });
    expect([page.entries, bad.map(({ error }) => error.message)]).toEqual([
      [],
      [expect.stringContaining('the key of "k"')],
    ]);
  },
);
