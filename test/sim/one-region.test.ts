/** A transaction within one region is one read and one conditional write. The random profiles add faults. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { FULL_RANGE, rangeContains } from '../../src/base/key-range.ts';
import { connectWith } from '../../src/client/connect.ts';
import { commitIdsRange } from '../../src/engine/keyspace.ts';
import { all, arrayKey, json, range } from '../../src/index.ts';
import { table } from '../../src/table/index.ts';
import { RegionAccess } from '../../src/kv/region-access.ts';
import { numbered } from '../support/stubs.ts';
import { fill, keysOf, type Numbers, numbersOf } from '../support/txn-progress.ts';
import { StorePd } from '../../src/server/pd-client.ts';
import { reasonIn, scenario, type Setup, transfer, type Tx } from './one-region-scenario.ts';
import { longTest } from '../support/depth.ts';

test('a transaction in a plain region sends only its reads and one write, also without PD', () =>
  scenario(async ({ calm, db, sent, regions }) => {
    calm.cluster.pdHost!.clock.stall(10_000);
    await db.transaction(async (tx) => {
      const [a, b] = await Promise.all([tx.get('a'), tx.getMany(['b', 'absent']), tx.has('c')]);
      tx.put('a', a! + b[0]! + (await tx.get('a'))!);
    });
    expect(sent()).toEqual(['read', 'commit']);
    await db.transaction(transfer);
    expect(sent()).toEqual(['read', 'read', 'commit']);
    expect(await db.transaction((tx) => tx.getMany(['a', 'b']))).toEqual([2, 2]);
    expect(sent()).toEqual(['read']);
    await db.writeMany(
      [
        { type: 'put', key: 'd', value: 4, ttlMs: 60_000 },
        { type: 'delete', key: 'c' },
      ],
      { atomic: true },
    );
    expect(await db.transaction((tx) => tx.increment('d'))).toBe(5);
    expect(sent()).toEqual(['commit', 'read', 'commit']);
    expect([await db.get('c'), Math.round((await db.ttl('d'))! / 1000)]).toEqual([undefined, 60]);
    await calm.sleep(12_000);
    expect(await regions()).toBe('plain,plain');
  }));

test.each<[string, string, (other: Numbers) => Promise<unknown>]>([
  ['changes', 'c', (other) => other.put('c', 1)],
  ['is deleted', 'c', (other) => other.delete('c')],
  ['is created', 'd', (other) => other.put('d', 1)],
])('a key that was only read and %s is a conflict', (_, key, change) =>
  scenario(async ({ db, other, regions }) => {
    const body = async (tx: Tx) => {
      await tx.has(key);
      await change(other);
      tx.put('a', 2);
    };
    await expect(db.transaction(body, { attemptsMax: 1 })).rejects.toMatchObject({
      code: 'Conflict',
      outcome: 'not-applied',
      message: expect.stringContaining('was changed by another writer'),
      details: { key, attempts: 1 },
    });
    expect([await db.get('a'), await regions()]).toEqual([1, 'plain,plain']);
  }),
);

test('a value that expires before the commit is a conflict, and its renewal is none', () =>
  scenario(async ({ calm, db, other, regions }) => {
    const after = (meanwhile: () => Promise<unknown>) =>
      db.transaction(
        async (tx) => {
          tx.put('a', (await tx.get('c'))!);
          await calm.sleep(600);
          await meanwhile();
        },
        { attemptsMax: 1 },
      );
    await other.put('c', 7, { ttlMs: 1000 });
    await after(() => other.put('c', 7, { ttlMs: 300 }));
    await other.put('c', 8, { ttlMs: 300 });
    await expect(after(() => Promise.resolve())).rejects.toThrow('a value that it had read expired');
    expect([await db.get('a'), await regions()]).toEqual([7, 'plain,plain']);
  }));

test.each<[string, (db: Numbers) => Promise<unknown[]>]>([
  ['a transaction', (db) => db.transaction((tx) => tx.getMany(['a', 'b']))],
  ['getMany', (db) => db.getMany(['a', 'b'])],
  ['a scan', async (db) => [undefined, ...(await db.scan(range('a', 'c')).toArray()).map(({ value }) => value)]],
])('%s that finds a value expired also sees the last commit that depended on it', (_, read) =>
  scenario(async ({ calm, db, other }) => {
    await other.put('a', 1, { ttlMs: 100 });
    await db.transaction((tx) => tx.get('a'));
    const reconnect = calm.cutOff(calm.machineOf((await calm.region('a')).leader));
    const bid = db.transaction(async (tx) => tx.put('b', (await tx.get('a'))! + 1), { attemptsMax: 1 });
    await calm.sleep(130);
    const seen = read(other);
    await calm.sleep(30);
    reconnect();
    await bid;
    expect(await seen).toEqual([undefined, 2]);
  }),
);

test.each<[string, string | undefined, (tx: Tx) => unknown, object?]>([
  ['within one region', undefined, () => {}],
  ['in one phase', 'prewrite: details', () => {}, { details: true }],
  ['in two phases', 'prewrite: regions', (tx) => tx.put('x', 2)],
])('an update and an increment keep the expiry time when they commit %s', (_, reason, step, options) =>
  scenario(async ({ calm, db, sent }) => {
    const entries = () => Promise.all(['a', 'b'].map((key) => db.get(key, { details: true })));
    await Promise.all(['a', 'b'].map((key) => db.put(key, 1, { ttlMs: 5000 })));
    const before = await entries();
    await db.transaction(async (tx) => {
      await tx.update('a', (value) => value! + 1);
      await tx.increment('a', 1, { ttlMs: 60_000 });
      await tx.increment('b');
      await tx.update('b', (value) => value! + 1);
      await calm.sleep(500);
      step(tx);
    }, options);
    expect(reasonIn(sent())).toBe(reason);
    expect(await entries()).toMatchObject(before.map((entry) => ({ value: 3, expireAtMs: entry!.expireAtMs })));
  }),
);

describe('a lease that is written between two reads', () => {
  type Step = (tx: Tx) => Promise<unknown>;
  const get: Step = (tx) => tx.get('c');
  const has: Step = (tx) => tx.has('c');
  const near: Step = (tx) => tx.has('job');
  const far: Step = (tx) => tx.has('y');
  const nothing: Step = () => Promise.resolve();
  const update: Step = (tx) => tx.update('c', () => 7);
  const RENEWAL = { value: 7, ttlMs: 9000 };

  test.each<[string, number, Step, Step, { value: number; ttlMs?: number }]>([
    ['a renewal', 1, get, near, RENEWAL],
    ['a renewal after has', 1, has, near, RENEWAL],
    ['a renewal between has and the commit', 1, has, nothing, RENEWAL],
    ['a renewal before a read of another region', 1, get, far, RENEWAL],
    ['another value', 2, get, near, { value: 8, ttlMs: 9000 }],
    ['another value before a read of another region', 2, get, far, { value: 8, ttlMs: 9000 }],
    ['a renewal after details', 2, (tx) => tx.get('c', { details: true }), near, RENEWAL],
    ['a renewal after an update', 2, update, near, RENEWAL],
    ['a renewal after an update, before a read of another region', 2, update, far, RENEWAL],
  ])('%s: %d runs', (_, expected, first, second, { value, ...options }) =>
    scenario(async ({ calm, db, other }) => {
      await other.put('c', 7, { ttlMs: 1000 });
      let runs = 0;
      const body = async (tx: Tx) => {
        await first(tx);
        if (++runs === 1) {
          await other.put('c', value, options);
          // The value that was read expires meanwhile.
          await calm.sleep(3000);
        }
        await second(tx);
        tx.put('job', 1);
      };
      await db.transaction(body, { timeoutMs: 5000 });
      expect([runs, await db.get('job'), (await db.ttl('c'))! > 4000]).toEqual([expected, 1, true]);
    }),
  );

  test('shows its new details afterwards, and leaves the region plain', () =>
    scenario(async ({ db, other, regions }) => {
      await other.put('c', 7, { ttlMs: 9000 });
      let runs = 0;
      const details = await db.transaction(async (tx) => {
        runs++;
        await tx.getMany(['a', 'c']);
        await other.put('c', 7, { ttlMs: 60_000 });
        await other.put('b', 2);
        expect(await tx.getMany(['b', 'a'])).toEqual([2, 1]);
        return tx.get('c', { details: true });
      });
      expect([runs, details, await regions()]).toEqual([1, await other.get('c', { details: true }), 'plain,plain']);
    }));

  test('counts with its new expiry, also if that is earlier', () =>
    scenario(async ({ calm, db, other }) => {
      await other.put('c', 7, { ttlMs: 60_000 });
      const body = async (tx: Tx) => {
        await get(tx);
        await other.put('c', 7, { ttlMs: 100 });
        await far(tx);
        await calm.sleep(150);
        tx.put('job', 1);
      };
      await expect(db.transaction(body, { attemptsMax: 1 })).rejects.toThrow('a value that it had read expired');
    }));
});

describe.each<[string, string, (setup: Setup) => Promise<unknown>]>([
  ['within one region', 'item', () => Promise.resolve()],
  ['in a versioned region', 'item', ({ db }) => db.transaction((tx) => tx.count(all()))],
  ['in two phases', 'x-item', ({ db }) => db.transaction((tx) => tx.count(all()))],
])('a value that takes the expiry of another one %s', (_, item, prepare) => {
  /** The first run is slow enough for renewals to be tolerated. Returns the number of runs. */
  const addItem = async (setup: Setup, read: (tx: Tx) => Promise<unknown>, meanwhile: () => Promise<unknown>) => {
    const { calm, db, other } = setup;
    await prepare(setup);
    await other.put('cart', 1, { ttlMs: 3_000 });
    await other.put('c', 1, { ttlMs: 60_000 });
    let runs = 0;
    const body = async (tx: Tx) => {
      await read(tx);
      await tx.get('c');
      tx.put(item, 1, { expiry: await tx.expiryOf('cart') });
      if (++runs === 1) {
        await meanwhile();
        await calm.sleep(300);
      }
    };
    await db.transaction(body, { timeoutMs: 20_000 });
    const [cart, added] = await Promise.all(['cart', item].map((key) => db.get(key, { details: true })));
    expect([added?.value, added?.expireAtMs]).toEqual([1, cart?.expireAtMs]);
    return runs;
  };
  const nothing = () => Promise.resolve();

  test.each<[string, (tx: Tx) => Promise<unknown>, { ttlMs?: number }]>([
    ['extended', nothing, { ttlMs: 3_600_000 }],
    ['shortened', nothing, { ttlMs: 2_000 }],
    ['made permanent', nothing, {}],
    ['extended after a scan', (tx) => tx.scan(range('c', 'd')).toArray(), { ttlMs: 3_600_000 }],
    ['extended after an update that kept it', (tx) => tx.update('cart', (value) => value), { ttlMs: 3_600_000 }],
    ['extended after its details were read', (tx) => tx.get('cart', { details: true }), { ttlMs: 3_600_000 }],
  ])('follows it if it is %s meanwhile', (_, read, options) =>
    scenario(async (setup) => {
      expect(await addItem(setup, read, () => setup.other.put('cart', 1, options))).toBe(2);
    }),
  );

  test('is not committed after that one has expired', () =>
    scenario(async (setup) => {
      expect(await addItem(setup, nothing, () => setup.calm.sleep(3_500))).toBe(2);
    }));

  test('has no conflict with the renewal of a third key', () =>
    scenario(async (setup) => {
      expect(await addItem(setup, nothing, () => setup.other.put('c', 1, { ttlMs: 90_000 }))).toBe(1);
    }));
});

