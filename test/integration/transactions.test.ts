/** Transactions, snapshots, `braid txn` and consistent backups on one cluster of real processes. */
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { formatRecord } from '../../src/taskgroup/sinks/format.ts';
import { all, prefix, type Braid, json, range, type Submission, type Transaction, utf8 } from '../../src/index.ts';
import { braid, TestCluster } from './cluster.ts';
import { brief, take } from './watching.ts';

let cluster: TestCluster;
let db: Braid;
/** A second connection, whose transactions do not take turns with those of the first. */
let other: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 3 });
  await cluster.waitReplicated(3);
  [db, other] = await Promise.all([cluster.client({ timeoutMs: 20_000 }), cluster.client({ timeoutMs: 20_000 })]);
}, 120_000);

afterAll(() => cluster[Symbol.asyncDispose]());

type Numbers = Braid<string, number>;

const numbers = (name: string, client: Braid = db): Numbers =>
  client.sub(name).withCodec({ key: utf8, value: json<number>() });

/** The cluster refuses a change for as long as a region is not in the state that it needs. */
async function carryOut(submit: () => Promise<Submission>): Promise<void> {
  await vi.waitFor(
    async () => {
      const submission = await submit();
      if (submission.type === 'started') {
        await db.admin().waitOperator(submission.operator.id, { timeoutMs: 30_000 });
      }
    },
    { timeout: 40_000, interval: 50 },
  );
}

const regionOf = async (key: string) => (await db.regions(range(key, `${key}\0`)))[0]?.id as number;

async function splitAt(...keys: string[]): Promise<void> {
  for (const key of keys) {
    await carryOut(async () => db.admin().splitRegion(await regionOf(key), [Buffer.from(key)]));
  }
}

const mergeAt = (left: string, right: string) =>
  carryOut(async () => db.admin().mergeRegions({ source: await regionOf(right), target: await regionOf(left) }));

const NAMES = Array.from({ length: 10 }, (_, i) => `a${i}`);
const TOTAL = 1000;

async function openBank(name: string): Promise<Numbers> {
  const bank = numbers(name);
  const results = await bank.writeMany(
    NAMES.map((key) => ({ type: 'put', key, value: TOTAL / NAMES.length })),
    { atomic: true },
  );
  expect(new Set(results)).toEqual(new Set([{ type: 'written' }]));
  return bank;
}

const sumOf = (entries: readonly { readonly value: number }[]): number =>
  entries.reduce((sum, { value }) => sum + value, 0);

/** Runs transfers from both connections during `work`, and returns how many each worker completed. */
async function duringTransfers(name: string, workers: number, work: () => Promise<void>): Promise<number[]> {
  const stop = new AbortController();
  const running = Array.from({ length: workers }, async (_, worker) => {
    const bank = numbers(name, worker % 2 === 0 ? db : other);
    let done = 0;
    do {
      const from = `a${(worker + done) % 10}`;
      const to = `a${(worker + done + 1 + ((worker * 7 + done * 3) % 9)) % 10}`;
      await bank.transaction(async (tx) => {
        const [a = Number.NaN, b = Number.NaN] = await tx.getMany([from, to]);
        tx.put(from, a - 1);
        tx.put(to, b + 1);
      });
      done++;
    } while (!stop.signal.aborted);
    return done;
  });
  const [, counts] = await Promise.all([work().finally(() => stop.abort()), Promise.all(running)]);
  return counts;
}

const failureOf = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => undefined,
    (error: unknown) => error,
  );

