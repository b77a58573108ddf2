/** The merge campaign passes, and fails on a planted defect in each command of a merge. */
import { expect, test } from 'vitest';
import { MERGE_DEFAULTS, MERGE_DEFECTS, mergePlan } from '../../jepsen-lite/merge/plan.ts';
import { isMisplanted } from '../../jepsen-lite/campaigns/defects.ts';
import type { Plan } from '../../jepsen-lite/run/plan.ts';
import { type FinishedRun, supervise } from '../../jepsen-lite/run/supervisor.ts';
import { blamesProduct } from '../../jepsen-lite/run/verdict.ts';
import { soakTest } from '../support/depth.ts';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';

const LIMIT = { timeout: 900_000 };

async function campaign(signal: AbortSignal, plan: Partial<Plan> = {}): Promise<FinishedRun> {
  ensureBuilt();
  using directory = new TemporaryDirectory();
  return await supervise(mergePlan({ ...MERGE_DEFAULTS, ...plan }), { parent: directory.path, signal, say: () => {} });
}

test('merges survive a kill, a pause and a stall at each phase', LIMIT, async ({ signal }) => {
  expect(await campaign(signal)).toMatchObject({ verdict: 'pass', problems: [] });
});

soakTest('the merges of an affinity survive the same faults', LIMIT, async ({ signal }) => {
  expect(await campaign(signal, { workloads: ['txn-affinity'] })).toMatchObject({ verdict: 'pass', problems: [] });
});

for (const [command, defect] of Object.entries(MERGE_DEFECTS)) {
  soakTest(`the campaign finds the defect ${defect} in ${command}`, LIMIT, async ({ signal }) => {
    const { verdict, problems, operations } = await campaign(signal, { defect });
    expect(verdict, problems.join()).toSatisfy(blamesProduct);
    expect(problems.filter(isMisplanted)).toEqual([]);
    expect(operations).toBeGreaterThan(0);
  });
}
