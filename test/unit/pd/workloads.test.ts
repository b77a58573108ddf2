/** Placement comes to rest, undoes no merge within an hour, and relieves every overloaded store that it can. */
import { expect, test } from 'vitest';
import { byDepth, bySoak } from '../../support/depth.ts';
import { numbered } from '../../support/stubs.ts';
import { drawWorkload, KNOWN_WORKLOADS, runWorkload } from './workloads.ts';

test.each(Object.entries(KNOWN_WORKLOADS))('%s', (_, workload) => {
  expect(runWorkload(workload)).toEqual([]);
});

const SEEDS = numbered(bySoak(12, 100), (i) => i + 1);

test.each(byDepth([33], SEEDS))('the generated workload of seed %i', (seed) => {
  const workload = drawWorkload(seed);
  expect(runWorkload(workload), JSON.stringify(workload)).toEqual([]);
});
