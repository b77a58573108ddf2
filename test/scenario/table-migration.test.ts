/** Indexes and schemas that change, and the batches in which a table is built, checked and deleted. */
import { expect, test } from 'vitest';
import { z } from 'zod';
import { createBackup, restoreBackup } from '../../src/backup/index.ts';
import { msgpack } from '../../src/client/kv/msgpack-codec.ts';
import { all, arrayKey, type Braid, json, prefix, utf8 } from '../../src/index.ts';
import { writeRecords } from '../../src/table/bulk.ts';
import { table } from '../../src/table/index.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import { scenario } from '../sim/one-region-scenario.ts';
import { longTest } from '../support/depth.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { numbered } from '../support/stubs.ts';
import {
  bareIn,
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

const taggedIn = (db: Braid) => table(db.sub(['t']), { ...CODECS, indexes: { tag } });
const caselessIn = (db: Braid) =>
  table(db.sub(['t']), { ...CODECS, indexes: { email: { fields: { email: 'lowercase' }, unique: true } } });

inOneRegion('an indexed field gets a default in the schema', async ({ db }) => {
  const view = db.sub(['t']);
  const indexes = { plan: { fields: { plan: 'string' } } } as const;
  await table(view, { key: utf8, value: json(), indexes }).putMany(
    numbered(50, (i) => ({ key: `u${i}`, value: i < 10 ? { plan: 'free' } : {} })),
  );
  const value = json({ schema: z.object({ plan: z.string().default('free') }), encode: (user) => user });
  // @ts-expect-error The index lacks the default.
  const forgetful = table(view, { key: utf8, value, indexes });
  expect(await forgetful.index('plan').check()).toMatchObject({ schema: 40, missing: 0 });
  const users = table(view, {
    key: utf8,
    value,
    indexes: { plan: { fields: { plan: { type: 'string', default: 'free' } } } },
  });
  expect([await codeOf(users.index('plan').count(all())), await users.migrate()]).toEqual([
    'IndexNotReady',
    { built: ['plan'] },
  ]);
  expect([await users.index('plan').count(prefix(['free'])), await users.index('plan').check()]).toEqual([50, CLEAN]);
  for await (const { key } of users.scan(all())) {
    await forgetful.update(key, (user) => user);
  }
  expect([await forgetful.index('plan').count(prefix(['free'])), await forgetful.index('plan').check()]).toEqual([
    50,
    CLEAN,
  ]);
});

inOneRegion(
  'a schema that converts to lowercase is reported, and the type lowercase refuses the duplicate',
  async ({ db }) => {
    await usersIn(db).put('a', { email: 'Ann@' });
    const value = json(z.object({ email: z.string().toLowerCase() }));
    expect(
      await table(db.sub(['t']), { key: utf8, value, indexes: { email } })
        .index('email')
        .check(),
    ).toMatchObject({ schema: 1 });
    await caselessIn(db).migrate();
    expect([
      await codeOf(usersIn(db).put('b', { email: 'ann@' })),
      (await caselessIn(db).index('email').get(['ANN@']))?.key,
    ]).toEqual(['UniqueViolation', 'a']);
  },
);

inBothLayouts('a changed index answers both declarations until it is replaced', async ({ db }) => {
  const [old, next] = [usersIn(db), caselessIn(db)];
  await old.putMany(numbered(40, (i) => ({ key: `u${10 + i}`, value: { email: i < 39 ? `${i}@` : 'Zed@' } })));
  expect([await codeOf(next.index('email').get(['zed@'])), await codeOf(next.put('n', { email: 'zed@' }))]).toEqual([
    'IndexNotReady',
    'IndexNotReady',
  ]);
  await next.migrate();
  await Promise.all([next.put('n', { email: 'New@' }), old.put('o', { email: 'Old@' })]);
  const found = [old.index('email').get(['New@']), old.index('email').get(['new@']), next.index('email').get(['old@'])];
  expect((await Promise.all(found)).map((one) => one?.key)).toEqual(['n', undefined, 'o']);
  expect(await next.migrate({ replace: true })).toEqual({ built: [] });
  expect([await codeOf(old.index('email').count(all())), (await entriesIn(db, 'email').count(all())).keys]).toEqual([
    'IndexNotReady',
    0,
  ]);
  expect(await next.describe()).toEqual({
    codecs: { key: 'text', value: 'json' },
    indexes: [
      { name: 'tag', slot: 'tag', state: 'ready', fields: tag.fields, unique: false },
      { name: 'email', slot: 'email.2', state: 'ready', fields: { email: 'lowercase' }, unique: true },
    ],
  });
  expect([await next.index('email').count(all()), await next.index('email').check()]).toEqual([42, CLEAN]);
});

inOneRegion(
  'a unique index that nobody has built refuses writes, and an unrelated key does not matter',
  async ({ db }) => {
    await db.sub(['t']).put(prefix(['notes']).start, 'unrelated');
    const puts = async (users: ReturnType<typeof usersIn>) => [
      await codeOf(users.put('a', { email: 'a@' })),
      await codeOf(users.put('b', { email: 'a@' })),
    ];
    expect(await puts(usersIn(db))).toEqual(['done', 'UniqueViolation']);
    await bareIn(db.sub(['other'])).put('z', {});
    await db.sub(['raw', 't', 'records']).put('z', '{}');
    for (const users of [usersIn(db.sub(['other'])), usersIn(db.sub(['raw']))]) {
      expect([await puts(users), await codeOf(users.update('z', () => ({ age: 1 })))]).toEqual([
        ['IndexNotReady', 'IndexNotReady'],
        'IndexNotReady',
      ]);
      await users.migrate();
      expect(await puts(users)).toEqual(['done', 'UniqueViolation']);
    }
  },
);

inBothLayouts('a build resumes, and a program without the index maintains it', async ({ db }) => {
  const [old, users] = [bareIn(db), taggedIn(db)];
  await old.putMany(
    numbered(5, (i) => ({ key: `u${i}`, value: { tags: ['x'] } })),
    { ttlMs: 600_000 },
  );
  const index = users.index('tag');
  const queries = () => Promise.all([codeOf(index.count(all())), codeOf(index.page(prefix(['none']), { limit: 1 }))]);
  await users.put('u5', { tags: ['x'] });
  expect(await queries()).toEqual(['IndexNotReady', 'IndexNotReady']);
  const progress: string[] = [];
  const note = ({ index: name, done, total }: { index: string; done: number; total: number }) =>
    progress.push(`${name} ${done}/${total}`);
  const stop = new AbortController();
  const interrupted = users.migrate({
    batchSize: 2,
    signal: stop.signal,
    onProgress: (now) => (note(now), stop.abort()),
  });
  expect([await codeOf(interrupted), await queries()]).toEqual(['Aborted', ['IndexNotReady', 'IndexNotReady']]);
  await Promise.all([old.put('a', { tags: ['x'] }), old.delete('u0')]);
  await taggedIn(db).index('tag').build({ batchSize: 3, onProgress: note });
  expect(progress).toEqual(['tag 2/6', 'tag 3/4', 'tag 4/4']);
  await old.update('u1', () => ({ tags: ['y', 'z'] }));
  expect([await index.count(all()), await index.check(), (await db.count(prefix(['t', 'progress']))).keys]).toEqual([
    7,
    CLEAN,
    0,
  ]);
});

inBothLayouts('a write that has begun before a build is indexed', async ({ db }) => {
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
  await usersIn(db).migrate();
  isBuilt.resolve();
  await writing;
  expect(keysOf(await usersIn(db).index('tag').page(all(), { limit: 9 }))).toEqual(['b']);
});

inOneRegion('a build lists all duplicates and invalid records, until they are corrected', async ({ db }) => {
  const users = usersIn(db);
  const addresses = ['x@', 'x@', 'y'.repeat(5_000), 'z@', 'z@', 'x@', 7 as never];
  await bareIn(db).putMany(addresses.map((one, i) => ({ key: `u${i}`, value: { email: one } })));
  const migrate = () => users.migrate({ batchSize: 2 });
  const duplicates = [
    ['u1', 'u0'],
    ['u4', 'u3'],
    ['u5', 'u0'],
  ].map(([key, otherKey]) => ({ key, otherKey }));
  await expect(migrate()).rejects.toMatchObject({ code: 'UniqueViolation', key: 'u1', otherKey: 'u0', duplicates });
  await Promise.all([users.delete('u0'), users.delete('u5'), bareIn(db).put('u4', { email: 'w@' })]);
  await expect(migrate()).rejects.toMatchObject({
    message: expect.stringContaining('cannot hold the record "u2"'),
    details: { keys: ['"u2"', '"u6"'] },
  });
  await Promise.all([users.delete('u2'), users.delete('u6')]);
  await migrate();
  expect([keysOf(await users.index('email').page(all(), { limit: 9 })), await users.index('email').check()]).toEqual([
    ['u4', 'u1', 'u3'],
    CLEAN,
  ]);
});

inOneRegion('a dropped index is not maintained, and can be built again', async ({ db }) => {
  const users = usersIn(db);
  await users.put('a', { email: 'a@', tags: ['x'] });
  const dropped = await Promise.all(['tag', 'email', 'tag', 'other'].map((name) => bareIn(db).dropIndex(name)));
  await taggedIn(db).put('b', { email: 'a@', tags: ['x'] });
  expect([dropped, (await db.count(prefix(['t', 'index']))).keys]).toEqual([[true, true, true, false], 0]);
  await expect(users.index('tag').check()).rejects.toThrow('the index "tag" was dropped');
  await taggedIn(db).migrate();
  expect([await users.index('tag').count(all()), await codeOf(users.index('email').get(['a@']))]).toEqual([
    2,
    'IndexNotReady',
  ]);
});

inBothLayouts('an index with a key function is verified and adopted, and nobody leaves it stale', async ({ db }) => {
  const catalog = db.sub(['t']).withCodec({ key: arrayKey(), value: json<{ shape: string }[]>() });
  const users = usersIn(db);
  await users.putMany(['a', 'b', 'c'].map((key) => ({ key, value: { email: key, tags: ['x'] } })));
  const states = [
    { name: 'email', state: 'ready', shape: 'unique [string]', sources: [1] },
    { name: 'tag', state: 'building', shape: '[string]', sources: [2] },
  ];
  await catalog.put(['catalog'], states);
  await Promise.all([
    entriesIn(db, 'email').delete(['a']),
    entriesIn(db, 'email').put(['A'], 'a'),
    entriesIn(db, 'tag').deleteRange(all()),
  ]);
  await db.put(prefix(['t', 'progress', 'tag']).start, 'b');
  const calls = [bareIn(db).delete('a'), taggedIn(db).migrate(), users.put('d', {}), users.index('email').count(all())];
  expect(await Promise.all(calls.map(codeOf))).toEqual([
    'IndexMismatch',
    'IndexMismatch',
    'IndexNotReady',
    'IndexNotReady',
  ]);
  expect([await catalog.get(['catalog']), await users.migrate()]).toEqual([states, { built: ['email', 'tag'] }]);
  expect([await users.index('email').check(), await users.index('tag').check()]).toEqual([CLEAN, CLEAN]);
  // A program of 0.15.0 is refused by an index whose shape is not the one that it declares.
  expect((await catalog.get(['catalog']))!.filter(({ shape }) => /^(unique )?\[/.test(shape))).toEqual([]);
  expect([(await entriesIn(db, 'tag').count(all())).keys, (await db.count(prefix(['t', 'progress']))).keys]).toEqual([
    3, 0,
  ]);
});

inOneRegion('raw records are written through the indexes, and each has its own outcome', async ({ db }) => {
  const users = usersIn(db);
  await users.putMany(['a', 'b'].map((key) => ({ key, value: { email: key } })));
  const write = async (records: [string, unknown][], ifAbsent = false) => {
    const raw = records.map(([id, value]) => ({ id: utf8.encode(id), value: json().encode(value) }));
    return (await writeRecords(db.sub(['t']), raw, { ifAbsent })).map((one) =>
      typeof one === 'string' ? one : one.code,
    );
  };
  // The first record keeps its address, so the second cannot take it.
  expect(
    await write([
      ['a', { email: 'b' }],
      ['c', { email: 'a' }],
      ['d', { email: 1 }],
      ['e', { email: 'e' }],
      ['e', { email: 'f' }],
    ]),
  ).toEqual(['UniqueViolation', 'UniqueViolation', 'InvalidArgument', 'written', 'written']);
  expect(
    await write(
      [
        ['a', {}],
        ['g', { email: 'e' }],
        ['g', {}],
      ],
      true,
    ),
  ).toEqual(['exists', 'written', 'exists']);
  const { revision } = (await users.get('b', { details: true }))!;
  const older = [0n, 1n].map((more) => ({
    id: utf8.encode('b'),
    value: json().encode({ email: 'c' }),
    keepsFrom: revision! + more,
  }));
  expect(await writeRecords(db.sub(['t']), older)).toEqual(['exists', 'written']);
  expect([keysOf(await users.index('email').page(all(), { limit: 9 })), await users.index('email').check()]).toEqual([
    ['a', 'b', 'g', 'e'],
    CLEAN,
  ]);
});

test.each([2, 7, 8])('a build ends while the oldest records expire at ten a second (seed %i)', (seed) =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { db } = calm;
      await db.transaction(async (tx) => {
        for (let i = 0; i < 600; i++) {
          await bareIn(db)
            .in(tx)
            .put(`u${1000 + i}`, { tags: ['x'] }, { ttlMs: 100 * (i + 1) });
        }
      });
      calm.cluster.machines.forEach(({ disk }) => disk.setBehavior({ writeDelayMs: [40, 60] }));
      const startMs = calm.cluster.scheduler.nowMs;
      await taggedIn(db).migrate();
      expect(calm.cluster.scheduler.nowMs - startMs).toBeLessThan(5_000);
      expect(await taggedIn(db).index('tag').count(all())).toBeGreaterThan(500);
    },
    {},
    { seed },
  ),
);

