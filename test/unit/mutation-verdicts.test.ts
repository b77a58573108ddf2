/** What `npm run mutate` concludes from the way in which the test runner has ended. */
import { expect, test } from 'vitest';
import { judgeExit } from '../../scripts/mutation/stages.ts';

const FAILED = ' FAIL  |unit| a.test.ts > adds\nAssertionError: expected 1 to be 2\n';
const CRASHED = `Error: [vitest-pool]: Worker forks emitted error.\n${' at a frame\n'.repeat(50)}`;

test.each([
  ['passed tests', 0, '', 'survived'],
  ['a failed test', 1, FAILED, 'caught'],
  ['a failed test beside a crashed worker', 1, FAILED + CRASHED, 'caught'],
  ['an unhandled error', 1, 'Unhandled Errors\nTypeError: x is undefined', 'caught'],
  ['a timeout', 1, ' FAIL  |unit| a.test.ts > adds\nError: Test timed out in 20000ms.\n', 'inconclusive'],
  ['a crashed worker', 1, CRASHED, 'inconclusive'],
  ['a killed runner', null, '', 'inconclusive'],
])('the verdict after %s', (_title, status, stderr, verdict) => {
  expect(judgeExit({ status, stdout: '', stderr })[0]).toBe(verdict);
});
