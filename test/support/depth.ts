/**
 * The two depths of the test suite. `npm test` runs every kind of test once. `npm run test:long` sets `TEST_DEPTH=long`,
 * which adds the remaining seeds, the sweeps and the slow tests.
 */
import { test } from 'vitest';

const depth = process.env['TEST_DEPTH'] ?? 'quick';
if (depth !== 'quick' && depth !== 'long') {
  throw new Error(`TEST_DEPTH must be "quick" or "long", not "${depth}"`);
}

export const IS_LONG: boolean = depth === 'long';

/** Chooses a number of rounds, or a list of cases, for the current depth. */
export function byDepth<T>(quick: T, long: T): T {
  return IS_LONG ? long : quick;
}

// The quick suite reports these tests as skipped.
export const longTest: ReturnType<typeof test.runIf> = test.runIf(IS_LONG);
