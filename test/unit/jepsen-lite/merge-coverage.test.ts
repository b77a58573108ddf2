/** What the merge campaign reports, and when it is inconclusive. */
import { expect, test } from 'vitest';
import { mergeCoverage, untakenPaths } from '../../../jepsen-lite/merge/coverage.ts';
import { MERGE_DEFAULTS, mergePlan } from '../../../jepsen-lite/merge/plan.ts';
import { LIGHT_PLAN } from '../../../jepsen-lite/run/plan.ts';
import type { Note, RunRecord } from '../../../jepsen-lite/run/record.ts';
import { vacuities } from '../../../jepsen-lite/run/vacuity.ts';
import { AFFINITY_CHANGES } from '../../../jepsen-lite/workloads/transactions/affinity.ts';
import { MERGE_PATHS, type MergePath } from '../../../src/meta/merge-path.ts';

const plan = mergePlan(MERGE_DEFAULTS);
const took = (path: MergePath, entries = 0, missing = 0): Note => ({
  type: 'merge-path',
  atMs: 0,
  store: 'store-1',
  source: 2,
  target: 3,
  path,
  entries,
  missing,
});
const recordOf = (notes: readonly Note[]): RunRecord => ({ plan, events: [], nemesis: [], notes });

test.each(MERGE_PATHS)('a campaign without the path %s is inconclusive', (path) => {
  const record = recordOf(MERGE_PATHS.filter((other) => other !== path).map((other) => took(other)));
  expect(vacuities(plan, record, [])).toContain(`no store took the path ${path} through a merge`);
});

test.each(AFFINITY_CHANGES)('a run with affinities is inconclusive without an %s', (what) => {
  const problem = `no ${what} was executed`;
  const nemesis = [{ atMs: 0, what, target: '', result: 'success', tookMs: 0, hadEffect: true }];
  for (const base of [plan, LIGHT_PLAN]) {
    const withBanks = { ...base, workloads: ['txn-affinity'] };
    expect(vacuities(withBanks, recordOf([]), [])).toContain(problem);
    expect(vacuities(withBanks, { ...recordOf([]), nemesis }, [])).not.toContain(problem);
    expect(vacuities(base, recordOf([]), [])).not.toContain(problem);
  }
});

test('a catch-up counts only if it needed the entries of CommitMerge', () => {
  const notes = MERGE_PATHS.map((path) => took(path));
  expect(untakenPaths(recordOf(notes))).toEqual(['no catch-up needed the entries that CommitMerge carries']);
  expect(untakenPaths(recordOf([...notes, took('catch-up', 5, 4)]))).toEqual([]);
});

test('the report counts hits and attempts for each phase and fault, and the entries of each path', () => {
  const attempt = { atMs: 0, what: 'pause-at-commit', target: '', result: '', tookMs: 0 };
  const coverage = mergeCoverage({
    ...recordOf([took('catch-up', 5, 4), took('catch-up', 1)]),
    nemesis: [false, true].map((hadEffect) => ({ ...attempt, hadEffect })),
  });
  expect(coverage?.phases).toContainEqual({ phase: 'commit', kill: '0 of 0', pause: '1 of 2', stall: '0 of 0' });
  expect(coverage?.paths).toContainEqual({ path: 'catch-up', taken: 2, entries: 6, 'from-commit-merge': 4 });
});
