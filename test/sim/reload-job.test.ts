/** The reload of many regions as the placement service runs it: in order, alone, and to its end whoever crashes. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { ReloadInfo } from '../../src/client/admin/maintenance.ts';
import { all, range } from '../../src/client/kv/ranges.ts';
import { CalmCluster } from './calm-cluster.ts';

const BORDERS = ['d', 'h', 'm'];

async function ended(calm: CalmCluster): Promise<ReloadInfo> {
  const { maintenance } = calm.admin;
  await calm.until(async () => (await maintenance.reloadStatus())?.state !== 'running');
  return (await maintenance.reloadStatus()) as ReloadInfo;
}

const startsOf = ({ results }: ReloadInfo): string[] => results.map((result) => fromUtf8(result.range.start));

const statesOf = async ({ admin }: CalmCluster): Promise<string[]> =>
  (await admin.regions()).regions.map(
    ({ maintenance }) => `${maintenance?.mode ?? 'available'} ${maintenance?.version ?? 0}`,
  );

function slowReads({ cluster }: CalmCluster): void {
  for (const { disk } of cluster.machines.values()) {
    disk.setBehavior({ readDelayMs: [400, 500] });
  }
}

test.each([false, true])('every state is reloaded, and a pause is kept: %s', (keepPaused) =>
  CalmCluster.run(BORDERS, async (calm) => {
    await calm.set('d', 'draining');
    await calm.set('h', 'paused');
    await calm.set('m', 'unavailable');
    await calm.admin.maintenance.reload([all()], { keepPaused });
    expect(await ended(calm)).toMatchObject({ state: 'ended', total: 4, done: 4, failed: 0 });
    expect(await statesOf(calm)).toEqual([
      'available 2',
      'draining 3',
      keepPaused ? 'paused 3' : 'available 3',
      'available 3',
    ]);
  }),
);

test('chosen regions go one after the other, also parts split off meanwhile, and no second reload begins', () =>
  CalmCluster.run(BORDERS, async (calm) => {
    const { admin } = calm;
    slowReads(calm);
    await admin.maintenance.reload([range('m', 'n'), range('d', 'h')]);
    await expect(admin.maintenance.reload([range('a', 'b')])).rejects.toMatchObject({ reason: 'ReloadInProgress' });
    await expect(admin.maintenance.set({ key: utf8('a') }, 'reload')).rejects.toMatchObject({
      reason: 'ReloadInProgress',
    });
    await calm.carryOut(admin.splitRegion((await calm.region('d')).id, [utf8('f')]));
    let most = 0;
    await calm.until(async () => {
      most = Math.max(most, (await admin.regions({ filter: 'maintenance' })).regions.length);
      return (await admin.maintenance.reloadStatus())?.state === 'ended';
    });
    expect([most, startsOf(await ended(calm))]).toEqual([1, ['m', 'd', 'f']]);
  }));

test.each(['placement service', 'leader'])('each region is reloaded once whenever the %s loses its power', (victim) =>
  CalmCluster.run(BORDERS, async (calm) => {
    for (let round = 1; round <= 10; round++) {
      const leader = calm.machineOf((await calm.region('a')).leader);
      await calm.admin.maintenance.reload([all()]);
      await calm.sleep(4 * (round - 1));
      if (victim === 'leader') {
        calm.cluster.crashStore(leader.id, 'power-loss');
      } else {
        calm.cluster.crashPd('power-loss');
      }
      expect(await ended(calm)).toMatchObject({ id: round, done: 4, failed: 0 });
      await calm.sleep(1_000);
      expect(new Set(await statesOf(calm))).toEqual(new Set([`available ${2 * round}`]));
    }
  }),
);

test('a reload that is canceled gives its region back and takes no other', () =>
  CalmCluster.run(BORDERS, async (calm) => {
    slowReads(calm);
    await calm.admin.maintenance.reload([all()]);
    await calm.until(async () => (await statesOf(calm))[0] === 'unavailable 1');
    expect(await calm.admin.maintenance.cancelReload()).toMatchObject({ state: 'canceled', done: 0 });
    await calm.sleep(3_000);
    expect(await statesOf(calm)).toEqual(['available 2', 'available 0', 'available 0', 'available 0']);
  }));

test('a region without a majority is reported, and the others go on', () =>
  CalmCluster.run(BORDERS, async (calm) => {
    const { admin } = calm;
    await admin.setSwitch('replica-checker', false);
    const { id, peers, leader } = await calm.region('d');
    const [removed, lost] = peers.filter((peer) => peer.id !== leader?.id);
    await calm.carryOut(admin.removePeer(id, removed?.storeId ?? 0));
    calm.cutOff(calm.machineOf(lost));
    await admin.maintenance.reload([all()]);
    expect((await ended(calm)).results.map(({ code }) => code)).toEqual([undefined, 'NoLeader', undefined, undefined]);
  }));

test('a range is resumed though more regions than there are ids at hand need no change', () =>
  CalmCluster.run(
    Array.from({ length: 40 }, (_, i) => `k${10 + i}`),
    async (calm) => {
      await calm.set('z', 'paused');
      const results = await calm.admin.maintenance.set({ range: all() }, 'available');
      expect(results.flatMap(({ refusal }) => refusal ?? [])).toEqual([]);
      expect(results.at(-1)?.operator).toBeDefined();
    },
  ));
