/** Plain calls, transactions and snapshots agree on what has expired. The keys `a` and `x` are in different regions. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { all, json, range, utf8 } from '../../src/index.ts';
import { ProcessManager } from '../../src/pd/time/process-manager.ts';
import { ClusterView } from '../../src/region/cluster-view.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { TxnConfig } from './transactions/case.ts';

const CODECS = { key: utf8, value: json<number>() };
const viewOf = (calm: CalmCluster) => calm.db.withCodec(CODECS);
type View = ReturnType<typeof viewOf>;

/** A restart of PD makes its timestamps jump by up to `tsoWindowMs`. */
const run = (tsoWindowMs: number, script: (calm: CalmCluster, db: View) => Promise<void>) =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      await calm.db.transaction((tx) => tx.getMany(['a', 'x']));
      await script(calm, viewOf(calm));
    },
    { transactions: { tsoWindowMs, historyMs: 20_000 } as TxnConfig },
  );

async function restartPd(calm: CalmCluster, downMs = 0) {
  calm.cluster.crashPd('kill');
  await calm.sleep(downMs);
  await calm.cluster.startPd();
}

/** Delays the commits of a key, and resolves when the first one has arrived. */
const delayCommits = (calm: CalmCluster, key: string, delayMs: number) =>
  new Promise<void>((resolve) => {
    calm.cluster.interceptTxn = async (request, _, serve) => {
      if (request.type === 'commit' && request.keys.some((one) => utf8.decode(one) === key)) {
        resolve();
        await calm.sleep(delayMs);
      }
      return serve();
    };
  });

const putBoth = (db: View, options = {}) =>
  db.transaction((tx) => {
    tx.put('a', 1, options);
    tx.put('x', 1, options);
  });

describe.each([5_000, 3_600_000])('after timestamps have jumped by %i ms', (jumpMs) => {
  test('a claim succeeds once, a counter counts, and both expire on time for all readers', () =>
    run(jumpMs, async (calm, db) => {
      await restartPd(calm);
      const add = (...keys: string[]) =>
        db.transaction(
          async (tx) => {
            const count = ((await tx.get(keys[0]!)) ?? 0) + 1;
            keys.forEach((key) => tx.put(key, count, { ttlMs: 1_500 }));
            return count;
          },
          { attemptsMax: 1 },
        );
      for (let count = 1; count <= 5; count++) {
        expect([await add('a', 'x'), await add('b')]).toEqual([count, count]);
      }
      await using snapshot = await db.snapshot();
      await calm.sleep(1_500);
      expect(await db.transaction((tx) => tx.scan(all()).toArray())).toEqual([]);
      expect(await db.getMany(['a', 'b', 'x'])).toEqual([undefined, undefined, undefined]);
      expect(await snapshot.getMany(['a', 'b', 'x'])).toEqual([5, 5, 5]);
    }));

  test('the keys of a transaction expire together, even if a store commits one of them later', () =>
    run(jumpMs, async (calm, db) => {
      await restartPd(calm);
      void delayCommits(calm, 'x', 2_000);
      await putBoth(db, { ttlMs: 3_000 });
      const [a, x] = await Promise.all(['a', 'x'].map((key) => db.get(key, { details: true })));
      expect(a?.expireAtMs).toBeGreaterThan(0);
      expect(x?.expireAtMs).toBe(a?.expireAtMs);
      expect(await db.ttl('x')).toBeCloseTo(2_500, -3);
    }));

  test('the locks of a dead client expire after their TTL', () =>
    run(jumpMs, async (calm, db) => {
      await restartPd(calm);
      const client = await calm.cluster.connect('client-2');
      const arrived = delayCommits(calm, 'a', 60_000);
      // Values with a TTL are committed in two phases, so both keys are locked.
      void putBoth(client.braid.withCodec(CODECS), { ttlMs: 600_000 });
      await arrived;
      client.kill();
      await calm.sleep(2_000);
      const { locks } = await calm.admin.transactions.locks({ olderThanMs: 1_900 });
      expect(locks.map(({ state }) => state)).toEqual(['running', 'running']);
      expect(await db.get('x', { timeoutMs: 2_500 })).toBeUndefined();
    }));

  test('an open snapshot and a running transaction keep their old values', () =>
    run(jumpMs, async (calm, db) => {
      await db.put('a', 1);
      await using snapshot = await db.snapshot();
      const late = db.transaction(
        async (tx) => {
          await tx.get('x');
          await calm.sleep(8_000);
          return tx.get('a');
        },
        { timeoutMs: 20_000 },
      );
      await calm.sleep(200);
      await db.put('a', 2);
      await restartPd(calm);
      expect([await late, await snapshot.get('a')]).toEqual([1, 1]);
    }));
});

test.each([[['b']], [['b', 'x']]])('a write of %j does not commit on a value that expired while PD was down', (keys) =>
  run(500, async (calm, db) => {
    await db.put('a', 7, { ttlMs: 2_000 });
    await db.transaction(
      async (tx) => {
        const seen = await tx.get('a');
        await (seen === undefined ? undefined : restartPd(calm, 2_100));
        keys.forEach((key) => tx.put(key, seen ?? 0));
      },
      { timeoutMs: 20_000 },
    );
    expect(await db.get('b')).toBe(0);
  }),
);