longTest('deleteRange removes 200 records with 1,300 entries each', () =>
  CalmCluster.run(['m'], async ({ db }) => {
    // Entries that are absent are deleted like others, so the test need not store them.
    await taggedIn(db).migrate();
    const records = db.sub(['t', 'records']).withCodec(CODECS);
    await records.writeMany(
      numbered(200, (i) => ({ type: 'put' as const, key: `u${i}`, value: { tags: numbered(1_300, String) } })),
    );
    await taggedIn(db).deleteRange(all());
    expect((await records.count(all())).keys).toBe(0);
  }),
);

test('records with a TTL are built with as few requests as others, and a changed index is queried with two', () =>
  scenario(async ({ db: numbers, sent }) => {
    const db = numbers as unknown as Braid;
    const requests = [];
    for (const ttlMs of [undefined, 600_000]) {
      const view = db.sub([`ttl ${ttlMs}`]);
      await bareIn(view).putMany(
        numbered(200, (i) => ({ key: `u${i}`, value: { tags: numbered(10, String) } })),
        { ttlMs },
      );
      sent();
      await taggedIn(view).migrate();
      requests.push(sent().length);
    }
    expect(requests).toEqual([13, 13]);
    await usersIn(db).put('a', { email: 'A@' });
    await caselessIn(db).migrate();
    await caselessIn(db).index('email').count(all());
    sent();
    await caselessIn(db).index('email').page(all(), { limit: 9 });
    expect(sent().join()).toBe('page,read');
  }));

