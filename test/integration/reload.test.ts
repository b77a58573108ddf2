/** Reloads, unavailable stores and a drain on one cluster of real processes, each beside clients whose answers are checked. */
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { Braid } from '../../src/index.ts';
import { CheckedLoad, KEYS } from './checked-load.ts';
import { braid, Program, TestCluster, waitFor } from './cluster.ts';
import { ctl, tryCtl } from './ctl.ts';
import { changeOffline, readOffline } from './files-of-store.ts';

vi.setConfig({ testTimeout: 300_000, hookTimeout: 300_000 });

const BORDERS = ['c', 'g', 'x'];
let cluster: TestCluster;
let clients: Braid[];
let db: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({
    // Only a reload compares replicas here.
    storeSettings: ['consistency-check=0s', 'store-heartbeat=300ms', 'pd-heartbeat=500ms', 'split-check=200ms'].map(
      (setting) => `raftstore.${setting}`,
    ),
  });
  clients = await Promise.all([1, 2, 3].map(() => cluster.client({ timeoutMs: 120_000 })));
  db = clients[0] as Braid;
  for (const key of BORDERS) {
    await ctl(cluster, 'region', 'split', String((await regionOf(key)).id), '--key', key, '--wait');
  }
  await cluster.waitReplicated(3);
});

afterAll(() => cluster[Symbol.asyncDispose]());

const maintenance = (...words: readonly (string | number)[]): Promise<string> =>
  ctl(cluster, 'maintenance', ...words.map(String));

const itemsOf = async (...words: readonly (string | number)[]): Promise<Record<string, unknown>[]> =>
  (JSON.parse(await maintenance(...words, '-o', 'json')) as { items: Record<string, unknown>[] }).items;

const regionOf = async (key: string) => (await db.admin().region({ key: utf8(key) })).region;

async function underLoad(work: () => Promise<void>, isLeaderKilled = false): Promise<void> {
  await Promise.all(KEYS.map((key) => db.delete(key)));
  const load = new CheckedLoad(clients);
  try {
    await load.during('before', () => waitFor('answers', () => load.answered > 100));
    await load.during('maintenance', work);
  } finally {
    await load.stop();
  }
  load.expectRight(isLeaderKilled);
}

/** Until three voters hold the region of the key, and none of the old ones is among them. */
const rebuilt = (key: string, old: readonly { readonly id: number }[]): Promise<unknown> =>
  waitFor('new replicas', async () => {
    const { peers, pendingPeers, operatorId } = await regionOf(key);
    const sound = peers.filter(({ id, role }) => role === 'voter' && !old.some((peer) => peer.id === id));
    return sound.length === 3 && pendingPeers.length === 0 && operatorId === undefined;
  });

test('all regions of a store are reloaded, then a chosen few, without one failed request', () =>
  underLoad(async () => {
    const ids = await Promise.all(['a', ...BORDERS].map(async (key) => (await regionOf(key)).id));
    const rows = (of: readonly number[]) => of.map((regionId) => ({ regionId, outcome: 'reloaded' }));
    expect(await itemsOf('reload', '--store', cluster.store(1).id, '--reason', 'fsck')).toMatchObject(rows(ids));
    const few = ids.slice(1, 3).toReversed();
    expect(await itemsOf('reload', ...few)).toMatchObject(rows(few));
    expect(await maintenance('log')).toMatch(/reload 1 started: 4 regions of store \d+ +fsck/);
  }));

test('a second reload is refused meanwhile, and the first one outlives kill -9 of its store', async () => {
  const [victim, other] = [cluster.store(1), cluster.store(2)];
  // Two of three replicas never read the first region, so the reload stays there until one of them is started anew.
  const env = { BRAID_FAILPOINTS: `apply::before-compute-hash(${(await regionOf('a')).id})=pause` };
  for (const store of [victim, other]) {
    await cluster.waitReplicated(3);
    await store.stop();
    await store.start({ env });
  }
  await underLoad(async () => {
    const reload = itemsOf('reload', '--store', victim.id);
    await waitFor('a locked region', async () => (await db.admin().regions({ filter: 'maintenance' })).regions[0]);
    const [second, status] = await Promise.all([
      tryCtl(cluster, 'maintenance', 'reload', '--key', 'x'),
      itemsOf('status'),
    ]);
    expect(second).toMatchObject({ code: 3, stderr: expect.stringContaining('ReloadInProgress') as string });
    expect(status[0]).toMatchObject({ state: 'reloading', storeId: victim.id, done: 0, total: 4 });
    // If the other store came back first, a majority would rightly finish without the victim. A paused leader finishes nothing.
    await victim.restart();
    await waitFor('the first region', async () => {
      const { maintenance, leader } = await regionOf('a');
      return maintenance?.mode === 'available' || leader?.storeId === other.id;
    });
    await other.restart();
    expect((await reload).map((row) => row['outcome'])).toEqual(Array(4).fill('reloaded'));
    expect(await itemsOf('status')).toEqual([]);
  }, true);
});

