/** All stores are restarted, one after the other, with the commands of the manual; clients notice nothing of it. */
import { expect, test } from 'vitest';
import { CheckedLoad, KEYS } from './checked-load.ts';
import { TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';

const CLIENTS = 6;

test('no request fails when the stores restart, with a pause or with SIGTERM alone', async () => {
  await using cluster = await TestCluster.start({ stores: 3 });
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => cluster.client()));
  for (const key of KEYS.slice(1)) {
    const region = (await ctl(cluster, 'region', 'locate', key, '-o', 'name')).trim();
    await ctl(cluster, 'region', 'split', region, '--key', key, '--wait');
  }
  await cluster.waitReplicated(3);

  const load = new CheckedLoad(clients);
  try {
    for (const store of cluster.stores) {
      const id = String(store.id);
      await load.during('pause', () => ctl(cluster, 'maintenance', 'pause', '--store', id, '--reason', 'upgrade'));
      expect((await store.regions()).filter(({ role }) => role === 'leader')).toEqual([]);
      // One that leads nothing may even be killed.
      await load.during('stop', () => (store === cluster.stores.at(-1) ? store.kill() : store.stop()));
      await load.during('start', () => store.start());
      await load.during('resume', () => ctl(cluster, 'maintenance', 'resume', '--store', id));
    }
    for (const store of cluster.stores) {
      await load.during('plain stop', () => store.stop());
      await store.start();
      await waitFor('readiness', async () => (await store.page<{ ready: boolean }>('/readyz')).ready);
    }
  } finally {
    await load.stop();
  }
  load.expectRight();
  expect(await ctl(cluster, 'maintenance', 'log')).toMatch(/store \d+ was resumed/);
}, 300_000);