test('putMany above the limit is refused before it reads a record', () =>
  scenario(async ({ db: numbers, sent }) => {
    const db = numbers as unknown as Braid;
    await usersIn(db).migrate();
    const records = numbered(90_000, (i) => ({ key: `u${i}`, value: { email: `${i}@`, tags: ['x'] } }));
    sent();
    expect([await codeOf(usersIn(db).putMany(records)), sent()]).toEqual(['TransactionTooLarge', []]);
    expect([await codeOf(bareIn(db).putMany(records)), sent()]).toEqual(['TransactionTooLarge', ['read']]);
  }));

inBothLayouts(
  'a failed migration stops no other program, and a build misses no invalid record behind it',
  async ({ db }) => {
    const [old, users] = [bareIn(db), taggedIn(db)];
    const invalid = { tags: 5 } as never;
    await old.putMany([
      { key: 'a', value: {} },
      { key: 'b', value: {} },
      { key: 'c', value: invalid },
    ]);
    expect([await codeOf(users.migrate({ batchSize: 1 })), await codeOf(old.put('a', invalid))]).toEqual([
      'InvalidArgument',
      'done',
    ]);
    await old.delete('c');
    await expect(users.migrate()).rejects.toThrow('cannot hold the record "a"');
    await old.put('a', { tags: ['x'] });
    await old.putMany(numbered(20, (i) => ({ key: `z${i}`, value: {} })));
    let written: Promise<unknown> | undefined;
    const overtaken = users.migrate({
      batchSize: 1,
      onProgress: ({ done }) => void (done === 3 && (written = old.put('b', invalid))),
    });
    await expect(overtaken).rejects.toThrow('cannot hold the record "b"');
    await written;
    await old.delete('b');
    await users.migrate();
    await expect(old.put('b', invalid)).rejects.toMatchObject({ hint: expect.stringContaining("dropIndex('tag')") });
    expect([await users.index('tag').check(), (await db.count(prefix(['t', 'progress']))).keys]).toEqual([CLEAN, 0]);
  },
);