test('a replica edited while its region is unavailable and its store stopped is found, and rebuilt', () =>
  underLoad(async () => {
    const victim = cluster.store(2);
    await db.put('d', 'written');
    await maintenance('pause', '--store', victim.id);
    await maintenance('set', 'unavailable', '--key', 'd');
    await cluster.waitReplicated(3);
    await victim.stop();
    await changeOffline(victim, 'd', 'edited');
    await changeOffline(victim, 'e', 'edited');
    await victim.start();
    await maintenance('resume', '--store', victim.id);
    const { id, peers } = await regionOf('d');
    await ctl(cluster, 'region', 'transfer-leader', String(id), '--to', String(victim.id), '--wait');
    const waiting = db.get('d');
    expect(await maintenance('reload', id)).toContain(`store ${victim.id} differs and is replaced`);
    expect(await waiting).toEqual(utf8('written'));
    await rebuilt(
      'd',
      peers.filter(({ storeId }) => storeId === victim.id),
    );
    await maintenance('set', 'unavailable', '--store', victim.id);
    expect(await readOffline(victim, 'd')).toBe('written');
    await maintenance('resume', '--store', victim.id);
  }));

test('what is put into the files of an unavailable store reaches all replicas if people call it right', () =>
  underLoad(async () => {
    const store = cluster.store(3);
    await maintenance('set', 'unavailable', '--key', 'x');
    await maintenance('set', 'unavailable', '--store', store.id, '--reason', 'import');
    expect(await maintenance('status', '--store', store.id)).toMatch(/unavailable .* import .* database closed/);
    const second = await tryCtl(cluster, 'maintenance', 'set', 'unavailable', '--store', String(cluster.store(1).id));
    expect(second.stderr).toContain('WouldLoseQuorum');
    const loaded = await braid(['offline', 'load', store.dataDir, '-'], { input: '{"key":"x","value":"imported"}\n' });
    expect(loaded).toMatchObject({ code: 0 });
    await maintenance('resume', '--store', store.id);
    const { peers } = await regionOf('x');
    const [result] = await itemsOf('reload', '--key', 'x', '--store', store.id, '--authoritative', '--yes');
    expect(result).toMatchObject({ outcome: 'reloaded', keys: 1, checksum: expect.stringMatching(/^[0-9a-f]{16}$/) });
    expect(result?.['detail']).toMatch(
      /^1 key, \d+ bytes, checksum \w+; .* differs and is replaced: it has 0 keys, 0 bytes/,
    );
    expect(await db.get('x')).toEqual(utf8('imported'));
    await rebuilt(
      'x',
      peers.filter(({ storeId }) => storeId !== store.id),
    );
    const again = await maintenance('reload', '--key', 'x');
    expect(again).not.toContain('differs');
    expect(again).toContain(`checksum ${String(result?.['checksum'])}`);
    expect(await db.get('x', { read: 'follower' })).toEqual(utf8('imported'));
  }));

test('a range drains with progress, pace and estimate', () =>
  underLoad(async () => {
    const keys = ['x', ...Array.from({ length: 399 }, (_, i) => `x${i}`)];
    await db.writeMany(keys.map((key) => ({ type: 'put', key, value: 'v' })));
    const drain = new Program(['ctl', 'maintenance', 'drain', '--start', 'x', '--wait', '--pd', cluster.pdAddress]);
    const estimate = /keys left, \d+ % done, [\d.,]+ keys\/s, about .* left/;
    while (keys.length > 0 && !estimate.test(drain.stderr)) {
      await waitFor('the keys to be counted', () => new RegExp(`: ${keys.length} `).test(drain.stderr));
      await db.writeMany(keys.splice(0, 100).map((key) => ({ type: 'delete', key })));
    }
    await db.writeMany(keys.map((key) => ({ type: 'delete', key })));
    const { code, stdout, stderr } = await drain.ended;
    expect([code, stdout, stderr]).toEqual([
      0,
      expect.stringContaining('no key left'),
      expect.stringMatching(estimate),
    ]);
  }));
