/** Regions of fifty times the split size are moved, repaired and merged. The limits of a region and of operators are scaled down. */
import { expect, test } from 'vitest';
import { regionId } from '../../src/base/ids.ts';
import { KIB } from '../../src/base/units.ts';
import { all, prefix } from '../../src/index.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { SimConfig } from './case.ts';
import type { Machine } from './full-cluster.ts';

const SPLIT_BYTES = 64 * KIB;
const REGIONS = { regionSplitSizeBytes: SPLIT_BYTES, regionMaxSizeBytes: 1.5 * SPLIT_BYTES };
const ROWS = 100;
const ROW_BYTES = (50 * SPLIT_BYTES) / ROWS;
const SCALED: Partial<SimConfig> = {
  stores: 4,
  snapshotChunkBytes: 16 * KIB,
  maxSizePerMsgBytes: 256 * KIB,
  logGcCountLimit: 40,
  raftstore: { ...REGIONS, logGcSizeLimitBytes: SPLIT_BYTES, splitCheckMs: 1_500 },
  placement: {
    regionMaxSizeBytes: REGIONS.regionMaxSizeBytes,
    mergeSourceSizeMaxBytes: SPLIT_BYTES / 4,
    mergedSizeMaxBytes: 8 * SPLIT_BYTES,
    storeMoveLimit: 1,
    fastStepMs: 1_000,
    fastStepMsPerMib: 0,
    slowStepMs: 4_000,
    slowStepMsPerMib: 0,
  },
};

/** Fills the keys from `name` to `end` as a Partition. */
async function addLarge(calm: CalmCluster, name: string, end: string): Promise<void> {
  const { admin, db } = calm;
  await admin.documents.apply([{ kind: 'Partition', metadata: { name }, spec: { range: { start: name, end } } }]);
  await calm.until(async () => (await admin.documents.get('Partition', name)).settled);
  await Promise.all(Array.from({ length: ROWS }, (_, row) => db.put(`${name}/${row}`, new Uint8Array(ROW_BYTES))));
  await calm.until(async () => (await calm.region(name)).sizeBytes >= 0.9 * ROWS * ROW_BYTES);
}

/** Limits the rate at which the other stores send to the machine. */
function slowDown({ cluster }: CalmCluster, to: Machine, bytesPerSecond: number): void {
  for (const { id } of cluster.machines.values()) {
    cluster.network.line(`store-${id}`, `store-${to.id}`).shape = { delayMs: 1, bytesPerSecond };
  }
}

const storesOf = async (calm: CalmCluster, key: string): Promise<number[]> =>
  (await calm.region(key)).peers.map(({ storeId }) => storeId).toSorted((a, b) => a - b);

/** Returns the store of a follower, and a machine without a replica. */
async function endsOfMove(calm: CalmCluster, key: string): Promise<{ fromStore: number; to: Machine }> {
  const { peers, leader } = await calm.region(key);
  const to = [...calm.cluster.machines.values()].find((one) => peers.every(({ storeId }) => storeId !== one.storeId));
  return { fromStore: peers.find(({ id }) => id !== leader?.id)!.storeId, to: to! };
}

/** Fails if a put fails. */
async function underWrites(calm: CalmCluster, keys: readonly string[], work: () => Promise<unknown>): Promise<void> {
  const done = work().then(() => true);
  while ((await Promise.race([done, calm.sleep(200)])) !== true) {
    await Promise.all(keys.map((key) => calm.db.put(key, 'written meanwhile')));
  }
}

/** Leaders are balanced meanwhile, and their transfers over a slow link may exceed the scaled timeout. */
const failedOperators = async ({ admin }: CalmCluster): Promise<string[]> =>
  (await admin.finishedOperators())
    .filter(({ status, desc }) => status !== 'success' && desc !== 'balance-leader')
    .map(({ brief, reason }) => `${brief}: ${reason}`);

function mergePartitions({ admin }: CalmCluster, force: boolean): Promise<unknown> {
  const mergeParams = { partitions: ['a', 'b'], force, proxyThreshold: '1s' };
  return admin.documents.apply([
    { kind: 'Assignment', metadata: { name: 'both' }, spec: { type: 'InWorkerMerge', mergeParams } },
  ]);
}

const untilMerged = (calm: CalmCluster): Promise<void> =>
  calm.until(async () => (await calm.admin.documents.get('Assignment', 'both')).settled);

test('a move and the wait for it outlast the timeout of its operator while the copy progresses', () =>
  CalmCluster.run(
    ['x'],
    async (calm) => {
      await addLarge(calm, 'a', 'b');
      const { fromStore, to } = await endsOfMove(calm, 'a');
      slowDown(calm, to, 120_000);
      const made = await calm.admin.moveRegion((await calm.region('a')).id, { fromStore, toStore: to.storeId });
      const { id, timeoutMs } = made.type === 'started' ? made.operator : expect.unreachable();
      await underWrites(calm, ['a/hot'], () => calm.admin.waitOperator(id));
      const { startedUnixMs = 0, finishedUnixMs = 0 } = await calm.admin.operator(id);
      expect(finishedUnixMs - startedUnixMs).toBeGreaterThan(2 * timeoutMs);
      expect(await storesOf(calm, 'a')).toContain(to.storeId);
    },
    SCALED,
  ));

