/** The limits of PD hold for regions far above the split size, and such regions do not hold up the others. */
import { expect, test } from 'vitest';
import { GIB, MIB } from '../../../src/base/units.ts';
import { type PlacementConfig, withPlacementDefaults } from '../../../src/pd/defaults.ts';
import { S, SMALL_REGIONS, World } from './world.ts';

const bound = (at: number): string => `k${String(at).padStart(4, '0')}`;

function worldOf(
  config: Partial<PlacementConfig>,
  stores: readonly number[],
  regions: readonly (readonly [sizeBytes: number, on: string])[],
): World {
  const world = new World({ ...SMALL_REGIONS, warmupMaxMs: 0, storeLimitPerMinute: 60_000, ...config }, stores);
  for (const [i, [sizeBytes, on]] of regions.entries()) {
    const [start, end] = [i === 0 ? '' : bound(i), i === regions.length - 1 ? '' : bound(i + 1)];
    world.region({ id: i + 1, start, end, on: [...on], sizeBytes });
  }
  return world;
}

const repeated = (count: number, sizeBytes: number, on: string) =>
  Array.from({ length: count }, () => [sizeBytes, on] as const);

function repairs({ placement }: World): number[] {
  placement.tickPatrol();
  return placement.controller.running().map(({ regionId }) => regionId);
}

test.each([
  [192 * MIB, [1, 2]],
  [192 * MIB + 1, [1, 2, 4, 5]],
  [8 * GIB, [1, 2, 4, 5]],
])('with a limit of two copies, three regions of %i bytes and three usual ones start the repairs %j', (size, ids) => {
  const world = worldOf({ storeMoveLimit: 2 }, [1, 2, 3], [...repeated(3, size, '12'), ...repeated(3, 64 * MIB, '12')]);
  expect(repairs(world)).toEqual(ids);
});

test.each([
  [8 * GIB, [1]],
  [8 * GIB - 1, [2]],
])('a store with %i free bytes gets the repair %j of a region of 8 GiB and a small one', (availableBytes, ids) => {
  const world = worldOf({}, [1, 2, 3], [[8 * GIB, '12'], ...repeated(1, 64 * MIB, '12')]);
  world.beat(3, { capacityBytes: 10 * GIB, availableBytes });
  expect(repairs(world)).toEqual(ids);
});

test.each([
  ['receiving', 6 * GIB, [1, 2]],
  ['receiving', 3 * GIB, [1]],
  ['installing', 0, [1, 2]],
] as const)(
  'a store with 4 GiB to spare that is %s a region of 8 GiB, at %i bytes, has the repairs %j',
  (phase, doneBytes, ids) => {
    const world = worldOf({}, [1, 2, 3, 4], [[8 * GIB, '124'], ...repeated(1, 64 * MIB, '124')]);
    const lose = (id: number): void => {
      const truth = world.truth(id);
      const epoch = { ...truth.region.epoch, confVer: 2 };
      truth.region = { ...truth.region, epoch, peers: truth.region.peers.slice(0, 2) };
      world.report(id);
    };
    world.beat(4, { availableBytes: GIB });
    lose(1);
    expect(repairs(world)).toEqual([1]);
    world.take().forEach((command) => world.execute(command));
    world.truth(1).pending.add(3);
    const rates = { bytesPerSecond: MIB, logBytesPerSecond: 0, isFallingBehind: false };
    const copies = [{ storeId: 3, phase, doneBytes, totalBytes: 8 * GIB, ...rates }];
    world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), copies });
    world.beat(3, { availableBytes: 24 * GIB });
    lose(2);
    expect(repairs(world)).toEqual(ids);
  },
);

test('usual regions are balanced although a huge one raises the average size', () => {
  const world = worldOf({}, [1, 2, 3, 4, 5, 6, 7], [[8 * GIB, '123'], ...repeated(12, 64 * MIB, '456')]);
  for (let second = 0; second < 60; second++) {
    world.beatAll();
    world.placement.tickSchedulers();
    world.settle();
    world.advance(1_000);
  }
  expect(world.placement.cluster.tree.ofStore(S(7)).peers.size).toBeGreaterThanOrEqual(6);
});

test.each([
  [{}, 768 * MIB],
  [{ regionMaxSizeBytes: 96 * MIB }, 512 * MIB],
  [{ regionMaxSizeBytes: 4 * GIB }, 8 * GIB],
  [{ regionMaxSizeBytes: 4 * GIB, mergedSizeMaxBytes: GIB }, GIB],
])('with the settings %j, regions merge up to %i bytes', (given, bytes) => {
  expect(withPlacementDefaults(given).mergedSizeMaxBytes).toBe(bytes);
});
