import { readFileSync } from 'node:fs';
import { Command } from 'commander';
import { expect, test } from 'vitest';
import { trialPlan, TRIALS } from '../../../jepsen-lite/campaigns/defects.ts';
import { pairsOf } from '../../../jepsen-lite/campaigns/matrix.ts';
import { defectNamed } from '../../../jepsen-lite/cluster/programs.ts';
import { FAULTS } from '../../../jepsen-lite/faults/catalogue.ts';
import { addRunFlags, planOf, type RunFlags } from '../../../jepsen-lite/flags.ts';
import { MERGE_DEFECTS } from '../../../jepsen-lite/merge/plan.ts';
import { every, LIGHT_PLAN } from '../../../jepsen-lite/run/plan.ts';
import { settle } from '../../../jepsen-lite/run/settle.ts';
import { WORKLOADS } from '../../../jepsen-lite/workloads/catalogue.ts';
import { FAMOUS_FAULTS } from '../../../jepsen-lite/zoo/famous-faults.ts';
import { misfit } from '../../../scripts/planting.js';

test.each([
  ['--seed 7', 'kill 15'],
  ['--pause-every 20s --kill-pd --kill-all', 'kill 15, pause 20, kill-pd 120, kill-all 120'],
  ['--kill-every 0s --restart-every 5s --maintenance-every 2s', 'maintenance 2, restart 5'],
  ['--fault cut,kill --every 3s --kill-every 1m', 'cut 3, kill 60'],
])('%s plans %s', (line, faults) => {
  const flags = addRunFlags(new Command()).parse(line.split(' '), { from: 'user' }).opts<RunFlags>();
  expect(
    planOf(flags, () => {})
      .faults.map(({ name, everyMs }) => `${name} ${everyMs / 1000}`)
      .join(', '),
  ).toBe(faults);
});

test('a fault that cannot strike is refused with what it lacks', () => {
  expect(() => settle({ ...LIGHT_PLAN, faults: every(1, ['evict-task', 'upgrade']) })).toThrow(/workload group.*--old/);
});

test('the matrix has each possible pair once, and begins with every fault', () => {
  const faults = ['kill', 'cut', 'kill-consumer'];
  const pairs = pairsOf(LIGHT_PLAN, ['set', 'scan', 'watch'], faults);
  expect([pairs.length, new Set(pairs.map(({ workload, fault }) => workload + fault)).size]).toEqual([7, 7]);
  expect(pairs.slice(0, 3).map(({ fault }) => fault)).toEqual(faults);
});

test('planted defects fit the source, and famous faults have their scripts', () => {
  const defects = [
    ...Object.values(MERGE_DEFECTS),
    ...TRIALS.map(({ name }) => name),
    ...FAMOUS_FAULTS.map(({ defect }) => defect),
  ];
  expect(defects.flatMap((name) => misfit(defectNamed(name)) ?? [])).toEqual([]);
  for (const { defect, scenario } of FAMOUS_FAULTS) {
    if (scenario === undefined) {
      expect(trialPlan(LIGHT_PLAN, defect).faults).toHaveLength(1);
    } else {
      const [file, ...titles] = scenario;
      const source = readFileSync(`test/scenario/${file}.test.ts`, 'utf8');
      expect(titles.filter((title) => !source.includes(title))).toEqual([]);
    }
  }
});

test('the manual names every workload and fault', () => {
  const manual = readFileSync('docs/internals/jepsen.md', 'utf8');
  expect([...WORKLOADS, ...FAULTS].map(({ name }) => name).filter((name) => !manual.includes(`\`${name}\``))).toEqual(
    [],
  );
});
