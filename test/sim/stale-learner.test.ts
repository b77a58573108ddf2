/** A learner never campaigns, so one that is cut off from its region keeps naming the last leader that it knew. */
import { expect, test } from 'vitest';
import { CalmCluster } from './calm-cluster.ts';

/** Arranges the peers in the order leader, learner, voter, voter, so that a client asks the learner before the voters. */
async function putLearnerSecond(calm: CalmCluster) {
  await calm.admin.setSwitch('learner-checker', false);
  const { id, peers } = await calm.region('a');
  const spare = async () => {
    const used = (await calm.region('a')).peers.map(({ storeId }) => storeId);
    return [...calm.cluster.machines.values()].map(({ storeId }) => storeId).find((store) => !used.includes(store))!;
  };
  const learnerStore = await spare();
  await calm.carryOut(calm.admin.addPeer(id, learnerStore, { learner: true }));
  for (const { storeId } of peers.slice(1)) {
    await calm.carryOut(calm.admin.moveRegion(id, { fromStore: storeId, toStore: await spare() }));
    await calm.sleep(1000);
  }
  const [leader, learner, ...voters] = (await calm.region('a')).peers;
  expect(learner!.storeId).toBe(learnerStore);
  // A simulated store needs PD to open a connection, so each voter leads once while PD is reachable.
  for (const { storeId } of [...voters, leader!]) {
    await calm.carryOut(calm.admin.transferLeader(id, storeId));
    await calm.sleep(1000);
  }
  return { leader: calm.machineOf(leader), learner: calm.machineOf(learner) };
}

test.each(['unreachable', 'deposed'])('without PD a client gets past a learner whose leader is %s', async (state) => {
  await CalmCluster.run(
    ['m'],
    async (calm) => {
      const { leader, learner } = await putLearnerSecond(calm);
      const { braid } = await calm.cluster.connect('client-2', { timeoutMs: 20_000 });
      await braid.put('a', '1');
      const isGone = (host: string) => host.startsWith('pd') || (state === 'unreachable' && host === leader.host!.name);
      calm.cluster.network.blocks.add((from, to) => isGone(from) || isGone(to));
      calm.cutOff(leader);
      calm.cutOff(learner);
      // The client notices that PD is down when it needs a new route.
      await braid.get('z').catch(() => undefined);
      await calm.sleep(5000);

      for (const value of [1, 2, 3]) {
        expect(Buffer.from((await braid.get('a'))!).toString()).toBe(String(value));
        await braid.put('a', String(value + 1));
      }
    },
    { stores: 5 },
    { limitMs: 200_000 },
  );
});
