/** What a client tells PD about readers that are never closed. */
import { expect, test } from 'vitest';
import { OpenReaders } from '../../../src/client/core/open-readers.ts';
import type { ClientEnv } from '../../../src/client/core/store-conn.ts';
import { createRng } from '../../../src/env/rng.ts';
import { ManualClock } from '../../support/manual-clock.ts';

test('a short reader that is never closed claims nothing after its deadline', async () => {
  const clock = new ManualClock();
  const readers = new OpenReaders({ clock, rng: createRng(1) } as unknown as ClientEnv, async () => {});
  readers.open(2_000).needOldValues();
  readers.open(4_000);
  expect(readers.claim()).toMatchObject({ leftMs: 4_000, needsOldValues: true });
  clock.setTimer(3_000, () => {}, 'test');
  await clock.step();
  expect(readers.claim()).toMatchObject({ leftMs: 1_000, needsOldValues: false });
  clock.setTimer(3_000, () => {}, 'test');
  await clock.step();
  expect(readers.claim()).toMatchObject({ ageMs: 0, leftMs: 0 });
});
