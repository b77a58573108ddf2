/** A call either does what its arguments ask for or rejects. It never resolves after doing something else. */
import { describe, expect, test } from 'vitest';
import { tuple, utf8Codec } from '../../../src/client/kv/codecs.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { json } from '../../../src/client/kv/json-codec.ts';
import { all, prefix, range, within } from '../../../src/client/kv/ranges.ts';
import { FakeCluster } from './fake-cluster.ts';

async function open() {
  const cluster = new FakeCluster();
  const raw = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
  const db = raw.withCodec({ key: utf8Codec, value: json<{ n: number }>() });
  return { cluster, raw, db, run: <T>(call: Promise<T>) => cluster.clock.drive(call) };
}

const INVALID = { code: 'InvalidArgument' };

describe('update', () => {
  test.each([5n, 0n])('writes a value that was changed in place (revision %i)', async (revision) => {
    const { cluster, raw, db, run } = await open();
    cluster.put('object', '{"n":1}', { revision });
    cluster.put('bytes', 'a', { revision });
    const { value } = await run(db.update('object', (current) => Object.assign(current ?? {}, { n: 2 })));
    await run(raw.update('bytes', (current) => current?.fill(0x62)));
    expect([value, cluster.get('object'), cluster.get('bytes')]).toEqual([{ n: 2 }, '{"n":2}', 'b']);
  });

  test('does not rewrite an unchanged value that another program formatted differently', async () => {
    const { cluster, db, run } = await open();
    cluster.put('k', '{ "n": 1 }');
    await run(db.update('k', (current) => current));
    expect(cluster.receivedKinds('DataWrite')).toEqual([]);
  });

  test('renews the TTL of an unchanged value, and does not create an absent one', async () => {
    const { cluster, db, run } = await open();
    await run(db.put('k', { n: 1 }, { ttlMs: 3_000 }));
    await run(db.update('k', (current) => current, { ttlMs: 60_000 }));
    expect(await run(db.ttl('k'))).toBeGreaterThan(59_000);
    await run(db.update('absent', (current) => current, { ttlMs: 60_000 }));
    expect(cluster.keys()).toEqual(['k']);
  });

  test.each([0, 30])('500 concurrent calls make no more requests than sequential ones (callback %i ms)', async (ms) => {
    const { cluster, db, run } = await open();
    const add = async (current: { n: number } | undefined) => {
      if (ms > 0) {
        await new Promise<void>((resolve) => void cluster.clock.setTimer(ms, resolve, 'callback'));
      }
      return { n: (current?.n ?? 0) + 1 };
    };
    await run(Promise.all(Array.from({ length: 500 }, () => db.update('k', add, { timeoutMs: 60_000 }))));
    expect(cluster.get('k')).toBe('{"n":500}');
    expect([cluster.receivedKinds('DataGet').length, cluster.receivedKinds('DataWrite').length]).toEqual([500, 500]);
  });

  test('a callback that hangs holds the key only until its own deadline', async () => {
    const { db, run } = await open();
    void db.update('k', () => new Promise(() => {}), { timeoutMs: 100 });
    expect((await run(db.update('k', () => ({ n: 1 })))).value).toEqual({ n: 1 });
  });
});

describe('writeMany', () => {
  test.each([
    { ifAbsent: true },
    { ifRevision: 5n },
    { ifNotExists: true },
    { expected: { n: 1 } },
    { ttl: 1000 },
    { TTL: 1000 },
    { ttlms: 1000 },
    { ttl_ms: 1000 },
    { tltMs: 1000 },
    { ttlSeconds: 1 },
    { expiresIn: 1000 },
    { timeoutMs: 1000 },
    { expiresAtMs: 1000 },
  ])('rejects an operation with %o and writes nothing', async (extra) => {
    const { cluster, db, run } = await open();
    const ops = [{ key: 'a' }, { key: 'b', ...extra }].map((op) => ({ type: 'put' as const, value: { n: 2 }, ...op }));
    await expect(run(db.writeMany(ops))).rejects.toMatchObject({
      ...INVALID,
      details: { option: Object.keys(extra)[0] },
    });
    expect(cluster.keys()).toEqual([]);
  });

  test('accepts spread entries and fields of the program', async () => {
    const { cluster, db, run } = await open();
    cluster.put('a', '{"n":1}', { revision: 5n, expireAtMs: 4_000_000_000_000 });
    const entries = await run(db.scan(all(), { details: true }).toArray());
    const own = { id: 7, title: 't', items: [], values: [], keys: [], iframe: 1, ifAbsent: false, ttl: undefined };
    await run(db.writeMany(entries.map((entry) => ({ ...entry, ...own, type: 'put', key: 'b' }))));
    await run(db.writeMany(entries.map((entry) => ({ ...entry, type: 'delete' }))));
    expect(cluster.keys()).toEqual(['b']);
  });

  test.each([0, -1, 60_000, 1_800_000_000, 1e12 + 0.5, Infinity, '4000000000000'])(
    'rejects the expiry time %j',
    async (expireAtMs) => {
      const { db, run } = await open();
      const op = { type: 'put', key: 'a', value: { n: 1 }, expireAtMs: expireAtMs as number } as const;
      await expect(run(db.writeMany([op]))).rejects.toMatchObject(INVALID);
    },
  );
});

