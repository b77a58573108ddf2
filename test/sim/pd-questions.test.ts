/** PD asks other processes for a check or a plan, and some of them do not answer as expected. */
import { expect, test } from 'vitest';
import { CalmCluster } from './calm-cluster.ts';

test('the plan of a split in the middle stands if the leader cannot count the keys', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { id, leader } = await calm.region('a');
    const plan = () => calm.admin.splitRegion(id, [], { dryRun: true, force: true, timeoutMs: 1_000 });
    await expect(plan()).rejects.toMatchObject({ reason: 'NothingToSplit' });
    await calm.db.put('a', 'one');
    await calm.db.put('b', 'two');

    await calm.set('a', 'paused');
    await expect(plan(), 'the leader refuses reads').resolves.toMatchObject({ type: 'planned' });
    await calm.set('a', 'resume');

    calm.cutOff(calm.machineOf(leader));
    await expect(plan(), 'the leader is unreachable').resolves.toMatchObject({ type: 'planned' });
  }));

test('a check asks a store until its removal has finished', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { admin } = calm;
      const asked = async () =>
        (await admin.check({ check: 'config', staleAfterMs: 60_000, certificateNoticeMs: 0 })).examined ?? 0;
      const all = await asked();
      const id = (await calm.region('a')).leader?.storeId ?? 0;
      await admin.setSwitch('replica-checker', false);
      await admin.setStoreState(id, 'removing');
      expect(await asked()).toBe(all);
      await admin.setSwitch('replica-checker', true);
      await calm.until(async () => (await admin.store(id)).state === 'removed');
      expect(await asked()).toBe(all - 1);
    },
    { stores: 4 },
  ));
