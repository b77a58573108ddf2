/** Ranges, large transactions, additions and turns stay on the path without timestamps. The random profiles add faults. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { all, from, range } from '../../src/index.ts';
import { WriteMemories } from '../../src/region/conflicts/memories.ts';
import { WriteMemory } from '../../src/region/conflicts/write-memory.ts';
import { numbered } from '../support/stubs.ts';
import { fill, keysOf, type Numbers, numbersOf } from '../support/txn-progress.ts';
import { reasonIn, scenario, type Setup, transfer, type Tx } from './one-region-scenario.ts';

const BD = range('b', 'd');

const READS: [string, (tx: Tx) => unknown][] = [
  ['a scan', (tx) => tx.scan(BD).toArray()],
  ['a scan in reverse', (tx) => tx.scan(BD, { reverse: true, keysOnly: true }).toArray()],
  ['a page', (tx) => tx.page(BD, { limit: 5 })],
  ['a count', (tx) => tx.count(BD)],
];

/** Reads, lets something happen in the first run, and writes. Returns the code of the error, or the number of runs. */
async function around(db: Numbers, read: (tx: Tx) => unknown, meanwhile: () => Promise<unknown>, attemptsMax = 1) {
  let runs = 0;
  const body = async (tx: Tx) => {
    await read(tx);
    await (++runs === 1 ? meanwhile() : undefined);
    tx.put('a', 2);
  };
  return db.transaction(body, { attemptsMax, timeoutMs: 30_000 }).then(
    () => runs,
    ({ code }: { code: string }) => code,
  );
}

const makeVersioned = (db: Numbers) => db.transaction((tx) => tx.count(all()));

async function moveLeader({ calm }: Setup): Promise<void> {
  const { id, leader, peers } = await calm.region('a');
  await calm.carryOut(calm.admin.transferLeader(id, peers.find(({ storeId }) => storeId !== leader?.storeId)!.storeId));
}

describe.each(READS)('%s', (_, read) => {
  test('and a put are one read and one write, also without PD', () =>
    scenario(async ({ calm, db, sent, regions }) => {
      await db.transaction(transfer);
      sent();
      calm.cluster.pdHost!.clock.stall(5_000);
      expect([await around(db, read, async () => {}), sent()]).toEqual([1, ['page', 'commit']]);
      await calm.sleep(6_000);
      expect(await regions()).toBe('plain,plain');
    }));

  test.each(['plain', 'versioned'])('conflicts with exactly the changes in its range, in a %s region', (kind) =>
    scenario(async ({ db, other, sent }) => {
      const cases: [() => Promise<unknown>, number | string][] = [
        [() => other.put('bb', 1), 'Conflict'],
        [() => other.put('b', 22), 'Conflict'],
        [() => other.increment('b', 100), 'Conflict'],
        [() => other.put('bc', 1, { ifAbsent: true }), 'Conflict'],
        [() => other.delete('bb'), 'Conflict'],
        [() => other.deleteRange(range('bc', 'bd')), 'Conflict'],
        [() => other.put('d', 1), 1],
        [() => other.put('b', 3, { ifAbsent: true }).catch(() => {}), 1],
        [() => other.deleteRange(range('bx', 'by')), 1],
        [() => other.transaction(async (tx) => tx.put('e', (await tx.get('b'))!)), 1],
      ];
      await (kind === 'versioned' ? makeVersioned(db) : undefined);
      const outcomes = [];
      for (const [change] of cases) {
        outcomes.push(await around(db, read, change));
      }
      expect([outcomes, reasonIn(sent())]).toEqual([cases.map(([, outcome]) => outcome), undefined]);
    }),
  );

  test('commits only before a value in its range expires', () =>
    scenario(async ({ calm, db, other, regions }) => {
      await other.put('bb', 1, { ttlMs: 1000 });
      expect(await around(db, read, () => calm.sleep(100))).toBe(1);
      expect(await around(db, read, () => calm.sleep(1000))).toBe('Conflict');
      // The read itself removes this value, which is no conflict.
      await other.put('bb', 1, { ttlMs: 10 });
      await calm.sleep(20);
      expect([await around(db, read, async () => {}), await regions()]).toEqual([1, 'plain,plain']);
    }));
});

