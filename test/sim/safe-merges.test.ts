/** Automatic merges never make data less safe. Each history also checks the invariants PL1 to PL3. */
import { expect, test } from 'vitest';
import { createRng } from '../../src/env/rng.ts';
import type { PdAction } from './pd-case.ts';
import { runPd } from './pd-world.ts';
import { type Layout, placementConfig } from './placement-case.ts';

/** Returns what the history has counted. */
async function run(
  stores: number,
  durationMs: number,
  layout: Pick<Layout, 'zones' | 'regions'> & Partial<Layout>,
  schedule: readonly PdAction[] = [],
): Promise<Readonly<Record<string, number>>> {
  const whole = { keyBytes: 2_000, full: [], flapping: [], hasZoneRule: false, ...layout };
  const config = placementConfig(stores, durationMs, whole);
  const { failure, stats } = await runPd({ seed: 1, profile: 'placement', config, schedule });
  expect(failure && `${failure.invariant}: ${failure.message.split('\n')[0]}`).toBeUndefined();
  return stats.actions;
}

test('100 regions in two zones end in three when a store of the third zone joins while they merge', async () => {
  const rng = createRng(1);
  const regions = Array.from({ length: 100 }, () => [0, 1, 2, 3].toSpliced(rng.below(4), 1));
  const join: PdAction = { atMs: 2_000, kind: 'join-store', a: 0, b: 0, c: 0, forMs: 0 };
  const counts = await run(4, 2_001, { zones: [0, 1, 0, 1, 2], regions }, [join]);
  expect(counts).toMatchObject({ 'merge:committed': 99, 'regions-in-3-zones': 1 });
  // A region needs one copy for the new zone, and at most two for its alignment.
  expect(counts['copies-until-rest']).toBeLessThan(200);
});

test.each([
  { at: 19, hasZoneRule: false, left: 1 },
  { at: 0, hasZoneRule: true, left: 1 },
  { at: 9, hasZoneRule: false, left: 2 },
])(
  '19 regions merge and stay in three zones although the third is 81 % full: %o',
  async ({ at, hasZoneRule, left }) => {
    const rng = createRng(2);
    const isolated = Array.from({ length: 19 }, () => [rng.pick([0, 2]), rng.pick([1, 3]), 4]);
    const regions = isolated.toSpliced(at, 0, [0, 1, 2]);
    const counts = await run(5, 1_000, { zones: [0, 1, 0, 1, 2], regions, full: [4], hasZoneRule });
    expect(counts).toMatchObject({ 'regions-in-3-zones': left, 'regions-in-2-zones': 1 });
  },
);

test('merges move no region onto a flapping store, and still finish while it flaps', async () => {
  const regions = Array.from({ length: 30 }, (_, i) => (i % 5 < 2 ? [0, 1, 2] : [0, 1, 3]));
  const counts = await run(4, 40_000, { zones: [0, 1, 2, 2], regions, flapping: [3] });
  expect(counts).toMatchObject({ 'merge:committed': 29, 'copies-until-rest': 0, 'regions-in-3-zones': 1 });
});
