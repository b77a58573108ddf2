/** What the page shows for stores that do not answer. */
import { expect, test } from 'vitest';
import type { StoreInfo } from '../../../src/client/admin/admin-wire.ts';
import type { MissingLoad, RegionRow } from '../../../src/dashboard/model.ts';
import { type ClusterHealth, withOutages } from '../../../src/dashboard/outage.ts';

const REGION: Partial<RegionRow> = {
  marks: [],
  replicas: [
    [1, 'leader'],
    [2, 'follower'],
    [3, 'follower'],
    [4, 'learner'],
  ],
};
const HEALTHY: ClusterHealth = {
  stores: [1, 2, 3, 4].map((id) => ({ id, address: `store-${id}`, state: 'up' }) as StoreInfo),
  problems: [],
  regionRows: [REGION as RegionRow],
};

const dead = (...ids: number[]): MissingLoad[] => ids.map((storeId) => ({ storeId, reason: 'unreachable' }));

test.each([
  [[4], []],
  [[1], ['under-replicated']],
  [[1, 4], ['under-replicated']],
  [
    [1, 2],
    ['no quorum', 'under-replicated'],
  ],
])('without the stores %j a region is marked %j', (ids, marks) => {
  const { stores, problems, regionRows } = withOutages(HEALTHY, dead(...ids));
  expect(stores.filter(({ state }) => state === 'disconnected').map(({ id }) => id)).toEqual(ids);
  expect(problems.map(({ storeId }) => storeId)).toEqual(ids);
  expect(regionRows[0]?.marks).toEqual(marks);
});

test('a problem that PD already reports is not repeated', () => {
  const problems = [{ code: 'StoreDown', message: 'down', hint: '', storeId: 1, regionId: undefined }];
  expect(withOutages({ ...HEALTHY, problems }, dead(1)).problems).toEqual(problems);
});

test.each(['blocked', 'unsupported'] as const)('a store whose load is %s stays healthy', (reason) => {
  expect(withOutages(HEALTHY, [{ storeId: 1, reason }])).toEqual(HEALTHY);
});
