/**
 * The depth of this run, from `TEST_DEPTH`. `npm test` runs every kind of test once, `npm run test:long` adds the slow tests, and
 * `npm run test:soak` adds the repeated seeds and the sweeps. CI runs the first two.
 */
import { test } from 'vitest';

const depth = process.env['TEST_DEPTH'] ?? 'quick';
if (depth !== 'quick' && depth !== 'long' && depth !== 'soak') {
  throw new Error(`TEST_DEPTH must be "quick", "long" or "soak", not "${depth}"`);
}

/** The soak suite includes the long one. */
export const IS_LONG: boolean = depth !== 'quick';
export const IS_SOAK: boolean = depth === 'soak';

/** Chooses a number of rounds, or a list of cases, for the quick suite and for the other two. */
export function byDepth<T>(quick: T, long: T): T {
  return IS_LONG ? long : quick;
}

/** Chooses a number of rounds, or a list of cases, for CI and for the soak suite. */
export function bySoak<T>(ci: T, soak: T): T {
  return IS_SOAK ? soak : ci;
}

/** Returns the first `count` cases of a sweep in CI, and all of them in the soak suite. */
export function firstInCi<T>(count: number, cases: readonly T[]): readonly T[] {
  return bySoak(cases.slice(0, count), cases);
}

// The quick suite reports these tests as skipped.
export const longTest: ReturnType<typeof test.runIf> = test.runIf(IS_LONG);
// Both suites of CI report these tests as skipped.
export const soakTest: ReturnType<typeof test.runIf> = test.runIf(IS_SOAK);
