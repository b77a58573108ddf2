/** What a client adds to the pause of an election, on virtual time. */
import { expect, test, vi } from 'vitest';
import { STALL_MS } from '../../src/client/core/defaults.ts';
import { LEADER_WAIT } from '../../src/client/core/leader-waits.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';

test.each(['killed', 'frozen'])('calls to a %s store end right after the election, and apply once', (fault) =>
  CalmCluster.run(['m'], async (calm) => {
    const { cluster } = calm;
    let waits = 0;
    const { braid: db } = await cluster.connect('client-2', {
      timeoutMs: 5_000,
      regionCacheMax: 50,
      onTrace: (event) => void (waits += Number(event.type === 'rpc' && event.method === LEADER_WAIT.method)),
    });
    const { id } = await calm.region('a');
    const leaders = () =>
      [...cluster.machines.values()].filter(({ store }) =>
        store?.status().some(({ region, role }) => region.id === id && role === 'leader'),
      );
    const incrementAll = () => Promise.all(numbered(10, (i) => db.increment(`a${i}`, 1)));
    const addedMs: number[] = [];
    for (let round = 1; round <= 4; round++) {
      await calm.sleep(5_000);
      await incrementAll();
      const victim = leaders()[0]!;
      const boot = vi.spyOn(cluster, 'bootStore').mockReturnValue();
      if (fault === 'killed') {
        cluster.crashStore(victim.id, 'kill');
      } else {
        victim.clock.stall(4_000);
      }
      const noticedMs = cluster.scheduler.nowMs + (fault === 'frozen' ? STALL_MS : 0);
      const counts = incrementAll();
      while (leaders().every((leader) => leader === victim)) {
        await calm.sleep(5);
      }
      const electedMs = cluster.scheduler.nowMs;
      expect(await counts).toEqual(numbered(10, () => 2 * round));
      addedMs.push(cluster.scheduler.nowMs - Math.max(electedMs, noticedMs));
      boot.mockRestore();
    }
    expect(Math.max(...addedMs)).toBeLessThan(60);
    expect(waits).toBeLessThanOrEqual(8);
  }),
);

test('a timeout says that only the leader is unreachable, and a write that waited for one was not applied', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { braid: db } = await calm.cluster.connect('client-2', { timeoutMs: 3_000 });
    await db.put('a', '1');
    const ends = ['client-2', calm.machineOf((await calm.region('a')).leader).host?.name];
    calm.cluster.network.blocks.add((from, to) => ends.includes(from) && ends.includes(to));
    await expect(db.get('a')).rejects.toThrow(/no leader of region \d+ can be reached/);
    await expect(db.put('a', '2', { timeoutMs: 1_000 })).rejects.toMatchObject({ outcome: 'not-applied' });
  }));
