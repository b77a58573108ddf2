import { describe, expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { KIB, MIB } from '../../../src/base/units.ts';
import { createRng } from '../../../src/env/rng.ts';
import { DEFAULT_PLACEMENT_CONFIG, type PlacementConfig } from '../../../src/pd/defaults.ts';
import { firstRefusal } from '../../../src/pd/schedule/checker/merge-checks.ts';
import { nextRound, planRange, storeObstacle } from '../../../src/pd/schedule/range-merge.ts';
import { loadPdConfig } from '../../../src/server/config.ts';
import { MergingWorld, type Shape, keyAt } from './merging-world.ts';
import { R } from './world.ts';

const HERE = [1, 2, 3];
const THERE = [4, 5, 6];
const repeated = (length: number, shape: Shape): Shape[] => Array.from({ length }, () => shape);

function scattered(length: number, sizeBytes: number, storeCount = 6): Shape[] {
  const rng = createRng(3);
  return Array.from({ length }, () => {
    const stores = Array.from({ length: storeCount }, (_, i) => i + 1);
    return [sizeBytes, HERE.flatMap(() => stores.splice(rng.below(stores.length), 1))];
  });
}

/** Returns the sizes in MiB that remain. */
function mergeAll(world: MergingWorld): number[] {
  for (let round = 0; round < 100; round++) {
    world.step(1_000);
  }
  return [...world.placement.cluster.tree.values()].map(({ sizeBytes }) => sizeBytes / MIB);
}

describe('sizes', () => {
  test.each([
    { before: [4, 10, 6, 7, 5, 6, 8, 4, 10], after: [38, 22] },
    { before: [16, 48], after: [64] },
    { before: [16, 60], after: [16, 60] },
    { before: [1, 80], after: [81] },
    { before: [17, 17], after: [17, 17] },
  ])('regions of $before MiB become $after', ({ before, after }) => {
    expect(mergeAll(new MergingWorld(before.map((mib) => [mib * MIB, HERE])))).toEqual(after);
  });

  test('a range merge leaves room to grow, and still absorbs empty regions', () => {
    const world = new MergingWorld([0, 0, 90, 0, 30, 30, 30].map((mib) => [Math.max(1, mib * MIB), HERE]));
    const { groups } = planRange(world.placement.coordinator.mergeContext(), FULL_RANGE);
    expect(groups.map(({ regions }) => regions.length)).toEqual([4, 2, 1]);
  });

  test('an explicit size holds, whether it is lower or higher than the default', () => {
    const merged = (mib: number, maxMib: number): number[] =>
      mergeAll(new MergingWorld(repeated(2, [mib * MIB, HERE]), { mergeSourceSizeMaxBytes: maxMib * MIB }));
    expect([merged(5, 4), merged(40, 40)]).toEqual([[5, 5], [80]]);
  });

  test('the default follows the region size', () => {
    const mibWith = (max: string, source?: string): number =>
      loadPdConfig({ flags: { 'placement.region-max-size': max, 'placement.merge-source-size-max': source } }).config
        .placement.mergeSourceSizeMaxBytes / MIB;
    expect([mibWith('384MiB'), mibWith('8MiB'), mibWith('384MiB', '16MiB')]).toEqual([96, 4, 16]);
    expect(loadPdConfig({}).config.placement).toEqual(DEFAULT_PLACEMENT_CONFIG);
  });

  test('a merged region keeps the peak load of both parts', () => {
    const world = new MergingWorld(repeated(4, [MIB, HERE]), { splitMergeIntervalMs: 300_000 });
    world.advance(300_000);
    for (const id of [1, 2, 3, 4]) {
      world.placement.onRegionHeartbeat({ ...world.heartbeatOf(id), keysRead: 2_000 });
    }
    expect(mergeAll(world)).toEqual([2, 2]);
    world.advance(300_000);
    expect(mergeAll(world)).toEqual([4]);
  });
});

describe('copies', () => {
  test('the smaller region moves', () => {
    const world = new MergingWorld([
      [10 * MIB, HERE],
      [MIB, THERE],
    ]);
    expect(firstRefusal(world.placement.explainMerge(R(1), R(2), true))?.code).toBe('CheaperMerge');
    expect([mergeAll(world), world.copiedBytes]).toEqual([[11], 3 * MIB]);
  });

  test('a run goes directly to the large neighbor that lacks the fewest bytes', () => {
    const world = new MergingWorld([
      [20 * MIB, THERE],
      [MIB, [1, 2, 4]],
      [MIB, [1, 2, 5]],
      [40 * MIB, HERE],
    ]);
    expect([mergeAll(world), world.copiedBytes]).toEqual([[20, 42], 2 * MIB]);
  });

  test('scattered regions are copied only to their final stores, while balancing runs', () => {
    const shapes = scattered(300, 16 * KIB);
    const world = new MergingWorld(shapes);
    for (let round = 0; round < 200 && world.regions.size > 1; round++) {
      world.step(2_000);
      world.placement.tickSchedulers();
    }
    const final = [...world.regions.values()].flatMap(({ region }) => region.peers.map(({ storeId }) => storeId));
    expect(final).toHaveLength(3);
    const missing = shapes.flatMap(([, stores]) => final.filter((store) => !stores.includes(store)));
    expect(world.copiedBytes).toBe(missing.length * 16 * KIB);
  });

  test('the leaders of a run are not balanced while it merges', () => {
    const world = new MergingWorld(repeated(300, [16 * KIB, HERE]), { storeMergeLimit: 1 });
    const makers = new Set<string>();
    for (let round = 0; round < 30; round++) {
      world.step(1_000);
      world.placement.tickSchedulers();
      world.placement.controller.running().forEach(({ maker }) => makers.add(maker));
    }
    expect([world.regions.size > 200, makers.has('balance-leader')]).toEqual([true, false]);
  });

  test('a run keeps its plan during a slow copy', () => {
    const world = new MergingWorld([
      [MIB, THERE],
      [10 * MIB, HERE],
      [MIB, THERE],
    ]);
    for (let round = 0; round < 6; round++) {
      world.advance(5_000);
      world.beatAll();
      expect(world.patrol()).toHaveLength(1);
    }
    const { runs, cluster, nowMs } = world.placement.coordinator.mergeContext();
    expect([...cluster.tree.values()].map((info) => runs.isMerging(info, nowMs))).toEqual([true, true, true]);
  });

  test('a long run becomes several regions, and none stays small', () => {
    const world = new MergingWorld(scattered(100, 3 * MIB));
    const sizes = mergeAll(world);
    expect(sizes.filter((mib) => mib <= 16 || mib > 72)).toEqual([]);
    expect(world.copiedBytes).toBeLessThan(1.5 * 300 * MIB);
  });

  test('a region that cannot merge does not hold up its run', () => {
    const world = new MergingWorld([
      [10 * MIB, HERE],
      [MIB, THERE],
      [MIB, [3, 4, 5]],
    ]);
    world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), keysRead: 9_000 });
    expect(mergeAll(world)).toEqual([10, 2]);
  });
});

