/** Everything that walks a whole region, on a Partition of fifty times the split size. */
import { expect } from 'vitest';
import { createBackup, restoreBackup } from '../../src/backup/index.ts';
import { prefix, utf8 } from '../../src/index.ts';
import { longTest } from '../support/depth.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { CalmCluster } from './calm-cluster.ts';

const KEYS_MAX = 20;
/** A split creates parts of half the maximum. */
const ROWS = (50 * KEYS_MAX) / 2;
const ALL = prefix('p/');

const viewOf = ({ db }: CalmCluster) => db.withCodec({ key: utf8, value: utf8 });
const keyOf = (i: number): string => `p/${String((i * 7_919) % 10_007).padStart(5, '0')}`;
const partition = (calm: CalmCluster) => calm.region('p/');
const countOf = async (calm: CalmCluster): Promise<number> => (await calm.db.count(ALL)).keys;

async function write(calm: CalmCluster, options: { readonly ttlMs?: number } = {}): Promise<void> {
  for (let at = 0; at < ROWS; at += 100) {
    const ops = Array.from({ length: 100 }, (_, i) => ({
      type: 'put' as const,
      key: keyOf(at + i),
      // A backup compresses larger blocks in the thread pool, for which virtual time does not wait.
      value: 'v',
      ...options,
    }));
    expect((await viewOf(calm).writeMany(ops)).filter(({ type }) => type !== 'written')).toEqual([]);
  }
}

const untilKeys = (calm: CalmCluster, keys: number): Promise<void> =>
  calm.until(async () => Math.abs((await partition(calm)).keys - keys) <= keys / 10);

function onPartition(name: string, script: (calm: CalmCluster) => Promise<void>): void {
  const loadAndRun = async (calm: CalmCluster): Promise<void> => {
    const { documents } = calm.admin;
    const spec = { range: { start: 'p/', end: 'p0' } };
    await documents.apply([{ kind: 'Partition', metadata: { name: 'large' }, spec }]);
    await calm.until(async () => (await partition(calm)).pinned);
    await write(calm);
    await untilKeys(calm, ROWS);
    await script(calm);
  };
  const raftstore = { regionSplitSizeBytes: 500, regionMaxSizeBytes: 1_000 };
  const config = { raftstore, stores: 4, splitKeys: KEYS_MAX, snapshotChunkBytes: 65_536, expiryCheckMs: 5_000 };
  longTest(`a large region ${name}`, () => CalmCluster.run(['p/', 'p0'], loadAndRun, config, { limitMs: 180_000 }));
}

onPartition('is compared, counted, backed up, emptied and restored', async (calm) => {
  const before = (await partition(calm)).consistency?.index ?? 0;
  await calm.until(async () => ((await partition(calm)).consistency?.index ?? 0) > before);
  expect((await partition(calm)).consistency?.result).toBe('consistent');
  expect(await countOf(calm)).toBe(ROWS);
  const store = new MemoryObjectStore();
  await createBackup(calm.db, store, { prefixes: ['p/'] });
  await calm.db.deleteRange(ALL);
  await untilKeys(calm, 0);
  await restoreBackup(calm.db, store, { documents: false });
  expect(await countOf(calm)).toBe(ROWS);
  await untilKeys(calm, ROWS);
});

onPartition('is watched from its entries on, and reports their expiry', async (calm) => {
  const seen = new Map<string, number>();
  const watching = (async (): Promise<void> => {
    for await (const { type } of viewOf(calm).watch(ALL, { initial: true })) {
      seen.set(type, (seen.get(type) ?? 0) + 1);
      if (seen.get('delete') === ROWS) {
        return;
      }
    }
  })();
  await calm.until(async () => seen.get('put') === ROWS);
  await write(calm, { ttlMs: 10_000 });
  await watching;
  expect(seen.get('put')).toBe(2 * ROWS);
});

onPartition('loses its expired values without a watch', async (calm) => {
  await write(calm, { ttlMs: 10_000 });
  await untilKeys(calm, 0);
});

onPartition('becomes versioned, loses its old values, and becomes plain again', async (calm) => {
  const { sizeBytes } = await partition(calm);
  const snapshot = await viewOf(calm).snapshot();
  await write(calm);
  await calm.until(async () => (await partition(calm)).sizeBytes > 1.5 * sizeBytes);
  await snapshot.close();
  await calm.until(async () => {
    const now = await partition(calm);
    return now.versionedFor === undefined && Math.abs(now.sizeBytes / sizeBytes - 1) < 0.1;
  });
  expect(await countOf(calm)).toBe(ROWS);
});

onPartition('leaves nothing on a store that loses its replica, and splits after its Partition', async (calm) => {
  const { admin } = calm;
  await admin.setSwitch('scheduling', false);
  const { id, peers, leader } = await partition(calm);
  const from = peers.find(({ storeId }) => storeId !== leader?.storeId)!;
  const to = (await admin.stores()).find((store) => peers.every(({ storeId }) => storeId !== store.id))!;
  const { view } = calm.machineOf(from).disk.database('db')!;
  const hasRows = (): boolean =>
    [...view.entriesFrom(new Uint8Array(0))].filter(([key]) => Buffer.from(key).includes('p/0')).length > 0;
  expect(hasRows()).toBe(true);
  await admin.documents.delete('Partition', 'large');
  await calm.carryOut(admin.moveRegion(id, { fromStore: from.storeId, toStore: to.id }));
  await calm.until(async () => !hasRows());
  await calm.until(async () => {
    await viewOf(calm).put(keyOf(0), 'w');
    const { regions } = await admin.regions();
    return regions.length >= 50 && regions.every(({ keys }) => keys <= KEYS_MAX);
  });
  expect(await countOf(calm)).toBe(ROWS);
});
