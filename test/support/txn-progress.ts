/** Transactions that must finish beside steady writers. The cases run on virtual time and on real processes. */
import { expect } from 'vitest';
import { sleep } from '../../src/env/clock.ts';
import { all, type Braid, json, prefix, utf8 } from '../../src/index.ts';
import { numbered } from './stubs.ts';

export type Numbers = Braid<string, number>;

export const numbersOf = (db: Braid): Numbers => db.withCodec({ key: utf8, value: json<number>() });

export const wait = (db: Numbers, ms: number): Promise<void> => sleep(db.internals.core.env.clock, ms, 'test');

export const keysOf = (start: string, count: number): string[] =>
  numbered(count, (i) => start + String(i).padStart(String(count - 1).length, '0'));

export const fill = (db: Numbers, keys: readonly string[]): Promise<unknown> =>
  db.writeMany(
    keys.map((key) => ({ type: 'put', key, value: 1 })),
    { timeoutMs: 60_000 },
  );

/** Starts a write at each interval, whether the earlier ones have ended or not. All of them must succeed. */
export function steadily(db: Numbers, intervalMs: number, write: (n: number) => Promise<unknown>): AsyncDisposable {
  const stop = new AbortController();
  const failures: string[] = [];
  const run = async (): Promise<void> => {
    const writes: Promise<unknown>[] = [];
    for (let n = 0; n < 100_000 && !stop.signal.aborted; n++) {
      writes.push(write(n).catch((error: unknown) => failures.push(String(error))));
      await wait(db, intervalMs);
    }
    await Promise.all(writes);
  };
  const running = run();
  return {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await running;
      expect(failures).toEqual([]);
    },
  };
}

/** Counts the requests of a client to the stores, and delays each of them and its answer. */
export function observe(db: Numbers, oneWayMs: number = 0): { requests: number } {
  const { core } = db.internals;
  const run = core.run.bind(core);
  const seen = { requests: 0 };
  core.run = (...args) => {
    seen.requests++;
    return oneWayMs === 0
      ? run(...args)
      : wait(db, oneWayMs)
          .then(() => run(...args))
          .then((answer) => wait(db, oneWayMs).then(() => answer));
  };
  return seen;
}

export interface ProgressCase {
  readonly title: string;
  /** The boundaries of its regions, which are plain at first. */
  readonly splits?: readonly string[];
  /** `db` has the default options and has run no transaction yet, and `other` is another client with the same view. */
  readonly run: (db: Numbers, other: Numbers) => Promise<void>;
}

const ACCOUNTS = keysOf('account/', 100);
const REGIONS = keysOf('r/', 60);
const DETAILS = { details: true } as const;

const slowReader =
  (expectedRuns: number, isVersioned = false): ProgressCase['run'] =>
  async (db, other) => {
    await fill(other, ['a', 'x']);
    if (isVersioned) {
      await other.transaction((tx) => tx.get('a'), DETAILS);
    }
    await using _ = steadily(other, 250, (n) => other.put(n % 2 === 0 ? 'a' : 'x', n + 1));
    let runs = 0;
    const gap = await db.transaction(async (tx) => {
      runs++;
      const first = await tx.get('a');
      await wait(db, 3_000);
      return Math.abs((await tx.get('x'))! - first!);
    });
    expect([runs, gap < 6]).toEqual([expectedRuns, true]);
  };

async function getInManyRegions(db: Numbers): Promise<number> {
  let runs = 0;
  await db.transaction(
    async (tx) => {
      runs++;
      await tx.scan(prefix('account/')).toArray();
      for (const key of REGIONS) {
        await tx.get(key);
      }
    },
    { timeoutMs: 60_000 },
  );
  return runs;
}