inOneRegion('a second build finds the duplicate that the first has passed', async ({ db }) => {
  await bareIn(db).putMany(['x', 'x', 'y', 'z'].map((address, i) => ({ key: `u${i}`, value: { email: address } })));
  const migrate = () => codeOf(usersIn(db).migrate({ batchSize: 2 }));
  expect([await migrate(), await migrate()]).toEqual(['UniqueViolation', 'UniqueViolation']);
});

inOneRegion('neither a migration nor a restore changes the format of a table with records', async ({ db }) => {
  const packed = table(db.sub(['p']), { key: utf8, value: msgpack(), indexes: {} });
  await Promise.all([packed.put('a', {}), bareIn(db).put('b', {})]);
  await expect(table(db.sub(['p']), { ...CODECS, indexes: {} }).migrate()).rejects.toThrow(
    'stored as msgpack, not as json',
  );
  const store = new MemoryObjectStore();
  await createBackup(db, store, { prefixes: [['t']] });
  const restoring = restoreBackup(db, store, { prefix: ['t'], toPrefix: ['p'], onConflict: 'keep', documents: false });
  await expect(restoring).rejects.toThrow('stores msgpack, but the one in the backup stores json');
  expect([(await packed.describe())?.codecs?.value, (await packed.count(all())).keys]).toEqual(['msgpack', 1]);
});
