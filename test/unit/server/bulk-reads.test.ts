import { expect, test } from 'vitest';
import { BULK_BYTES_PER_SECOND, newBulkLimiter } from '../../../src/server/service/bulk-reads.ts';

test('readers share the rate, and no rest earns them more than a second of it', () => {
  const pace = newBulkLimiter();
  const delays = (nowMs: number) => Array.from({ length: 4 }, () => pace.delayMs(BULK_BYTES_PER_SECOND / 2, nowMs));
  expect(delays(0)).toEqual([0, 0, 500, 1000]);
  expect(delays(1000)).toEqual([500, 1000, 1500, 2000]);
  expect(delays(3_600_000)).toEqual([0, 0, 500, 1000]);
});
