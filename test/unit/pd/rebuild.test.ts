/** What PD is rebuilt with, from the inventories of its stores. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId, storeId } from '../../../src/base/ids.ts';
import { type Region, unlistedStore } from '../../../src/meta/region.ts';
import { type Inventory, planRebuild } from '../../../src/pd/replication/rebuild.ts';

const OPTIONS = { wallMs: 1_000, idsAhead: 10_000, timeAheadMs: 60_000 };

const region = (id: number, start: string, end: string, version: number): Region => ({
  id: regionId(id),
  range: { start: utf8(start), end: utf8(end) },
  epoch: { confVer: 1, version },
  peers: [1, 2, 3, 4, 5].map((store) => ({ id: peerId(id * 10 + store), storeId: storeId(store), role: 'voter' })),
});

const inventory = (id: number, regions: Region[], more: Partial<Inventory> = {}): Inventory => ({
  clusterId: 7n,
  storeId: id,
  stores: [],
  regions,
  largestId: 100,
  timeMs: 0,
  featureLevel: 1,
  ...more,
});

test('the newest regions win over those of stores that missed a split or a merge', () => {
  const current = [region(8, '', 'm', 4), region(6, 'm', '', 2)];
  const { regions, maxReplicas, unreadStoreIds } = planRebuild(
    [
      inventory(1, [region(6, '', '', 1)]),
      inventory(2, [region(7, '', 'c', 3), region(8, 'c', 'm', 3)]),
      inventory(3, current),
    ],
    OPTIONS,
  );
  expect({ regions, maxReplicas, unreadStoreIds }).toEqual({
    regions: current,
    maxReplicas: 5,
    unreadStoreIds: [4, 5],
  });
});

test('ids and timestamps jump past those of every store, cluster time does not jump, and removals stay', () => {
  const whole = [region(6, '', '', 1)];
  const up = { ...unlistedStore(storeId(900), 'a:1'), startTimestamp: 9 };
  const plan = planRebuild(
    [
      inventory(1, whole, { timeMs: 5_000_000, stores: [{ ...up, startTimestamp: 1, state: 'tombstone' }] }),
      inventory(2, whole, { featureLevel: 4, stores: [up] }),
    ],
    OPTIONS,
  );
  expect(plan).toMatchObject({
    idsAbove: 10_900,
    timestampsFromMs: 5_060_000,
    clusterTimeMs: 5_000_000,
    featureLevel: 4,
  });
  expect(plan.stores.at(-1)).toMatchObject({ id: 900, state: 'tombstone' });
});

test.each([
  [[], /current replica/],
  [[region(6, 'a', '', 2)], /current replica/],
  [[region(6, '', 'm', 2)], /current replica/],
  [[region(6, '', 'c', 2), region(7, 'd', '', 2), region(5, '', '', 1)], /current replica/],
])('keys that no store has a current replica of stop the rebuild (%#)', (regions, message) => {
  expect(() => planRebuild([inventory(1, regions)], OPTIONS)).toThrow(message);
});

test('stores of different clusters are refused', () => {
  const whole = [region(6, '', '', 1)];
  expect(() => planRebuild([inventory(1, whole), inventory(2, whole, { clusterId: 8n })], OPTIONS)).toThrow(
    /different clusters/,
  );
});
