/** Procedures on real stores: a restart by a program, the migration of a Partition, and the report of a destroyed store. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { type AdminClient, type Braid, RefusedError } from '../../src/index.ts';
import { runWith } from '../unit/cli/harness.ts';
import { TestCluster, waitFor } from './cluster.ts';
import { ctl, tryCtl } from './ctl.ts';

let cluster: TestCluster;
let db: Braid;
let admin: AdminClient;

beforeAll(async () => {
  cluster = await TestCluster.start({
    stores: 3,
    podNames: ['pod1', 'pod2', 'pod3', 'pod4', 'pod5', 'pod6'],
    storeSettings: ['raftstore.store-heartbeat=500ms', 'raftstore.pd-heartbeat=1s'],
  });
  await cluster.waitReplicated(3);
  db = await cluster.client();
  admin = db.admin();
  // Balancing would move replicas while the tests compare their stores.
  await admin.setSwitch('balance-region', false);
}, 120_000);

afterAll(() => cluster[Symbol.asyncDispose]());

test('a program restarts every store in turn, and each has caught up before the next one stops', async () => {
  for (const store of cluster.stores) {
    await admin.wait.storePaused(await admin.maintenance.setStore(store.id, 'paused', { retryMs: 20_000 }));
    expect((await store.regions()).filter(({ role }) => role === 'leader')).toEqual([]);
    await store.stop();
    await db.put(`missed-by-${store.id}`, 'value');
    await store.start();
    const resumed = await admin.wait.storeResumed(await admin.maintenance.setStore(store.id, 'available'));
    expect(resumed).toMatchObject({ state: 'up', isStopping: false, pendingPeerCount: 0 });
  }
}, 120_000);

test('a Partition is refused before its first move, and migrates once its pod has the new engine', async () => {
  const added = await Promise.all([4, 5, 6].map(() => cluster.addStore(['storage.engine=lmdb'])));
  await waitFor('the engines of all stores', async () =>
    (await admin.stores()).every(({ engine }) => engine !== undefined),
  );
  const document = {
    kind: 'Partition',
    metadata: { name: 'orders' },
    spec: { range: { start: 'o', end: 'p' }, primary: 'pod1' },
  };
  const applied = await runWith(
    REAL_CONNECTOR,
    ['ctl', 'apply', '-f', '-', '--wait', '--pd', cluster.pdAddress, '--timeout', '60s'],
    { stdin: JSON.stringify(document) },
  );
  expect(applied.code, applied.stderr).toBe(0);
  const storesOfOrders = async (): Promise<Set<number>> =>
    new Set((await admin.region({ key: Buffer.from('o') })).region.peers.map(({ storeId }) => storeId));
  const before = await storesOfOrders();

  const migrate = ['maintenance', 'migrate', '--partition', 'orders', '--to-engine', 'lmdb'];
  expect(await tryCtl(cluster, ...migrate)).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/on pod1 .*RegionPinned.*braid ctl move orders --to POD/s),
  });
  expect(await storesOfOrders()).toEqual(before);

  await ctl(cluster, 'move', 'orders', '--to', 'pod4', '--proxy-threshold', '1s', '--wait');
  await ctl(cluster, ...migrate);
  expect(await storesOfOrders()).toEqual(new Set(added.map(({ id }) => id)));
}, 120_000);

test('a running store cannot be declared destroyed, but one that was just killed or told to stop can', async () => {
  const [killed, stopped] = [cluster.store(3), cluster.store(6)];
  const destroy = (id: number): Promise<unknown> => admin.setStoreState(id, 'removing', { physicallyDestroyed: true });
  expect(await tryCtl(cluster, 'store', 'drain', String(killed.id), '--destroyed', '--yes')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('StoreNotDown'),
  });
  // A store that has closed its database still runs.
  await admin.wait.storePaused(await admin.maintenance.setStore(killed.id, 'unavailable', { retryMs: 20_000 }));
  await expect(destroy(killed.id)).rejects.toThrow(RefusedError);
  expect((await admin.store(killed.id)).state).not.toBe('removing');

  await killed.kill();
  expect(await destroy(killed.id)).toMatchObject({ state: 'removing' });
  const exit = stopped.stop();
  expect(await destroy(stopped.id)).toMatchObject({ state: 'removing' });
  await exit;
}, 120_000);
