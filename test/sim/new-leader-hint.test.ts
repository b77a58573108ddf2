/** A client needs several seconds to notice that PD is frozen, which is most of a call's default deadline. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { CalmCluster } from './calm-cluster.ts';

const isPd = (from: string, to: string): boolean => from.startsWith('pd') || to.startsWith('pd');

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
      calm.cluster.network.blocks.add(isPd);

      if (call === 'put') {
        await braid.put('a', '2');
      }
      expect(Buffer.from((await braid.get('a'))!).toString()).toBe(call === 'put' ? '2' : '1');
    },
    { stores: 4 },
  );
});

test('a call to a removed leader tries the other replicas without waiting for a frozen PD', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { braid } = await calm.cluster.connect('client-2', { timeoutMs: 1500 });
    await braid.put('a', '1');
    const { id, peers, leader } = await calm.region('a');
    await calm.admin.setSwitch('replica-checker', false);
    await calm.carryOut(calm.admin.transferLeader(id, peers.find((peer) => peer.id !== leader?.id)!.storeId));
    await calm.carryOut(calm.admin.removePeer(id, leader!.storeId));
    await calm.until(async () => calm.machineOf(leader).store?.regionById(regionId(id)) === undefined);
    calm.cluster.network.blocks.add(isPd);
    expect(await braid.has('a')).toBe(true);
  }));

test.each([
  { splits: 'bc', steps: ['a'] },
  { splits: 'bc', steps: ['l', 'a'] },
  { splits: 'bcdefghi', steps: ['abl'] },
])('after splits at $splits, the stores route the keys $steps without PD', ({ splits, steps }) =>
  CalmCluster.run(['m'], async (calm) => {
    const { braid } = await calm.cluster.connect('client-2', { timeoutMs: 1500, regionCacheMax: 50 });
    await braid.put('a', '1');
    for (const key of splits) {
      await calm.carryOut(calm.admin.splitRegion((await calm.region(key)).id, [utf8(key)]));
      await calm.sleep(500);
    }
    calm.cluster.network.blocks.add(isPd);
    for (const keys of steps) {
      await Promise.all(keys.split('').map((key) => braid.put(key, '2')));
    }
    expect(Buffer.from((await braid.get('a'))!).toString()).toBe('2');
  }),
);