describe('db.transaction', () => {
  test('transfers between hot accounts keep their sum while regions split and merge', async () => {
    const bank = await openBank('bank/');
    const sums: number[] = [];
    const audit = async (): Promise<void> => {
      sums.push(await bank.transaction(async (tx) => sumOf(await tx.scan(all()).toArray())));
    };
    const counts = await duringTransfers('bank/', 32, async () => {
      for (const change of [
        () => splitAt('bank/a5'),
        () => splitAt('bank/a2', 'bank/a8'),
        () => mergeAt('bank/a2', 'bank/a5'),
      ]) {
        await audit();
        await change();
        await audit();
      }
    });
    expect(new Set(sums)).toEqual(new Set([TOTAL]));
    expect(sumOf(await bank.scan(all()).toArray())).toBe(TOTAL);
    expect(Math.max(...counts)).toBeGreaterThan(1);
  }, 120_000);

  test.each([
    { atomic: false, copies: ['a', 'b', 'c', 'd'], splits: [] },
    { atomic: true, copies: ['e', 'f', 'g', 'h'], splits: [] },
    { atomic: true, copies: ['i', 'x', 'y', 'z'], splits: ['expiry/m'] },
  ])('writeMany keeps the expiry times of scanned entries (%j)', async ({ atomic, copies, splits }) => {
    await splitAt(...splits);
    const [source, target] = [numbers('original/'), numbers('expiry/')];
    await Promise.all([source.put('a', 1, { ttlMs: 3_600_000 }), source.put('b', 2), target.put(copies[3]!, 0)]);
    const [expiring, lasting] = await source.scan(all(), { details: true }).toArray();
    const entries = [expiring!, lasting!, { ...expiring!, ttlMs: 60_000 }, { ...expiring!, expireAtMs: 1e12 }];
    await target.writeMany(
      entries.map((entry, i) => ({ ...entry, type: 'put', key: copies[i]! })),
      { atomic },
    );
    const [kept, permanent, renewed, passed] = await Promise.all(
      copies.map((key) => target.get(key, { details: true })),
    );
    expect([kept, permanent, passed]).toMatchObject([
      { value: 1, expireAtMs: expiring!.expireAtMs },
      { value: 2, expireAtMs: undefined },
      undefined,
    ]);
    expect(renewed?.expireAtMs).toBeLessThan(expiring!.expireAtMs!);
  });

  test('views share one transaction, whose reads see its writes', async () => {
    const [users, names] = [numbers('view/user/'), db.sub('view/name/').withCodec({ key: utf8, value: utf8 })];
    await users.writeMany(['b', 'd', 'f'].map((key, value) => ({ type: 'put', key, value })));
    const seen = await db.transaction(async (tx) => {
      const own = tx.use(users);
      own.put('a', 7);
      own.put('d', 8);
      own.delete('f');
      tx.use(names).put('a', 'Ann');
      return {
        many: await own.getMany(['f', 'b', 'a', 'b', 'x']),
        has: [await own.has('a'), await own.has('b'), await own.has('f'), await own.has('x')],
        up: await own.scan(all()).toArray(),
        down: await own.scan(all(), { reverse: true, limit: 2, keysOnly: true }).toArray(),
        outside: await users.get('a'),
      };
    });
    expect(seen).toEqual({
      many: [undefined, 0, 7, 0, undefined],
      has: [true, true, false, false],
      up: [
        { key: 'a', value: 7 },
        { key: 'b', value: 0 },
        { key: 'd', value: 8 },
      ],
      down: [{ key: 'd' }, { key: 'b' }],
      outside: undefined,
    });
    expect([await users.getMany(['a', 'f']), await names.get('a')]).toEqual([[7, undefined], 'Ann']);
    expect(await failureOf(db.transaction((tx) => tx.use(other)))).toMatchObject({ code: 'InvalidArgument' });
  });

  test('an error of the function writes nothing, and ends the transaction', async () => {
    const view = numbers('throw/');
    const mine = new Error('too poor');
    let kept: Transaction<string, number> | undefined;
    const failure = await failureOf(
      view.transaction((tx) => {
        kept = tx;
        tx.put('a', 1);
        throw mine;
      }),
    );
    expect(failure).toBe(mine);
    expect(await view.get('a')).toBeUndefined();
    expect(() => kept?.put('a', 2)).toThrow('after its function had ended');
  });

  test('a change to a key or range that was only read is a conflict, unless the isolation is snapshot', async () => {
    await splitAt('skew/m');
    const view = numbers('skew/');
    await view.writeMany(
      ['a', 'z'].map((key) => ({ type: 'put', key, value: 0 })),
      { atomic: true },
    );
    const attempt = (
      read: (tx: Transaction<string, number>) => Promise<unknown>,
      changed: string,
      isolation: 'serializable' | 'snapshot' = 'serializable',
    ) =>
      failureOf(
        view.transaction(
          async (tx) => {
            await read(tx);
            await view.put(changed, 1);
            tx.put('a', 1);
          },
          { attemptsMax: 1, isolation },
        ),
      );
    const conflict = (key: string) => ({ code: 'Conflict', outcome: 'not-applied', details: { key: `skew/${key}` } });
    expect(await attempt((tx) => tx.get('b'), 'b')).toMatchObject(conflict('b'));
    expect(await attempt((tx) => tx.has('y'), 'y')).toMatchObject(conflict('y'));
    expect(await attempt((tx) => tx.scan(range('c', 'x')).toArray(), 'w')).toMatchObject(conflict('w'));
    expect(await attempt((tx) => tx.scan(all(), { reverse: true, limit: 2 }).toArray(), 'yy')).toMatchObject(
      conflict('yy'),
    );
    expect(await attempt((tx) => tx.scan(all(), { limit: 2 }).toArray(), 'c')).toBeUndefined();
    expect(await attempt((tx) => tx.scan(all()).toArray(), 'd', 'snapshot')).toBeUndefined();
  }, 60_000);

  test('of many transactions that find a range empty, one inserts', async () => {
    await Promise.all(
      Array.from({ length: 8 }, (_, i) =>
        numbers('slot/', i % 2 === 0 ? db : other).transaction(async (tx) => {
          if ((await tx.scan(all(), { limit: 1 }).toArray()).length === 0) {
            tx.put(`k${i}`, i);
          }
        }),
      ),
    );
    expect(await numbers('slot/').scan(all()).toArray()).toHaveLength(1);
  });

  test('a transaction must commit before a value that it has read expires', async () => {
    const view = numbers('ttl/');
    await view.transaction((tx) => tx.put('lease', 1, { ttlMs: 1500 }));
    expect(await view.ttl('lease')).toBeLessThanOrEqual(1500);
    const seen: unknown[] = [];
    await view.transaction(async (tx) => {
      seen.push(await tx.get('lease'));
      await vi.waitFor(async () => expect(await view.transaction((later) => later.get('lease'))).toBeUndefined(), {
        timeout: 10_000,
      });
      tx.put('held', seen.at(-1) === undefined ? 0 : 1);
    });
    expect([seen, await view.get('held')]).toEqual([[1, undefined], 0]);
  });

  test('a watch sees the commit in both regions', async () => {
    const view = numbers('skew/');
    const watch = db.sub('skew/').watch(all());
    await watch.ready;
    await view.writeMany(
      [
        { type: 'put', key: 'e', value: 5 },
        { type: 'delete', key: 'z' },
      ],
      { atomic: true },
    );
    const changes = await take(watch, 2);
    expect(changes.map(brief).sort()).toEqual(['-z', 'e=5']);
  });

  test('a large transaction commits, and one above the limit is refused', async () => {
    const view = db.sub('large/');
    const value = new Uint8Array(4 * 1024 * 1024);
    const puts = (count: number, bytes: Uint8Array) =>
      Array.from({ length: count }, (_, i) => ({ type: 'put', key: `k${i}`, value: bytes }) as const);
    const refused = await failureOf(view.writeMany(puts(17, value), { atomic: true }));
    expect(refused).toMatchObject({ code: 'TransactionTooLarge', outcome: 'not-applied' });
    expect(await view.has('k0')).toBe(false);
    expect((await view.writeMany(puts(3000, value.subarray(0, 1000)), { atomic: true }))[0]).toEqual({
      type: 'written',
    });
    expect(await view.transaction(async (tx) => (await tx.scan(all(), { reverse: true }).toArray()).length)).toBe(3000);
  }, 60_000);
});

