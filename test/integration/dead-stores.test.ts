/** Administration and merges on real processes, while some stores are dead and never return. */
import { expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import { soakTest } from '../support/depth.ts';
import { TestCluster, waitFor } from './cluster.ts';

const LIMIT_MS = 120_000;
const OPTIONS = { timeout: 3 * LIMIT_MS };

async function splitInto(admin: AdminClient, count: number): Promise<readonly string[]> {
  await admin.setSwitch('merge-checker', false);
  const keys = Array.from({ length: count }, (_, n) => `k${String(n).padStart(2, '0')}`);
  const [first] = (await admin.regions()).regions;
  await waitFor('the split', () => admin.splitRegion(first?.id ?? 0, keys.slice(1).map(utf8)));
  await waitFor(`${count} regions`, async () => (await admin.regions()).regions.length === count);
  return keys;
}

soakTest('lowering max-replicas right after two stores died removes their replicas', OPTIONS, async () => {
  await using cluster = await TestCluster.start({ stores: 3, pdSettings: ['placement.max-replicas=5'] });
  await cluster.addStore();
  await cluster.addStore();
  await cluster.waitReplicated(5);
  const client = await cluster.client({ timeoutMs: 20_000 });
  const admin = client.admin();
  await admin.setSwitch('balance-leader', false);
  const keys = await splitInto(admin, 12);
  await cluster.waitReplicated(5);
  const leader = await cluster.leaderOf(client, 'k00');
  const dead = cluster.stores.filter((store) => store !== leader).slice(0, 2);
  await Promise.all(dead.map((store) => store.kill()));
  await admin.documents.apply([{ kind: 'Config', metadata: { name: 'placement' }, spec: { 'max-replicas': 3 } }]);
  await waitFor(
    'three replicas',
    async () => (await admin.regions()).regions.every(({ peers }) => peers.length === 3),
    LIMIT_MS,
  );
  const holders = (await admin.regions()).regions.flatMap(({ peers }) => peers.map(({ storeId }) => storeId));
  expect(dead.map(({ id }) => id).filter((id) => holders.includes(id))).toEqual([]);
  await Promise.all(keys.map((key) => client.put(key, 'value')));
});

soakTest('regions are repaired and merged after a store died during their merges', OPTIONS, async () => {
  await using cluster = await TestCluster.start({
    stores: 4,
    storeSettings: ['raftstore.store-heartbeat=1s'],
    pdSettings: ['placement.split-merge-interval=0s', 'placement.store-disconnected=5s', 'placement.store-down=10s'],
  });
  const client = await cluster.client({ timeoutMs: 20_000 });
  const admin = client.admin();
  await splitInto(admin, 60);
  await cluster.waitReplicated(3);
  const leader = await cluster.leaderOf(client, 'k00');
  const [first] = (await admin.regions()).regions;
  const dead = cluster.stores.find(
    (store) => store !== leader && first?.peers.some(({ storeId }) => storeId === store.id),
  );
  await admin.setSwitch('merge-checker', true);
  await waitFor('a merge', async () => (await admin.regions()).regions.length < 60);
  await dead?.kill();
  await waitFor('one region', async () => (await admin.regions()).regions.length === 1, LIMIT_MS);
  await cluster.waitReplicated(3);
  await client.put('key', 'value');
  expect((await admin.regions()).regions[0]?.peers.map(({ storeId }) => storeId)).not.toContain(dead?.id);
});
