import { expect, test } from 'vitest';
import { CorruptionError } from '../../../src/env/engine.ts';
import { scrub } from '../../../src/server/damage/scrub.ts';
import { ManualClock } from '../../support/manual-clock.ts';

test.each([
  [21_600_000, 3_600_000],
  [200, 200],
])('with an interval of %i ms, the first scrub reaches the values after %i ms', async (intervalMs, atMs) => {
  const clock = new ManualClock();
  const startMs = clock.monoMs();
  const damage = new CorruptionError('a value is corrupt', {});
  const verifyRecords = (): never => {
    throw damage;
  };
  const { signal } = new AbortController();
  const found = scrub({ clock, directory: '', engine: { verifyRecords }, first: [], intervalMs, signal });
  expect([await clock.settle(found), clock.monoMs() - startMs]).toEqual([damage, atMs]);
});
