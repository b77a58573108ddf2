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
      expect(leaders.length).toBeGreaterThan(1);
      expect(new Set(leaders).size).toBe(leaders.length);
    },
    { stores: 3, probesStores: true },
  ));

test('a store sheds its leaders to a forbidden store only if nothing else can lead', () =>
  CalmCluster.run(
    ['f', 'm', 't'],
    async (calm) => {
      const starved = calm.machineOf((await calm.region('a')).leader);
      const [forbidden, allowed] = [...calm.cluster.machines.values()].filter((one) => one !== starved);
      await calm.admin.setStoreSettings(forbidden!.storeId, { leadersEvicted: true });
      await calm.sleep(3_000);
      await calm.admin.setSwitch('scheduling', false);
      for (let i = 0; i < 10; i++) {
        starved.clock.stall(290);
        await calm.sleep(300);
      }
      expect(allowed!.store!.leaderCount()).toBe(4);
      calm.cutOff(starved);
      await calm.until(async () => {
        allowed!.store!.transferAllLeaders();
        return Promise.resolve(forbidden!.store!.leaderCount() === 4);
      });
    },
    { stores: 3, probesStores: true },
  ));

test('a paused store gives up a leader during a slow copy, which still completes', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { admin, cluster } = calm;
      await admin.setSwitch('scheduling', false);
      await calm.db.put('a', new Uint8Array(50_000));
      const { id, peers, leader } = await calm.region('a');
      const paused = calm.machineOf(leader);
      const spare = [...cluster.machines.values()].find((one) => peers.every((p) => p.storeId !== one.storeId))!;
      cluster.network.line(`store-${paused.id}`, `store-${spare.id}`).shape = { delayMs: 1, bytesPerSecond: 5_000 };
      const fromStore = peers.find(({ storeId }) => storeId !== paused.storeId)!.storeId;
      const move = calm.carryOut(admin.moveRegion(id, { fromStore, toStore: spare.storeId }));
      await calm.sleep(2_000);
      await admin.maintenance.setStore(paused.storeId, 'paused');
      await calm.sleep(2_000);
      expect(paused.store!.leaderCount()).toBe(0);
      await move;
      expect((await calm.region('a')).peers.map(({ storeId }) => storeId)).not.toContain(fromStore);
    },
    { stores: 4, snapshotChunkBytes: 1_024 },
  ));

test('a store that only clients cannot reach is reported', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { id, storeId } = calm.machineOf((await calm.region('a')).leader);
      calm.cluster.network.blocks.add((from, to) => from.startsWith('client') && to === `store-${id}`);
      await calm.db.get('a', { timeoutMs: 20_000 }).catch(() => undefined);
      expect((await calm.admin.status()).problems).toMatchObject([
        { code: 'StoreUnreachable', storeId, message: expect.stringContaining('clients have failed to connect') },
      ]);
      await calm.sleep(25_000);
      expect((await calm.admin.status()).problems).toEqual([]);
    },
    { stores: 3, probesStores: true },
  ));

test('stores connect to each other again and elect leaders without PD', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const leader = calm.machineOf((await calm.region('a')).leader);
      await calm.db.put('a', 'before');
      const { network } = calm.cluster;
      network.blocks.add((from, to) => from === 'pd' || to === 'pd');
      // The outage lasts until the stores have given up their connections.
      const outage = (from: string, to: string): boolean => from.startsWith('store') && to.startsWith('store');
      network.blocks.add(outage);
      await calm.sleep(30_000);
      calm.cutOff(leader);
      network.blocks.delete(outage);
      await calm.sleep(15_000);
      const others = [...calm.cluster.machines.values()].filter((one) => one !== leader);
      expect(others.reduce((sum, { store }) => sum + store!.leaderCount(), 0)).toBe(2);
    },
    { stores: 3 },
  ));

test('the settings of a store may be getters of a class', () =>
  CalmCluster.run(['m'], async ({ admin }) => {
    class Settings {
      get leaderWeight() {
        return 3;
      }
      get regionWeight() {
        return 2;
      }
      get leadersEvicted() {
        return true;
      }
    }
    const [store] = await admin.stores();
    const changed = await admin.setStoreSettings(store!.id, new Settings());
    expect(changed).toMatchObject({ leaderWeight: 3, regionWeight: 2, leadersEvicted: true });
  }));