test('a new index entry of a table expires with a record that is extended meanwhile', () =>
  scenario(async ({ calm, db }) => {
    const carts = table(db.sub(['carts']), {
      key: arrayKey('integer'),
      value: json<string[]>(),
      indexes: { item: { fields: { '[]': 'string' } } },
    });
    await carts.put([1], ['tea'], { ttlMs: 3_000 });
    let runs = 0;
    await db.transaction(async (tx) => {
      await carts.in(tx).update([1], (items = []) => [...items, 'jam']);
      if (++runs === 1) {
        await carts.put([1], ['tea'], { ttlMs: 3_600_000 });
        await calm.sleep(300);
      }
    });
    await calm.sleep(4_000);
    expect([runs, await carts.get([1]), await carts.index('item').count(all())]).toEqual([2, ['tea', 'jam'], 2]);
  }));

describe('every attempt sees one state', () => {
  /** Reads a and then b. Another client changes some keys in between, during the first run only. */
  const readBoth = async ({ db, other }: Setup, changed: string[], writes: boolean, options = {}) => {
    const seen: unknown[] = [];
    await db.transaction(async (tx) => {
      const state = [await tx.get('a')];
      if (seen.push(state) === 1) {
        await other.writeMany(changed.map((key) => ({ type: 'put', key, value: state[0]! + 1 })));
      }
      state.push(await tx.get('b'));
      if (writes) {
        tx.put('c', 9);
      }
    }, options);
    return seen;
  };

  test.each([
    ['a', [[1, 1]]],
    ['b', [[1, 2]]],
  ])('a reader runs once if only %s changes', (key, seen) =>
    scenario(async (setup) => {
      expect([await readBoth(setup, [key], false), await setup.regions()]).toEqual([seen, 'plain,plain']);
    }),
  );

  test('a quick reader runs again, and leaves the region plain', () =>
    scenario(async (setup) => {
      expect(await readBoth(setup, ['a', 'b'], false, { attemptsMax: 1 })).toEqual([[1], [2, 2]]);
      expect(await setup.regions()).toBe('plain,plain');
    }));

  test('only the first slow reader that needs versions runs again', () =>
    scenario(async (setup) => {
      const { calm, db, other } = setup;
      let runs = 0;
      await db.transaction(async (tx) => {
        await tx.get('a');
        await calm.sleep(200);
        await (++runs === 1 ? fill(other, ['a', 'b']) : undefined);
        await tx.get('b');
      });
      expect([runs, await setup.regions()]).toEqual([2, 'transaction,plain']);
      expect(await readBoth(setup, ['a', 'b'], false)).toEqual([[1, 1]]);
    }));

  test.each<[string, boolean, object, string]>([
    ['a reader', false, {}, 'done'],
    ['a writer with snapshot isolation', true, { isolation: 'snapshot' }, 'done'],
    ['a serializable writer', true, {}, 'DeadlineExceeded'],
  ])('the timeout of %s passes during its second run', (_, writes, options, outcome) =>
    scenario(async ({ calm, db, other }) => {
      let runs = 0;
      const body = async (tx: Tx) => {
        await tx.get('a');
        await calm.sleep(600);
        if (++runs === 1) {
          await Promise.all([other.put('a', 2), other.put('b', 2)]);
        }
        await tx.get('b');
        if (writes) {
          tx.put('c', 9);
        }
      };
      const result = await db.transaction(body, { ...options, timeoutMs: 1000 }).then(
        () => 'done',
        ({ code }: { code: string }) => code,
      );
      expect([result, runs, await db.get('c')]).toEqual([outcome, 2, writes && outcome === 'done' ? 9 : 1]);
    }),
  );

  test('a writer has a conflict, reads all of its keys at once, and leaves the region plain', () =>
    scenario(async (setup) => {
      expect(await readBoth(setup, ['a', 'b'], true)).toEqual([[1], [2, 2]]);
      expect(setup.sent()).toEqual(['read', 'read', 'read', 'commit']);
      await expect(readBoth(setup, ['a', 'b'], true, { attemptsMax: 1 })).rejects.toMatchObject({ code: 'Conflict' });
      expect(await setup.regions()).toBe('plain,plain');
    }));

  test('an absent key does not count as old, because it may have just been deleted', () =>
    scenario(async ({ db, other }) => {
      let runs = 0;
      const state = await db.transaction(async (tx) => {
        const a = await tx.get('a');
        if (++runs === 1) {
          await other.writeMany(
            ['a', 'b'].map((key) => ({ type: 'delete', key })),
            { atomic: true },
          );
        }
        return [a, await tx.get('b')];
      });
      expect(state).toEqual([undefined, undefined]);
    }));

  test('a write that is applied while the first read is in the engine does not count as old', () =>
    scenario(async ({ db, other }) => {
      const { get } = RegionAccess.prototype;
      const slowRead = vi.spyOn(RegionAccess.prototype, 'get');
      onTestFinished(() => slowRead.mockRestore());
      slowRead.mockImplementationOnce(function (this: RegionAccess, header, replicaRead, keys, refused, found) {
        get.call(this, header, replicaRead, keys, refused, (values) => {
          void other.transaction(transfer).then(() => found(values));
        });
      });
      expect(await db.transaction(async (tx) => [await tx.get('a'), await tx.get('b')])).toEqual([0, 2]);
    }));

  test('a key that was read ahead is read again when the attempt moves to a later state', () =>
    scenario(async ({ db, other }) => {
      let runs = 0;
      const state = await db.transaction(async (tx) => {
        await tx.get('a');
        if (++runs === 1) {
          // This run is interrupted, so the next one reads b together with a.
          await tx.get('b');
          await other.put('a', 2);
          await tx.get('absent');
        }
        await other.writeMany(
          ['b', 'c'].map((key) => ({ type: 'put', key, value: 2 })),
          { atomic: true },
        );
        return [await tx.get('c'), await tx.get('b')];
      });
      expect([runs, state]).toEqual([2, [2, 2]]);
    }));

  test('a value from a merged neighbor does not count as old by its revision', () =>
    scenario(async ({ calm, db, other }) => {
      const seen: unknown[] = [];
      await db.transaction(async (tx) => {
        const state = [await tx.get('a')];
        if (seen.push(state) === 1) {
          await other.put('a', 2);
          const [source, target] = [(await calm.region('x')).id, (await calm.region('a')).id];
          await calm.carryOut(calm.admin.mergeRegions({ source, target }));
          await db.getMany(['a', 'x']);
        }
        state.push(await tx.get('x'));
      });
      expect(seen).toEqual([[1], [2, 1]]);
    }));

  test('with snapshot isolation, a change of a key that was only read is no conflict', () =>
    scenario(async (setup) => {
      const options = { isolation: 'snapshot', attemptsMax: 1 };
      expect(await readBoth(setup, ['a'], true, options)).toHaveLength(2);
      expect(await readBoth(setup, ['a'], true, options)).toEqual([[2, 1]]);
      expect(reasonIn(setup.sent())).toBe('prewrite: isolation');
    }));
});

