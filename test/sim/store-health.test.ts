/** The whole stack notices a slow store, moves its leaders under writes, and takes it back. */
import { expect, test } from 'vitest';
import { regionId } from '../../src/base/ids.ts';
import { CalmCluster } from './calm-cluster.ts';

test('leaders leave a store with slow connections, and it is healthy again after they recover', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { admin, cluster, db } = calm;
      const slow = calm.machineOf((await calm.region('a')).leader);
      const delay = (delayMs: number): void => {
        for (const { id } of cluster.machines.values()) {
          cluster.network.line(`store-${id}`, `store-${slow.id}`).shape = { delayMs, bytesPerSecond: Infinity };
          cluster.network.line(`store-${slow.id}`, `store-${id}`).shape = { delayMs, bytesPerSecond: Infinity };
        }
      };
      delay(150);
      const fromMs = cluster.scheduler.nowMs;
      while ((await admin.regions()).regions.some(({ leader }) => leader?.storeId === slow.storeId)) {
        await db.put('a', 'value');
        expect(cluster.scheduler.nowMs - fromMs).toBeLessThan(30_000);
      }
      expect((await admin.status()).problems).toMatchObject([{ code: 'StoreSlow', storeId: slow.storeId }]);
      delay(0);
      await calm.until(async () => (await admin.status()).problems.length === 0);
    },
    { stores: 3, probesStores: true },
  ));

test.each([
  ['one starved store gives up its leaders before a call can time out', 1, true],
  ['stores that are all starved keep their leaders', 3, false],
])('%s', (_, count, doLeadersMove) =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const leader = calm.machineOf((await calm.region('a')).leader);
      const starved = [...new Set([leader, ...calm.cluster.machines.values()])].slice(0, count);
      await calm.sleep(5_000);
      for (let i = 0; i < 10; i++) {
        starved.forEach(({ clock }) => clock.stall(290));
        await calm.sleep(300);
      }
      expect(leader.store!.leaderCount() === 0).toBe(doLeadersMove);
    },
    { stores: 3, probesStores: true },
  ),
);

test('stores that are starved whenever they lead do not pass the leaders around', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const machines = [...calm.cluster.machines.values()];
      const id = regionId((await calm.region('a')).id);
      const leader = () => machines.find(({ store }) => store!.mailboxes.replicaOf(id)?.isLeader);
      await calm.admin.setSwitch('balance-leader', false);
      await calm.sleep(5_000);
      const leaders = [leader()];
      for (let i = 0; i < 45; i++) {
        leader()?.clock.stall(290);
        await calm.sleep(300);
        if (leader() !== undefined && leader() !== leaders.at(-1)) {
          leaders.push(leader());
        }
      }
      // Near the end, PD may move the leader once, which is not a transfer by a store.
      const operators = await calm.admin.finishedOperators();
      const isEvicted = operators.some((one) => one.regionId === id && one.desc === 'evict-leader');
      expect(leaders.map((one) => one?.id)).toHaveLength(isEvicted ? 3 : 2);
    },
    { stores: 3, probesStores: true },
  ));
