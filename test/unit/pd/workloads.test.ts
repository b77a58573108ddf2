/** Placement comes to rest, undoes no merge within an hour, and relieves every overloaded store that it can. */
import { expect, test } from 'vitest';
import { byDepth, bySoak, soakTest } from '../../support/depth.ts';
import { numbered } from '../../support/stubs.ts';
import { drawCalendar, FORTNIGHT, type Outcome, runCalendar } from './calendar.ts';
import { drawWorkload, KNOWN_WORKLOADS, runWorkload } from './workloads.ts';

test.each(Object.entries(KNOWN_WORKLOADS))('%s', (_, workload) => {
  expect(runWorkload(workload)).toEqual([]);
});

const SEEDS = numbered(bySoak(12, 100), (i) => i + 1);

test.each(byDepth([33], SEEDS))('the generated workload of seed %i', (seed) => {
  const workload = drawWorkload(seed);
  expect(runWorkload(workload), JSON.stringify(workload)).toEqual([]);
});

function expectCalm(outcome: Outcome): void {
  expect(outcome).toMatchObject({ cutTenants: 0, returned: [], accountRegions: { atNight: 1, inBackup: 1 } });
  expect(outcome.laterPlainShare).toBeGreaterThan(0.99);
  expect(outcome.copiedShare).toBeLessThan(0.01);
  expect(outcome.lagMs).toBeLessThan(60_000);
}

test.each(bySoak([4], SEEDS.slice(0, 12)))('the generated days and weekend of seed %i', (seed) => {
  expectCalm(runCalendar(drawCalendar(seed)));
});

soakTest(
  'a fortnight of 200 growing tenants, with office hours, nightly backups and a group',
  { timeout: 1_800_000 },
  () => {
    const outcome = runCalendar(FORTNIGHT);
    expectCalm(outcome);
    expect(outcome.plainShare).toBeGreaterThan(0.99);
  },
);
