import { expect, test } from 'vitest';
import { moveObstacle } from '../../../src/pd/schedule/filter/move-obstacle.ts';
import { R, S, World, accepted } from './world.ts';

function pass(world: World, ms: number, dead: readonly number[]): void {
  world.advance(ms);
  world.beatAll(dead);
  world.placement.tickOperators();
  world.placement.tickPatrol();
}

test.each([
  [2, 3],
  [4, 5],
])('a surplus waits for the stores to report, and the dead stores %i and %i lose it', (...dead) => {
  const world = new World({ warmupMaxMs: 0, maxReplicas: 5 }, [1, 2, 3, 4, 5]);
  world.region({ id: 1, on: ['1', '2', '3', '4', '5'] });
  world.placement.cluster.setMaxReplicas(3);
  pass(world, 5_000, dead);
  expect(world.take()).toEqual([]);
  for (let round = 0; round < 3; round++) {
    pass(world, 10_000, dead);
    world.settle();
  }
  expect(world.shape(1)).toBe([1, 2, 3, 4, 5].filter((store) => !dead.includes(store)).join(' '));
});

function pair(storeDownMs = 300_000): World {
  const world = new World({ warmupMaxMs: 0, splitMergeIntervalMs: 0, storeDownMs }, [1, 2, 3]);
  world.region({ id: 1, start: '', end: 'm', on: ['1', '2', '3'] });
  world.region({ id: 2, start: 'm', end: '', on: ['1', '2', '3'] });
  return world;
}

test('a requested merge that was sent ends after step-store-silent', () => {
  const world = pair();
  const operator = accepted(world.placement.mergeRegions(R(1), R(2)));
  pass(world, 59_000, [3]);
  expect([operator.status, operator.mergeProgress.type]).toEqual(['started', 'sent']);
  pass(world, 2_000, [3]);
  expect([operator.reason?.code, operator.related?.status]).toEqual(['RegionUnhealthy', 'canceled']);
});

test('a prepared merge outlasts a dead store', () => {
  const world = pair();
  const operator = accepted(world.placement.mergeRegions(R(1), R(2)));
  world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), merging: true });
  pass(world, 70_000, [3]);
  expect([operator.status, operator.mergeProgress.type]).toEqual(['started', 'prepared']);
});

test('a region leaves its joint state through another voter when the chosen leader hangs', () => {
  const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4]);
  world.region({ id: 1, on: ['1-', '2', '3', '4+'] });
  pass(world, 1_000, [2]);
  expect(world.take()).toMatchObject([{ step: { type: 'transfer-leader', peer: { storeId: 2 } } }]);
  pass(world, 20_000, [2]);
  world.settle();
  expect(world.truth(1).leader.storeId).toBe(3);
  expect(world.truth(1).region.peers.map(({ role }) => role)).toEqual(['learner', 'voter', 'voter', 'voter']);
});

test('a requested operator does not hold up the repair of a store that is down', () => {
  const world = pair(22_000);
  const operator = accepted(world.placement.mergeRegions(R(1), R(2)));
  pass(world, 23_000, [3]);
  expect([operator.status, operator.reason?.code]).toEqual(['canceled', 'RegionUnhealthy']);
});

test.each([1, 2, 3])('the removal of a voter beyond %i ends when the voter is wanted again', (maxReplicas) => {
  const world = new World({ warmupMaxMs: 0, maxReplicas }, [1, 2, 3, 4]);
  world.region({ id: 1, on: ['1', '2', '3', '4'].slice(0, maxReplicas + 1) });
  pass(world, 1_000, []);
  expect(world.take()).toHaveLength(1);
  const operator = world.placement.controller.runningOn(R(1));
  world.placement.cluster.setMaxReplicas(maxReplicas + 1);
  pass(world, 10_000, []);
  expect([operator?.status, operator?.reason?.code]).toEqual(['canceled', 'StepStale']);
  expect(world.take()).toEqual([]);
});

test('a requested removal of a voter continues when the rules change', () => {
  const world = new World({ warmupMaxMs: 0, maxReplicas: 3 }, [1, 2, 3, 4]);
  world.region({ id: 1, on: ['1', '2', '3', '4'] });
  const operator = accepted(world.placement.removePeer(R(1), S(4)));
  world.placement.cluster.setMaxReplicas(2);
  pass(world, 10_000, []);
  expect(operator.status).toBe('started');
});

test('balancing leaves a region alone while one of its stores is disconnected', () => {
  const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4]);
  world.region({ id: 1, on: ['1', '2', '3'] });
  const { cluster } = world.placement;
  const obstacle = () => moveObstacle(cluster, cluster.tree.get(R(1))!, S(2), S(4), world.time.monoMs());
  pass(world, 1_000, []);
  expect(obstacle()).toBeUndefined();
  pass(world, 30_000, [3]);
  expect(obstacle()).toBe('has a replica on store 3, which is unreachable');
  pass(world, 1_000, []);
  expect(obstacle()).toBeUndefined();
});