test.each<[string, (tx: Tx) => unknown, object?]>([
  ['regions', (tx) => tx.get('x')],
  ['regions', (tx) => tx.scan(range('b', 'y')).toArray()],
  ['regions', (tx) => tx.scan(range('b', 'y'), { limit: 3 }).toArray()],
  ['regions', (tx) => tx.scan(range('b', 'y'), { limit: 1, reverse: true }).toArray()],
  [
    'regions',
    (tx) =>
      tx.count(range('b', 'd')).then(() =>
        tx
          .scan(range('b', 'd'))
          .toArray()
          .then(() => tx.get('x')),
      ),
  ],
  ['size', (tx) => keysOf('k'.repeat(8000), 1100).forEach((key) => tx.put(key, 1))],
  ['details', () => {}, { details: true }],
])('a transaction continues with timestamps without running again, because of %s', (reason, step, options) =>
  scenario(async ({ db, sent }) => {
    let runs = 0;
    await db.transaction(async (tx) => {
      runs++;
      const a = await tx.get('a');
      await step(tx);
      tx.put('a', a! + 1);
    }, options);
    expect([runs, reasonIn(sent()), await db.get('a')]).toEqual([1, `prewrite: ${reason}`, 2]);
  }),
);

test('a transaction that leaves its region runs again if what it has read has changed', () =>
  scenario(async ({ db, other }) => {
    let runs = 0;
    await db.transaction(async (tx) => {
      const a = await tx.get('a');
      if (runs++ === 0) {
        await other.put('a', 5);
      }
      tx.put('x', a! + (await tx.get('x'))!);
    });
    expect([runs, await db.get('x')]).toEqual([2, 6]);
  }));

