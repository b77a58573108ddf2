/** Regions that move to other storage: which replica goes next, where to, and what keeps it. */
import { describe, expect, test } from 'vitest';
import type { StoreLabel } from '../../../src/meta/region.ts';
import type { MigrationGoal } from '../../../src/pd/schedule/operator/migrate.ts';
import { defaultRule } from '../../../src/pd/schedule/placement/rule.ts';
import { DocumentWorld } from './document-world.ts';
import { R, S, World } from './world.ts';

const LMDB: MigrationGoal = { toEngine: 'lmdb' };

/** Stores 1 to 3 keep their data with LevelDB, the others with LMDB. */
function cluster(count: number, labels: (id: number) => readonly StoreLabel[] = () => []): World {
  const world = new World({ warmupMaxMs: 0, locationLabels: ['zone'] }, []);
  for (let id = 1; id <= count; id++) {
    world.addStore(id, labels(id));
    world.beat(id, { engine: id <= 3 ? 'level' : 'lmdb' });
  }
  world.region({ id: 1, on: ['1', '2', '3'] });
  return world;
}

const storesOf = (world: World): number[] =>
  world
    .truth(1)
    .region.peers.map(({ storeId }) => storeId)
    .sort((a, b) => a - b);

/** As the command line does: the next move when the one before has ended. */
function migrate(world: World, goal: MigrationGoal): number {
  for (let moves = 0; ; moves++) {
    const made = world.placement.migrateRegion(R(1), goal);
    expect(made).toMatchObject({ type: 'ok' });
    if (made.type === 'refused' || made.value.operator === undefined) {
      return moves;
    }
    world.settle();
    expect(made.value.operator.status).toBe('success');
  }
}

describe('a region migrates', () => {
  test('to another engine with all replicas, the leader last, and back', () => {
    const world = cluster(6);
    expect(world.placement.migrateRegion(R(1), LMDB)).toMatchObject({ type: 'ok' });
    world.settle();
    expect([storesOf(world), world.truth(1).leader.storeId]).toEqual([[1, 3, 4], 1]);
    expect(migrate(world, LMDB)).toBe(2);
    expect(storesOf(world)).toEqual([4, 5, 6]);
    expect(migrate(world, LMDB)).toBe(0);
    expect(migrate(world, { toEngine: 'level' })).toBe(3);
    expect(storesOf(world)).toEqual([1, 2, 3]);
  });

  test('to a store, from the one that is named or fits best', () => {
    const zones = ['a', 'b', 'c', 'b'];
    const world = cluster(4, (id) => [{ key: 'zone', value: zones[id - 1] as string }]);
    expect(migrate(world, { toStore: S(4) })).toBe(1);
    // The other one of its zone went.
    expect(storesOf(world)).toEqual([1, 3, 4]);
    expect(migrate(world, { toStore: S(2), from: S(1) })).toBe(1);
    expect(storesOf(world)).toEqual([2, 3, 4]);
  });

  test('not at all if a placement rule or a full disk would stop a later move', () => {
    const ruled = cluster(6, (id) => [{ key: 'disk', value: id === 6 ? 'hdd' : 'ssd' }]);
    ruled.placement.cluster.setRules([
      { ...defaultRule(3), constraints: [{ key: 'disk', op: 'in', values: ['ssd'] }] },
    ]);
    const full = cluster(6);
    full.beat(6, { engine: 'lmdb', capacityBytes: 1_000, availableBytes: 1 });
    for (const { placement } of [ruled, full]) {
      expect(placement.migrateRegion(R(1), LMDB)).toMatchObject({ refusal: { code: 'NoTargetStore' } });
      expect(placement.controller.running()).toEqual([]);
    }
  });

  test('not at all if a Partition names the pod of a replica that would have to move', () => {
    const documents = new DocumentWorld(['pod1', 'pod2', 'pod3', 'pod4', 'pod5', 'pod6']);
    const { world } = documents;
    world.region({ id: 1, on: ['1', '2', '3'] });
    documents.apply({
      kind: 'Partition',
      metadata: { name: 'all' },
      spec: { range: {}, primary: 'pod1' },
    });
    documents.until('ready', () => documents.partition('all').status.ready);
    for (let id = 1; id <= 6; id++) {
      world.beat(id, { engine: id <= 3 ? 'level' : 'lmdb' });
    }
    expect(world.placement.migrateRegion(R(1), LMDB)).toMatchObject({
      refusal: { code: 'RegionPinned', message: 'Partition all keeps a replica of region 1 on pod1 (store 1)' },
    });
    expect(world.placement.controller.running()).toEqual([]);
    expect(world.placement.migrateRegion(R(1), { toStore: S(4), from: S(2) })).toMatchObject({ type: 'ok' });
  });

  test('not at all if some replica would find no place, and says what is missing', () => {
    const world = cluster(5);
    expect(world.placement.migrateRegion(R(1), LMDB)).toMatchObject({
      refusal: {
        code: 'NoTargetStore',
        message: '3 replicas of region 1 would move to stores with the engine lmdb, and 2 such stores can take one',
        hint: expect.stringContaining('engines of this cluster: level, lmdb'),
      },
    });
    expect(world.placement.migrateRegion(R(1), { toStore: S(9) })).toMatchObject({
      refusal: { code: 'StoreNotFound' },
    });
    expect(world.placement.migrateRegion(R(1), { toStore: S(4), from: S(5) })).toMatchObject({
      refusal: { code: 'PeerNotFound' },
    });
    expect(world.placement.controller.running()).toEqual([]);
  });
});
