/** A test cluster holds a merge at each phase, and reports the path of each store. */
import { expect, test } from 'vitest';
import { startCluster } from '../../src/testing/index.ts';
import { waitFor } from './cluster.ts';

test('a merge waits at each phase until it is released, and a write to its source waits with it', async () => {
  await using cluster = await startCluster({ stores: 1 });
  const [admin, db] = [await cluster.admin(), await cluster.connect({ timeoutMs: 60_000 })];
  const split = async (key: string): Promise<unknown> =>
    admin.splitRegion((await admin.region({ key })).region.id, [key]);
  const merge = (): Promise<{ source: number; target: number }> =>
    waitFor('the merge to start', async () => {
      const [source = 0, target = 0] = (await admin.regions()).regions.map(({ id }) => id);
      return admin.mergeRegions({ source, target }).then(
        () => ({ source, target }),
        () => undefined,
      );
    });
  expect(() => cluster.holdMerge('align' as never)).toThrow('a merge has no phase "align"');
  expect(() => cluster.holdMerge('catch-up')).toThrow('needs the option store');
  expect(() => cluster.holdMerge('commit', { store: 2 })).toThrow('there is no store number 2');

  await split('m');
  const [frozen, rollback] = [cluster.holdMerge('frozen'), cluster.holdMerge('rollback')];
  const first = await merge();
  await frozen.reached();
  await admin.cancelOperator({ regionId: first.source });
  await split('t');
  await rollback.reached();
  expect(await cluster.mergePaths()).toEqual([]);
  frozen.release();
  rollback.release();
  await cluster.mergePaths(1);

  const holds = (['prepare', 'frozen', 'commit'] as const).map((phase) => cluster.holdMerge(phase));
  const second = await merge();
  for (const hold of holds) {
    await hold.reached();
    await expect(db.put('a', 'held', { timeoutMs: 200 })).rejects.toThrow();
    expect(await cluster.mergePaths()).toHaveLength(1);
    hold.release();
  }
  await db.put('a', 'merged');
  expect(await cluster.mergePaths(2)).toEqual([
    { store: 1, ...first, path: 'rollback', entries: 0, missing: 0 },
    { store: 1, ...second, path: 'immediate', entries: 0, missing: 0 },
  ]);

  // The cluster must also close while a merge is held.
  const forgotten = cluster.holdMerge('commit');
  await merge();
  await forgotten.reached();
});
