/** An ordinary mistake of an application ends in an error that names it, and never in lost or repeated writes. */
import { describe, expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { sleep } from '../../../src/env/clock.ts';
import { all, type Braid, type Codec, json, prefix, type Transaction, tuple, u64be, utf8 } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

type Db = Braid<string, number>;
type Tx = Transaction<string, number>;

/** The keys `a` and `x` are in different regions, and both have the value 100. */
async function open() {
  const cluster = new FakeCluster({ splits: ['m'] });
  const { clock } = cluster;
  const db = (await clock.drive(connectWith(cluster.env, { pd: 'pd:1' }))).withCodec({
    key: utf8,
    value: json<number>(),
  });
  cluster.put('a', '100');
  cluster.put('x', '100');
  /** Returns the error of a call, or its result. */
  const end = async (promise: Promise<unknown>): Promise<unknown> => {
    const result = await clock.drive(promise.catch((error: unknown) => error));
    await clock.advance(100);
    return result;
  };
  return {
    cluster,
    clock,
    db,
    end,
    stored: () =>
      cluster
        .keys()
        .map((key) => `${key}=${cluster.get(key)}`)
        .join(' '),
  };
}

const add = async (tx: Tx, key: string, amount: number): Promise<void> =>
  tx.put(key, ((await tx.get(key)) ?? 0) + amount);

const refusal = (text: string, outcome = 'not-applied') => ({
  code: 'InvalidArgument',
  outcome,
  message: expect.stringContaining(text) as string,
});

describe('a missing await', () => {
  const clear = async (tx: Tx): Promise<void> => {
    for await (const { key } of tx.scan(all())) {
      tx.delete(key);
    }
  };

  describe.each([false, true])('at the first use of a region: %s', (isFirstUse) => {
    test.each<[string, (tx: Tx) => unknown]>([
      ['a helper', (tx) => add(tx, 'x', 10)],
      ['a helper that reads a buffered write', (tx) => tx.get('a').then(() => add(tx, 'a', 10))],
      ['has', (tx) => tx.has('x').then(() => tx.delete('x'))],
      ['a loop over a scan', clear],
      [
        'a scan of two regions',
        (tx) =>
          tx
            .scan(all())
            .toArray()
            .then(({ length }) => tx.put('n', length)),
      ],
    ])('before %s writes nothing', async (_, forgotten) => {
      const { cluster, db, end, stored } = await open();
      let reads = 0;
      cluster.txn.before = () =>
        isFirstUse && ++reads === 2 ? { type: 'failed', errors: [{ type: 'too-early', sinceTs: 1n }] } : undefined;
      const body = async (tx: Tx): Promise<void> => {
        await add(tx, 'a', -10);
        forgotten(tx);
      };
      expect(await end(db.transaction(body))).toMatchObject(refusal('await'));
      expect(stored()).toBe('a=100 x=100');
    });
  });

  test('in a function that has written nothing yet is an error too', async () => {
    const { db, end, stored } = await open();
    expect(await end(db.transaction((tx) => ['a', 'x'].map((key) => add(tx, key, 1))))).toMatchObject(refusal('await'));
    expect(stored()).toBe('a=100 x=100');
  });

  test('before a read that fails writes nothing', async () => {
    const { cluster, db, end, stored } = await open();
    cluster.txn.before = ({ type }) =>
      type === 'get' ? { type: 'failed', errors: [{ type: 'abort', code: 'too-old', message: '' }] } : undefined;
    expect(await end(db.transaction((tx) => [tx.put('a', 90), add(tx, 'x', 10)]))).toMatchObject({ code: 'TooOld' });
    expect(stored()).toBe('a=100 x=100');
  });

  test('that shows only during the commit says what was applied', async () => {
    const { cluster, db, end, stored } = await open();
    const body = (tx: Tx): void => {
      tx.put('a', 90);
      cluster.txn.before = () => void tx.get('x');
    };
    expect(await end(db.transaction(body))).toMatchObject(refusal('only the earlier writes', 'unknown'));
    expect(stored()).toBe('a=90 x=100');
  });

  test('before unused reads is harmless', async () => {
    const { cluster, db, end, stored } = await open();
    await end(db.transaction((tx) => [tx.get('x'), tx.has('x'), tx.scan(all()).toArray(), tx.put('a', 1)]));
    expect(stored()).toBe('a=1 x=100');
    expect(cluster.txn.log).not.toContain('validate');
  });

  const promise = Promise.resolve(1) as never;
  const anything = { ...utf8, encode: (value: unknown) => utf8.encode(String(value)) };
  test.each<[string, (db: Db) => unknown]>([
    ['a value', (db) => db.put('a', promise)],
    ['a value in a transaction', (db) => db.transaction((tx) => tx.put('a', tx.get('x') as never))],
    ['a part of a value', (db) => db.put('a', { list: [{}, promise] } as never)],
    [
      'a part of a value with bigints',
      (db) => db.withCodec({ value: json({ numbers: 'bigint' }) }).put('a', [promise]),
    ],
    ['a part of an update', (db) => db.update('a', () => [promise] as never)],
    ['a number', (db) => db.transaction((tx) => tx.put('a', (tx.get('a') as never) - 1))],
    ['a string', (db) => db.put(`user/${db.get('a') as unknown as string}`, 1)],
    ['an expected value', (db) => db.compareAndSwap('a', { expected: promise, value: 1 })],
    ['a key of any codec', (db) => db.withCodec({ key: anything }).put(promise, 1)],
    ['a part of a key', (db) => db.withCodec({ key: tuple(anything) }).put([promise], 1)],
    ['a key of a snapshot', async (db) => (await db.snapshot()).get(promise)],
    ['a list of keys', (db) => db.getMany(promise)],
    ['an operation', (db) => db.writeMany([promise])],
    ['a prefix', (db) => db.deleteRange(prefix(promise))],
    ['the value of a candidate', (db) => db.election('e').campaign(promise)],
  ])('that makes a promise %s is refused', async (_, call) => {
    const { db, end, stored } = await open();
    expect(await end(Promise.resolve(db).then(call))).toMatchObject(refusal('await'));
    expect(stored()).toBe('a=100 x=100');
  });
});

describe('a function that writes its own key through the client', () => {
  const debit = (db: Db): Promise<void> => db.transaction((tx) => add(tx, 'a', -1));
  const reading = (meanwhile: () => unknown) => async (tx: Tx) => {
    await add(tx, 'a', 1000);
    await meanwhile();
  };

  test.each<[string, (db: Db) => unknown]>([
    ['fails', debit],
    ['fails even if it catches the refusal', (db) => debit(db).catch(() => {})],
    ['fails through two levels', (db) => db.transaction(() => debit(db))],
  ])('writes it once and %s', async (_, helper) => {
    const { db, end, stored } = await open();
    expect(await end(db.transaction(reading(() => helper(db))))).toMatchObject(refusal('applied once', 'unknown'));
    expect(stored()).toBe('a=99 x=100');
  });

  test.each<[string, (db: Db, seen: number) => Promise<unknown>]>([
    ['put', (db, seen) => db.put('a', seen - 1)],
    ['update', (db) => db.update('a', (value = 0) => value - 1)],
    ['compareAndSwap', (db, seen) => db.compareAndSwap('a', { expected: seen, value: seen - 1 })],
    ['writeMany', (db, seen) => db.writeMany([{ type: 'put', key: 'a', value: seen - 1 }])],
  ])('in an update writes it once with %s', async (_, helper) => {
    const { db, end, stored } = await open();
    expect(await end(db.update('a', (seen = 0) => helper(db, seen).then(() => 0)))).toMatchObject(
      refusal('applied once', 'unknown'),
    );
    expect(stored()).toBe('a=99 x=100');
  });

  test('may repeat a conditional write that no longer applies', async () => {
    const { db, end } = await open();
    const change = (seen = 0) => db.put('new', 5, { ifAbsent: true }).then(() => seen + 1);
    expect(await end(db.update('new', change))).toMatchObject({ value: 6 });
  });

  test('may provoke one conflict, or several with attemptsMax', async () => {
    const { db, end, stored } = await open();
    let runs = 0;
    expect(
      await end(
        db.transaction(
          reading(() => ++runs === 1 && debit(db)),
          { details: true },
        ),
      ),
    ).toMatchObject({ attempts: 2 });
    expect(
      await end(
        db.transaction(
          reading(() => debit(db)),
          { attemptsMax: 3 },
        ),
      ),
    ).toMatchObject({ code: 'Conflict' });
    expect(stored()).toBe('a=1096 x=100');
  });

  test('may write it once after another caller has caused a conflict', async () => {
    const { clock, db, end, stored } = await open();
    let runs = 0;
    const slow = db.transaction(
      reading(() => (++runs === 2 ? debit(db) : sleep(clock, 1000, 'test'))),
      { details: true },
    );
    const other = sleep(clock, 500, 'test').then(() => debit(db));
    expect(await end(other.then(() => slow))).toMatchObject({ attempts: 3 });
    expect(stored()).toBe('a=1098 x=100');
  });

  test('is not confused with other writers of the same client', async () => {
    const { clock, db, end, stored } = await open();
    const slow = db.transaction(
      reading(() => sleep(clock, 3000, 'test')),
      { details: true, timeoutMs: 60_000 },
    );
    const others = [1500, 4500, 7500].map((delayMs) => sleep(clock, delayMs, 'test').then(() => debit(db)));
    expect(await end(Promise.all(others).then(() => slow))).toMatchObject({ attempts: 4 });
    expect(stored()).toBe('a=1097 x=100');
  });
});

test.each<[string, Codec<unknown>]>([
  ['u64be', u64be],
  ['a tuple', tuple(utf8)],
  ['one byte', { encode: (value: number) => Uint8Array.of(value), decode: (bytes) => bytes[0] }],
  ['hexadecimal text', { ...utf8, decode: (bytes) => Number.parseInt(utf8.decode(bytes), 16) }],
])('increment refuses a view whose values are %s', async (_, value) => {
  const { db, end } = await open();
  expect(await end(db.withCodec({ value }).increment('n', 10_000_000))).toMatchObject(refusal('decimal text'));
});

describe('close', () => {
  test.each<[string, (db: Db) => Promise<unknown>, object]>([
    ['getMany', (db) => db.getMany(['a', 'x']), [100, 100]],
    [
      'writeMany',
      (db) =>
        db.writeMany([
          { type: 'put', key: 'a', value: 1 },
          { type: 'delete', key: 'x' },
        ]),
      [{ type: 'written' }, { type: 'written' }],
    ],
    [
      'queued updates',
      (db) => Promise.all([1, 2].map(() => db.update('a', (n = 0) => n + 1))),
      [{ value: 101 }, { value: 102 }],
    ],
    ['deleteRange', (db) => db.deleteRange(all()), { regionsDone: 2 }],
    ['a scan', (db) => db.scan(all(), { pageSize: 1 }).toArray(), [{ key: 'a' }, { key: 'x' }]],
    ['regions', (db) => db.regions(all()), [{}, {}]],
    ['snapshot', (db) => db.snapshot().then(({ ts }) => [typeof ts]), ['bigint']],
  ])('waits for %s, and refuses a new call', async (_, call, result) => {
    const { cluster, clock, db, end } = await open();
    const calls = [call(db), db.close(), call(db).catch((error: unknown) => error)];
    expect(await end(Promise.all(calls))).toMatchObject([result, undefined, { code: 'ClientClosed' }]);
    expect([cluster.txn.holds.size, clock.pendingTimers]).toEqual([0, 0]);
  });

  test('waits for the reads of a snapshot', async () => {
    const { clock, db, end } = await open();
    const snapshot = await clock.drive(db.snapshot());
    const calls = [snapshot.scan(all()).toArray(), snapshot.getMany(['a', 'x']), db.close()];
    expect(await end(Promise.all(calls))).toMatchObject([[{ key: 'a' }, { key: 'x' }], [100, 100], undefined]);
  });
});
