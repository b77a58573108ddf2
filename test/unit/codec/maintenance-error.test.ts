import { expect, test } from 'vitest';
import { regionId } from '../../../src/base/ids.ts';
import { RegionRefusalError } from '../../../src/client/core/errors.ts';
import { fromWireRegionError, toWireRegionError } from '../../../src/codec/error-wire.ts';

test('a refusal for maintenance travels with numbers that clients parse, and is shown with dates', () => {
  const wire = toWireRegionError({
    type: 'maintenance',
    code: 'MaintenancePaused',
    regionId: regionId(7),
    access: 'write',
    sinceMs: 1_799_437_972_696,
    resumeAtMs: 1_799_438_032_696,
    by: 'ada',
    reason: 'a new disk',
  });
  expect(wire.message).toContain('[since 1799437972696, until 1799438032696 in Unix ms]');
  expect(new RegionRefusalError(fromWireRegionError(wire), 'store 1').message).toBe(
    'store 1: MaintenancePaused; region 7 is paused [since 2027-01-08T19:52:52.696Z, until 2027-01-08T19:53:52.696Z] (ada): a new disk',
  );
});
