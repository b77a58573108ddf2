/** A leader whose writes fill its links is not a slow store, but one with a slow line is. */
import { expect, test } from 'vitest';
import { bySoak, longTest } from '../support/depth.ts';
import { importPlanted } from '../support/planted.ts';
import { flood, floodUntilRest, LINK_BYTES_PER_SECOND, onTwelveRegions, shape } from './full-links-scripts.ts';

type Scripts = { onTwelveRegions: typeof onTwelveRegions; floodUntilRest: typeof floodUntilRest };

const REST_MS = bySoak(40_000, 95_000);

test('no store is blamed for the queues of the busiest leader', () =>
  onTwelveRegions(async (calm, leader) => {
    expect(await floodUntilRest(calm, REST_MS)).toEqual({ slow: [], leaders: [leader.storeId] });
  }));

longTest('the leaders never come to rest if a full link counts as a slow store', async () => {
  const planted = await importPlanted<Scripts>('test/sim/full-links-scripts.ts', 'full-link-is-a-slow-store');
  const run = planted.onTwelveRegions(async (calm) => void (await planted.floodUntilRest(calm, REST_MS)));
  await expect(run).rejects.toMatchObject({ invariant: 'PL2' });
});

longTest('the busiest leader is still blamed for a line with a delay, and its successor is not', () =>
  onTwelveRegions(async (calm, leader) => {
    shape(calm, leader, 150, LINK_BYTES_PER_SECOND);
    const { slow, leaders } = await flood(calm, 60_000);
    expect([slow, leaders.length]).toEqual([[leader.storeId], 2]);
  }),
);

longTest('the busiest leader is blamed for a narrow line if another store has sent faster', () =>
  onTwelveRegions(async (calm, first) => {
    await flood(calm, 12_000);
    const { id, peers } = await calm.region('z');
    const narrow = calm.machineOf(peers.find(({ storeId }) => storeId !== first.storeId));
    await calm.carryOut(calm.admin.transferLeader(id, narrow.storeId));
    shape(calm, narrow, 1, LINK_BYTES_PER_SECOND / 4);
    // A longer queue would delay the heartbeats so much that the followers elect another leader.
    const { slow, leaders } = await flood(calm, 60_000, 4, ({ size }) => size > 0);
    expect([slow, leaders[0]]).toEqual([[narrow.storeId], narrow.storeId]);
  }),
);
