/** A cluster whose only PD member is down, has lost its directory, or was replaced together with its stores. */
import { cpSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { all, type Braid, connectAdmin } from '../../src/index.ts';
import { braid, Program, TestCluster, type TestStore, waitFor } from './cluster.ts';
import { carryOut } from './watching.ts';

let cluster: TestCluster;
let db: Braid;

const text = (bytes: Uint8Array | undefined) => bytes && Buffer.from(bytes).toString();
const statusOf = (address: string, path: string, host?: string) =>
  new Promise<number | undefined>((resolve, reject) => {
    get(`http://${address}${path}`, { headers: host === undefined ? {} : { host } }, (response) =>
      resolve(response.resume().statusCode),
    ).on('error', reject);
  });
const readiness = (store: TestStore) => statusOf(store.statusAddress, '/readyz');
const whenReady = (store: TestStore) =>
  waitFor(`store ${store.id} to be ready`, async () => (await readiness(store)) === 200);

/** A write that meets a dying store has an unknown outcome, and may be repeated here. */
const put = (key: string, value: string) => waitFor(`the put of ${key}`, () => db.put(key, value));

async function splitAt(key: string): Promise<number> {
  const admin = db.admin();
  await waitFor(`a split at ${key}`, async () => {
    const { region } = await admin.region({ key: Buffer.from(key) });
    return text(region.range.start) === key || (await admin.splitRegion(region.id, [Buffer.from(key)]), false);
  });
  return Math.max(...(await admin.regions()).regions.map(({ id }) => id));
}

beforeAll(async () => {
  cluster = await TestCluster.start({ storeSettings: ['raftstore.store-heartbeat=1s', 'raftstore.pd-heartbeat=1s'] });
  db = await cluster.client();
  await splitAt('m');
  await Promise.all([put('a', '1'), put('z', '1')]);
});

afterAll(() => cluster[Symbol.asyncDispose]());

test('pages are refused under a foreign domain name, and probes are not', async () => {
  const { statusAddress } = cluster.store(1);
  const ask = (host: string) =>
    Promise.all([
      statusOf(cluster.pdAddress, '/pd/api/v1/stores', host),
      statusOf(statusAddress, '/regions', host),
      statusOf(statusAddress, '/metrics', host),
    ]);
  expect(await ask('rebound.example.com')).toEqual([403, 403, 200]);
  expect(await ask('braid-pd.default.svc:2379')).toEqual([200, 200, 200]);
});

test('without PD the stores fail over, restart, and are ready only after they have caught up', async () => {
  const leader = await cluster.leaderOf(db, 'a');
  const [second, third] = cluster.stores.filter((store) => store !== leader) as [TestStore, TestStore];
  await cluster.pd.kill();
  await leader.kill();
  await put('a', '2');
  await second.kill();
  await third.kill();

  await leader.start();
  expect(await leader.page('/readyz')).toMatchObject({ ready: false, laggingReplicas: 2 });
  await second.start();
  await whenReady(leader);
  expect(text(await waitFor('a read', () => db.get('a')))).toBe('2');
  await put('z', '2');

  await Promise.all([third.start(), cluster.startPd()]);
  await whenReady(third);
  await waitFor('a healthy cluster', async () => (await braid(['ctl', 'check', '--pd', cluster.pdAddress])).code === 0);
});

test.each(['running', 'stopped'])('PD is rebuilt from %s stores', async (kind) => {
  const { clusterId } = db.admin();
  const largestId = await splitAt(`n-${kind}`);
  await put('k', kind);
  const before = await db.get('k', { details: true });
  const regions = (await db.regions(all())).length;
  await cluster.waitReplicated(3);
  await cluster.pd.kill();
  const dataDir = cluster.directory.join('pd');
  const recover = (...sources: string[]) =>
    braid(['pd', 'recover', '--data-dir', dataDir, '--from-stores', sources.join(), '--yes', '-o', 'json']);
  expect(await recover(cluster.store(1).address)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('not empty'),
  });
  rmSync(dataDir, { recursive: true });
  if (kind === 'stopped') {
    await cluster.killAll();
    await cluster.startPd();
    await expect(cluster.store(1).start()).rejects.toThrow(/pd recover --from-stores/);
    await cluster.pd.kill();
    rmSync(dataDir, { recursive: true });
  }
  const done = await (kind === 'running'
    ? recover(cluster.store(1).address)
    : recover(...cluster.stores.map((store) => store.dataDir)));
  expect(done.code, done.stderr).toBe(0);
  expect(JSON.parse(done.stdout)).toMatchObject({
    clusterId: String(clusterId),
    regions,
    unreadStoreIds: [],
    maxReplicas: 3,
  });
  await cluster.startPd();
  if (kind === 'stopped') {
    await cluster.startAll();
  }

  const fresh = await cluster.client({ timeoutMs: 30_000 });
  expect(text(await fresh.get('k'))).toBe(kind);
  expect(await fresh.admin().switches()).toContainEqual(
    expect.objectContaining({ name: 'merge-checker', enabled: true }),
  );
  const { revision } = await fresh.update('k', () => 'after', { ttlMs: 600_500 });
  expect(revision).toBeGreaterThan(before?.revision as bigint);
  expect(await splitAt(`o-${kind}`)).toBeGreaterThan(largestId + 1_000_000);
  await waitFor('a healthy cluster', async () => (await braid(['ctl', 'check', '--pd', cluster.pdAddress])).code === 0);
});

