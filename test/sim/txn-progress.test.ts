/** Transactions finish in a bounded number of attempts and requests, in the whole stack on virtual time. */
import { expect, test } from 'vitest';
import { connectWith } from '../../src/client/connect.ts';
import { countAtStore } from '../../src/client/kv/count.ts';
import { limitsOf } from '../../src/client/txn/calls.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { range, type Transaction } from '../../src/index.ts';
import { bySoak } from '../support/depth.ts';
import { numbered } from '../support/stubs.ts';
import {
  fill,
  keysOf,
  type Numbers,
  numbersOf,
  observe,
  PROGRESS_CASES,
  steadily,
  wait,
} from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';

const withClients = (splits: readonly string[], run: (db: Numbers, other: Numbers) => Promise<void>) =>
  CalmCluster.run(splits, async ({ db }) => {
    const { env, options } = db.internals.core;
    await run(numbersOf(await connectWith(env, { pd: options.pd })), numbersOf(db));
  });

test.each(PROGRESS_CASES.map((one) => [one.title, one] as const))('%s', (_, { splits = ['~'], run }) =>
  withClients(splits, run),
);

test('a store tells the first expiry of the values that it counts', () =>
  withClients(['~'], async (db) => {
    const { core } = db.internals;
    const rng = createRng(1);
    await Promise.all(KEYS.map((key) => db.put(key, 1, { ttlMs: 60_000 + rng.below(60_000) })));
    await using snapshot = await db.snapshot();
    for (const counted of numbered(20, () => rangeOf(rng))) {
      const entries = await snapshot.scan(counted, { details: true }).toArray();
      expect(await countAtStore(core, counted, snapshot.ts, limitsOf(core, 5_000))).toMatchObject({
        firstExpiryMs: Math.min(...entries.map(({ expireAtMs }) => expireAtMs!)),
      });
    }
  }));

type Tx = Transaction<string, number>;

const KEYS = keysOf('k', 40);
const SPLITS = ['k13', 'k26'];

function rangeOf(rng: Rng) {
  const first = rng.below(KEYS.length - 1);
  return range(KEYS[first]!, rng.pick(KEYS.slice(first + 1)));
}

/** These members only serve helpers, and neither read nor write. */
type Method = Exclude<keyof Tx, 'inOrder' | 'readAhead' | 'abort' | 'isolation'>;

/** A new method of `tx` does not compile until it has an entry here. */
const METHODS: { readonly [Name in Method]: (tx: Tx, rng: Rng, db: Numbers) => unknown } = {
  get: (tx, rng) => tx.get(rng.pick(KEYS)),
  getMany: (tx, rng) => tx.getMany(numbered(1 + rng.below(20), () => rng.pick(KEYS))),
  has: (tx, rng) => tx.has(rng.pick(KEYS)),
  expiryOf: (tx, rng) => tx.expiryOf(rng.pick(KEYS)),
  count: (tx, rng) => tx.count(rangeOf(rng)),
  scan: (tx, rng) =>
    tx
      .scan(rangeOf(rng), { reverse: rng.chance(0.5), keysOnly: rng.chance(0.5), limit: rng.pick([1, 5, 99]) })
      .toArray(),
  page: (tx, rng) => tx.page(rangeOf(rng), { reverse: rng.chance(0.5), limit: rng.pick([1, 5, 99]) }),
  put: (tx, rng) => tx.put(rng.pick(KEYS), 2, rng.chance(0.3) ? { ttlMs: 600_000 } : {}),
  increment: (tx, rng) => tx.increment(rng.pick(KEYS), 1, rng.chance(0.3) ? { ttlMs: 600_000 } : {}),
  add: (tx, rng) => tx.add(rng.pick(KEYS), 1, rng.chance(0.3) ? { ttlMs: 600_000 } : {}),
  update: (tx, rng) => tx.update(rng.pick(KEYS), (n = 0) => n + 1),
  delete: (tx, rng) => tx.delete(rng.pick(KEYS)),
  deleteRange: (tx, rng) => tx.deleteRange(rangeOf(rng)),
  use: (tx, _, db) => tx.use(db.sub('other/')).put('result', 1),
};

test.each(numbered(bySoak(2, 40), (i) => i + 1))(
  'generated transactions finish beside steady writers (seed %i)',
  (seed) =>
    withClients(SPLITS, async (db, other) => {
      const rng = createRng(seed);
      const seen = observe(db);
      let conflicts = 0;
      for (const first of Object.keys(METHODS) as Method[]) {
        const names = [first, ...numbered(1 + rng.below(5), () => rng.pick(Object.keys(METHODS) as Method[]))];
        const [argumentSeed, workMs] = [rng.below(2 ** 26), rng.pick([0, 60, 300])];
        await fill(other, KEYS);
        await other.transaction((tx) => tx.getMany(KEYS));
        await using _plain = steadily(other, 25, () => other.put(rng.pick(KEYS), 1));
        await using _pairs = steadily(other, 150, () => {
          const keys = [rng.pick(KEYS), rng.pick(KEYS)];
          return other.transaction(async (tx) => (await tx.getMany(keys)).forEach((_, i) => tx.put(keys[i]!, 1)));
        });
        let runs = 0;
        seen.requests = 0;
        await db.transaction(async (tx) => {
          const same = createRng(argumentSeed);
          runs++;
          for (const name of names) {
            await METHODS[name](tx, same, db);
          }
          await wait(db, workMs);
        });
        conflicts += runs - 1;
        expect(runs, names.join()).toBeLessThanOrEqual(5);
        // In each region, a call is read, surveyed and validated, and the commit locks, writes and ends.
        expect(seen.requests, names.join()).toBeLessThanOrEqual(runs * (SPLITS.length + 1) * 3 * (names.length + 1));
      }
      expect(conflicts).toBeGreaterThan(0);
    }),
);

test('a count ends beside a stream of transactions that each hold their locks for longer than a second', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { network, machines } = calm.cluster;
    const writer = (await calm.cluster.connect('client-2')).braid.with({ timeoutMs: 60_000 });
    for (const id of machines.keys()) {
      network.line('client-2', `store-${id}`).shape = { delayMs: 900, bytesPerSecond: 10_000_000 };
    }
    let written = 0;
    const stop = new AbortController();
    const writers = numbered(8, async (caller) => {
      await calm.sleep(230 * caller);
      for (let n = 0; n < 100 && !stop.signal.aborted; n++, written++) {
        await writer.transaction((tx) => ['a', 'z'].forEach((region) => tx.put(`${region}${n}/${caller}`, '')));
      }
    });
    await calm.until(() => Promise.resolve(written >= 16));
    expect((await calm.db.count(range('a', 'b'), { timeoutMs: 20_000 })).keys).toBeGreaterThanOrEqual(16);
    stop.abort();
    await Promise.all(writers);
  }));
