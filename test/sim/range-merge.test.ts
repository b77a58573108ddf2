/** The merge of a range, from the client to the stores. */
import { expect, test } from 'vitest';
import { all } from '../../src/index.ts';
import { CalmCluster } from './calm-cluster.ts';

async function scatter(calm: CalmCluster, keys: readonly string[]): Promise<void> {
  const { admin, db } = calm;
  await admin.setSwitch('scheduling', false);
  const stores = (await admin.stores()).map(({ id }) => id);
  for (const [i, key] of keys.entries()) {
    await db.put(key, key.repeat(70_000));
    const { id, peers } = await calm.region(key);
    const others = stores.filter((store) => peers.every(({ storeId }) => storeId !== store));
    await calm.carryOut(
      admin.moveRegion(id, { fromStore: peers[i % 3]!.storeId, toStore: others[Math.floor(i / 3)]! }),
    );
  }
  await calm.until(async () => (await admin.regions()).regions.every(({ sizeBytes }) => sizeBytes > 1));
}

test('scattered regions are aligned in parallel, and keep their keys', () => {
  const keys = [...'abcdefgh'];
  const script = async (calm: CalmCluster): Promise<void> => {
    const { admin, db } = calm;
    await scatter(calm, keys);
    expect(await admin.mergeRange(all())).toMatchObject({ regionsBefore: 8, regionsAfter: 1 });
    const alignments = (await admin.finishedOperators()).filter(({ brief }) => brief.startsWith('align'));
    expect(alignments.map(({ status }) => status)).toEqual(Array.from({ length: 6 }, () => 'success'));
    expect((await db.count(all())).keys).toBe(keys.length);
  };
  return CalmCluster.run(keys.slice(1), script, { stores: 6, snapshotChunkBytes: 65_536 });
});

test('the plan names a paused store and the regions that become versioned, which can be kept apart', () =>
  CalmCluster.run(['b', 'c'], async (calm) => {
    const { admin, db } = calm;
    await db.transaction((tx) => tx.put('c', ''), { details: true });
    await calm.until(async () => (await admin.mergeRange(all(), { dryRun: true })).newlyVersioned === 2);
    const kept = await admin.mergeRange(all(), { keepPlain: true });
    expect(kept).toMatchObject({ regionsAfter: 2, kept: [{ code: 'WouldSpreadVersioning' }] });
    expect(kept).not.toHaveProperty('newlyVersioned');
    await admin.maintenance.setStore((await calm.region('c')).peers[0]!.storeId, 'paused');
    expect(await admin.mergeRange(all(), { dryRun: true })).toMatchObject({
      newlyVersioned: 1,
      obstacle: { code: 'StorePaused' },
    });
  }));

test('canceling an alignment stops the merge of its range', () => {
  const keys = [...'abc'];
  const script = async (calm: CalmCluster): Promise<void> => {
    const { admin } = calm;
    await scatter(calm, keys);
    const onProgress = async (): Promise<void> => {
      for (const { id } of (await admin.operators()).filter(({ brief }) => brief.startsWith('align'))) {
        await admin.cancelOperator(id);
      }
    };
    await expect(admin.mergeRange(all(), { onProgress })).rejects.toThrow(/could not finish: .*canceled/);
  };
  return CalmCluster.run(keys.slice(1), script, { stores: 4, snapshotChunkBytes: 65_536 });
});