test('without PD the other stores refuse a store whose disk is an older copy', async () => {
  const [old, second, third] = cluster.stores as [TestStore, TestStore, TestStore];
  await old.kill();
  cpSync(old.dataDir, `${old.dataDir}.copy`, { recursive: true });
  const knownStarts = ({ dataDir }: TestStore): number =>
    Number(JSON.parse(readFileSync(`${dataDir}/STORES`, 'utf8')).starts[old.id] ?? 0);
  const before = Math.max(knownStarts(second), knownStarts(third));
  await old.start();
  const startedSeconds = Math.floor(Date.now() / 1000);
  await whenReady(old);
  await waitFor('both stores to learn of the start', () => Math.min(knownStarts(second), knownStarts(third)) > before);
  await cluster.pd.kill();
  await old.kill();
  rmSync(old.dataDir, { recursive: true });
  renameSync(`${old.dataDir}.copy`, old.dataDir);
  await put('k', 'newest');
  await third.kill();
  // PD tells two processes with the same number of starts apart by the second in which they started.
  await waitFor('the next second', () => Math.floor(Date.now() / 1000) > startedSeconds);
  await old.start();
  await waitFor('the refusal', () => cluster.logs().includes('the disk is an older copy'));
  expect(await readiness(old)).toBe(503);
  await Promise.all([third.start(), cluster.startPd()]);
  expect((await old.program.ended).stderr).toMatch(/StoreRolledBack|outdated copy/);
  await whenReady(second);
  expect(text(await waitFor('a read', () => db.get('k')))).toBe('newest');
});

test('a client of a replaced cluster writes nothing into the new one, and a watch exits', async () => {
  const watch = new Program(['watch', 'k', '--pd', cluster.pdAddress]);
  await waitFor('the watch to run', async () => {
    await put('k', 'watched');
    expect(watch.stdout, watch.stderr).toContain('watched');
    return true;
  });
  await Promise.all([cluster.killAll(), cluster.pd.kill()]);
  for (const path of [cluster.directory.join('pd'), ...cluster.stores.map(({ dataDir }) => dataDir)]) {
    rmSync(path, { recursive: true });
  }
  await cluster.startPd();
  await cluster.startAll();
  await cluster.waitReplicated(3);

  const calls = [db.put('a', 'x'), db.put('b', 'x'), db.get('a'), db.update('a', () => 'x'), db.admin().status()];
  for (const result of await Promise.allSettled(calls)) {
    expect(result).toMatchObject({ reason: { code: 'ClusterMismatch', retryable: false } });
  }
  expect(await watch.ended).toMatchObject({ code: 1, stderr: expect.stringMatching(/cluster/) });
  await using admin = await connectAdmin({ pd: cluster.pdAddress });
  expect(admin.clusterId).not.toBe(db.admin().clusterId);
  expect(await (await cluster.client()).scan(all()).toArray()).toEqual([]);
});

test('without PD a client finds its region through a replica that has left its store and returned', async () => {
  const pdSettings = ['leader', 'region'].map((kind) => `placement.${kind}-schedule-limit=0`);
  await using own = await TestCluster.start({ stores: 4, pdSettings });
  await own.waitReplicated(3);
  const [client, mover] = [await own.client({ timeoutMs: 30_000 }), await own.client()];
  await client.put('a', '1');
  const admin = mover.admin();
  const leader = await own.leaderOf(mover, 'a');
  const { id, peers } = (await admin.region({ key: Buffer.from('a') })).region;
  const [returning, leaving] = peers.map(({ storeId }) => storeId).filter((store) => store !== leader.id);
  const spare = own.stores.find((store) => peers.every(({ storeId }) => storeId !== store.id))!.id;
  await carryOut(mover, () => admin.moveRegion(id, { fromStore: returning!, toStore: spare }));
  await carryOut(mover, () => admin.moveRegion(id, { fromStore: leaving!, toStore: returning! }));
  await own.pd.kill();
  await leader.kill();

  expect(text(await client.get('a'))).toBe('1');
  await client.put('a', '2');
  expect(text(await client.get('a'))).toBe('2');
});

test('without PD a client finds its region through a replica that it has cached as a learner', async () => {
  const pdSettings = ['leader', 'region'].map((kind) => `placement.${kind}-schedule-limit=0`);
  await using own = await TestCluster.start({ stores: 5, pdSettings });
  await own.waitReplicated(3);
  const mover = await own.client();
  const admin = mover.admin();
  const leader = await own.leaderOf(mover, 'a');
  const { id, peers } = (await admin.region({ key: Buffer.from('a') })).region;
  const leaving = peers.map(({ storeId }) => storeId).filter((store) => store !== leader.id);
  const spares = own.stores.filter((store) => peers.every(({ storeId }) => storeId !== store.id));
  await admin.setSwitch('learner-checker', false);
  await carryOut(mover, () => admin.addPeer(id, spares[0]!.id, { learner: true }));
  const client = await own.client({ timeoutMs: 30_000 });
  await client.put('a', '1');
  for (const [i, fromStore] of leaving.entries()) {
    await carryOut(mover, () => admin.moveRegion(id, { fromStore, toStore: spares[i]!.id }));
  }
  await own.pd.kill();
  await leader.kill();

  expect(text(await client.get('a'))).toBe('1');
  await client.put('a', '2');
  expect(text(await client.get('a'))).toBe('2');
});
