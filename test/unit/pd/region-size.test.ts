/** The default size of a region: how stores derive it, and how an upgraded cluster merges towards it. */
import { expect, test } from 'vitest';
import { storeId } from '../../../src/base/ids.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import { DEFAULT_PLACEMENT_CONFIG } from '../../../src/pd/defaults.ts';
import { loadStoreConfig } from '../../../src/server/config.ts';
import { withRegionSizes } from '../../../src/server/region-sizes.ts';
import { numbered } from '../../support/stubs.ts';
import { MergingWorld } from './merging-world.ts';

test.each([
  [1_000, {}, [384, 256]],
  [12, {}, [192, 128]],
  [1, {}, [96, 64]],
  [1_000, { 'storage.capacity': '12GiB' }, [192, 128]],
  [1, { 'raftstore.region-max-size': '384MiB' }, [384, 256]],
  [1_000, { 'raftstore.region-max-size': '96MiB' }, [96, 64]],
  [1, { 'raftstore.region-split-size': '200MiB' }, [300, 200]],
  [1_000, { 'raftstore.region-split-size': '64MiB' }, [96, 64]],
  [1_000, { 'raftstore.region-split-size': '8MiB' }, [96, 8]],
])('a store with a disk of %i GiB and the settings %j splits by %j MiB', (gib, flags, sizes) => {
  const { raftstore } = withRegionSizes(loadStoreConfig({ flags }), gib * GIB);
  expect([raftstore.regionMaxSizeBytes / MIB, raftstore.regionSplitSizeBytes / MIB]).toEqual(sizes);
});

test('the split keys follow a maximum that is set', () => {
  const { raftstore } = loadStoreConfig({ flags: { 'raftstore.region-max-keys': '960000' } }).config;
  expect(raftstore.regionSplitKeys).toBe(640_000);
});

test('the maximum of keys follows split keys that are set', () => {
  const { raftstore } = loadStoreConfig({ flags: { 'raftstore.region-split-keys': '640000' } }).config;
  expect(raftstore.regionMaxKeys).toBe(960_000);
});

test('a store with a small disk no longer limits the size once it has been removed', () => {
  const world = new MergingWorld([], DEFAULT_PLACEMENT_CONFIG);
  const { cluster } = world.placement;
  world.beat(6, { splitSettings: { regionInitialSizeBytes: 0, regionMaxSizeBytes: 96 * MIB, regionMaxKeys: 960_000 } });
  expect(cluster.regionMax.bytes).toBe(96 * MIB);
  const { record } = cluster.store(storeId(6))!;
  cluster.applyStoreRecord({ ...record, store: { ...record.store, state: 'tombstone' } }, 0);
  expect(cluster.regionMax.bytes).toBe(384 * MIB);
});

test('an upgraded cluster merges its regions at the set rate, once no store splits at the old size', () => {
  const shapes = numbered(60, (i) => [(50 + ((i * 7) % 45)) * MIB, [0, 1, 2].map((n) => 1 + ((i + n) % 6))] as const);
  const world = new MergingWorld(shapes, { ...DEFAULT_PLACEMENT_CONFIG, warmupMaxMs: 0, splitMergeIntervalMs: 0 });
  const beatAll = world.beatAll.bind(world);
  world.beatAll = () => {
    beatAll();
    world.beat(6, {
      splitSettings: { regionInitialSizeBytes: 0, regionMaxSizeBytes: 96 * MIB, regionMaxKeys: 960_000 },
    });
  };
  numbered(30, () => world.step(1_000));
  expect(world.regions.size).toBe(60);
  world.beatAll = beatAll;
  numbered(60, () => world.step(1_000));
  // Six stores merge 12 MiB in a second, and no source is below 50 MiB.
  expect(world.regions.size).toBeGreaterThanOrEqual(45);
  expect(world.regions.size).toBeLessThan(58);
  numbered(400, () => world.step(1_000));
  expect(world.regions.size).toBeLessThanOrEqual(22);
  expect(Math.max(...[...world.regions.values()].map(({ sizeBytes }) => sizeBytes))).toBeLessThanOrEqual(256 * MIB);
  expect(world.copiedBytes).toBeLessThan(1.5 * 60 * 72 * MIB);
});
