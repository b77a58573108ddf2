/** CI takes a sample of the stalls. The soak suite takes all of them, and a sample of pairs. */
import { describe, expect, test } from 'vitest';
import { bySoak } from '../support/depth.ts';
import { forFaults, seedsOf } from '../support/replay.ts';
import { pairsOf, runWithStalls, stallsOf } from './stall-sweep.ts';
import { STALL_SCENARIOS } from './sweep-scenarios.ts';

const { first: seed } = seedsOf(1, { first: 11, firstVariable: 'SIM_SWEEP_SEED' });

describe.each(STALL_SCENARIOS)('stalls: $name', (scenario) => {
  test('no replica serves a stale value when any link or store stalls at any message', async () => {
    const stalls = await stallsOf(scenario, seed);
    expect(stalls.length).toBeGreaterThan(100);
    await forFaults(stalls.length, { stride: bySoak(97, 1), seed }, async (n) => {
      await runWithStalls(scenario, seed, stalls.slice(n, n + 1));
    });
  });

  test('no replica serves a stale value under two stalls', async () => {
    const pairs = pairsOf(await stallsOf(scenario, seed), 300, seed);
    await forFaults(pairs.length, { stride: bySoak(100, 1), seed }, async (n) => {
      expect((await runWithStalls(scenario, seed, pairs[n]!)).events).toBeGreaterThan(100);
    });
  });
});