test('a versioned region becomes plain although transactions keep using it', () =>
  scenario(async ({ calm, db, sent, regions }) => {
    await db.transaction((tx) => tx.count(all()));
    expect(await regions()).toBe('transaction,transaction');
    let runs = 0;
    for (let i = 0; i < 100; i++) {
      await db.transaction((tx) => (runs++, transfer(tx)));
      await calm.sleep(600);
    }
    expect([runs, reasonIn(sent()), await regions(), await db.get('b')]).toEqual([100, undefined, 'plain,plain', 101]);
  }));

test('a client that remembers a region as versioned uses it without PD once it is plain', () =>
  scenario(async ({ calm, db, regions }) => {
    await db.transaction((tx) => tx.count(all()));
    await db.transaction(transfer);
    await calm.sleep(60_000);
    expect(await regions()).toBe('plain,plain');
    calm.cluster.pdHost!.clock.stall(20_000);
    await db.transaction(transfer);
    expect(await db.get('b')).toBe(3);
  }));

test('clients that contend for one key all commit without PD', () =>
  scenario(async ({ calm, db }) => {
    const clients = await Promise.all(numbered(4, (i) => calm.cluster.connect(`client-${i + 3}`)));
    await Promise.all(clients.map(({ braid }) => braid.get('a')));
    calm.cluster.pdHost!.clock.stall(60_000);
    const add = async ({ braid }: (typeof clients)[0]) => {
      for (let i = 0; i < 50; i++) {
        await numbersOf(braid).transaction(transfer);
      }
    };
    await Promise.all(clients.map(add));
    expect(await db.get('b')).toBe(201);
  }));

