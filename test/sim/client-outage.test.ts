/** What a client does while it cannot reach its cluster. */
import { expect, test } from 'vitest';
import { prefix } from '../../src/client/kv/ranges.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';

const isOwner = (from: string, to: string): boolean => from === 'owner' || to === 'owner';

test.each([
  [undefined, 5_500],
  [0, 5_500],
  [7_000, 7_500],
])('while the servers hang, close with drainMs %s takes %i ms for all that the client holds', (drainMs, limitMs) =>
  CalmCluster.run(['m'], async (calm) => {
    const { cluster } = calm;
    const { braid: db } = await cluster.connect('owner', { timeoutMs: 20_000 });
    const [lock, lease] = [await db.lock('l', { ttlMs: 30_000 }), await db.lease({ ttlMs: 30_000 })];
    await lease.put('leased', '1');
    await db.snapshot();
    await calm.sleep(3_000);
    cluster.network.blocks.add(isOwner);
    const startMs = cluster.scheduler.nowMs;
    await db.close({ drainMs });
    expect((cluster.scheduler.nowMs - startMs) / limitMs).toBeCloseTo(1, 1);
    expect([lock.signal.aborted, lease.signal.aborted]).toEqual([true, true]);
    await expect(db.get('l')).rejects.toMatchObject({ code: 'ClientClosed' });
  }),
);

test('a client that does not drain still releases its locks and leases', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { braid: db } = await calm.cluster.connect('owner');
    await db.lock('l');
    await (await db.lease({ ttlMs: 30_000 })).put('leased', '1');
    await db.close({ drainMs: 0 });
    expect(await calm.db.getMany(['l', 'leased'])).toEqual([undefined, undefined]);
  }));

test('a handler keeps its time when close has first waited for other calls', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { braid: db } = await calm.cluster.connect('owner', { timeoutMs: 20_000 });
    await db.subscribe({ prefix: 'k' }, () => calm.sleep(7_500).then(() => void db.put('handled', ''))).ready;
    await db.put('k', '');
    await calm.sleep(500);
    await Promise.all([db.transaction(() => calm.sleep(3_000)), db.close()]);
    expect(await calm.db.has('handled')).toBe(true);
  }));

test('a second close does not shorten the time that the first one has allowed', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { braid: db } = await calm.cluster.connect('owner', { timeoutMs: 20_000 });
    const slow = db.update('k', () => calm.sleep(7_000).then(() => 'v'));
    await Promise.all([slow, db.close({ drainMs: 30_000 }), db.close()]);
    expect(await calm.db.has('k')).toBe(true);
  }));

test.each(['any store', 'a leader'])('100 watches wait together for %s, and all resume', (missing) =>
  CalmCluster.run(['k5'], async (calm) => {
    const { cluster } = calm;
    let retries = 0;
    const { braid: db } = await cluster.connect('client-2', {
      regionCacheMax: 50,
      onTrace: ({ type }) => void (retries += Number(type === 'retry')),
    });
    const keys = numbered(100, (i) => `k${i}/`);
    const watches = keys.map((key) => db.watch(prefix(key)));
    await Promise.all(watches.map(({ ready }) => ready));
    const received = Promise.all(watches.map((watch) => watch[Symbol.asyncIterator]().next()));
    const block = (from: string, to: string): boolean => [from, to].includes('client-2') === (missing === 'any store');
    cluster.network.blocks.add(block);
    cluster.network.reset('client-2');
    await calm.sleep(20_000);
    retries = 0;
    await calm.sleep(10_000);
    // Each watch would retry 40 times by itself.
    expect(retries).toBeLessThan(600);
    expect(new Set(watches.map(({ state }) => state))).toEqual(new Set(['reconnecting']));

    cluster.network.blocks.delete(block);
    await db.writeMany(
      keys.map((key) => ({ type: 'put', key, value: 'v' })),
      { timeoutMs: 30_000 },
    );
    const startMs = cluster.scheduler.nowMs;
    expect(await received).toMatchObject(keys.map(() => ({ value: { type: 'put' } })));
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(1_000);
  }),
);

test('watches in many regions share their attempts to reach a cluster that is down', () =>
  CalmCluster.run(['k2', 'k4', 'k6', 'k8'], async (calm) => {
    let attempts = 0;
    const { braid: db, core } = await calm.cluster.connect('owner', {
      regionCacheMax: 50,
      onTrace: (event) => void (attempts += Number(event.type === 'rpc' && event.method.startsWith('/pdpb.'))),
    });
    const watches = numbered(10, (i) => db.watch(prefix(`k${i}/`)));
    await Promise.all(watches.map(({ ready }) => ready));
    const { net } = core.env;
    const dial = net.dial.bind(net);
    net.dial = () => dial('127.0.0.1:1');
    // The open channel to PD would otherwise reconnect without a new dial.
    calm.cluster.network.blocks.add(isOwner);
    calm.cluster.network.reset('owner');
    await calm.sleep(20_000);
    attempts = 0;
    await calm.sleep(10_000);
    expect(attempts).toBeGreaterThan(5);
    expect(attempts).toBeLessThanOrEqual(21);
    net.dial = dial;
    calm.cluster.network.blocks.delete(isOwner);
    await calm.until(async () => watches.every(({ state }) => state === 'connected'));
  }));
