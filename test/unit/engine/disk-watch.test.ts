/** An orderly stop beside a disk that is slow, or hangs. */
import { expect, test } from 'vitest';
import { STOP_HANG_MS, unlessDiskHangs } from '../../../src/engine/disk-watch.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { WriteFigures } from '../../../src/env/engine.ts';
import { ManualClock } from '../../support/manual-clock.ts';

/** The stop takes a minute. @returns the reasons for which the process was ended */
async function stopWith(pendingMs: (nowMs: number) => number): Promise<string[]> {
  const clock = new ManualClock();
  const reasons: string[] = [];
  const abort = (kind: string, reason: string): never => reasons.push(`${kind}: ${reason}`) as never;
  const engine = () => ({ writes: { pendingMs: pendingMs(clock.monoMs()) } as WriteFigures });
  await clock.settle(unlessDiskHangs({ clock, abort }, engine, sleep(clock, 60_000, 'stop')));
  expect(await clock.step(), 'a timer is left').toBe(false);
  return reasons;
}

test('a stop may take long while writes complete', async () => {
  expect(await stopWith((nowMs) => nowMs % STOP_HANG_MS)).toEqual([]);
});

test('a stop that waits for a hanging write ends the process', async () => {
  const [first] = await stopWith((nowMs) => nowMs);
  expect(first).toBe('storage: the database cannot be closed: a write has been pending for 8 s');
});