test.each([
  ['a watch', (other: Numbers) => other.watch(range('a', 'c'))],
  ['a watch of another key', (other: Numbers) => other.watchKey('d')],
])('beside %s, transactions get commit timestamps and the region stays plain', (_, open) =>
  scenario(async ({ calm, db, other, sent, regions }) => {
    const watch = open(other);
    await watch.ready;
    const keys = ['a', 'b', 'd'];
    const write = (value: number) => db.transaction((tx) => keys.forEach((key) => tx.put(key, value)));
    await Promise.all([write(2), db.put('d', 3), db.put('a', 3), write(4)]);
    const timestamps = new Map<number, Set<bigint | undefined>>();
    for await (const change of watch) {
      const value = change.type === 'put' ? change.value : 0;
      timestamps.set(value, (timestamps.get(value) ?? new Set()).add(change.commitTs));
      if (value === 4 && change.key !== 'a') {
        break;
      }
    }
    const [first, plain, second] = [2, 3, 4].map((value) => [...timestamps.get(value)!]);
    expect([first, plain, second]).toEqual([[expect.any(BigInt)], [undefined], [expect.any(BigInt)]]);
    expect(first![0]).toBeLessThan(second![0]!);
    expect([reasonIn(sent()), await regions()]).toEqual([undefined, 'plain,plain']);

    // Without PD, only the transactions of the recorded region fail, and they say why.
    calm.cluster.pdHost!.clock.stall(10_000);
    await db.put('a', 5);
    await db.transaction((tx) => tx.put('x', 5));
    await expect(db.transaction(transfer, { timeoutMs: 1_500 })).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('its commits need a timestamp from PD'),
    });
    await calm.sleep(10_000);
    expect(await db.getMany(['a', 'b'])).toEqual([5, 4]);
    await db.transaction(transfer);
    expect(await db.getMany(['a', 'b'])).toEqual([4, 5]);
  }),
);

