/** What the page shows for stores that PD reports as absent. */
import { expect, test } from 'vitest';
import type { StoreInfo } from '../../../src/client/admin/admin-wire.ts';
import type { RegionRow } from '../../../src/dashboard/model.ts';
import { withOutages } from '../../../src/dashboard/outage.ts';

const REGION: Partial<RegionRow> = {
  marks: [],
  replicas: [
    [1, 'leader'],
    [2, 'follower'],
    [3, 'follower'],
    [4, 'learner'],
  ],
};
const ROWS = [REGION as RegionRow];

const without = (ids: readonly number[]) =>
  [1, 2, 3, 4].map((id) => ({ id, state: ids.includes(id) ? 'disconnected' : 'up' }) as StoreInfo);

test.each([
  [[4], []],
  [[1], ['under-replicated']],
  [[1, 4], ['under-replicated']],
  [
    [1, 2],
    ['no quorum', 'under-replicated'],
  ],
])('without the stores %j a region is marked %j', (ids, marks) => {
  expect(withOutages(ROWS, without(ids))[0]?.marks).toEqual(marks);
});

test('the rows of a healthy cluster keep their identity', () => {
  expect(withOutages(ROWS, without([]))).toBe(ROWS);
});
