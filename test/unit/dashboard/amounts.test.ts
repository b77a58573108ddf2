/** Printed amounts are read back. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { formatAge, formatBytes, formatCount, formatDurationMs } from '../../../src/base/units.ts';
import { amountOf } from '../../../src/dashboard/amounts.ts';

test.each([formatAge, formatBytes, formatCount, formatDurationMs])(
  'format %# is undone but for its rounding',
  async (format) => {
    await fc.assert(
      fc.property(fc.nat(), fc.nat(30), (large, shift) => {
        const amount = large >> shift;
        expect(Math.abs(Number(amountOf(format(amount))) - amount)).toBeLessThanOrEqual(amount / 20);
      }),
    );
  },
);

test('other text is no amount', async () => {
  expect(['', 'pod1', '12-3456', '1,4,5', '5 stores'].filter((text) => amountOf(text) !== undefined)).toEqual([]);
  await fc.assert(fc.property(fc.string(), (text) => !Number.isNaN(amountOf(text))));
});
