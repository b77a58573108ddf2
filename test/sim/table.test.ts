/** The rules of `braidkv/table`, one at a time. `table-model.test.ts` mixes them at random. */
import { expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';
import { all, arrayKey, type Braid, DELETE, json, prefix, range, utf8, within } from '../../src/index.ts';
import { table, UniqueViolationError } from '../../src/table/index.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';
import { scenario } from './one-region-scenario.ts';

interface User {
  email?: string;
  tags?: string[];
  age?: number;
}

const CODECS = { key: utf8, value: json<User>() };
const email = {
  types: ['string'],
  unique: true,
  key: (user: User) => (user.email ? ([user.email] as const) : undefined),
} as const;
const tag = { types: ['string'], key: (user: User) => user.tags?.map((one) => [one] as const) } as const;

const usersIn = (db: Braid) => table(db.sub(['t']), { ...CODECS, indexes: { email, tag } });
const bareIn = (db: Braid) => table(db.sub(['t']), { ...CODECS, indexes: {} });
const entriesIn = (db: Braid, name: string) => db.sub(['t', 'index', name]).withCodec({ key: arrayKey(), value: utf8 });
const keysOf = ({ entries }: { entries: readonly { key: unknown }[] }) => entries.map(({ key }) => key);
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'done',
    ({ code }: { code: string }) => code,
  );
const CLEAN = { missing: 0, stray: 0, expiry: 0, duplicate: 0, problems: [] };

/** Runs a script in one region, and with the entries and the records in different ones. */
const inBothLayouts = (title: string, script: (calm: CalmCluster) => Promise<void>) =>
  test.each([
    ['one region', ['m']],
    ['two regions', ['\x02t\0\x02records']],
  ])(`${title}, in %s`, (_, boundaries) => CalmCluster.run(boundaries, script));

const inOneRegion = (title: string, script: (calm: CalmCluster) => Promise<void>) =>
  test(title, () => CalmCluster.run(['m'], script));

