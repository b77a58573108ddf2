/** Transactions on hot keys take turns at the leader, and lock keys only against writers that ignore turns. */
import { describe, expect, test } from 'vitest';
import { all, prefix } from '../../src/index.ts';
import { numbered } from '../support/stubs.ts';
import { fill, keysOf, type Numbers, numbersOf, observe, steadily, wait } from '../support/txn-progress.ts';
import { scenario, type Setup, type Tx } from './one-region-scenario.ts';

const increment = async (tx: Tx): Promise<void> => tx.put('a', (await tx.get('a'))! + 1);

/** The clients have the SDK's default timeout. */
const clientsOf = ({ calm }: Setup, count: number) =>
  Promise.all(
    numbered(count, async (i) => {
      const { braid, host } = await calm.cluster.connect(`client-${3 + i}`, { timeoutMs: 5000 });
      return { db: numbersOf(braid), clock: host.clock };
    }),
  );

/** Runs a transaction, and returns how often its function ran. */
async function runsOf(db: Numbers, body: (tx: Tx, run: number) => Promise<unknown>, timeoutMs = 5000): Promise<number> {
  let runs = 0;
  await db.transaction((tx) => body(tx, ++runs), { timeoutMs });
  return runs;
}

describe('a loss to another transaction', () => {
  test('takes no locks among 256 callers in 32 clients', () =>
    scenario(async (setup) => {
      const work = async (db: Numbers): Promise<void> => {
        for (let i = 0; i < 2; i++) {
          await runsOf(db, increment);
        }
      };
      const clients = await clientsOf(setup, 32);
      const working = clients.flatMap(({ db }) => numbered(8, () => work(db)));
      // On a busy machine, processes may stop for longer than a turn, when their callers have already waited long.
      await setup.calm.sleep(1600);
      clients.slice(0, 8).forEach(({ clock }) => clock.stall(500));
      await Promise.all(working);
      expect([await setup.db.get('a'), await setup.regions()]).toEqual([513, 'plain,plain']);
    }));

  test.each(['plain', 'versioned'])('takes no locks after a missed turn, in a %s region', (kind) =>
    scenario(async ({ db, other, sent }) => {
      if (kind === 'versioned') {
        await other.transaction((tx) => tx.count(all()));
      }
      const runs = await runsOf(db, async (tx, run) => {
        await increment(tx);
        // From the second run on, this commit waits until the turn has run out.
        await (run < 4 ? other.transaction(increment) : undefined);
      });
      expect([runs, await db.get('a')]).toEqual([4, 5]);
      expect(sent().filter((name) => name.startsWith('pessimistic'))).toEqual([]);
    }),
  );
});

test.each([1, 2])('a quick function takes no locks if its run number %d happens to be too slow for a turn', (slowRun) =>
  scenario(async ({ db, other, sent }) => {
    const runs = await runsOf(db, async (tx, run) => {
      await increment(tx);
      await wait(db, run === slowRun ? 600 : 0);
      await (run < 4 ? other.transaction(increment) : undefined);
    });
    expect([runs, sent().filter((name) => name.startsWith('pessimistic'))]).toEqual([4, []]);
  }),
);

test('a quick function takes no locks because its first read has waited long', () =>
  scenario(async (setup) => {
    const { db, clock } = (await clientsOf(setup, 1))[0]!;
    const runs = await runsOf(db, async (tx, run) => {
      const read = tx.get('a');
      clock.stall(run === 1 ? 1400 : 0);
      tx.put('a', (await read)! + 1);
      await (run === 1 ? setup.other.transaction(increment) : undefined);
    });
    expect([runs, await setup.regions()]).toEqual([2, 'plain,plain']);
  }));

test('a transaction that keeps missing its turn takes locks in the end', () =>
  scenario(async ({ db, other, sent }) => {
    await runsOf(
      db,
      async (tx, run) => {
        await increment(tx);
        // The commit of the other client waits for the turn or the locks until they have run out.
        await (run < 8 ? other.transaction((own) => own.put('a', 1)) : undefined);
      },
      60_000,
    );
    expect(sent()).toContain('pessimistic-lock at a timestamp');
  }));

test.each([
  ['a plain writer', 0, 5, (db: Numbers) => db.put('a', 1)],
  ['transactions, if the function is too slow for a turn', 600, 3, (db: Numbers) => db.transaction(increment)],
])('locks still win against %s', (_, workMs, expected, write) =>
  scenario(async ({ db, other, sent }) => {
    await using _writer = steadily(other, 50, () => write(other));
    const runs = await runsOf(db, (tx) => increment(tx).then(() => wait(db, workMs + 100)));
    expect(runs).toBe(expected);
    expect(sent()).toContain('pessimistic-lock at a timestamp');
  }),
);

