/** Relief goes to the store that is busy, whatever its speed, and only where the placement rules allow. */
import { expect, test } from 'vitest';
import { defaultRule } from '../../../src/pd/schedule/placement/rule.ts';
import { bySoak } from '../../support/depth.ts';
import { numbered } from '../../support/stubs.ts';
import { drawPools, UnequalWorld } from './unequal-stores.ts';
import { S } from './world.ts';

function expectRest(world: UnequalWorld): void {
  const { length } = world.ended;
  world.run(10);
  expect(world.ended.slice(length).map(({ maker, brief }) => `${maker}: ${brief}`)).toEqual([]);
}

test.each([
  [[1, 0.5, 1], 180],
  [[0.5, 1, 0.5], 144],
])('stores with the speeds %j work for equal shares of their time', (speeds, percent) => {
  const world = new UnequalWorld([{ speeds, regions: 30, percent }]);
  world.run(10);
  // An even share is 72 %.
  expect(Math.max(...[1, 2, 3].map((store) => world.demandOf(store)))).toBeLessThanOrEqual(85);
  expect(world.placement.coordinator.overloadWarnings()).toEqual([]);
  expectRest(world);
});

test('a store that turns slow after an hour is relieved within minutes, and its recovery is noticed within an hour', () => {
  const world = new UnequalWorld([{ speeds: [1, 0.7, 1], regions: 30, percent: 170 }]);
  const demands = (): number[] => [1, 2, 3].map((store) => world.demandOf(store));
  world.run(60);
  world.speeds[0] = 0.6;
  expect(Math.max(...demands())).toBeGreaterThan(95);
  world.run(6);
  expect(Math.max(...demands())).toBeLessThanOrEqual(85);
  world.run(60);
  world.speeds[0] = 1;
  const { slowness } = world.placement.cluster;
  expect(slowness.of(S(1)) / slowness.of(S(3))).toBeGreaterThan(1.5);
  world.run(60);
  expect(slowness.of(S(1)) / slowness.of(S(3))).toBeLessThan(1.15);
});

test('a slow store that cannot be relieved is reported, although it has only its share of the work', () => {
  const world = new UnequalWorld([{ speeds: [1, 0.5, 1], regions: 3, percent: 180 }]);
  world.run(10);
  expect([1, 2, 3].map((store) => Math.round(world.demandOf(store)))).toEqual([60, 120, 60]);
  expect(world.placement.coordinator.overloadWarnings()).toMatchObject([{ code: 'StoreOverloaded', storeId: 2 }]);
});

test('a store shares the hot leaders of its pool, although the other pool is busier', () => {
  const world = new UnequalWorld([
    { speeds: [1, 1, 1], regions: 2, percent: 40 },
    { speeds: [1, 1, 1], regions: 3, percent: 255 },
  ]);
  world.placement.switches.set('balance-leader', false);
  world.run(5);
  expect(world.pools[0]!.map((store) => world.demandOf(store)).sort((a, b) => a - b)).toEqual([0, 20, 20]);
  expectRest(world);
});

test('a hot leader moves only to a store on which the rules want it', () => {
  const world = new UnequalWorld([{ speeds: [1, 1, 1], regions: 6, percent: 150 }]);
  world.addStore(3, [{ key: 'pool', value: 'far' }]);
  const constraints = [{ key: 'pool', op: 'in', values: ['p0'] }] as const;
  world.placement.cluster.setRules([defaultRule(2), { ...defaultRule(1), id: 'lead', role: 'leader', constraints }]);
  world.run(5);
  expect([1, 2, 3].map((store) => Math.round(world.demandOf(store)))).toEqual([75, 75, 0]);
  expect(world.ended).toHaveLength(3);
});

const SEEDS = numbered(bySoak(2, 60), (i) => i + 1);

test.each(SEEDS)('the generated pools of seed %i are relieved, and come to rest', (seed) => {
  const pools = drawPools(seed);
  const world = new UnequalWorld(pools, seed);
  world.run(20);
  expect(Math.max(...world.pools.flat().map((store) => world.demandOf(store))), JSON.stringify(pools)).toBeLessThan(90);
  expectRest(world);
});
