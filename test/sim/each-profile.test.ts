/** One history of every profile, all from one bundle. `profiles.test.ts` runs many seeds of each in the soak suite. */
import { expect, test } from 'vitest';
import { byDepth, longTest, soakTest } from '../support/depth.ts';
import { forSeeds, seedsOf } from '../support/replay.ts';
import { runSweep } from './sweep.ts';
import { ALL_PROFILES, draw, runCase } from './worlds.ts';

const QUICK_PROFILES = ALL_PROFILES.filter((name) =>
  ['lite', 'merge-storm', 'move-storm', 'storage', 'transactions', 'observers', 'conflicts', 'pd'].includes(name),
);

test.each(byDepth(QUICK_PROFILES, [...ALL_PROFILES]))('a history of the profile %s violates no invariant', (profile) =>
  forSeeds(seedsOf(1, { first: 2 }), async (seed) => {
    if (profile === 'sweep') {
      expect(await runSweep(seed)).not.toHaveProperty('failure');
      return;
    }
    const { failure, stats } = await runCase(draw(profile, seed));
    expect(failure).toBeUndefined();
    expect(stats.events).toBeGreaterThan(100);
  }),
);

longTest('transactions, expiries, snapshots of a TiKV client and restore points have one order', () =>
  forSeeds(seedsOf(16, { first: 3 }), async (seed) => {
    expect((await runCase(draw('observers', seed))).failure).toBeUndefined();
  }),
);

soakTest('a page that a scan reads ahead is judged by the time of its own request', async () => {
  expect((await runCase(draw('full', 9_400_003))).failure).toBeUndefined();
});