test('the resolved timestamp waits for a commit that has its timestamp, but is not in the log yet', () =>
  scenario(async ({ calm, db, other }) => {
    const watch = other.watch(range('a', 'c'), { resolved: true });
    await watch.ready;
    // PD's answer takes a while to reach the store.
    // oxlint-disable-next-line typescript/unbound-method
    const { timestamps } = StorePd.prototype;
    const slow = vi.spyOn(StorePd.prototype, 'timestamps').mockImplementation(async function (this: StorePd, count) {
      const ts = await timestamps.call(this, count);
      await calm.sleep(700);
      return ts;
    });
    onTestFinished(() => slow.mockRestore());
    const call = db.transaction(transfer);
    let resolvedTs = 0n;
    for await (const event of watch.events()) {
      if (event.type === 'put') {
        expect(event.commitTs).toBeGreaterThan(resolvedTs);
        break;
      }
      resolvedTs = 'resolvedTs' in event ? (event.resolvedTs ?? 0n) : resolvedTs;
    }
    await call;
  }));

test('a watch that begins between the admission of a commit and its log entry gets the commit timestamp', () =>
  scenario(async ({ calm, db, other, sent }) => {
    await db.transaction((tx) => tx.get('a'));
    // The leader appends the beginning of the watch and then the commit, but can apply neither without its followers.
    const reconnect = calm.cutOff(calm.machineOf((await calm.region('a')).leader));
    const watch = other.watch(range('a', 'c'));
    await calm.sleep(100);
    const call = db.transaction((tx) => ['a', 'b'].forEach((key) => tx.put(key, 2)));
    await calm.sleep(100);
    reconnect();
    await Promise.all([call, watch.ready]);
    expect(sent().slice(-2)).toEqual(['commit', 'commit']);
    const events = watch[Symbol.asyncIterator]();
    const [first, second] = [(await events.next()).value!, (await events.next()).value!];
    expect([typeof first.commitTs, second.commitTs]).toEqual(['bigint', first.commitTs]);
    watch.close();
  }));

