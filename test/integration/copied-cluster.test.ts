/** Processes that start on copies of the directories of a running cluster, and stores that restart with other flags. */
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { bySoak } from '../support/depth.ts';
import { braid, freePort, type Program, TestCluster, TestStore, waitFor } from './cluster.ts';

function copyDirectory(owner: Program, from: string, to: string): void {
  owner.child.kill('SIGSTOP');
  cpSync(from, to, { recursive: true });
  owner.child.kill('SIGCONT');
}

function copyStore(original: TestStore, cluster: TestCluster): TestStore {
  const store = new TestStore(cluster, cluster.stores.length + 1);
  cluster.stores.push(store);
  copyDirectory(original.program, original.dataDir, store.dataDir);
  return store;
}

async function read(cluster: TestCluster): Promise<string> {
  return fromUtf8((await (await cluster.client({ timeoutMs: 30_000 })).get('k')) as Uint8Array);
}

test.each<[number, string]>([...bySoak<[number, string][]>([], [[1, 'before']]), [3, 'before'], [3, 'after']])(
  'a copy stays apart if its %i stores start %s its PD',
  async (stores, order) => {
    await using original = await TestCluster.start({ stores });
    const db = await original.client({ timeoutMs: 30_000 });
    await db.put('k', 'both');
    await using copy = await TestCluster.start({ stores: 0 });
    await copy.pd.kill();
    rmSync(copy.directory.join('pd'), { recursive: true });
    copyDirectory(original.pd, original.directory.join('pd'), copy.directory.join('pd'));
    original.stores.forEach((store) => copyStore(store, copy));
    await db.put('k', 'original');
    if (order === 'before') {
      await copy.startAll();
      // Stores of an older version would accept the copy, so it must not know where they are.
      const others = original.stores.slice(1).map(({ address }) => `"${address}"`);
      await waitFor("the copy to forget the original's stores", () => {
        const saved = readFileSync(join(copy.store(1).dataDir, 'STORES'), 'utf8');
        return !others.some((address) => saved.includes(address));
      });
      await copy.startPd();
    } else {
      const writeEarly = async () => (await copy.client()).put('k', 'early', { timeoutMs: 500 });
      await copy.startPd();
      await expect(writeEarly()).rejects.toMatchObject({ outcome: 'not-applied' });
      await copy.pd.kill();
      await copy.startPd();
      await expect(writeEarly()).rejects.toMatchObject({ outcome: 'not-applied' });
      await copy.startAll();
    }
    expect(await read(copy)).toBe('both');
    await (await copy.client({ timeoutMs: 30_000 })).put('k', 'copy');
    expect([await read(original), await read(copy)]).toEqual(['original', 'copy']);
  },
);

test('a store may move, but no two processes keep its id', async () => {
  await using cluster = await TestCluster.start({ stores: 1, storeSettings: ['raftstore.store-heartbeat=1s'] });
  const store = cluster.store(1);
  await (await cluster.client()).put('k', 'v');
  await expect(copyStore(store, cluster).start()).rejects.toThrow(`is already running at ${store.address}`);

  await store.kill();
  store.address = `127.0.0.1:${await freePort()}`;
  await store.start();
  expect(await read(cluster)).toBe('v');

  const twin = copyStore(store, cluster);
  store.program.child.kill('SIGSTOP');
  await twin.start();
  store.program.child.kill('SIGCONT');
  await waitFor('the replaced store to exit', () => !store.isRunning);
  expect((await store.program.ended).stderr).toContain(`is already running at ${twin.address}`);
});

test('a copy of a running PD member does not take its place', async () => {
  await using cluster = await TestCluster.start({ stores: 1, pdMembers: 3 });
  const dataDir = cluster.directory.join('copy');
  copyDirectory(cluster.pd, cluster.directory.join('pd1'), dataDir);
  const { stderr } = await braid(['pd', '--name', 'pd1', '--addr', '127.0.0.1:0', '--data-dir', dataDir]);
  expect(stderr).toContain('the PD member pd1 is already running');
});

test("an administrator's labels last until the store changes its own", async () => {
  await using cluster = await TestCluster.start({ stores: 1 });
  const store = cluster.store(1);
  const restartWith = async (labels: string): Promise<unknown> => {
    await store.kill();
    await store.start({ env: { BRAID_LABELS: labels } });
    const { stdout } = await braid(['ctl', 'store', 'show', String(store.id), '-o', 'json', '--pd', cluster.pdAddress]);
    return JSON.parse(stdout).labels;
  };
  await restartWith('zone=a,rack=r,host=h1');
  await braid(['ctl', 'store', 'label', String(store.id), 'zone=b', 'rack=', 'disk=ssd', '--pd', cluster.pdAddress]);
  await cluster.pd.kill();
  await cluster.startPd();
  expect(await restartWith('zone=a,rack=r,host=h2')).toEqual({ zone: 'b', host: 'h2', disk: 'ssd' });
  expect(await restartWith('zone=c,rack=r,host=h2')).toEqual({ zone: 'c', host: 'h2', disk: 'ssd' });
});