test('sixty waiting processes that freeze together delay the others by less than a second', () =>
  scenario(async (setup) => {
    const clients = await clientsOf(setup, 68);
    const [frozen, live] = [clients.slice(0, 60), clients.slice(60)];
    const thawed = Promise.allSettled(frozen.map(({ db }) => db.transaction(increment)));
    for (let reads = 0; reads < 1000 && (await setup.other.get('a'))! < 4; reads++);
    frozen.forEach(({ clock }) => clock.stall(10_000));
    expect(await setup.other.get('a')).toBeLessThan(15);
    const work = async ({ db, clock }: (typeof live)[number]): Promise<number[]> => {
      const startMs = clock.monoMs();
      const runs = [await runsOf(db, increment), await runsOf(db, increment)];
      return [Math.max(...runs), clock.monoMs() - startMs];
    };
    const results = await Promise.all(live.map(work));
    expect(Math.max(...results.map(([runs]) => runs!))).toBe(2);
    expect(Math.max(...results.map(([, tookMs]) => tookMs!))).toBeLessThan(1000);
    await thawed;
  }));

describe('a starving transaction', () => {
  test.each<[string, (tx: Tx, own: string) => Promise<unknown>]>([
    ['a key', (tx, own) => tx.getMany(['catalog', `${own}/price`])],
    ['a range', (tx, own) => Promise.all([tx.scan(prefix('cat')).toArray(), tx.get(`${own}/price`)])],
    ['a key between two hot ones', (tx, own) => tx.getMany([`${own}/price`, 'catalog', `d${own}/stock`])],
  ])('does not lock %s that nobody writes', (_, read) =>
    scenario(async (setup) => {
      const { other } = setup;
      await fill(other, ['catalog']);
      await using _writer = steadily(other, 100, () =>
        fill(other, numbered(6, (i) => [`b${i}/price`, `db${i}/stock`]).flat()),
      );
      // No attempt without locks can commit, so the last runs of all six overlap only if their locks do not.
      const lastRuns = await Promise.all(
        (await clientsOf(setup, 6)).map(async ({ db }, i) => {
          let startMs = 0;
          const body = async (tx: Tx): Promise<void> => {
            await read(tx, `b${i}`);
            startMs = setup.calm.cluster.scheduler.nowMs;
            await wait(db, 500);
            tx.put(`e${i}`, 1);
          };
          expect(await runsOf(db, body, 30_000)).toBe(4);
          return startMs;
        }),
      );
      expect(Math.max(...lastRuns) - Math.min(...lastRuns)).toBeLessThan(500);
    }),
  );

  test('locks the keys that were written recently after four conflicts, and no others', () =>
    scenario(async ({ db, other }) => {
      const keys = ['b/1', 'b/2', 'd', 'e'];
      await fill(other, ['catalog', ...keys]);
      await wait(db, 61_000);
      await fill(other, ['d', 'e']);
      await other.transaction((tx) => tx.getMany([...keys, 'result']), { details: true });
      // Each run loses to a write of a key that has had no conflict, except the first three, which lose the same key.
      const targets = ['b/1', 'b/1', 'b/1', 'b/2', 'e'];
      const writes: Promise<unknown>[] = [];
      let isCatalogFree = false;
      const runs = await runsOf(
        db,
        async (tx) => {
          await tx.getMany(['catalog', ...keys]);
          writes.push(other.put(targets[writes.length] ?? 'd', 2, { timeoutMs: 30_000 }));
          if (writes.length === targets.length) {
            // A lock would delay this conditional write, which changes nothing.
            void other.put('catalog', 2, { ifAbsent: true }).then(() => (isCatalogFree = true));
          }
          await wait(db, 500);
          expect(isCatalogFree).toBe(writes.length === targets.length);
          tx.put('result', 1);
        },
        30_000,
      );
      await Promise.all(writes);
      expect(runs).toBe(5);
    }));

  test('with 200 scans takes its locks in a few round trips', () =>
    scenario(async ({ db, other }) => {
      await fill(other, ['h/1', 'h/2']);
      await other.transaction((tx) => tx.getMany(['a', 'h/1', 'result']), { details: true });
      observe(db, 10);
      const runs = await runsOf(db, async (tx, run) => {
        await Promise.all(keysOf('b/', 200).map((key) => tx.scan(prefix(`${key}/`)).toArray()));
        await tx.getMany(['h/1', 'h/2']);
        if (run < 5) {
          await other.put(run < 4 ? 'h/1' : 'h/2', 1 + run);
        }
        tx.put('result', 1);
      });
      expect(runs).toBe(5);
    }));

  test.each([
    [300, 4],
    [1800, 2],
  ])('of %d ms locks a family of keys whose writers move around, and runs %d times', (workMs, expected) =>
    scenario(async ({ db, other }) => {
      const accounts = keysOf('account/', 100);
      await fill(other, ['catalog', ...accounts]);
      await using _writer = steadily(other, 50, (n) => other.put(accounts[(n * 37) % 100]!, 1, { timeoutMs: 30_000 }));
      const runs = await runsOf(db, async (tx) => {
        await tx.getMany(['catalog', ...accounts]);
        await wait(db, workMs);
        tx.put('b', 2);
      });
      expect(runs).toBe(expected);
    }),
  );
});
