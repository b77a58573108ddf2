/** Planted defects must fit the source they change; measuring them takes long (`npm run sim -- --defects`). */
import { describe, expect, test } from 'vitest';
import { misfit } from '../../scripts/planting.js';
import { RAFT_DEFECTS } from '../defects/raft-defects.js';
import { DEFECTS } from '../defects/sim-defects.js';
import { withVariableLimits } from '../../scripts/sim-limits.js';
import { firstInCi, longTest } from '../support/depth.ts';
import { runFrontEnd } from './front-end.ts';

describe('planted defects', () => {
  test('all fit the source, each text at exactly one place', () => {
    expect(
      [...DEFECTS, ...RAFT_DEFECTS, withVariableLimits()].map(misfit).filter((text) => text !== undefined),
    ).toEqual([]);
    expect(DEFECTS.length).toBeGreaterThanOrEqual(25);
  });

  for (const name of firstInCi(1, ['read-index-not-awaited', 'cas-ignores-expected'])) {
    test(`${name} is found within a few seeds`, async () => {
      const { code, output } = await runFrontEnd([
        '--profile',
        'lite',
        '--seeds',
        '12',
        '--keep-going',
        '--defect',
        name,
      ]);
      expect(code, output).toBe(1);
      // The clients' histories show it, or sooner the replicas and answers beside the model of their log.
      expect(output).toMatch(/: (linearizable|R7|I21) at /);
    });
  }

  // A checker that has died lets all histories pass: each of these defects is found by the one it is here for.
  longTest.each(
    firstInCi<[string, string, number, string]>(2, [
      ['leader-commits-alone', 'lite', 1, 'R4'],
      ['pre-votes-count-as-votes', 'lite', 1, 'E1'],
      ['lease-never-expires', 'clock', 1, 'L2'],
      ['messages-before-persistence', 'disk', 1, 'P1'],
      ['several-children-one-version', 'merge-storm', 2, 'G1'],
      ['removed-range-not-noted', 'move-storm', 1, 'I9'],
      ['snapshot-keeps-its-view', 'move-storm', 1400001, 'M1'],
      ['partition-loses-nothing', 'lite', 1400002, 'N1'],
      ['idle-leaders-step-down', 'lite', 1, 'liveness'],
      ['paused-followers-answer', 'maintenance', 1, 'U1'],
      ['gate-forgets-batches', 'maintenance', 5, 'U2'],
      ['lock-ignored-by-splits', 'maintenance', 8, 'U3'],
      ['merge-ignores-states', 'maintenance', 3, 'U4'],
      ['pause-without-end-is-over', 'maintenance', 1, 'U5'],
      ['refusal-names-another-state', 'maintenance', 1, 'U6'],
      ['pause-is-recorded-shorter', 'maintenance', 2, 'U6'],
      ['unavailable-regions-are-measured', 'maintenance', 4, 'U8'],
      ['reload-keeps-the-statistics', 'maintenance', 3, 'U9'],
      ['second-reload-begins', 'full-maintenance', 1, 'U11'],
      ['row-cache-shows-snapshots-the-future', 'storage', 4, 'D1'],
      ['database-ahead-of-the-log', 'storage', 1, 'D2'],
      ['deleted-entries-return-from-the-log', 'storage', 2, 'D3'],
    ]),
  )('%s is found by its own checker', async (name, profile, seed, checker) => {
    const history = ['--profile', profile, '--first-seed', String(seed), '--seeds', '1'];
    const { code, output } = await runFrontEnd([...history, '--defect', name]);
    expect(code, output).toBe(1);
    expect(output).toContain(`: ${checker} at `);
  });

  // The search stops at the first finding. It begins at a seed that is likely to have one, but any change of timing may move that.
  // CI has no time for the last ones, which search the longest.
  for (const [name, firstSeed, checker, profile = 'swarm'] of firstInCi(30, [
    ['memory-ignores-proposals-in-flight', 3, 'C1|C2', 'conflicts'],
    ['expiry-is-shown-beside-older-values', 29, 'O1', 'observers'],
    ['point-has-a-later-put-without-an-earlier', 77, 'O1', 'observers'],
    ['point-has-a-later-commit-without-an-earlier', 25, 'O1', 'observers'],
    ['tikv-snapshot-shows-a-later-commit', 7, 'O1', 'observers'],
    ['tikv-snapshot-shows-half-a-commit-after-a-merge', 29, 'O1', 'observers'],
    ['commit-checks-only-written-keys', 18, 'TX5', 'transactions'],
    ['later-read-ignores-earlier-reads', 12, 'TX12', 'transactions'],
    ['stored-commit-id-is-not-found', 12, 'X1|X2', 'lost-writes'],
    ['merge-undoes-a-repair', 1, 'PL1', 'placement'],
    ['merge-leaves-a-full-zone', 1, 'PL1', 'placement'],
    ['merge-fills-a-flapping-store', 1, 'PL3', 'placement'],
    ['reset-ends-a-promise', 1, 'L2|L4', 'promises'],
    ['restart-forgets-a-longer-promise', 9, 'L2|L4', 'promises'],
    ['split-forgets-a-promise', 40, 'L4', 'stalls'],
    ['barred-write-is-admitted', 1, 'X1|X2', 'lost-writes'],
    ['manifest-before-its-files', 1, 'B1', 'backup'],
    ['archive-cuts-by-revision-alone', 1, 'A3', 'archive'],
    ['guard-trusts-the-clock', 5, 'TX5', 'locks'],
    ['timestamp-is-taken-for-a-time', 9, 'TX3|W3'],
    ['archive-point-before-its-changes', 2, 'A3|A4', 'archive'],
    ['each-region-starts-its-own-ttl', 4, 'W2'],
    ['read-misses-a-renewal', 24, 'W3'],
    ['merge-waits-for-a-quiet-moment', 6, 'V2'],
    ['log-is-truncated-under-a-snapshot', 7, 'V2|V4'],
    ['leader-without-pd-stays', 2, 'V1|V3'],
    ['one-log-entry-for-each-expired-value', 5, 'Q2'],
    ['forwarded-call-forgets-its-user', 13, 'A1'],
    ['leader-trusts-old-answers', 3, 'K1', 'unhealed'],
    ['surplus-is-removed-before-stores-report', 14, 'K2', 'unhealed'],
    ['sent-merge-waits-for-a-dead-store', 7, 'K3', 'unhealed'],
    ['resumed-backup-skips-a-range', 2, 'B2', 'backup'],
    ['follower-read-passes-the-queue', 8, 'W3'],
    ['probes-carry-the-backlog', 1, 'V2|V4'],
    ['lock-shows-a-foreign-primary', 9, 'A1'],
    ['lease-outlasts-the-promises', 2, 'L2', 'promises'],
    ['outcome-ignores-own-proposals', 3, 'X1|X2', 'lost-writes'],
    ['resumed-backup-takes-a-new-timestamp', 1, 'B3|B5', 'backup'],
    ['backup-reads-each-region-at-its-own-moment', 1, 'B3|B5', 'backup'],
    ['memory-ignores-conditional-writes', 3, 'C1|C2', 'conflicts'],
    ['memory-ignores-range-deletions', 4, 'C1|C2', 'conflicts'],
    ['commit-ignores-the-expiry-of-a-key', 27, 'C1', 'conflicts'],
    ['commit-ignores-an-expiry-in-a-range', 27, 'C1', 'conflicts'],
    ['later-read-ignores-an-expiry', 23, 'C1|C2', 'conflicts'],
    ['memory-trusts-reads-from-before-a-split', 157, 'C1|C2', 'conflicts'],
    ['memory-trusts-reads-from-before-a-merge', 166, 'C1|C2', 'conflicts'],
    ['memory-trusts-what-it-has-forgotten', 1, 'C1|C2', 'conflicts'],
    ['versioned-region-ignores-ranges', 6, 'C1', 'conflicts'],
    ['scan-hides-expired-values', 1, 'F1|F2', 'features'],
    ['item-misses-the-renewal-of-its-cart', 51, 'F3', 'features'],
  ] as const)) {
    longTest(`the profile ${profile} finds ${name}`, { concurrent: true }, async () => {
      const search = ['--profile', profile, '--first-seed', String(firstSeed), '--seeds', '100', '--jobs', '1'];
      const { output } = await runFrontEnd([...search, '--defect', name]);
      expect(output).toMatch(new RegExp(`: (${checker}) at `));
    });
  }
});
