/** What a store knows about values with a TTL after a snapshot or a reload. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { TtlFreeRanges } from '../../src/storage/ttl-free-ranges.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';

test('a moved replica must be searched only if it has a TTL', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      await Promise.all([calm.db.put('a', '1'), calm.db.put('x', '1', { ttlMs: 600_000 })]);
      // The result must not depend on the batches of the installation, because large values stay where they were staged.
      const unobserved = vi.spyOn(TtlFreeRanges.prototype, 'onWrite').mockImplementation(() => {});
      onTestFinished(() => unobserved.mockRestore());
      const mustSearch = [];
      for (const key of ['a', 'x']) {
        const { id, peers } = await calm.region(key);
        const free = [...calm.cluster.machines.values()].find((machine) =>
          peers.every(({ storeId }) => storeId !== machine.storeId),
        )!;
        await calm.carryOut(calm.admin.moveRegion(id, { fromStore: peers[0]!.storeId, toStore: free.storeId }));
        const { engine } = free.store!.mailboxes.replicaOf(regionId(id))!.ctx;
        mustSearch.push(TtlFreeRanges.of(engine)!.restOf({ start: utf8(key), end: utf8(`${key}z`) }) !== undefined);
      }
      expect(mustSearch).toEqual([false, true]);
    },
    { stores: 4 },
  ));

test('a reloaded region is searched again, because its files may have been changed', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { id, range, peers } = await calm.region('a');
    const mustSearch = () =>
      peers.map((peer) => {
        const { engine } = calm.machineOf(peer).store!.mailboxes.replicaOf(regionId(id))!.ctx;
        return TtlFreeRanges.of(engine)!.restOf(range) !== undefined;
      });
    expect(mustSearch()).toEqual([false, false, false]);
    await calm.admin.maintenance.reload([range]);
    await calm.sleep(2_000);
    expect(mustSearch()).toEqual([true, true, true]);
  }));
