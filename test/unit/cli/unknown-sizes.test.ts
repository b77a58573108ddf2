/** A size that PD has not learned yet is not shown as zero. */
import { expect, test } from 'vitest';
import { regionShape, STORE_SHAPE } from '../../../src/cli/ctl/shapes.ts';
import { regionDetailsFromWire, storeInfoFromWire } from '../../../src/client/admin/admin-wire.ts';
import { region, store } from './fake-admin.ts';

test.each([
  [{ regionSizeBytes: 0, unmeasuredRegions: 2, usedBytes: 0, capacityBytes: 0 }, ['unknown', 'unknown', 'unknown']],
  [{ regionSizeBytes: 5, unmeasuredRegions: 1, usedBytes: 7, capacityBytes: 9 }, ['>5 B', '7 B', '9 B']],
  [{ regionSizeBytes: 0, unmeasuredRegions: 0, usedBytes: 0, capacityBytes: 9 }, ['0 B', '0 B', '9 B']],
])('a store with %o', (sizes, cells) => {
  const columns = STORE_SHAPE.columns.filter(({ head }) => ['size', 'used', 'capacity'].includes(head));
  expect(columns.map(({ cell }) => cell(storeInfoFromWire({ ...store(1), ...sizes })))).toEqual(cells);
});

test.each([
  [0, ['unknown', 'unknown']],
  [1, ['1 B', '0']],
])('a region that reports %i bytes', (sizeBytes, cells) => {
  const columns = regionShape('text').columns.filter(({ head }) => ['size', 'keys'].includes(head));
  expect(columns.map(({ cell }) => cell(regionDetailsFromWire({ ...region(1, '', ''), sizeBytes, keys: 0 })))).toEqual(
    cells,
  );
});