describe.each<[string, (setup: Setup) => Promise<unknown>]>([
  ['a new leader', moveLeader],
  ['a split', async ({ calm }) => calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, ['g']))],
  ['so many writes that the memory overflows', ({ other }) => fill(other, keysOf('k'.repeat(4000), 1100))],
  ['a pause after which the leader has dropped its memory', ({ calm }) => calm.sleep(12_000)],
  ['the start of versioning', ({ other }) => makeVersioned(other)],
])('after %s', (_, event) => {
  test.each<[string, (tx: Tx) => unknown]>([READS[0]!, READS[3]!, ['a get', (tx) => tx.get('b')]])(
    '%s commits without timestamps, unless it has changed',
    (_name, read) =>
      scenario(async (setup) => {
        expect(await around(setup.db, read, () => event(setup))).toBe(1);
        expect(reasonIn(setup.sent())).toBeUndefined();
      }).then(() =>
        scenario(async (setup) => {
          expect(await around(setup.db, read, () => setup.other.delete('b').then(() => event(setup)))).toBe('Conflict');
        }),
      ),
  );
});

test('a range takes timestamps if the leader never remembers enough, and the function runs once', () =>
  scenario(async ({ db, sent }) => {
    const reaches = vi.spyOn(WriteMemory.prototype, 'reaches').mockReturnValue(false);
    onTestFinished(() => reaches.mockRestore());
    expect([await around(db, READS[0]![1], async () => {}), reasonIn(sent())]).toEqual([1, 'prewrite: range']);
  }));

test('a scan is checked only up to its last key, and may have a range that reaches into other regions', () =>
  scenario(async ({ db, other, regions }) => {
    const first = (tx: Tx) => tx.scan(from('b'), { limit: 1 }).toArray();
    expect(await around(db, first, () => other.put('bb', 1))).toBe(1);
    expect(await around(db, first, () => other.put('b', 2))).toBe('Conflict');
    expect(await regions()).toBe('plain,plain');
  }));

test('the renewal of a lease in a scanned range is no conflict, but another value is', () =>
  scenario(async ({ calm, db, other, regions }) => {
    const write = (value: number) => () => calm.sleep(300).then(() => other.put('c', value, { ttlMs: 9000 }));
    await write(7)();
    expect(await around(db, READS[0]![1], write(7))).toBe(1);
    expect(await around(db, READS[1]![1], write(7))).toBe(1);
    expect(await around(db, (tx) => tx.has('c'), write(7))).toBe(1);
    expect([await around(db, READS[0]![1], write(8)), await regions()]).toEqual(['Conflict', 'plain,plain']);
  }));

test('a deleted range is one read and one write, and leaves no key behind that is inserted meanwhile', () =>
  scenario(async ({ db, other, sent, holdCommit, regions }) => {
    await db.transaction(transfer);
    sent();
    await db.transaction((tx) => tx.deleteRange(range('c', 'd')));
    expect(sent()).toEqual(['page', 'commit']);
    const held = holdCommit();
    const deleting = db.transaction((tx) => tx.deleteRange(BD));
    const commit = await held;
    await other.put('bb', 1);
    commit.breakStream();
    await deleting;
    expect([(await db.count(BD)).keys, await regions()]).toEqual([0, 'plain,plain']);
  }));

test('thousands of keys are read, scanned and written in one plain commit, which has no checks in the log', () =>
  scenario(async ({ db, sent, regions }) => {
    const keys = keysOf('k', 3000);
    await fill(db, keys);
    const proposed = vi.spyOn(WriteMemory.prototype, 'noteProposed');
    onTestFinished(() => proposed.mockRestore());
    await db.transaction(async (tx) => {
      const scanned = await tx.scan(range('k', 'l')).toArray();
      const values = await tx.getMany(keys);
      for (const key of keysOf('absent', 100)) {
        expect(await tx.has(key)).toBe(false);
      }
      keys.forEach((key, i) => tx.put(key, values[i]! + scanned.length));
    });
    expect(proposed.mock.calls.map(([{ ops }]) => ops.length)).toEqual([3000]);
    expect([sent().length, await db.get(keys[2999]!), await regions()]).toEqual([111, 3001, 'plain,plain']);
  }));