describe('a commit whose answer is lost', () => {
  const crashAll = async ({ calm }: Setup) => {
    [...calm.cluster.machines.keys()].forEach((id) => calm.cluster.crashStore(id, 'keep-all'));
    await calm.sleep(8000);
  };
  const splitAndCrash = async (setup: Setup) => {
    const { calm } = setup;
    await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [Buffer.from('a'), Buffer.from('b')]));
    await crashAll(setup);
  };
  const mergeAndCrash = async (setup: Setup) => {
    const { calm } = setup;
    const [source, target] = [(await calm.region('a')).id, (await calm.region('x')).id];
    await calm.carryOut(calm.admin.mergeRegions({ source, target }));
    await crashAll(setup);
  };
  const EVENTS = { nothing: () => Promise.resolve(), crashAll, splitAndCrash, mergeAndCrash };

  test.each(Object.entries(EVENTS).flatMap(([name, event]) => [true, false].map((is) => [name, is, event] as const)))(
    'takes effect once, after %s (it had arrived: %s)',
    (_, hasArrived, event) =>
      scenario(async (setup) => {
        const { calm, db, other, holdCommit } = setup;
        await db.transaction((tx) => tx.get('a'));
        const { network } = calm.cluster;
        const holding = holdCommit();
        const call = db.transaction(transfer, { timeoutMs: 60_000 });
        const held = await holding;
        if (hasArrived) {
          held.deliver();
          await calm.until(async () => (await other.get('b')) === 2);
        }
        const block = (from: string, to: string) => [from, to].includes('client-2');
        network.blocks.add(block);
        held.breakStream();
        // The values no longer show who has written them.
        await other.transaction(transfer);
        await calm.sleep(1000);
        await event(setup);
        network.blocks.delete(block);
        await call;
        expect(await other.getMany(['a', 'b'])).toEqual([-1, 3]);
      }),
  );

  test('is found after a split between a key that was only read and the written one', () =>
    scenario(async ({ calm, db, other, holdCommit }) => {
      const holding = holdCommit();
      const call = db.transaction(async (tx) => tx.put('c', (await tx.get('a'))! + 1));
      const held = await holding;
      held.deliver();
      await calm.until(async () => (await other.get('c')) === 2);
      await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [Buffer.from('b')]));
      await other.put('c', 7);
      held.breakStream();
      await call;
      expect(await db.get('c')).toBe(7);
    }));

  test('does not count as committed after a crash if its check has failed', () =>
    scenario(async (setup) => {
      const { calm, db, other, holdCommit } = setup;
      const holding = holdCommit();
      const call = db.transaction(transfer, { timeoutMs: 60_000 });
      const held = await holding;
      await other.put('a', 10);
      held.deliver();
      // A failed check changes nothing that could be awaited.
      await calm.sleep(200);
      const block = (from: string, to: string) => [from, to].includes('client-2');
      calm.cluster.network.blocks.add(block);
      held.breakStream();
      await crashAll(setup);
      calm.cluster.network.blocks.delete(block);
      await call;
      expect(await other.getMany(['a', 'b'])).toEqual([9, 2]);
    }));

  longTest('is found for ten minutes, and is then removed', () =>
    scenario(
      async ({ calm, db }) => {
        const stored = commitIdsRange(FULL_RANGE);
        const counts = () =>
          [...calm.cluster.machines.values()].map(({ disk }) =>
            [...disk.database('db')!.view.entriesFrom(stored.start)]
              .filter(([key]) => rangeContains(stored, key))
              // A record lists the ids of one batch, with eight bytes for each.
              .reduce((ids, [, value]) => ids + value.length / 8, 0),
          );
        for (let i = 0; i < 5; i++) {
          await db.transaction(transfer);
          await db.transaction((tx) => transfer(tx, 'x', 'y'));
        }
        await calm.sleep(590_000);
        expect(counts()).toEqual([10, 10, 10]);
        await calm.sleep(700_000);
        expect(counts()).toEqual([0, 0, 0]);
      },
      {},
      2_000_000,
    ),
  );
});

