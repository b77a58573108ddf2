import { expect, test } from 'vitest';
import { GIB, MIB } from '../../../src/base/units.ts';
import type { StoreHeartbeat } from '../../../src/meta/heartbeat.ts';
import { findProblems } from '../../../src/pd/cluster/statistics.ts';
import { DEFAULT_STORE_SETTINGS } from '../../../src/pd/cluster/store-info.ts';
import { chooseTarget } from '../../../src/pd/schedule/checker/placement-choice.ts';
import { defaultRule } from '../../../src/pd/schedule/placement/rule.ts';
import { withWaitReason } from '../../../src/pd/schedule/wait-reasons.ts';
import { key, S, World } from './world.ts';

const bound = (at: number): string => `k${String(at).padStart(4, '0')}`;

function filled(regions: number, on = ['1', '2', '3']): World {
  const world = new World({ warmupMaxMs: 0 });
  for (let id = 1; id <= regions; id++) {
    world.region({
      id,
      start: id === 1 ? '' : bound(id - 1),
      end: id === regions ? '' : bound(id),
      on,
      sizeBytes: 50 * MIB,
    });
  }
  return world;
}

type Disk = (store: number, usedBytes: number) => Partial<StoreHeartbeat>;

const storesOf = ({ placement }: World) => placement.cluster.stores().map(({ record }) => record.store.id);
const counts = (world: World, what: 'peers' | 'leaders'): number[] =>
  storesOf(world).map((id) => world.placement.cluster.tree.ofStore(id)[what].size);
const copies = ({ ended }: World): number =>
  ended.flatMap(({ steps }) => steps).filter(({ type }) => type === 'add-learner').length;
const hints = ({ placement, time }: World): string[] =>
  findProblems(placement.cluster, time.nowMs).map((problem) => withWaitReason(placement, problem, time.nowMs).hint);

/** Stores report their disks only every ten seconds, and moves take up to three. */
function run(world: World, seconds: number, disk: Disk = () => ({})): void {
  const { placement } = world;
  for (let second = 0; second < seconds; second++) {
    if (second % 10 === 0) {
      storesOf(world).forEach((id) => world.beat(id, disk(id, placement.cluster.tree.sizeOfStoreBytes(id))));
    }
    placement.tickPatrol();
    placement.tickSchedulers();
    world.advance(1_000);
    placement.tickOperators();
    if (second % 3 === 2) {
      world.settle();
    }
  }
}

test('a store that is low on space sheds what it must, and nothing returns', () => {
  const world = filled(20);
  const disk: Disk = (id, used) => ({
    capacityBytes: 4000 * MIB,
    availableBytes: (id === 1 ? 1025 : 4000) * MIB - used,
  });
  run(world, 9, disk);
  expect(hints(world)).toEqual(['add a store or free space: the stores that have space hold the same regions']);
  world.addStore(4);
  expect(hints(world)).toEqual(['wait: its replicas move to other stores until it has enough space']);
  run(world, 420, disk);
  expect(counts(world, 'peers')[0]).toBe(4);
  expect(
    world.ended.filter(({ steps }) => steps.some((step) => step.type === 'add-learner' && step.storeId === 1)),
  ).toEqual([]);
  expect(hints(world)).toEqual([]);
});

test('full stores are reported as full, and the advice names no full store as a destination', () => {
  const world = filled(2);
  const disk: Disk = (id) => ({ isFull: id !== 4 });
  run(world, 3, disk);
  expect(findProblems(world.placement.cluster, world.time.nowMs).map(({ message }) => message)).toEqual(
    [1, 2, 3].map((id) => `store ${id} is low on space: its disk is full, with less than storage.reserve free`),
  );
  expect(new Set(hints(world))).toEqual(new Set(['add a store or free space: no other store can take its replicas']));
  world.addStore(4);
  run(world, 120, disk);
  expect(counts(world, 'peers')[3]).toBe(2);
  expect(hints(world)).toContain('add a store or free space: the stores that have space hold the same regions');
  expect(hints(world).join()).not.toContain('cannot move to store');
});