test('a region that transactions only scan and write becomes plain again', () =>
  scenario(async ({ calm, db, sent, regions }) => {
    await makeVersioned(db);
    const runs = new Set();
    for (let i = 0; i < 100; i++) {
      runs.add(await around(db, READS[i % READS.length]![1], () => calm.sleep(600)));
    }
    expect([[...runs], reasonIn(sent()), await regions()]).toEqual([[1], undefined, 'plain,plain']);
  }));

test('a region without transactions has no memory, and the memories of a store are limited', () =>
  scenario(async ({ calm, db }) => {
    const answered = vi.spyOn(WriteMemories.prototype, 'noteAnswered');
    onTestFinished(() => answered.mockRestore());
    const largest = async (): Promise<number> => {
      await fill(db, keysOf('k'.repeat(4000), 1500));
      return Math.max(...(answered.mock.contexts as WriteMemories[]).map(({ bytes }) => bytes));
    };
    expect(await largest()).toBe(0);
    await db.transaction(transfer);
    expect(await largest()).toSatisfy((bytes: number) => bytes > 2 ** 20 && bytes <= 2 ** 22);
    await calm.sleep(12_000);
    expect(await largest()).toBe(0);
  }));

describe('every attempt sees one state of its ranges', () => {
  const sum = async (tx: Tx) => (await tx.scan(BD).toArray()).reduce((total, { value }) => total + value, 0);
  const many = (tx: Tx) => tx.getMany([...keysOf('absent', 9), 'b', 'c']).then((v) => v.at(-1)! + v.at(-2)!);
  const get = async (tx: Tx) => (await tx.get('a'))!;

  test.each<[string, (tx: Tx) => Promise<number>, (tx: Tx) => Promise<number>, [string, string], number[][]]>([
    ['a key after a range', sum, get, ['a', 'b'], [[2], [3, 0]]],
    ['a range after a key', get, sum, ['a', 'b'], [[1], [0, 3]]],
    ['a key after many keys', many, get, ['a', 'b'], [[2], [3, 0]]],
    ['a key that has changed alone', sum, get, ['a', 'e'], [[2, 0]]],
    ['a range that has changed alone', get, sum, ['e', 'b'], [[1, 3]]],
    ['a key that has not changed', sum, get, ['e', 'b'], [[2, 1]]],
    ['a range that has not changed', get, sum, ['a', 'e'], [[1, 2]]],
  ])('%s', (_, first, second, keys, expected) =>
    scenario(async ({ db, other, regions }) => {
      const seen: number[][] = [];
      await db.transaction(async (tx) => {
        const state = [await first(tx)];
        await (seen.push(state) === 1 ? other.transaction((own) => transfer(own, ...keys)) : undefined);
        state.push(await second(tx));
      });
      expect([seen, await regions()]).toEqual([expected, 'plain,plain']);
    }),
  );

  test('a fetched value that has changed is no renewal, even if the function has so far only asked for its key', () =>
    scenario(async ({ db, other }) => {
      await other.put('c', 100, { ttlMs: 60_000 });
      const move = (tx: Tx) => {
        tx.put('c', 0, { ttlMs: 60_000 });
        tx.put('a', 101);
      };
      const sums: number[] = [];
      let runs = 0;
      await db.transaction(async (tx) => {
        let sum = 0;
        runs++;
        await tx.has('c');
        for await (const { key, value } of tx.scan(BD)) {
          await (runs === 1 && key === 'b' ? other.transaction(move) : undefined);
          sum += key === 'b' ? (await tx.get('a'))! : value;
        }
        tx.put('e', sums[sums.push(sum) - 1]!);
      });
      expect([sums, await db.get('e')]).toEqual([[101], 101]);
    }));

  test('a page that ends early in reverse', () =>
    scenario(async ({ db, other }) => {
      const seen: number[][] = [];
      await db.transaction(async (tx) => {
        const state = [await get(tx)];
        await (seen.push(state) === 1 ? other.transaction((own) => transfer(own, 'a', 'c')) : undefined);
        const [last] = await tx.scan(BD, { reverse: true, limit: 1 }).toArray();
        state.push(last!.value);
      });
      expect(seen).toEqual([[1], [0, 2]]);
    }));

  test('a value that has expired since the earlier reads does not count as old', () =>
    scenario(async ({ calm, db, other }) => {
      await other.put('a', 1, { ttlMs: 500 });
      const seen: unknown[][] = [];
      await db.transaction(async (tx) => {
        const state: unknown[] = [await sum(tx)];
        await (seen.push(state) === 1 ? other.put('b', 2).then(() => calm.sleep(600)) : undefined);
        state.push(await tx.get('a'));
      });
      expect(seen).toEqual([[2], [3, undefined]]);
    }));
});

