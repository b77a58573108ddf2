/** A region changes its storage and back while clients use it; then the old stores give everything away and are gone. */
import { expect, test, vi } from 'vitest';
import { AdminClient } from '../../src/client/admin/admin.ts';
import { CheckedLoad } from './checked-load.ts';
import { TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';

test('regions migrate from LevelDB to LMDB across a split and back, and LevelDB is retired, without one failed request', async () => {
  await using cluster = await TestCluster.start({
    stores: 3,
    storeSettings: ['raftstore.store-heartbeat=500ms'],
  });
  // Two regions on six stores: balancing would bring replicas back.
  for (const name of ['balance-region', 'balance-leader', 'merge-checker']) {
    await ctl(cluster, 'scheduler', 'pause', name);
  }
  const old = [...cluster.stores];
  const added = await Promise.all(old.map(() => cluster.addStore(['storage.engine=lmdb'])));
  const stores = async (): Promise<readonly { readonly id: number; readonly engine?: string }[]> =>
    (JSON.parse(await ctl(cluster, 'store', 'list', '-o', 'json')) as { items: { id: number; engine?: string }[] })
      .items;
  await waitFor('all stores to say what keeps their data', async () =>
    (await stores()).every(({ engine }) => engine !== undefined),
  );
  expect(new Map((await stores()).map(({ id, engine }) => [id, engine]))).toEqual(
    new Map([...old.map(({ id }) => [id, 'level'] as const), ...added.map(({ id }) => [id, 'lmdb'] as const)]),
  );

  const load = new CheckedLoad(await Promise.all([cluster.client(), cluster.client(), cluster.client()]));
  try {
    const migrate = (engine: string): Promise<string> =>
      ctl(cluster, 'maintenance', 'migrate', '--start', 'a', '--to-engine', engine);
    // Behind the command's look at the regions, and before its first move.
    const spy = vi.spyOn(AdminClient.prototype, 'migrateRegion');
    spy.mockImplementation(async function (this: AdminClient, id, ...rest) {
      spy.mockRestore();
      await ctl(cluster, 'region', 'split', String(id), '--key', 'c', '--wait');
      await waitFor(
        'two leaders',
        async () => (await this.regions()).regions.filter(({ leader }) => leader).length === 2,
      );
      return this.migrateRegion(id, ...rest);
    });
    await load.during('to lmdb', async () => expect((await migrate('lmdb')).match(/ changed/g)).toHaveLength(2));
    await waitFor(
      'LevelDB to hold nothing',
      async () => (await Promise.all(old.map((store) => store.regions()))).flat().length === 0,
    );
    await load.during('to level', async () => expect(await migrate('level')).toContain(' changed'));
    const [from, to] = [String(old[0]?.id), String(added[0]?.id)];
    await load.during('a store', async () =>
      expect(await ctl(cluster, 'maintenance', 'migrate', '--store', from, '--to-store', to)).toContain(' changed'),
    );
    await load.during('retire', () =>
      Promise.all(old.map(({ id }) => ctl(cluster, 'maintenance', 'drain', '--store', String(id), '--yes', '--wait'))),
    );
  } finally {
    await load.stop();
  }
  load.expectRight();
  expect(await stores()).toMatchObject(added.map(() => ({ engine: 'lmdb', regionCount: 2 })));
}, 300_000);