test('a split during the commit costs no run', () =>
  scenario(async ({ calm, db, sent }) => {
    let runs = 0;
    await db.transaction(async (tx) => {
      runs++;
      await transfer(tx);
      await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [Buffer.from('b')]));
    });
    expect([runs, reasonIn(sent()), await db.getMany(['a', 'b'])]).toEqual([1, 'prewrite: regions', [0, 2]]);
  }));

test('a draining region refuses a put, and accepts a delete that has read', () =>
  scenario(async ({ calm, db }) => {
    await calm.set('a', 'draining');
    await expect(db.transaction(transfer)).rejects.toMatchObject({
      code: 'MaintenanceDraining',
      outcome: 'not-applied',
    });
    await db.transaction(async (tx) => void ((await tx.has('b')) && tx.delete('a')));
    expect(await db.getMany(['a', 'b'])).toEqual([undefined, 1]);
  }));

test.each([
  ['paused', 'MaintenancePaused'],
  ['unavailable', 'MaintenanceUnavailable'],
] as const)('a commit fails or waits in a region that has become %s after the reads', (state, code) =>
  scenario(async ({ calm, db, sent, regions }) => {
    const { core } = await calm.cluster.connect('client-3');
    let runs = 0;
    const body = async (tx: Tx) => {
      await transfer(tx);
      await calm.set('a', state);
      runs++;
    };
    const impatient = numbersOf(await connectWith(core.env, { pd: core.options.pd, onPaused: 'fail' }));
    await expect(impatient.transaction(body)).rejects.toMatchObject({ code, outcome: 'not-applied' });
    await calm.set('a', 'resume');
    expect(await db.getMany(['a', 'b'])).toEqual([1, 1]);
    let isDone = false;
    const waiting = db.transaction(body, { timeoutMs: 60_000 }).then(() => (isDone = true));
    await calm.sleep(10_000);
    expect([runs, isDone]).toEqual([2, false]);
    await calm.set('a', 'resume');
    await waiting;
    expect(new Set(sent())).toEqual(new Set(['read', 'commit']));
    expect([runs, await db.getMany(['a', 'b']), await regions()]).toEqual([2, [0, 2], 'plain,plain']);
  }),
);