describe('db.snapshot', () => {
  test('reads as of its moment, within its range, until it is closed', async () => {
    const view = numbers('snap/');
    await view.writeMany(['a', 'b'].map((key) => ({ type: 'put', key, value: 1 })));
    const snapshot = await view.snapshot();
    await Promise.all([view.put('a', 2), view.delete('b'), view.put('c', 3)]);
    await splitAt('snap/b');
    expect(await snapshot.scan(all()).toArray()).toEqual([
      { key: 'a', value: 1 },
      { key: 'b', value: 1 },
    ]);
    expect([await snapshot.getMany(['a', 'c']), await snapshot.has('b')]).toEqual([[1, undefined], true]);
    expect(await failureOf(snapshot.use(db).get('elsewhere'))).toMatchObject({ code: 'InvalidArgument' });
    await snapshot.close();
    await expect(snapshot.get('a')).rejects.toThrow('after it was closed');
  }, 60_000);
});

describe('the command line', () => {
  const run = (args: readonly string[], input = '') =>
    braid([...args, '--pd', cluster.pdAddress, '--timeout', '30s'], { input });

  test('braid txn writes to two regions if its condition holds, and otherwise exits with 5', async () => {
    const input = 'if\nabsent(cli/a)\nthen\nput cli/a 1\nput zone/a 2 --ttl 1h\nelse\ndel cli/a\n';
    const stored = () => db.withCodec({ key: utf8, value: json<number>() }).getMany(['cli/a', 'zone/a']);
    await splitAt('zone/');
    expect([(await run(['txn'], input)).code, await stored()]).toEqual([0, [1, 2]]);
    expect([(await run(['txn'], input)).code, await stored()]).toEqual([5, [undefined, 2]]);
  }, 60_000);

  test('a backup during transfers restores the right sum', async () => {
    await splitAt('saved/a3', 'saved/a7');
    await openBank('saved/');
    const dir = cluster.directory.join('backup');
    await duringTransfers('saved/', 4, async () => {
      const { stdout } = await run(['backup', dir, '--prefix', 'saved/', '--concurrency', '1']);
      expect(stdout).toContain('consistent across all regions');
    });
    expect(await run(['restore', dir, '--prefix', 'saved/', '--to-prefix', 'copy/'])).toMatchObject({ code: 0 });
    const entries = await numbers('copy/').scan(all()).toArray();
    expect([entries.length, sumOf(entries)]).toEqual([NAMES.length, TOTAL]);
  }, 60_000);
});

