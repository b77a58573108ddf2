/** One history of every profile, all from one bundle. `profiles.test.ts` runs many seeds of each in the soak suite. */
import { expect, test } from 'vitest';
import { forSeeds, seedsOf } from '../support/replay.ts';
import { runSweep } from './sweep.ts';
import { ALL_PROFILES, draw, runCase } from './worlds.ts';

test.each(ALL_PROFILES)('a history of the profile %s violates no invariant', (profile) =>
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