inBothLayouts('queries take prefixes and ranges in both directions, and have types', async ({ db }) => {
  const users = table(db.sub(['t']), {
    ...CODECS,
    indexes: {
      age: { types: ['string', 'float'], key: ({ tags = [], age = 0 }) => tags.map((one) => [one, age] as const) },
    },
  });
  const index = users.index('age');
  expect([await index.count(all()), await db.count(all())]).toEqual([0, { keys: 0, bytes: 0 }]);
  await users.putMany([3, 1.5, 2, 10].map((age, i) => ({ key: `u${i}`, value: { age, tags: ['a', 'a', 'ab'] } })));
  const first = await index.page(prefix(['a']), { limit: 3 });
  expectTypeOf(first.entries[0]!.indexKey).toEqualTypeOf<readonly [string, number]>();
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

inBothLayouts('a backfill resumes, and neither a query nor an old process gets past it', async ({ db }) => {
  const [old, users] = [bareIn(db), usersIn(db)];
  await old.putMany(
    numbered(5, (i) => ({ key: `u${i}`, value: { tags: ['x'] } })),
    { ttlMs: 600_000 },
  );
  const index = users.index('tag');
  const queries = () => Promise.all([codeOf(index.count(all())), codeOf(index.page(prefix(['none']), { limit: 1 }))]);
  await users.put('u5', { tags: ['x'] });
  expect(await queries()).toEqual(['IndexNotReady', 'IndexNotReady']);
  const progress: unknown[] = [];
  const stop = new AbortController();
  const interrupted = index.build({
    batchSize: 2,
    signal: stop.signal,
    onProgress: (now) => (progress.push(now), stop.abort()),
  });
  expect([await codeOf(interrupted), await queries()]).toEqual(['Aborted', ['IndexNotReady', 'IndexNotReady']]);
  const writes = [old.put('u0', {}), old.delete('u0'), old.update('u0', () => ({})), old.deleteRange(all())];
  expect(new Set(await Promise.all(writes.map(codeOf)))).toEqual(new Set(['IndexMismatch']));
  await users.put('a', { tags: ['x'] });
  await usersIn(db)
    .index('tag')
    .build({ batchSize: 3, onProgress: (now) => progress.push(now) });
  expect(progress).toEqual([
    { done: 2, total: 6 },
    { done: 3, total: 4 },
    { done: 4, total: 4 },
  ]);
  expect([await index.count(all()), await index.check()]).toEqual([7, CLEAN]);
});

inBothLayouts('a write that has begun before a backfill does not commit after it', async ({ db }) => {
  await bareIn(db).put('a', {});
  const [hasWritten, isBuilt] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const writing = db.transaction(async (tx) => {
    await bareIn(db)
      .in(tx)
      .put('b', { tags: ['x'] });
    hasWritten.resolve();
    await isBuilt.promise;
  });
  await hasWritten.promise;
  await usersIn(db).index('tag').build();
  isBuilt.resolve();
  expect(await codeOf(writing)).toBe('IndexMismatch');
});

inOneRegion('a backfill stops at records that the index cannot hold, until they are corrected', async ({ db }) => {
  const users = usersIn(db);
  await bareIn(db).putMany(
    ['x@', 'x@', 'y'.repeat(5_000), 'z@'].map((one, i) => ({ key: `u${i}`, value: { email: one } })),
  );
  const build = () => users.index('email').build({ batchSize: 1 });
  await expect(build()).rejects.toMatchObject({ code: 'UniqueViolation', key: 'u1', otherKey: 'u0' });
  await users.put('u1', { email: 'w@' });
  await expect(build()).rejects.toThrow('the index "email" cannot hold the record "u2"');
  await users.delete('u2');
  await build();
  expect([await users.index('email').count(all()), await users.index('email').check()]).toEqual([3, CLEAN]);
});

inOneRegion('a dropped index stays dropped, and a manual one needs a build', async ({ db }) => {
  const users = usersIn(db);
  await users.put('a', { email: 'a@', tags: ['x'] });
  const dropped = await Promise.all(['tag', 'email', 'tag', 'other'].map((name) => bareIn(db).dropIndex(name)));
  await Promise.all([users.put('b', { email: 'a@', tags: ['x'] }), bareIn(db).put('c', {})]);
  expect([dropped, (await db.count(prefix(['t', 'index']))).keys]).toEqual([[true, true, true, false], 0]);
  for (const call of ['build', 'check'] as const) {
    await expect(users.index('tag')[call]()).rejects.toThrow('the index "tag" was dropped');
  }
  expect(await codeOf(users.index('email').get(['a@']))).toBe('IndexNotReady');

  const manual = table(db.sub(['m', 't']), { ...CODECS, indexes: { tag: { ...tag, manual: true } } });
  await manual.put('a', { tags: ['x'] });
  await bareIn(db.sub(['m'])).put('b', { tags: ['x'] });
  await manual.index('tag').build();
  expect(await manual.index('tag').count(all())).toBe(2);
});

inOneRegion('a changed index is refused, but a function with the same results is not', async ({ db }) => {
  const withTag = (change: object) =>
    table(db.sub(['t']), { ...CODECS, indexes: { email, tag: { ...tag, ...change } } });
  const outcomes = async (change: object) => [
    await codeOf(withTag(change).index('tag').count(all())),
    await codeOf(withTag(change).put('b', {})),
  ];
  await usersIn(db).put('a', { tags: ['x', 'Y'] });
  const lower = { key: ({ tags = [] }: User) => tags.map((one) => [one.toLowerCase()]) };
  const more = { key: ({ tags = [] }: User) => [...tags, 'all'].map((one) => [one]) };
  for (const change of [{ unique: true }, { types: ['bytes'] }, lower, more, { key: () => undefined }]) {
    expect(await outcomes(change)).toEqual(['IndexMismatch', 'IndexMismatch']);
  }
  expect(await outcomes({ key: ({ tags = [] }: User) => tags.map((one) => [one]) })).toEqual(['done', 'done']);
  await withTag(lower).index('tag').check({ repair: true });
  expect([await outcomes(lower), await outcomes({})]).toEqual([
    ['done', 'done'],
    ['IndexMismatch', 'IndexMismatch'],
  ]);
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
  const found = { missing: 1, stray: 2, expiry: 1, duplicate: 1, problems: [...problems, duplicate] };
  expect([await index.check({ batchSize: 2 }), await index.check({ repair: true })]).toEqual([found, found]);
  expect(await index.check()).toEqual({ ...CLEAN, duplicate: 1, problems: [duplicate] });
});

inOneRegion('mistakes are refused, and write nothing', async ({ db }) => {
  const users = usersIn(db);
  await users.put('a', { email: 'a@', age: 1 });
  const stripping = table(db.sub(['t']), {
    key: utf8,
    value: json(z.object({ email: z.string() })),
    indexes: { email, tag },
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
      await regions(),
    ]).toEqual([...numbered(5, () => 'read,commit'), 'read,read,commit', 'page,read', 'plain,plain']);
  }));