describe('tx.add', () => {
  test('never conflicts within a region, and fails a transaction that has read the counter', () =>
    scenario(async ({ db, other, regions }) => {
      const add = (i: number) =>
        (i % 2 === 0 ? db : other).transaction(
          async (tx) => {
            tx.put(`k${i}`, (await tx.get(`k${i}`)) ?? i);
            tx.add('count', 3);
            tx.add('count', -1);
          },
          { attemptsMax: 1 },
        );
      await Promise.all(numbered(40, add));
      expect(
        await around(
          db,
          (tx) => tx.get('count'),
          () => add(41),
        ),
      ).toBe('Conflict');
      expect([await db.get('count'), await regions()]).toEqual([82, 'plain,plain']);
    }));

  test('does not hide a change of its counter from a scan of the same transaction', () =>
    scenario(async ({ db, other }) => {
      const scanAndAdd = async (tx: Tx) => {
        await tx.scan(BD).toArray();
        tx.add('b');
      };
      expect(await around(db, scanAndAdd, () => other.increment('b', 10))).toBe('Conflict');
      expect(await db.get('b')).toBe(11);
    }));

  test('is right across regions', () =>
    scenario(async ({ db, other }) => {
      const add = (tx: Tx) => ['a', 'x', 'y'].forEach((key) => tx.add(key));
      await Promise.all(numbered(20, (i) => (i % 2 === 0 ? db : other).transaction(add)));
      expect(await db.getMany(['a', 'x', 'y'])).toEqual([21, 21, 20]);
    }));

  /** Eight callers sell five of their own product each, and add to the totals. Returns how often the function has run. */
  async function sell({ db, other }: Setup, product: string, totals: string[], more?: (tx: Tx) => unknown) {
    let runs = 0;
    const sale = async (tx: Tx, key: string) => {
      runs++;
      await more?.(tx);
      tx.put(key, ((await tx.get(key)) ?? 0) - 1);
      totals.forEach((total) => tx.add(total, 3));
    };
    const caller = async (i: number) => {
      for (let n = 0; n < 5; n++) {
        await (i % 2 === 0 ? db : other).transaction((tx) => sale(tx, `${product}${i}`));
      }
    };
    await Promise.all(numbered(8, caller));
    expect(await db.getMany(totals)).toEqual(totals.map(() => 120));
    return runs;
  }

  test.each<[string, string, string[], ((tx: Tx) => unknown)?]>([
    ['after the products', 'd', ['total']],
    ['before the products', 'p', ['e']],
    ['in both regions', 'p', ['e', 'total']],
    ['beside a key that is only read', 'p', ['e'], (tx) => tx.get('a')],
    ['with a key that is only read in the other region', 'd', ['total'], (tx) => tx.get('a')],
    ['with reads in both regions', 'd', ['e', 'total'], (tx) => tx.getMany(['a', 'x'])],
  ])('lets forty sales take forty attempts, with a total %s', (_, product, totals, more) =>
    scenario(async (setup) => expect(await sell(setup, product, totals, more)).toBe(40)),
  );

  test('conflicts across regions, and is still right, while a store of 0.15.0 may be in the cluster', () =>
    scenario(async (setup) => expect(await sell(setup, 'd', ['total'])).toBeGreaterThan(40), { levelAtMs: Infinity }));

  test.each<[string, (other: Numbers) => Promise<unknown>, unknown, number | undefined]>([
    ['a put', (other) => other.put('x', 7), 'committed', 5],
    ['a delete', (other) => other.delete('x'), 'committed', -2],
    ['another expiry', (other) => other.put('x', 7, { ttlMs: 5000 }), 'Conflict', 7],
    ['a value that is no counter', (other) => other.put('x', 0.5), 'Conflict', 0.5],
    [
      'a value that is too low',
      (other) => other.put('x', Number.MIN_SAFE_INTEGER),
      'Conflict',
      Number.MIN_SAFE_INTEGER,
    ],
  ])('across regions after %s', (_, change, outcome, value) =>
    scenario(async ({ db, other }) => {
      await makeVersioned(db);
      const add = async (tx: Tx) => {
        await tx.getMany(['a', 'y']);
        await change(other);
        tx.add('x', -2);
      };
      const result = await db.transaction(add, { attemptsMax: 1 }).then(
        () => 'committed',
        ({ code }: { code: string }) => code,
      );
      expect([result, await db.get('x')]).toEqual([outcome, value]);
    }),
  );

  test.each<[string, (tx: Tx) => unknown]>([
    ['a get', (tx) => tx.getMany(['b', 'x'])],
    ['a scan', (tx) => tx.scan(all()).toArray()],
  ])('across regions conflicts after %s of its counter', (_, read) =>
    scenario(async ({ db, other }) => {
      await makeVersioned(db);
      const readAndAdd = async (tx: Tx) => (await read(tx), tx.add('x'));
      expect([await around(db, readAndAdd, () => other.increment('x', 10)), await db.get('x')]).toEqual([
        'Conflict',
        11,
      ]);
    }),
  );

  test('across regions conflicts with snapshot isolation after a count has missed its counter', () =>
    scenario(async ({ db, other }) => {
      await makeVersioned(db);
      const addFirst = async (tx: Tx) => {
        await tx.count(all());
        await other.increment('total', 10);
        tx.put('a', 2);
        tx.add('total');
      };
      await expect(db.transaction(addFirst, { isolation: 'snapshot', attemptsMax: 1 })).rejects.toMatchObject({
        code: 'Conflict',
      });
      expect(await db.get('total')).toBe(10);
    }));

  test('across regions keeps the expiry of a counter, and shows each sum to a watch', () =>
    scenario(async (setup) => {
      const { db } = setup;
      await db.put('e', 0, { ttlMs: 60_000 });
      const expiresAt = (await db.get('e', { details: true }))?.expireAtMs;
      const watch = db.watchKey('e');
      await watch.ready;
      expect(await sell(setup, 'p', ['e'])).toBe(40);
      const seen = [];
      for await (const change of watch) {
        if (seen.push(change.type === 'put' && [change.value, change.expiresAt]) === 40) {
          break;
        }
      }
      expect([seen, typeof expiresAt]).toEqual([numbered(40, (i) => [3 * i + 3, expiresAt]), 'number']);
    }));

  test.each<object>([{}, { details: true }])('is seen by the later calls of its transaction, with %j', (options) =>
    scenario(async ({ db }) => {
      await db.transaction(async (tx) => {
        ['a', 'b', 'bb', 'c', 'd', 'e'].forEach((key) => tx.add(key, 10));
        tx.put('d', 5);
        tx.add('d');
        tx.delete('e');
        tx.add('e', 2);
        expect(await tx.getMany(['a', 'bb', 'd', 'e'])).toEqual([11, 10, 6, 2]);
        expect((await tx.scan(BD).toArray()).map(({ value }) => value)).toEqual([11, 10, 11]);
        expect(await tx.count(BD)).toEqual({ keys: 3, bytes: 10 });
        expect([await tx.increment('a'), await tx.update('b', (n) => 2 * n!)]).toEqual([12, { value: 22 }]);
        tx.add('a');
      }, options);
      expect(await db.getMany(['a', 'b', 'bb', 'c', 'd', 'e'])).toEqual([13, 22, 10, 11, 6, 2]);
    }),
  );

  test.each<object>([{}, { details: true }])(
    'keeps an expiry time, and writes nothing without a counter, with %j',
    (options) =>
      scenario(async ({ db }) => {
        await db.put('a', 1, { ttlMs: 5000 });
        await db.transaction((tx) => ['a', 'b', 'd'].forEach((key) => tx.add(key, 1, { ttlMs: 60_000 })), options);
        const seconds = await Promise.all(['a', 'b', 'd'].map(async (key) => Math.round((await db.ttl(key))! / 1000)));
        expect(seconds).toEqual([5, 60, 60]);
        for (const value of [0.5, Number.MAX_SAFE_INTEGER]) {
          await db.put('c', value);
          const adding = db.transaction((tx) => (tx.put('a', 9), tx.add('b'), tx.add('c')), options);
          await expect(adding).rejects.toMatchObject({
            code: 'InvalidArgument',
            outcome: 'not-applied',
            message: expect.stringContaining('"c" cannot be incremented by 1'),
          });
          expect(await db.getMany(['a', 'b', 'c'])).toEqual([2, 2, value]);
        }
      }),
  );
});

