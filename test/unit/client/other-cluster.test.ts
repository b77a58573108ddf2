/** What a client does when an address answers for another cluster, and when PD is down. */
import { expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { all } from '../../../src/client/kv/ranges.ts';
import { FakeCluster } from './fake-cluster.ts';

async function open() {
  const cluster = new FakeCluster();
  const db = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
  await cluster.clock.drive(db.put('k', 'old'));
  return { cluster, db };
}

test('after the cluster was replaced at the same addresses, every call fails with ClusterMismatch', async () => {
  const { cluster, db } = await open();
  const ids = [...cluster.stores.keys()];
  ids.forEach((id) => cluster.stopStore(id));
  await cluster.clock.advance(10);
  cluster.clusterId = 78n;
  ids.forEach((id) => cluster.startStore(id));
  const calls = () => [
    ...['a', 'b', 'c'].map((key) => db.put(key, 'new')),
    db.get('k'),
    db.ttl('k'),
    db.update('k', () => 'new'),
    db.compareAndSwap('k', { expected: 'old', value: 'new' }),
    db.scan(all()).toArray(),
  ];
  for (let round = 0; round < 3; round++) {
    for (const result of await cluster.clock.drive(Promise.allSettled(calls()))) {
      expect(result).toMatchObject({ reason: { code: 'ClusterMismatch', outcome: 'not-applied', retryable: false } });
    }
  }
  expect([cluster.keys(), cluster.get('k')]).toEqual([['k'], 'old']);
});

test('one address that another cluster has taken over does not fail the call', async () => {
  const { cluster, db } = await open();
  const former = cluster.regionOf('k').leader?.storeId as number;
  cluster.setLeader('k', (former % 3) + 1);
  cluster.interfere = ({ store }) =>
    store === former ? { regionError: { message: 'the request is for cluster 77, this is cluster 5' } } : 'serve';
  await cluster.clock.drive(Promise.all([db.put('a', '1'), db.put('b', '2')]));
  expect(cluster.keys()).toEqual(['a', 'b', 'k']);
});

test.each([
  { regionNotFound: { regionId: 1 } },
  { mismatchPeerId: { requestPeerId: 1, storePeerId: 2 } },
  { storeNotMatch: { requestStoreId: 1, actualStoreId: 9 } },
])('while PD is down, %o from one store leads to the other replicas', async (regionError) => {
  const { cluster, db } = await open();
  cluster.net.setReach('pd:1', 'down');
  const former = cluster.regionOf('k').leader?.storeId as number;
  cluster.setLeader('k', (former % 3) + 1);
  cluster.interfere = ({ store }) => (store === former ? { regionError } : 'serve');
  await cluster.clock.drive(db.put('k', 'new'));
  expect(cluster.get('k')).toBe('new');
});

test('while PD is down, a route is not lost with a call that ends before the lookup does', async () => {
  const { cluster, db } = await open();
  cluster.net.setReach('pd:1', 'down');
  const former = cluster.regionOf('k').leader?.storeId as number;
  cluster.setLeader('k', (former % 3) + 1);
  cluster.interfere = ({ store }) =>
    store === former ? { regionError: { regionNotFound: { regionId: 1 } } } : 'serve';
  await cluster.clock.drive(db.put('k', 'lost', { timeoutMs: 200 }).catch(() => {}));
  await cluster.clock.drive(db.put('k', 'new'));
  expect(cluster.get('k')).toBe('new');
});

test('while PD is down, a client follows a leader that joined after the region was cached', async () => {
  const cluster = new FakeCluster({ stores: 4 });
  const db = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
  await cluster.clock.drive(db.put('k', 'old'));
  await cluster.clock.advance(100);
  cluster.net.setReach('pd:1', 'down');
  cluster.movePeer('k', 1, 4);
  cluster.stopStore(1);
  await cluster.clock.advance(10);
  await cluster.clock.drive(db.put('k', 'new', { timeoutMs: 20_000 }));
  expect(cluster.get('k')).toBe('new');
});