describe('alignments', () => {
  function requestRound({ placement }: MergingWorld): number {
    placement.switches.set('merge-checker', false);
    const context = placement.coordinator.mergeContext();
    const { merges, alignments } = nextRound(context, planRange(context, FULL_RANGE));
    const results = [
      ...merges.map((pair) => placement.mergeRegions(...pair)),
      ...alignments.map(([{ region }, anchor]) => placement.alignRegion(region.id, anchor, {})),
    ];
    expect(results.filter(({ type }) => type === 'refused')).toEqual([]);
    return results.length;
  }

  test.each(['automatic', 'requested'])('%s merges use the limits of six stores and of 30, and copy once', (how) => {
    const [onSix, onThirty] = [6, 30].map((storeCount) => {
      const shapes = scattered(200, 16 * KIB, storeCount);
      const world = new MergingWorld(shapes);
      let rounds = 0;
      for (; rounds < shapes.length && world.regions.size > 1; rounds++) {
        if (how === 'requested') {
          requestRound(world);
        }
        world.step(100);
      }
      const final = [...world.regions.values()].flatMap(({ region }) => region.peers.map(({ storeId }) => storeId));
      const missing = shapes.flatMap(([, stores]) => final.filter((store) => !stores.includes(store)));
      expect([final.length, world.copiedBytes]).toEqual([3, missing.length * 16 * KIB]);
      return rounds;
    });
    // A store runs ten at a time, and a region needs at most an alignment and a merge.
    expect(onSix).toBeLessThanOrEqual(45);
    expect(onThirty).toBeLessThanOrEqual(45);
  });

  test.each<[Partial<PlacementConfig>, number, number]>([
    [{}, 10, 10],
    [{ storeMergeLimit: 1 }, 1, 1],
    [{ mergeScheduleLimit: 6 }, 3, 3],
    [{ mergeScheduleLimit: 2 }, 1, 1],
    [{ mergeScheduleLimit: 1 }, 0, 1],
    [{ mergeScheduleLimit: 0 }, 0, 10],
  ])('with %o, %i automatic or %i requested merges and alignments run', (config, automatic, requested) => {
    const create = (): MergingWorld => new MergingWorld(scattered(40, 16 * KIB, 30), config);
    const world = create();
    world.patrol();
    expect(world.placement.controller.running().filter(({ isMergeTarget }) => !isMergeTarget)).toHaveLength(automatic);
    expect(requestRound(create())).toBe(requested);
  });

  test('a run keeps its slots busy while the patrol is elsewhere', () => {
    const large = repeated(1_000, [90 * MIB, HERE]);
    const world = new MergingWorld([...scattered(100, 16 * KIB, 30), ...large], { patrolBatchMax: 1 });
    for (let round = 0; round < 40; round++) {
      world.step(100);
    }
    expect(world.regions.size - large.length).toBeLessThanOrEqual(1);
  });

  test('balancing leaves an aligned region alone until it has merged', () => {
    const world = new MergingWorld([
      [10 * MIB, HERE],
      [MIB, THERE],
      [MIB, [3, 4, 5]],
    ]);
    const protectedIds = (): number[] => {
      const { runs, cluster, nowMs } = world.placement.coordinator.mergeContext();
      return [...cluster.tree.values()]
        .filter((info) => runs.isMerging(info, nowMs + 60_000))
        .map(({ region }) => region.id);
    };
    world.step(100);
    expect(protectedIds()).toEqual([3]);
    expect([mergeAll(world), protectedIds()]).toEqual([[12], []]);
  });

  test('a region is not aligned while it could not merge afterwards', () => {
    const world = new MergingWorld(
      [
        [10 * MIB, HERE],
        [MIB, THERE],
        [MIB, [3, 4, 5]],
      ],
      { splitMergeIntervalMs: 300_000 },
    );
    world.advance(300_000);
    world.placement.coordinator.noteSplit([R(2)]);
    expect([mergeAll(world), world.copiedBytes]).toEqual([[10, 1, 1], 0]);
  });
});