test('a draining region refuses the whole transaction, but not one that only deletes there', async () => {
  await splitAt('zz/');
  const view = db.withCodec({ key: utf8, value: json<number>() });
  const { maintenance } = db.admin();
  await view.put('zz/a', 1);
  await maintenance.set({ regionId: await regionOf('zz/a') }, 'draining');
  const write = (last: (tx: Transaction<string, number>) => void) =>
    failureOf(view.transaction((tx) => [tx.put('drain/a', 1), last(tx)]));
  expect(await write((tx) => tx.put('zz/a', 2))).toMatchObject({ code: 'MaintenanceDraining', outcome: 'not-applied' });
  expect(await view.getMany(['drain/a', 'zz/a'])).toEqual([undefined, 1]);
  expect(await write((tx) => tx.delete('zz/a'))).toBeUndefined();
  expect(await view.getMany(['drain/a', 'zz/a'])).toEqual([1, undefined]);
}, 60_000);

/** Applies changes as far as they are resolved, and notes the sum of all accounts each time. */
class Mirror {
  readonly sums: number[] = [];
  applied = 0;
  resolvedTs = 0n;
  readonly #balances = new Map<string, number>();
  #waiting: { key: string; value: number; commitTs: bigint }[] = [];

  add(key: string, value: number, commitTs = 0n): void {
    this.#waiting.push({ key, value, commitTs });
  }

  resolve(resolvedTs: bigint): void {
    const due = this.#waiting.filter(({ commitTs }) => commitTs <= resolvedTs);
    this.#waiting = this.#waiting.filter(({ commitTs }) => commitTs > resolvedTs);
    due.forEach(({ key, value }) => this.#balances.set(key, value));
    this.resolvedTs = resolvedTs;
    this.applied += due.length;
    this.sums.push([...this.#balances.values()].reduce((sum, value) => sum + value, 0));
  }
}

test('consumers find the right sum at every resolved timestamp, while regions split and merge', async () => {
  const bank = await openBank('mirror/');
  await splitAt('mirror/a5');
  await db.admin().streams.create('mirror', { range: prefix('mirror/') });
  const mirrors = [new Mirror(), new Mirror(), new Mirror()] as const;
  const [alone, inGroup, atSink] = mirrors;
  const subscribe = (mirror: Mirror, more: { group: string } | { group: undefined }) =>
    bank.subscribe(
      { stream: 'mirror', from: 'initial' as const, onResolved: (ts) => mirror.resolve(ts), ...more },
      (change) => {
        if (change.type === 'put') {
          mirror.add(change.key, change.value, change.commitTs);
        }
      },
    );
  const takeLine = (line: string): void => {
    const {
      type,
      key = '',
      value,
      commitTs = '0',
      resolvedTs,
    } = JSON.parse(line) as Record<string, string | undefined>;
    if (type === 'change') {
      atSink.add(key, Number(value), BigInt(commitTs));
    } else if (resolvedTs !== undefined) {
      atSink.resolve(BigInt(resolvedTs));
    }
  };
  const untilAllMove = async (): Promise<void> => {
    const before = mirrors.map(({ applied }) => applied);
    await vi.waitFor(
      () => expect(mirrors.map(({ applied }, i) => applied > before[i]!)).toEqual([true, true, true]),
      60_000,
    );
  };
  await duringTransfers('mirror/', 4, async () => {
    await using _alone = subscribe(alone, { group: undefined });
    await using _inGroup = subscribe(inGroup, { group: 'mirror-program' });
    const task = await db.admin().groups.run({
      group: 'mirror-sink',
      stream: 'mirror',
      from: 'initial',
      openSink: async () => ({
        write: async (records) =>
          records.forEach((record) =>
            takeLine(formatRecord(record, { stream: 'mirror', cluster: '', version: '' }, 0)),
          ),
        close: async () => {},
      }),
    });
    await using _task = { [Symbol.asyncDispose]: () => task.stop() };
    await untilAllMove();
    await splitAt('mirror/a2', 'mirror/a8');
    await untilAllMove();
    await mergeAt('mirror/a4', 'mirror/a5');
    await mergeAt('mirror/a1', 'mirror/a2');
    const { nowTs } = await db.admin().transactions.status();
    await vi.waitFor(
      () => expect(mirrors.map(({ resolvedTs }) => resolvedTs > nowTs)).toEqual([true, true, true]),
      60_000,
    );
  });
  expect(mirrors.map(({ sums }) => [...new Set(sums)])).toEqual([[TOTAL], [TOTAL], [TOTAL]]);
});
