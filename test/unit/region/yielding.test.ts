import { expect, test } from 'vitest';
import { sleep } from '../../../src/env/clock.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { yielding } from '../../../src/region/jobs/yielding.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { stub } from '../../support/stubs.ts';

test.each([
  [4, 2, true, 60, []],
  [4, 2, true, 0, [1]],
  [100, 50, true, 200, []],
  [100, 1, true, 0, []],
  [4, 2, false, 0, []],
])(
  'after a step of %i ms beside %i rounds, a job (can wait: %s) pauses for %i ms (full stores: %j)',
  async (stepMs, rounds, canWait, pauseMs, fullStores) => {
    const clock = new ManualClock();
    const round = { count: 0 };
    const pause = yielding(
      {
        clock,
        cluster: stub<StoreContext['cluster']>({ fullStores }),
        meta: stub<StoreContext['meta']>({ counters: { stages: { round } } }),
      },
      () => canWait,
    );
    await clock.settle(sleep(clock, stepMs, 'step'));
    round.count = rounds;
    const startMs = clock.monoMs();
    await clock.settle(pause());
    expect(clock.monoMs() - startMs).toBe(pauseMs);
  },
);