test('small regions are repaired while a large one is still being copied to the same store', () =>
  CalmCluster.run(
    [...'cdefgh'],
    async (calm) => {
      await addLarge(calm, 'a', 'b');
      await Promise.all([...'cdefgh'].map((key) => calm.db.put(key, new Uint8Array(ROW_BYTES))));
      const { fromStore, to } = await endsOfMove(calm, 'a');
      const unrepaired = async (): Promise<number[]> =>
        (await calm.admin.regions()).regions.flatMap(({ id, peers }) =>
          peers.some(({ storeId }) => storeId === fromStore) ? id : [],
        );
      const large = (await calm.region('a')).id;
      slowDown(calm, to, 200_000);
      calm.cutOff(calm.machineOf({ storeId: fromStore }));
      await underWrites(calm, ['a/hot'], async () => {
        await calm.until(async () => (await unrepaired()).every((id) => id === large));
        expect((await calm.region('a')).pendingPeers.map(({ storeId }) => storeId)).toContain(to.storeId);
        await calm.until(async () => (await unrepaired()).length === 0);
      });
      expect(await failedOperators(calm)).toEqual([]);
    },
    { ...SCALED, storeDownMs: 8_000 },
  ));

test('two large Partitions on different stores merge under writes, but only by force', () =>
  CalmCluster.run(
    ['x'],
    async (calm) => {
      await addLarge(calm, 'a', 'b');
      await addLarge(calm, 'b', 'c');
      const { fromStore, to } = await endsOfMove(calm, 'b');
      await calm.carryOut(calm.admin.moveRegion((await calm.region('b')).id, { fromStore, toStore: to.storeId }));
      [to, calm.machineOf({ storeId: fromStore })].forEach((machine) => slowDown(calm, machine, 400_000));
      expect(await storesOf(calm, 'a')).not.toEqual(await storesOf(calm, 'b'));
      await expect(mergePartitions(calm, false)).rejects.toMatchObject({ reason: 'MergedTooLarge' });
      await mergePartitions(calm, true);
      await underWrites(calm, ['a/0', 'b/0'], () => untilMerged(calm));
      expect((await calm.region('a')).id).toBe((await calm.region('b')).id);
      expect((await calm.db.count(all())).keys).toBe(2 * ROWS);
      expect(await failedOperators(calm)).toEqual([]);
    },
    SCALED,
  ));

test('a store that has missed the merge of two large regions receives their union in one snapshot', () =>
  CalmCluster.run(
    ['x'],
    async (calm) => {
      const { cluster, db } = calm;
      await addLarge(calm, 'a', 'b');
      await addLarge(calm, 'b', 'c');
      const holds = [...cluster.machines.keys()].map((id) => `${id}!merge::before-commit`);
      holds.forEach((hold) => cluster.failpoints.set(hold, { type: 'pause' }));
      await mergePartitions(calm, true);
      await calm.until(async () => (await calm.admin.regions()).regions.some(({ merging }) => merging));
      const leaders = [(await calm.region('a')).leader?.storeId, (await calm.region('b')).leader?.storeId];
      const away = calm.machineOf({ storeId: (await storesOf(calm, 'a')).find((id) => !leaders.includes(id))! });
      const reconnect = calm.cutOff(away);
      holds.forEach((hold) => cluster.failpoints.delete(hold));
      await calm.until(async () => (await calm.region('a')).id === (await calm.region('b')).id);
      const { id } = await calm.region('a');
      const logOn = ({ store }: Machine) => store!.mailboxes.replicaOf(regionId(id))!.node;
      while (logOn(calm.machineOf((await calm.region('a')).leader)).firstIndex <= logOn(away).lastIndex + 1) {
        await Promise.all(['a/0', 'b/0'].map((key) => db.put(key, new Uint8Array(ROW_BYTES))));
        await calm.sleep(100);
      }
      await calm.until(async () => (await calm.region('a')).pendingPeers.length > 0);
      const installations = (): number => cluster.hits.get('snapshot::before-install') ?? 0;
      const before = installations();
      slowDown(calm, away, 400_000);
      // Otherwise its connections would still deliver the entries that were sent before the log was truncated.
      cluster.crashStore(away.id, 'kill');
      reconnect();
      await underWrites(calm, ['a/0', 'b/0'], () =>
        calm.until(async () => (await calm.region('a')).pendingPeers.length === 0),
      );
      expect(installations() - before).toBe(1);
      await calm.carryOut(calm.admin.transferLeader(id, away.storeId));
      expect([(await db.count(prefix('a/'))).keys, (await db.count(prefix('b/'))).keys]).toEqual([ROWS, ROWS]);
    },
    { ...SCALED, stores: 3, placement: { ...SCALED.placement, fastStepMs: 10_000 } },
  ));

test('the merge of a range continues after alignments that take minutes', () =>
  CalmCluster.run(
    [...'bcd'],
    async (calm) => {
      const { admin, db } = calm;
      await admin.setSwitch('scheduling', false);
      const { fromStore, to } = await endsOfMove(calm, 'a');
      for (const key of 'abcd') {
        await Promise.all(Array.from({ length: ROWS }, (_, row) => db.put(`${key}/${row}`, new Uint8Array(2 * KIB))));
      }
      for (const key of 'cd') {
        await calm.carryOut(admin.moveRegion((await calm.region(key)).id, { fromStore, toStore: to.storeId }));
      }
      await calm.until(async () => (await admin.regions()).regions.every(({ sizeBytes }) => sizeBytes > ROW_BYTES));
      [to, calm.machineOf({ storeId: fromStore })].forEach((machine) => slowDown(calm, machine, 2_500));
      expect(await admin.mergeRange(all())).toMatchObject({ regionsBefore: 4, regionsAfter: 1 });
    },
    { stores: 4, snapshotChunkBytes: 2 * KIB },
    { limitMs: 600_000 },
  ));