test('a store that is only low on space is not reported as full', () => {
  const world = filled(2);
  run(world, 3, (id) => (id === 1 ? { capacityBytes: 10 * GIB, availableBytes: GIB } : {}));
  expect(findProblems(world.placement.cluster, world.time.nowMs)).toMatchObject([
    { message: 'store 1 is low on space' },
  ]);
});

test('stores hold data in proportion to their capacity', () => {
  const world = filled(70);
  world.addStore(4);
  run(world, 120, (id) => (id === 4 ? { capacityBytes: 50 * GIB, availableBytes: 45 * GIB } : {}));
  expect(counts(world, 'peers')[3]).toBeGreaterThanOrEqual(28);
  expect(counts(world, 'peers')[3]).toBeLessThanOrEqual(30);
});

test('a store at its limit of moves does not hold up the others, and hardly any replica is copied twice', () => {
  const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
  for (let id = 1; id <= 60; id++) {
    const [start, end] = [id === 1 ? '' : bound(id - 1), id === 60 ? '' : bound(id)];
    world.region({ id, start, end, on: id % 2 === 0 ? ['1', '2', '3'] : ['1', '4', '5'], sizeBytes: 50 * MIB });
  }
  // The fullest store alone can give up only one replica a second.
  run(world, 12);
  expect(copies(world)).toBeGreaterThanOrEqual(36);
  run(world, 120);
  expect(counts(world, 'peers').filter((count) => Math.abs(count - 15) > 2)).toEqual([]);
  const received = counts(world, 'peers').slice(5);
  expect(copies(world)).toBeLessThanOrEqual(1.02 * received.reduce((sum, count) => sum + count));
});

test.each([
  [225, 'wait: it is freeing 225.0 MiB of replicas that have left', false],
  [224, 'wait: its replicas move to other stores until it has enough space', true],
])('a store that lacks 225 MiB and is freeing %i MiB: %s', (mib, hint, sheds) => {
  const world = filled(20);
  const disk: Disk = (id) => ({
    capacityBytes: 4000 * MIB,
    ...(id === 1 ? { availableBytes: 575 * MIB, reclaimableBytes: mib * MIB } : { availableBytes: 3000 * MIB }),
  });
  world.addStore(4);
  // The weight leaves only the lack of space as a reason for a move.
  const { cluster } = world.placement;
  cluster.applyStoreRecord(
    { ...cluster.store(S(4))!.record, settings: { ...DEFAULT_STORE_SETTINGS, regionWeight: 0.01 } },
    0,
  );
  storesOf(world).forEach((id) => world.beat(id, disk(id, 0)));
  expect(hints(world)).toEqual([hint]);
  run(world, 9, disk);
  expect(copies(world) > 0).toBe(sheds);
});

test('repairs and drains count the replicas in flight against the space of their target', () => {
  const world = filled(20, ['1', '2']);
  run(world, 60, (id, used) => ({ capacityBytes: 4000 * MIB, availableBytes: (id === 3 ? 920 : 4000) * MIB - used }));
  expect(copies(world)).toBe(3);
});

test.each([
  [810, 4000, 4],
  [4000, 810, 3],
  [810, 810, 3],
])('with %i and %i MiB free, a repair prefers a store that does not become low on space: %i', (third, fourth, id) => {
  const world = filled(1, ['1', '2']);
  world.addStore(4);
  [third, fourth].forEach((mib, i) => world.beat(3 + i, { capacityBytes: 4000 * MIB, availableBytes: mib * MIB }));
  const { cluster } = world.placement;
  const info = cluster.tree.get([...cluster.tree.ofStore(S(1)).peers][0]!)!;
  expect(chooseTarget(cluster, info, undefined, 0, () => true)).toEqual({ type: 'ok', value: id });
});

