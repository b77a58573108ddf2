import { expect, test } from 'vitest';
import { createRng } from '../../src/env/rng.ts';
import { Scheduler, SimClock } from './scheduler.ts';

test('a timer for less than a microsecond lets time pass', async () => {
  const scheduler = new Scheduler(createRng(1));
  const clock = new SimClock(scheduler);
  clock.setTimer(1e-9, () => {}, 'rest');
  await scheduler.pump(() => false, 1);
  expect(clock.monoMs()).toBe(0.001);
});

test('a loop that takes no virtual time fails with its name', async () => {
  const scheduler = new Scheduler(createRng(1));
  const clock = new SimClock(scheduler);
  const spin = (): void => clock.defer(spin, 'spin');
  spin();
  await expect(scheduler.pump(() => false, 1)).rejects.toThrow('stands still at 0 ms, and the last event is spin');
});
