/** A client needs several seconds to notice that PD is frozen, which is most of a call's default deadline. */
import { expect, test } from 'vitest';
import { CalmCluster } from './calm-cluster.ts';

test.each(['get', 'put'])('a %s follows a hint to a new replica without waiting for a frozen PD', async (call) => {
  await CalmCluster.run(
    ['m'],
    async (calm) => {
      const { braid } = await calm.cluster.connect('client-2', { timeoutMs: 1500 });
      await braid.put('a', '1');
      const { id, peers } = await calm.region('a');
      const spare = [...calm.cluster.machines.values()].find(({ storeId }) =>
        peers.every((peer) => peer.storeId !== storeId),
      )!;
      await calm.admin.setSwitch('replica-checker', false);
      await calm.carryOut(calm.admin.addPeer(id, spare.storeId));
      await calm.carryOut(calm.admin.transferLeader(id, spare.storeId));
      calm.cluster.network.blocks.add((from, to) => from.startsWith('pd') || to.startsWith('pd'));

      if (call === 'put') {
        await braid.put('a', '2');
      }
      expect(Buffer.from((await braid.get('a'))!).toString()).toBe(call === 'put' ? '2' : '1');
    },
    { stores: 4 },
  );
});
