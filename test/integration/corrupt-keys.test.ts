/** A store with a corrupt key stops serving, its replicas are replaced, and the client gets the right answer from another store. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { createBackup } from '../../src/backup/index.ts';
import { tablesOf } from '../../src/engine/level/tables/manifest.ts';
import { all, type Braid, utf8 } from '../../src/index.ts';
import { flipBit, flipEvery } from '../support/flip-bit.ts';
import { TestCluster, type TestStore, waitFor } from './cluster.ts';

vi.setConfig({ testTimeout: 300_000 });

const EXIT_CODE_STORAGE = 74;
/** Compression leaves the end of each key as it is. */
const endOf = (i: number): string => createHash('sha256').update(String(i)).digest('base64url').slice(0, 16);
const KEYS = Array.from({ length: 3000 }, (_, i) => `key/${String(i).padStart(4, '0')}/${endOf(i)}`);
const CORRUPT = 1500;
const KEY = KEYS[CORRUPT] as string;

async function fill(cluster: TestCluster): Promise<Braid> {
  const db = await cluster.client({ timeoutMs: 60_000 });
  await Promise.all(KEYS.map((key) => db.put(key, 'first')));
  await cluster.waitReplicated(3);
  return db;
}

async function expectReplaced(cluster: TestCluster, db: Braid, store: TestStore, finding: RegExp): Promise<void> {
  expect(readFileSync(join(store.dataDir, 'DAMAGED'), 'utf8')).toMatch(finding);
  const spare = await cluster.addStore();
  await waitFor('the replacement', async () => {
    const peers = (await db.admin().regions()).regions.flatMap((region) => region.peers);
    const voters: number[] = peers.filter(({ role }) => role === 'voter').map(({ storeId }) => storeId);
    return voters.length === 3 && voters.includes(spare.id) && !voters.includes(store.id);
  });
}

const READS: Readonly<Record<string, (db: Braid, target: string) => Promise<void>>> = {
  get: async (db) => expect(await db.withCodec({ value: utf8 }).get(KEY)).toBe('first'),
  'conditional put': async (db) =>
    expect(await db.put(KEY, 'second', { ifAbsent: true })).toMatchObject({ written: false }),
  scan: async (db) =>
    expect((await db.withCodec({ key: utf8 }).scan(all()).toArray()).map(({ key }) => key)).toEqual(KEYS),
  backup: async (db, target) => {
    const { files } = await createBackup(db, target);
    expect(files.reduce((sum, { entries }) => sum + entries, 0)).toBe(KEYS.length);
  },
};

test.for(Object.keys(READS))('a %s meets a corrupt block of LevelDB on the leader', async (name) => {
  // A cached block would hide the corruption.
  await using cluster = await TestCluster.start({ storeSettings: ['storage.block-cache=1KiB'] });
  const db = await fill(cluster);
  const store = cluster.store(1);
  // A restart writes the memtable to a table.
  await store.restart();
  await cluster.waitReplicated(3);
  await waitFor('the store to lead', async () => {
    const [region] = await store.regions();
    return region?.role === 'leader' || void (await db.admin().transferLeader(region?.id ?? 0, store.id));
  });
  expect(await db.has(KEYS[0] as string)).toBe(true);
  // The data is stored after the Raft log, which has the key too.
  const places = (await tablesOf(join(store.dataDir, 'db')))
    .map(({ path }) => ({ path, at: readFileSync(path).lastIndexOf(endOf(CORRUPT)) }))
    .filter(({ at }) => at >= 0);
  expect(places).not.toEqual([]);
  places.forEach(({ path, at }) => flipBit(path, at));

  await READS[name]?.(db, cluster.directory.join('backup'));
  await waitFor('the store to exit', () => !store.isRunning);
  expect((await store.program.ended).code).toBe(EXIT_CODE_STORAGE);
  await expectReplaced(cluster, db, store, /block checksum mismatch/);
});

test('a store of LMDB finds a flipped key before it serves, so ifAbsent does not write the key again', async () => {
  await using cluster = await TestCluster.start({ storeSettings: ['storage.engine=lmdb'] });
  const db = await fill(cluster);
  const store = await cluster.leaderOf(db, KEY);
  await store.stop();
  expect(flipEvery(join(store.dataDir, 'db', 'data.mdb'), `z${KEY}`)).toBeGreaterThan(0);

  await expect(store.start()).rejects.toThrow(/is corrupt: the stored value does not match its checksum/);
  await READS['conditional put']?.(db, '');
  await READS['get']?.(db, '');
  await expectReplaced(cluster, db, store, /does not match its checksum/);
});

test('the scrub of a store of LMDB finds a key that flips while it runs', async () => {
  const storeSettings = ['storage.engine=lmdb', 'storage.scrub-interval=200ms'];
  await using cluster = await TestCluster.start({ storeSettings });
  const db = await fill(cluster);
  const store = cluster.store(1);
  expect(flipEvery(join(store.dataDir, 'db', 'data.mdb'), `z${KEY}`)).toBeGreaterThan(0);

  await waitFor('the store to exit', () => !store.isRunning);
  expect((await store.program.ended).code).toBe(EXIT_CODE_STORAGE);
  await READS['get']?.(db, '');
  await expectReplaced(cluster, db, store, /does not match its checksum/);
});
