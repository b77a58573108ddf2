/** A healthy move, split or merge waits for messages and disks, and never for a tick, a heartbeat or a retry of PD. */
import { expect, test } from 'vitest';
import type { Submission } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { bySoak } from '../support/depth.ts';
import { CalmCluster } from './calm-cluster.ts';

const isHealthy = ({ leader, pendingPeers }: RegionDetails): boolean =>
  leader !== undefined && pendingPeers.length === 0;

/** Returns the virtual milliseconds of each operator until its regions are healthy, with timers that are `factor` times as long as by default. */
async function durations(seed: number, factor: number): Promise<Record<string, number>> {
  const found: Record<string, number> = {};
  const script = async (calm: CalmCluster): Promise<void> => {
    const { admin, db } = calm;
    const time = async (name: string, request: Promise<Submission>): Promise<void> => {
      const startMs = calm.cluster.scheduler.nowMs;
      const made = await request;
      const { id } = made.type === 'started' ? made.operator : expect.unreachable(name);
      while ((await admin.operator(id)).status !== 'success' || !(await admin.regions()).regions.every(isHealthy)) {
        await calm.sleep(10);
      }
      found[name] = Math.round(calm.cluster.scheduler.nowMs - startMs);
    };
    const merge = async (source: string, target: string): Promise<Submission> =>
      admin.mergeRegions({ source: (await calm.region(source)).id, target: (await calm.region(target)).id });
    await admin.setSwitch('scheduling', false);
    await Promise.all(['a', 'm', 'x'].map((key) => db.put(key, key)));
    const { id, peers } = await calm.region('a');
    const others = (await admin.stores()).filter((store) => peers.every(({ storeId }) => storeId !== store.id));
    for (const [i, { storeId }] of peers.entries()) {
      await time(`move ${i}`, admin.moveRegion(id, { fromStore: storeId, toStore: others[i]!.id }));
    }
    await time('split', admin.splitRegion((await calm.region('x')).id, ['x']));
    await time('merge with an alignment', merge('m', 'a'));
    await time('another split', admin.splitRegion(id, ['m']));
    await time('merge', merge('a', 'm'));
    expect(await db.getMany(['a', 'm', 'x'])).not.toContain(undefined);
  };
  const raftstore = { tickMs: 100 * factor, mergeCheckMs: 100 * factor, pdHeartbeatMs: 10_000 * factor };
  const placement = { pushIntervalMs: 500 * factor, pushQuickMs: 2_000 * factor, pushSlowMs: 5_000 * factor };
  await CalmCluster.run(['m'], script, { stores: 6, raftstore, placement }, { seed });
  return found;
}

test.each(bySoak([1], [1, 2, 3, 4, 5, 6]))(
  'with timers ten times as long, no operator takes longer (seed %i)',
  async (seed) => {
    const [usual, slow] = [await durations(seed, 1), await durations(seed, 10)];
    // Messages and writes take random times. The margin is a tenth of the shortest timer.
    expect(Object.entries(slow).filter(([name, ms]) => !(ms < usual[name]! + 100))).toEqual([]);
  },
);
