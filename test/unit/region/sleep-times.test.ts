/** How long replicas sleep, and pulses are asked for, by the number of regions. */
import { expect, test } from 'vitest';
import { createRng } from '../../../src/env/rng.ts';
import { DEFAULT_RAFTSTORE_CONFIG as config } from '../../../src/region/config.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { ticksToAcknowledge } from '../../../src/region/hibernation/alarm.ts';
import { Pulses } from '../../../src/region/hibernation/pulses.ts';

const pulsesOf = (regions: () => number) =>
  new Pulses({ storeId: 1, config, rng: createRng(1), regions, send: () => {} });

test.each([
  [0, 60],
  [2000, 60],
  [10_000, 300],
  [1_000_000, 600],
])('with %i regions a sleep lasts %i seconds at most', (regions, seconds) => {
  expect(pulsesOf(() => regions).sleepTicksMax * config.tickMs).toBe(1000 * seconds);
});

test.each([
  [1, 200],
  [250, 200],
  [251, 400],
  [10_000, 1000],
])('with %i regions a sleeping leader waits %i ms for its followers', (size, ms) => {
  expect(ticksToAcknowledge({ config, meta: { regions: { size } } } as StoreContext) * config.tickMs).toBe(ms);
});

test('pulses are asked for until the longest sleep is over, also if regions have gone since', () => {
  let regions = 10_000;
  const pulses = pulsesOf(() => regions);
  const longest = pulses.sleepTicksMax;
  pulses.need(2);
  regions = 100;
  pulses.need(2);
  const lastPulse = Array.from({ length: 2 * longest }, () => pulses.tick()).lastIndexOf(true) + 1;
  expect(lastPulse).toBe(longest);
});