describe('limits', () => {
  test.each<[Partial<PlacementConfig>, number]>([
    [{}, 20],
    [{ storeMergeLimit: 3 }, 6],
    [{ mergeScheduleLimit: 8 }, 4],
    [{ runningOperatorsMax: 20 }, 5],
  ])('with %o, two sets of stores run %i merges', (config, count) => {
    const world = new MergingWorld([...repeated(40, [1, HERE]), ...repeated(40, [1, THERE])], config);
    expect(world.patrol()).toHaveLength(count);
  });

  test('a repair does not wait for the store limit that a merge has used', () => {
    const world = new MergingWorld([
      [2 * MIB, HERE],
      [30 * MIB, THERE],
      [90 * MIB, HERE],
    ]);
    expect(world.patrol()).toHaveLength(1);
    world.region({ id: 3, start: keyAt(2), on: ['1', '2'], confVer: 2, sizeBytes: 90 * MIB });
    // Only the stores that receive the merge have space for the missing replica.
    world.beat(3, { availableBytes: MIB });
    world.patrol();
    expect(world.placement.controller.runningOn(R(3))?.maker).toBe('replica-checker');
  });
});

test.each<[string | undefined, Partial<PlacementConfig>, (world: MergingWorld) => void]>([
  [undefined, {}, () => {}],
  ['SwitchedOff', {}, ({ placement }) => placement.switches.set('merge-checker', false)],
  ['Idle', {}, ({ placement }) => placement.switches.set('scheduling', false)],
  ['MergeLimit', { mergeScheduleLimit: 1 }, () => {}],
  ['TooManyOperators', { runningOperatorsMax: 1 }, () => {}],
  ['StoreLowOnSpace', {}, (world) => world.beat(4, { availableBytes: MIB })],
  [
    'StoreDisconnected',
    {},
    (world) => {
      world.advance(30_000);
      world.beatAll([2]);
    },
  ],
])('the checker and its explanations agree on the obstacle %s', (code, config, prepare) => {
  const world = new MergingWorld(
    [
      [MIB, HERE],
      [30 * MIB, THERE],
    ],
    config,
  );
  prepare(world);
  expect(firstRefusal(world.placement.explainMerge(R(1), R(2), true))?.code).toBe(code);
  expect(world.placement.explainRegion(R(1))?.find(({ name }) => name === 'merge-checker')?.refusal?.code).toBe(code);
  expect(world.patrol()).toHaveLength(code === undefined ? 1 : 0);
});

test.each<[string, Shape, number[], string | undefined]>([
  ['a full store under each region', [MIB, THERE], [1, 4], 'store 1 is low on space'],
  ['a full store under one region', [MIB, THERE], [1], undefined],
  ['full stores and nothing to copy', [MIB, HERE], HERE, undefined],
])('the dry run of a range with %s agrees with its first round', (_, second, full, obstacle) => {
  const world = new MergingWorld([[MIB, HERE], second]);
  full.forEach((store) => world.beat(store, { availableBytes: 100 * MIB }));
  const context = world.placement.coordinator.mergeContext();
  const plan = planRange(context, FULL_RANGE);
  expect(storeObstacle(context, plan.groups)?.message).toBe(obstacle);
  expect(nextRound(context, plan).merges).toHaveLength(obstacle === undefined ? 1 : 0);
});

test('the dry run of a range names a region whose size a new PD has not learned', () => {
  const world = new MergingWorld(repeated(2, [MIB, HERE]));
  world.truth(2).sizeBytes = 0;
  world.restart();
  [1, 2].forEach((id) => world.report(id));
  const context = world.placement.coordinator.mergeContext();
  expect(storeObstacle(context, planRange(context, FULL_RANGE).groups)?.message).toBe('region 2 has an unknown size');
});