test('a replica that has arrived counts only once against the space of its store', () => {
  const world = filled(6, ['1', '2']);
  const withFree =
    (mib: number): Disk =>
    (id, used) => ({ capacityBytes: 4000 * MIB, availableBytes: (id === 3 ? mib : 4000) * MIB - used });
  run(world, 20, withFree(920));
  run(world, 20, withFree(1020));
  expect(copies(world)).toBe(5);
});

test('balancing does not fill a store until it is low on space', () => {
  const world = filled(20);
  world.addStore(4);
  run(world, 120, (id, used) => ({ capacityBytes: 4000 * MIB, availableBytes: (id === 4 ? 1175 : 4000) * MIB - used }));
  expect(copies(world)).toBe(3);
});

test('leaders that a rule binds do not hide the free ones', () => {
  const world = filled(100);
  world.addStore(1, [{ key: 'disk', value: 'ssd' }]);
  const rule = { ...defaultRule(2), range: { start: key(''), end: key(bound(70)) } };
  world.placement.cluster.setRules([
    {
      ...rule,
      id: 'leader',
      index: 1,
      override: true,
      role: 'leader',
      count: 1,
      constraints: [{ key: 'disk', op: 'in', values: ['ssd'] }],
    },
    { ...rule, id: 'others', index: 2 },
  ]);
  run(world, 90);
  expect(counts(world, 'leaders')).toEqual([70, 15, 15]);
});

test.each([0, 5, 90])(
  'three stores that are drained %i s after three others joined copy each replica once',
  (seconds) => {
    const world = filled(20);
    const { placement } = world;
    [4, 5, 6].forEach((id) => world.addStore(id));
    run(world, seconds);
    for (const id of [1, 2, 3]) {
      const planned = placement.stores.planStoreState(S(id), 'removing', false);
      if (planned.type === 'ok' && planned.value !== undefined) {
        placement.cluster.applyStoreRecord(planned.value, world.time.nowMs);
      }
    }
    run(world, 90);
    expect(counts(world, 'peers')).toEqual([0, 0, 0, 20, 20, 20]);
    expect(copies(world)).toBe(60);
  },
);

test('a drain uses the copies that balancing has begun for other stores', () => {
  const world = filled(20);
  const { placement } = world;
  world.addStore(4);
  run(world, 2);
  expect(placement.controller.running().filter(({ maker }) => maker === 'balance-region').length).toBeGreaterThan(1);
  const { record } = placement.cluster.store(S(1))!;
  placement.cluster.applyStoreRecord({ ...record, store: { ...record.store, state: 'offline' } }, world.time.nowMs);
  run(world, 90);
  expect([counts(world, 'peers'), copies(world)]).toEqual([[0, 20, 20, 20], 20]);
});

test('a missing replica is explained by what it waits for', () => {
  const world = filled(1, ['1', '2']);
  run(world, 3, (id) => (id === 3 ? { isFull: true } : {}));
  expect(hints(world)[0]).toContain('store 3 is low on space');
  world.truth(1).pending.add(3);
  run(world, 3);
  expect(hints(world)).toEqual([expect.stringContaining('sending a snapshot or log entries to store 3')]);
});

test('three full stores shed in turns, even if their disks show the free space late', () => {
  const world = filled(32);
  world.addStore(4);
  run(world, 120, (id, used) => ({
    capacityBytes: 1650 * MIB,
    availableBytes: id === 4 ? 1650 * MIB - used : 0,
  }));
  expect(counts(world, 'peers')).toEqual([24, 24, 24, 24]);
});

test('stores whose data has just grown take turns in filling a new store', () => {
  const world = filled(64);
  run(world, 5);
  for (const [id, truth] of world.regions) {
    truth.sizeBytes *= 2;
    world.report(id);
  }
  world.addStore(4);
  run(world, 200);
  const [least, ...others] = counts(world, 'peers').toSorted((a, b) => a - b);
  expect(others.at(-1)! - least!).toBeLessThanOrEqual(2);
});
