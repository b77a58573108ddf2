/** The rule for every copy, the warnings of requests that break it, and the report of regions that go in circles. */
import { describe, expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import { maintenanceOf } from '../../../src/meta/maintenance.ts';
import { changedRecord } from '../../../src/pd/cluster/store-settings.ts';
import type { Submitted } from '../../../src/pd/placement.ts';
import { DrainedRegions } from '../../../src/pd/schedule/drained-regions.ts';
import { type Purpose, checkRelocation, movedRoles } from '../../../src/pd/schedule/filter/relocation.ts';
import { OperatorFactory } from '../../../src/pd/schedule/operator/create.ts';
import { type PlacementRule, defaultRule } from '../../../src/pd/schedule/placement/rule.ts';
import { planRange, rangeWarnings } from '../../../src/pd/schedule/range-merge.ts';
import type { Result } from '../../../src/pd/schedule/verdict.ts';
import { R, S, World, accepted } from './world.ts';

const ZONES = ['a', 'b', 'c', 'a', 'c'];
const LOW = { availableBytes: 19 * GIB };

/** Stores 1 to 5 are in {@link ZONES}, and the regions have the ids 1, 2 and so on. */
function zoned(regions: readonly string[], sizeBytes = MIB): World {
  const world = new World({ warmupMaxMs: 0, splitMergeIntervalMs: 0 }, []);
  ZONES.forEach((zone, i) =>
    world.addStore(i + 1, [
      { key: 'zone', value: zone },
      { key: 'name', value: `p${i + 1}` },
    ]),
  );
  const boundary = (i: number): string => (i % regions.length === 0 ? '' : `k${i}`);
  regions.forEach((on, i) =>
    world.region({ id: i + 1, start: boundary(i), end: boundary(i + 1), on: on.split(' '), sizeBytes }),
  );
  return world;
}

function flap(world: World, store: number): void {
  for (let incarnation = 1; incarnation <= 4; incarnation++) {
    world.beat(store, { health: { incarnation, cpuPercent: 0, observations: [], wasStarved: false } });
  }
}

function setZoneRule(world: World): void {
  world.placement.cluster.setRules([{ ...defaultRule(3), locationLabels: ['zone'], isolationLevel: 'zone' }]);
  world.beatAll();
}

const warningsOf = (result: Result<Submitted>): unknown => (result.type === 'ok' ? result.value.warnings : result);

type Change = (world: World) => void;
const FEWER = 'on stores 1, 2, 4, the keys of region 1 would have their replicas in fewer failure domains';

describe.each<[string, number, Change, Purpose[], string | undefined]>([
  ['an equal store', 5, () => undefined, [], undefined],
  ['fewer zones', 4, () => undefined, ['optional', 'merge'], FEWER],
  ['a broken rule', 4, setZoneRule, ['optional', 'merge'], 'would violate the placement rule default/default'],
  ['a flapping store', 5, (world) => flap(world, 5), ['optional', 'merge'], 'store 5 is in a crash loop'],
  ['a low store', 5, (world) => world.beat(5, LOW), ['optional', 'merge', 'repair'], 'store 5 is low on space'],
  [
    'a store that is too small',
    5,
    (world) => world.beat(5, { capacityBytes: MIB, availableBytes: MIB / 2 }),
    ['optional', 'merge', 'repair'],
    'store 5 lacks the space for 1',
  ],
  [
    'a store that the bytes in flight fill',
    5,
    (world) => {
      world.beat(5, { availableBytes: 20 * GIB + 1.5 * MIB });
      world.placement.cluster.incomingBytes.add(S(5), R(9), MIB, 1);
    },
    ['optional', 'merge'],
    'store 5 would be low on space after it has received 2',
  ],
  ['a busy store', 5, (world) => world.beat(5, { isBusy: true }), ['optional', 'repair'], undefined],
])('a move to %s', (_, to, change, refusing, warning) => {
  const setUp = (): World => {
    const world = zoned(['1 2 3', `1 2 ${to}`]);
    change(world);
    return world;
  };

  test(`is refused for the purposes [${refusing.join()}]`, () => {
    const { cluster } = setUp().placement;
    const info = cluster.tree.get(R(1))!;
    const purposes: Purpose[] = ['optional', 'merge', 'repair', 'request'];
    const wanted = movedRoles(info, S(3), S(to));
    expect(purposes.filter((purpose) => checkRelocation(cluster, info, wanted, purpose, 0))).toEqual(refusing);
  });

  test.each([true, false])('starts with its warning if it is requested (dry run: %s)', (dryRun) => {
    const expected = warning === undefined ? undefined : [expect.stringContaining(warning)];
    expect(warningsOf(setUp().placement.moveRegion(R(1), S(3), S(to), { dryRun }))).toEqual(expected);
    expect(warningsOf(setUp().placement.mergeRegions(R(1), R(2), { dryRun }))).toEqual(expected);
  });

  test('is a warning of an Assignment', () => {
    const { resources } = setUp().placement;
    const { results } = resources.planApply([
      { kind: 'Partition', metadata: { name: 'one' }, spec: { range: { end: 'k1' }, primary: 'p3' } },
      {
        kind: 'Assignment',
        metadata: { name: 'move' },
        spec: { type: 'InterWorkerMove', moveParams: { partition: 'one', from: 'p3', to: `p${to}` } },
      },
    ]);
    expect(results[1]).toMatchObject({
      refusal: undefined,
      warnings: warning === undefined ? [] : [expect.stringContaining(warning)],
    });
  });
});

test('an Assignment merges on the best isolated stores, and warns if one of them is low on space', () => {
  const world = zoned(['1 2 4', '1 2 3']);
  world.beat(3, LOW);
  const { results } = world.placement.resources.planApply([
    { kind: 'Partition', metadata: { name: 'one' }, spec: { range: { end: 'k1' }, primary: 'p1' } },
    { kind: 'Partition', metadata: { name: 'two' }, spec: { range: { start: 'k1' }, primary: 'p1' } },
    {
      kind: 'Assignment',
      metadata: { name: 'merge' },
      spec: { type: 'InWorkerMerge', mergeParams: { partitions: ['one', 'two'] } },
    },
  ]);
  expect(results[2]).toMatchObject({ refusal: undefined, warnings: ['store 3 is low on space'] });
});

test.each([
  [{}, [1, 2, 3], []],
  [LOW, [1, 2, 3], ['store 3 is low on space; this affects 3 regions']],
  [{ ...LOW, isFull: true }, [1, 2, 4], [FEWER]],
])('a range merge prefers the best isolated stores unless a disk is full (%#)', (stats, stores, warnings) => {
  const world = zoned(['1 2 3', '1 2 4', '1 2 4', '1 2 4']);
  world.beat(3, stats);
  const context = world.placement.coordinator.mergeContext();
  const { groups } = planRange(context, FULL_RANGE);
  expect(groups.map(({ anchor }) => anchor?.stores)).toEqual([stores]);
  expect(rangeWarnings(context, groups)).toEqual(warnings);
});

test('a region in a joint state is no anchor, because the others would get its surplus replica too', () => {
  const { coordinator, cluster } = zoned(['1 2 3', '1 2 3- 5+', '1 2 3']).placement;
  const context = coordinator.mergeContext();
  expect(context.runs.groupOf(context, cluster.tree.get(R(1))!).anchor?.stores).toEqual([1, 2, 3]);
  expect(planRange(context, FULL_RANGE).groups[0]?.anchor?.stores).toEqual([1, 2, 3]);
});

describe('under a rule whose isolation level cannot be met', () => {
  /** Returns the code with which balancing refuses a move. Each store is given as `zone/host`, and the region is on the first ones. */
  function refusalOf(places: readonly string[], rule: PlacementRule, from: number): string | undefined {
    const world = new World({ warmupMaxMs: 0 }, []);
    for (const [i, place] of places.entries()) {
      world.addStore(
        i + 1,
        place.split('/').map((value, level) => ({ key: level === 0 ? 'zone' : 'host', value })),
      );
    }
    world.region({ id: 1, on: places.slice(0, rule.count).map((_, i) => `${i + 1}`), sizeBytes: MIB });
    const { cluster } = world.placement;
    cluster.setRules([{ ...rule, locationLabels: ['zone', 'host'] }]);
    const info = cluster.tree.get(R(1))!;
    return checkRelocation(cluster, info, movedRoles(info, S(from), S(places.length)), 'optional', 0)?.code;
  }

  test.each([
    ['b/1', 'RuleBroken'],
    ['a/2', undefined],
    ['a/3', undefined],
  ])('a replica stays within the constraints (to %s: %s)', (to, code) => {
    const constraints = [{ key: 'zone', op: 'in', values: ['a'] }] as const;
    const rule = { ...defaultRule(3), constraints, isolationLevel: 'host' };
    expect(refusalOf(['a/1', 'a/1', 'a/2', to], rule, 1)).toBe(code);
  });

  test.each([
    ['a/3', 'RuleBroken'],
    ['b/3', undefined],
    ['d/1', undefined],
  ])('no zone gets a majority of five replicas (to %s: %s)', (to, code) => {
    const rule = { ...defaultRule(5), isolationLevel: 'zone' };
    expect(refusalOf(['a/1', 'a/2', 'b/1', 'b/2', 'c/1', to], rule, 3)).toBe(code);
  });
});

test('a drained region merges into its better isolated neighbor', () => {
  const world = zoned(['1 2 3', '1 2 3', '1 2 4']);
  const info = world.placement.cluster.tree.get(R(2))!;
  const drained = new DrainedRegions();
  const maintenance = { ...maintenanceOf(info.region), afterDrain: 'merge' } as const;
  const source = Object.assign(info, { isDrained: true, region: { ...info.region, maintenance } });
  drained.note(source);
  const offered: number[] = [];
  drained.offer(world.placement.cluster, (_, target) => offered.push(target.region.id) < 0);
  expect(offered).toEqual([1, 3]);
});

test('a repair takes a flapping store only if no other is as well isolated', () => {
  const shapes = [[3], [3, 5]].map((flapping) => {
    const world = zoned(['1 2']);
    flapping.forEach((store) => flap(world, store));
    world.placement.tickPatrol();
    world.settle();
    return world.shape(1);
  });
  expect(shapes).toEqual(['1 2 5', '1 2 3']);
});

test('under a rule, a surplus voter leaves the zone that has two', () => {
  const world = zoned(['2 1 4 5']);
  setZoneRule(world);
  world.placement.tickPatrol();
  world.settle();
  expect(world.shape(1)).toBe('2 4 5');
});

test('scattering keeps the zones', () => {
  const world = zoned(['1 2 3', '1 2 3']);
  accepted(world.placement.scatterRegion(R(1), 'test'));
  world.settle();
  expect(world.shape(1)).toBe('2 4 5');
});

test('a region that keeps returning to a store is reported with both causes, unless an administrator moves it', () => {
  const world = zoned(['1 2 3']);
  const { cluster, controller, returning } = world.placement;
  let id = 500_000;
  const factory = new OperatorFactory({ cluster, controller, nowMs: () => 0, takeId: () => id++ });
  const move = (from: number, to: number, name: string): void => {
    const maker = { name, kind: name === 'admin' ? 'admin' : 'region', priority: 'low' } as const;
    const made = factory.move(cluster.tree.get(R(1))!, S(from), S(to), maker);
    expect(made.type === 'ok' && made.value && controller.submit(made.value)).toBeUndefined();
    world.settle();
  };
  const afterTrips = (first: string, home: number, away: number, request?: Change): string[][] =>
    [1, 2, 3].map(() => {
      request?.(world);
      move(home, away, first);
      move(away, home, 'replica-checker');
      return returning.problems(cluster, 0).map(({ message }) => message);
    });
  expect(afterTrips('admin', 1, 4)).toEqual([[], [], []]);
  const changeStore = (): void =>
    cluster.applyStoreRecord(changedRecord(cluster.store(S(4))!.record, { regionWeight: 2 }), 0);
  expect(afterTrips('replica-checker', 1, 4, setZoneRule)).toEqual([[], [], []]);
  expect(afterTrips('balance-region', 1, 4, changeStore)).toEqual([[], [], []]);
  cluster.setRules([]);
  expect(afterTrips('merge-checker', 3, 5)).toEqual([
    [],
    [],
    ['region 1 has returned 3 times to store 3: merge-checker moves it away, and replica-checker moves it back'],
  ]);
  expect(returning.problems(cluster, 600_000)).toEqual([]);
});
