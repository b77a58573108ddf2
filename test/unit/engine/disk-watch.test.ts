/** An orderly stop beside a disk that is slow, or hangs. */
import { expect, test } from 'vitest';
import { DiskWatch, RECOVERY_MS, STALL_MS, STOP_HANG_MS, unlessDiskHangs } from '../../../src/engine/disk-watch.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { WriteFigures } from '../../../src/env/engine.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';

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

test('a hanging read is a stall until it finishes, and a stream of reads is none', () => {
  const watch = new DiskWatch(SILENT_LOGGER);
  let nowMs = 0;
  const after = (ms: number, oldestRead: () => object | undefined) => {
    for (const endMs = nowMs + ms; nowMs < endMs; nowMs += 100) {
      watch.tick(nowMs, { pendingMs: 0 }, oldestRead());
    }
    return watch.stall?.reason;
  };
  const hanging = {};
  expect(after(2 * STALL_MS, () => ({}))).toBeUndefined();
  expect(after(2 * STALL_MS, () => hanging)).toContain('a read did not complete');
  expect(after(RECOVERY_MS, () => undefined)).toBeUndefined();
});
