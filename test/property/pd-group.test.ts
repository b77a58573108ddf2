/** Random histories of a placement service; `PD_HISTORIES` and `PD_FIRST_SEED` choose how many and which. */
import { describe, expect, test } from 'vitest';
import { bySoak } from '../support/depth.ts';
import { PdHistory } from '../support/pd-history.ts';
import { forSeeds, seedsOf } from '../support/replay.ts';

const SEEDS = seedsOf(bySoak(8, 40), { firstVariable: 'PD_FIRST_SEED', countVariable: 'PD_HISTORIES' });

describe('a replicated placement service', () => {
  test('keeps ids and timestamps unique and growing over random histories', async () => {
    let answers = 0;
    await forSeeds(SEEDS, async (seed) => {
      const history = new PdHistory(seed);
      await history.run();
      answers += history.timestamps.length;
    });
    expect(answers).toBeGreaterThan(SEEDS.count * 10);
  });
});