test('a plain read that waits for a lock still finds a key that is renewed meanwhile', () =>
  run(5_000, async (calm, db) => {
    const arrived = delayCommits(calm, 'a', 800);
    const committed = putBoth(db);
    await arrived;
    await db.put('b', 7, { ttlMs: 400 });
    const reads = Promise.all([db.getMany(['a', 'b']), db.scan(all()).toArray()]);
    await calm.sleep(200);
    expect(await db.touch('b', 10_000)).toBe(true);
    const [values, rows] = await reads;
    expect(values[1]).toBe(7);
    expect(rows).toContainEqual({ key: 'b', value: 7 });
    await committed;
  }));

test('a touch that waits for a lock does not revive a value that expired meanwhile', () =>
  run(5_000, async (calm, db) => {
    const arrived = delayCommits(calm, 'a', 800);
    const committed = putBoth(db, { ttlMs: 400 });
    await arrived;
    expect(await db.touch('a', 10_000)).toBe(false);
    await committed;
  }));

test('a get does not miss a key whose renewal is being replicated when it expires', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const leader = calm.machineOf((await calm.region('a')).leader);
    await db.put('a', 7, { ttlMs: 100 });
    const heal = calm.cutOff(leader);
    const touched = db.touch('a', 10_000);
    await calm.sleep(120);
    const found = db.get('a');
    await calm.sleep(30);
    heal();
    expect([await touched, await found]).toEqual([true, 7]);
  }));

test('a follower read sees a write that has an earlier timestamp than an acknowledged one', () =>
  run(5_000, async (calm, db) => {
    await db.put('a', 0);
    await db.get('a', { read: 'follower' });
    const { host } = calm.machineOf((await calm.region('a')).leader);
    const block = (from: string, to: string) => from === 'pd' && to === host?.name;
    calm.cluster.network.blocks.add(block);
    const put = db.put('a', 1);
    await calm.sleep(100);
    const reads = Promise.all([1, 2, 3].map(() => db.get('a', { read: 'follower' })));
    await calm.sleep(200);
    calm.cluster.network.blocks.delete(block);
    expect(await reads).toEqual([1, 1, 1]);
    await put;
  }));

test('a store that has not learned the time since its restart refuses values with a TTL, and serves all others', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const db = viewOf(calm);
      await db.put('token', 1, { ttlMs: 300_000 });
      await db.put('x', 1);
      const { observe } = ClusterView.prototype;
      // Simulated stores wait for PD when they start, so they only ignore what it says of the time.
      const reports = vi.spyOn(ClusterView.prototype, 'observe');
      onTestFinished(() => reports.mockRestore());
      reports.mockImplementation(function (this: ClusterView, { featureLevel }) {
        observe.call(this, { featureLevel, timeMs: undefined });
      });
      [...calm.cluster.machines.keys()].forEach((id) => calm.cluster.crashStore(id, 'keep-all'));
      await calm.sleep(45_000);
      const callsOn = (key: string) => [
        () => db.get(key),
        async () => (await db.scan(range(key, `${key}!`)).toArray()).length,
        async () => (await db.compareAndSwap(key, { expected: 1, value: 2 })).swapped,
        () => db.increment(key),
        async () => (await db.update(key, (value) => value! + 1)).value,
        () => db.transaction((tx) => tx.increment(key)),
      ];
      for (const call of callsOn('token')) {
        await expect(call()).rejects.toThrow('does not know the cluster time');
      }
      await expect(db.put('y', 1, { ttlMs: 5 })).rejects.toThrow('does not know the cluster time');
      const results = [];
      for (const call of callsOn('x')) {
        results.push(await call());
      }
      expect(results).toEqual([1, 1, true, 3, 4, 5]);
      reports.mockRestore();
      expect(await db.get('token', { timeoutMs: 30_000 })).toBe(1);
    },
    {},
    { limitMs: 600_000 },
  ));

test('a snapshot from a leader of PD that never learned the time refuses a value that has expired since', () =>
  run(500, async (calm, db) => {
    await db.put('a', 1, { ttlMs: 6_000 });
    await db.put('b', 2, { ttlMs: 600_000 });
    const time = vi.spyOn(ProcessManager.prototype, 'nowMs').mockReturnValue(undefined);
    onTestFinished(() => time.mockRestore());
    await restartPd(calm);
    await using snapshot = await db.snapshot();
    await calm.sleep(7_000);
    calm.cluster.crashPd('kill');
    time.mockRestore();
    await calm.cluster.startPd();
    await expect(snapshot.get('a')).rejects.toMatchObject({ code: 'TooOld' });
    await expect(snapshot.scan(all()).toArray()).rejects.toMatchObject({ code: 'TooOld' });
    await expect(snapshot.count(all())).rejects.toMatchObject({ code: 'TooOld' });
    expect([await snapshot.get('b'), await db.get('a')]).toEqual([2, undefined]);
  }));