export const PROGRESS_CASES: readonly ProgressCase[] = [
  { title: 'a slow reader of keys that are overwritten runs once in a versioned region', run: slowReader(1, true) },
  { title: 'a slow reader that is the first to need versions keeps its default timeout', run: slowReader(2) },
  {
    title: 'a slow reader that has run twice in a plain region does not time out, and runs once at its next call',
    async run(db, other) {
      await using _ = steadily(other, 250, (n) => other.put(n % 2 === 0 ? 'a' : 'x', n + 1));
      let runs = 0;
      const read = (): Promise<unknown> =>
        db.transaction(
          async (tx) => {
            runs++;
            await tx.get('a');
            await wait(db, 3_000);
            return tx.get('x');
          },
          { timeoutMs: 5_000 },
        );
      expect(await read()).toBeGreaterThan(0);
      expect(runs).toBe(2);
      await wait(db, 500);
      expect(await read()).toBeGreaterThan(0);
      expect(runs).toBe(3);
    },
  },
  {
    title: 'a slow reader that restarts for a plain region keeps its default timeout',
    splits: ['m'],
    run: slowReader(2),
  },
  {
    title: 'a slow reader of a lease neither blocks its renewals nor conflicts with them',
    async run(db, other) {
      await using lease = await other.lease({ ttlMs: 5_000 });
      await lease.put('service/a', 7);
      await lease.put('service/b', 8);
      const { attempts } = await db.transaction(async (tx) => {
        const sum = (await tx.get('service/a'))! + (await tx.scan(prefix('service/')).toArray()).length;
        await wait(db, 3_500);
        tx.put('seen', sum);
      }, DETAILS);
      expect([attempts, await db.get('seen'), lease.signal.aborted]).toEqual([1, 9, false]);
    },
  },
  {
    title: 'a reader that depends on the expiry of a lease fails, and the lease stays',
    async run(db, other) {
      await using lease = await other.lease({ ttlMs: 5_000 });
      await lease.put('service', 7);
      const reading = db.transaction(
        async (tx) => {
          tx.put('seen', (await tx.get('service', DETAILS))!.value);
          await wait(db, 3_500);
        },
        { timeoutMs: 19_000 },
      );
      await expect(reading).rejects.toMatchObject({ code: 'DeadlineExceeded' });
      expect([await db.get('service'), lease.signal.aborted]).toEqual([7, false]);
    },
  },
  {
    title: 'another value with a TTL is still a conflict for a slow reader',
    async run(db, other) {
      await other.put('session', 1, { ttlMs: 60_000 });
      const { attempts } = await db.transaction(async (tx) => {
        tx.put('seen', (await tx.get('session'))!);
        await other.put('session', 2, { ttlMs: 60_000 });
        await wait(db, 300);
      }, DETAILS);
      expect([attempts, await db.get('seen')]).toEqual([2, 2]);
    },
  },
  {
    title: 'a slow sum of accounts that keep changing commits',
    async run(db, other) {
      await fill(other, ACCOUNTS);
      await using _ = steadily(other, 50, (n) => other.put(ACCOUNTS[(n * 37) % 100]!, 1));
      const { attempts } = await db.transaction(async (tx) => {
        const entries = await tx.scan(prefix('account/')).toArray();
        await wait(db, 300);
        tx.put(
          'sum',
          entries.reduce((sum, { value }) => sum + value, 0),
        );
      }, DETAILS);
      expect(attempts).toBeLessThanOrEqual(5);
      expect(await db.get('sum')).toBe(100);
    },
  },
  {
    title: 'a distant rewrite of a range with a hot key commits',
    async run(db, other) {
      await fill(other, ACCOUNTS);
      observe(db, 50);
      await using _ = steadily(other, 7, (n) => other.put('account/50', n));
      const { attempts } = await db.transaction(async (tx) => {
        for await (const { key, value } of tx.scan(prefix('account/'))) {
          tx.put(key, value + 1);
        }
      }, DETAILS);
      expect(attempts).toBeLessThanOrEqual(5);
      expect(await db.get('account/99')).toBe(2);
    },
  },
  {
    title: 'a scan and gets in 60 plain regions run once',
    splits: REGIONS,
    async run(db, other) {
      await fill(other, ACCOUNTS);
      expect(await getInManyRegions(db)).toBe(1);
    },
  },
  {
    title: 'the same run a few times if the scanned keys keep changing',
    splits: REGIONS,
    async run(db, other) {
      await using _ = steadily(other, 10, (n) => other.put('account/00', n));
      expect(await getInManyRegions(db)).toBeLessThanOrEqual(5);
    },
  },
  {
    title: 'a scan skips what the transaction has deleted',
    async run(db, other) {
      const rows = keysOf('row/', 10_000);
      await fill(other, ['a', ...rows, 'z']);
      await other.transaction((tx) => tx.getMany(['a', '~']));
      const seen = observe(db);
      const costs: unknown[] = [];
      for (const isRange of [true, false]) {
        const abandoned = db.transaction(
          async (tx) => {
            (isRange ? [] : rows).forEach((key) => tx.delete(key));
            tx.deleteRange(prefix(isRange ? 'row/' : 'none/'));
            for (const reverse of [false, true]) {
              seen.requests = 0;
              const entries = await tx.scan(all(), { limit: 2, reverse }).toArray();
              costs.push([entries.map(({ key }) => key).join(), seen.requests <= (isRange ? 3 : 12)]);
            }
            throw new Error('enough');
          },
          { timeoutMs: 60_000 },
        );
        await expect(abandoned).rejects.toThrow('enough');
      }
      expect(costs).toEqual(['a,z', 'z,a', 'a,z', 'z,a'].map((keys) => [keys, true]));
    },
  },
  {
    title: 'constant inserts into a scanned range are named in the error',
    async run(db, other) {
      await using _ = steadily(other, 50, (n) => other.put(`order/${n}`, 1));
      const counting = db.transaction(async (tx) => {
        tx.put('orders', (await tx.count(prefix('order/'))).keys);
        await wait(db, 300);
      });
      await expect(counting).rejects.toMatchObject({
        code: 'DeadlineExceeded',
        message: expect.stringContaining('in a range that the transaction had scanned'),
        hint: expect.stringContaining('keep inserting'),
      });
    },
  },
  {
    title: 'taking a job from a queue needs one scan and one commit',
    async run(db, other) {
      await fill(other, keysOf('job/', 3));
      const take = (): Promise<string> =>
        db.transaction(async (tx) => {
          const [job] = await tx.scan(prefix('job/'), { limit: 1 }).toArray();
          tx.delete(job!.key);
          return job!.key;
        });
      await take();
      const seen = observe(db);
      expect([await take(), await take(), seen.requests]).toEqual(['job/1', 'job/2', 4]);
    },
  },
];
