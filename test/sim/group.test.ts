/** Task groups: some random histories, the complete exploration, and the proof that the checkers are alive. */
import { expect, test } from 'vitest';
import { byDepth, firstInCi, longTest, soakTest } from '../support/depth.ts';
import { runFrontEnd } from './front-end.ts';
import { drawGroupCase } from './group/case.ts';
import { explore } from './group/exploration.ts';
import { runGroup } from './group/history.ts';

soakTest.each([
  ['group', 200],
  ['group-large', 1],
])('%s: %i seeds keep G1 to G10', async (profile, seeds) => {
  const { code, output } = await runFrontEnd(['--profile', profile, '--seeds', String(seeds), '--jobs', '1']);
  expect(code, output).toBe(0);
  expect(output).toContain(`${profile}: ${seeds} histories, 0 failed`);
});

test('a seed gives the same history again', async () => {
  const hash = async (seed: number): Promise<string> => (await runGroup(drawGroupCase('group', seed))).traceHash;
  const first = await hash(7);
  expect(await hash(8)).not.toBe(first);
  expect(await hash(7)).toBe(first);
});

longTest.each(
  firstInCi(1, [
    ['uneven', 55_137],
    ['offered', 189_059],
  ] as const),
)('every order of events from the opening %s', (opening, states) => {
  expect(explore(opening, 500_000)).toBe(states);
});

const DEFECTS: readonly [name: string, seed: number, checker: string][] = [
  ['zombies-deliver', 9, 'G1'],
  ['offers-to-the-dead-stay', 40, 'G2'],
  ['leader-fences-survivors', 1, 'G3'],
  ['children-shared-in-a-rebalance', 3, 'G4'],
  ['states-of-others-are-emptied', 1, 'G5'],
  ['one-parent-is-enough', 2, 'G6'],
  ['removed-after-one-child', 5, 'G7'],
  ['anybody-stores-positions', 5, 'G8'],
  ['page-delivered-backwards', 1, 'G9'],
  ['surplus-is-kept', 1, 'G10'],
];

test.each(firstInCi(byDepth(1, 2), DEFECTS))('%s is found by its own checker', async (name, seed, checker) => {
  const { output } = await runFrontEnd(['--profile', 'group', '--seed', String(seed), '--defect', name]);
  expect(output).toContain(`: ${checker} at `);
});