test.each(['', new Uint8Array(), []])('an empty prefix or end (%j) is refused', async (given) => {
  const { raw, run } = await open();
  const empty = given as string;
  for (const call of [
    () => raw.deleteRange(prefix(empty)),
    () => raw.deleteRange(range('a', empty)),
    () => raw.deleteRange(range('a', '', utf8Codec)),
    () => raw.deleteRange(prefix([], tuple(utf8Codec))),
    () => raw.deleteRange(within(empty, {})),
    () => raw.sub(empty).deleteRange(all()),
    () => raw.sub('tenants/').sub(empty).deleteRange(all()),
    () => raw.changes({ prefix: empty }).ready,
    () => raw.admin().streams.create('orders', { prefix: empty }),
    () => raw.admin().mergeRange({ prefix: empty }),
    () => raw.admin().mergeRange({ start: 'a', end: '' }),
  ]) {
    await expect(run(Promise.resolve().then<unknown>(call)), String(call)).rejects.toThrow('would not limit the keys');
  }
});

test('compareAndSwap deletes only when value is explicitly undefined', async () => {
  const { cluster, db, run } = await open();
  cluster.put('k', '{"n":1}', { revision: 5n });
  await expect(run(db.compareAndSwap('k', { expected: { n: 1 } } as never))).rejects.toMatchObject(INVALID);
  await expect(run(db.compareAndSwap('k', { ifRevision: 5n } as never))).rejects.toMatchObject(INVALID);
  expect(cluster.keys()).toEqual(['k']);
  expect((await run(db.compareAndSwap('k', { expected: { n: 1 }, value: undefined }))).swapped).toBe(true);
  expect(cluster.keys()).toEqual([]);
});

test('misplaced, misspelled and ambiguous fields of other nested arguments are rejected', async () => {
  const { cluster, db, run } = await open();
  cluster.put('k', '{"n":1}');
  const admin = db.admin();
  const data = admin.regionData({ timeoutMs: 1000 });
  const entry = { key: Uint8Array.of(1), value: Uint8Array.of(1) };
  const constraints = [{ key: 'zone', op: 'in', value: ['a'] }];
  const calls: (() => unknown)[] = [
    () => db.put('k', { n: 2 }, { ifAbsent: 'true' as never }),
    () => db.get('k', { details: 1 as never }),
    () => db.deleteRange({ ...all(), limit: 1 } as never),
    () => db.scan({ ...prefix('k'), reverse: true } as never),
    () => db.watch(all(), { initial: 'yes' as never }),
    () => json({ validator: () => 1 } as never),
    () => data.write([entry], { when: 'ifAbsent' as never }),
    () => data.write([{ ...entry, ttlMs: 5 } as never]),
    () => admin.moveRegion(1, { fromStore: 1, toStore: 2, dryRun: true } as never),
    () => admin.mergeRegions({ source: 1, target: 2, dryRun: true } as never),
    () => admin.migrateRegion(1, { toStore: 2, toEngine: 'lmdb' }),
    () => admin.splitRegion(1, [], { expectEpoch: { confver: 1, version: 1 } as never }),
    () => admin.maintenance.set({ regionId: 1, partition: 'p' }, 'paused'),
    () => admin.maintenance.set({ regionId: 1, forMs: 5 } as never, 'paused'),
    () => admin.rules.set({ group: 'g', id: 'i', role: 'voter', count: 1, constraints } as never),
  ];
  for (const call of calls) {
    await expect(run(Promise.resolve().then(call)), String(call)).rejects.toMatchObject(INVALID);
  }
  expect([cluster.keys(), cluster.get('k')]).toEqual([['k'], '{"n":1}']);
});

test('an operator request lists each valid option once', async () => {
  const { db, run } = await open();
  await expect(run(db.admin().scatterRegion(1, { xyzxyzxyzxyz: 1 } as never))).rejects.toMatchObject({
    hint: 'valid options: timeoutMs, signal, dryRun, expectEpoch, reason, within',
  });
});

test('a call refuses a function that it would never run', async () => {
  const { cluster, db, run } = await open();
  const callWithFunction = (target: object, name: string, ...args: unknown[]): Promise<unknown> =>
    (Reflect.get(target, name) as (...all: unknown[]) => Promise<unknown>).call(target, ...args, () => {});
  const refusal = /takes no function/;
  await expect(callWithFunction(db, 'lease', {})).rejects.toThrow(refusal);
  await expect(callWithFunction(db, 'snapshot', {})).rejects.toThrow(refusal);
  await expect(callWithFunction(db, 'put', 'k', { n: 1 }, {})).rejects.toThrow(refusal);
  await expect(callWithFunction(db.election('e'), 'campaign', { n: 1 }, {})).rejects.toThrow(refusal);
  await expect(run(db.transaction((tx) => callWithFunction(tx, 'scan', all(), {})))).rejects.toThrow(refusal);
  expect(() => callWithFunction(db, 'watch', all(), {})).toThrow(refusal);
  expect(cluster.received).toEqual([]);
});

test.each(['ttlMs', 'timeoutMs'])('the message says that %s was a string', async (name) => {
  const { db } = await open();
  await expect(db.put('k', { n: 1 }, { [name]: '5000' })).rejects.toThrow('got the string "5000"');
  await expect(db.lock('k', { [name]: '5000' })).rejects.toThrow('got the string "5000"');
});