describe('turns at the leader', () => {
  const increment = async (tx: Tx) => tx.put('a', (await tx.get('a'))! + 1);

  const clientsOf = ({ calm }: Setup, count: number) =>
    Promise.all(numbered(count, async (i) => numbersOf((await calm.cluster.connect(`client-${3 + i}`)).braid)));

  test('let many clients commit on one key with at most two runs each', () =>
    scenario(async (setup) => {
      const runs = new Set<number>();
      const work = async (db: Numbers) => {
        for (let i = 0; i < 10; i++) {
          let count = 0;
          await db.transaction((tx) => (count++, increment(tx)));
          runs.add(count);
        }
      };
      await Promise.all((await clientsOf(setup, 12)).map(work));
      expect([Math.max(...runs), await setup.db.get('a'), await setup.regions()]).toEqual([2, 121, 'plain,plain']);
    }));

  test('let a count commit beside transactions that keep writing into its range', () =>
    scenario(async (setup) => {
      let isDone = false;
      const writing = (await clientsOf(setup, 4)).map(async (db, id) => {
        for (let i = 0; i < 1000 && !isDone; i++) {
          await db.transaction((tx) => tx.put(`b${id}/${i}`, 1), { attemptsMax: 1 });
        }
      });
      const slowCount = (tx: Tx) => tx.count(BD).then(() => setup.calm.sleep(50));
      expect(await around(setup.db, slowCount, async () => {}, 9)).toBe(2);
      isDone = true;
      await Promise.all(writing);
      expect(await setup.regions()).toBe('plain,plain');
    }));

  test.each<[string, number, () => Promise<void>]>([
    ['hangs', 200, () => new Promise(() => {})],
    ['throws', 40, () => Promise.reject(new Error('no'))],
  ])('a caller that %s in its turn delays the others by less than %d ms', (_, limitMs, end) =>
    scenario(async ({ calm, db, other }) => {
      let runs = 0;
      const inTurn = new Promise<void>((resolve) => {
        const body = async (tx: Tx) => {
          await increment(tx);
          await (++runs === 1 ? other.put('a', 5) : (resolve(), end()));
        };
        db.transaction(body, { timeoutMs: 1000 }).catch(() => {});
      });
      await inTurn;
      const startMs = calm.cluster.pdHost!.clock.monoMs();
      await other.transaction(increment, { attemptsMax: 1 });
      expect([await db.get('a'), calm.cluster.pdHost!.clock.monoMs() - startMs < limitMs]).toEqual([6, true]);
      await calm.sleep(1500);
    }),
  );

  test('move on to a new leader', () =>
    scenario(async (setup) => {
      const work = async (db: Numbers) => {
        for (let i = 0; i < 8; i++) {
          await db.transaction(increment, { timeoutMs: 1500 });
        }
      };
      await Promise.all([
        ...(await clientsOf(setup, 20)).map(work),
        setup.calm.sleep(300).then(() => moveLeader(setup)),
      ]);
      expect(await setup.db.get('a')).toBe(161);
    }));
});
