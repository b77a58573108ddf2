/** Stores that people let rest: what leaves them, what is not begun there, and what keeps them from resting. */
import { describe, expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { StoreInfo } from '../../../src/pd/cluster/store-info.ts';
import { decodeStore, encodeStore } from '../../../src/pd/state/record.ts';
import {
  type StorePauseOrder,
  leadersLeft,
  pausesOver,
  planStorePause,
  planStoreResume,
} from '../../../src/pd/stores/store-pause.ts';
import { DocumentWorld } from './document-world.ts';
import { Machine, store } from './machine.ts';
import { R, S, World } from './world.ts';

const WISH: StorePauseOrder = { forMs: 0, actor: 'ada', reason: 'upgrade', force: false };
const viewOf = (world: World) => ({ cluster: world.placement.cluster, clock: world.time });

/** As the placement service does after the record was written. */
function pause(world: World, id: number, wish: Partial<StorePauseOrder> = {}): void {
  const planned = planStorePause(viewOf(world), S(id), { ...WISH, ...wish });
  if (planned.type === 'refused') {
    throw new Error(planned.refusal.message);
  }
  world.placement.cluster.applyStoreRecord(planned.value, world.time.monoMs());
}

function resume(world: World, id: number): void {
  const planned = planStoreResume(world.placement.cluster, S(id));
  if (planned.type === 'refused' || planned.value === undefined) {
    throw new Error('nothing was changed');
  }
  world.placement.cluster.applyStoreRecord(planned.value, world.time.monoMs());
}

function run(world: World, rounds: number, silent: readonly number[] = []): void {
  for (let i = 0; i < rounds; i++) {
    world.beatAll(silent);
    world.placement.tickPatrol();
    world.placement.tickSchedulers();
    world.settle();
    world.advance(1_000);
    world.placement.tickOperators();
    world.settle();
  }
}

/** Regions 1 to 4 on three stores, led from the first one named. */
function cluster(stores: readonly number[] = [1, 2, 3], on: readonly string[] = ['3', '1', '2']): World {
  const world = new World({ warmupMaxMs: 0 }, stores);
  for (const [id, start, end] of [
    [1, '', 'b'],
    [2, 'b', 'c'],
    [3, 'c', 'd'],
    [4, 'd', ''],
  ] as const) {
    world.region({ id, start, end, on, sizeBytes: 10 * MIB });
  }
  return world;
}

const ledBy = (world: World, id: number): number => world.placement.cluster.tree.ofStore(S(id)).leaders.size;

describe('a paused store', () => {
  test('leads nothing as long as it rests, also while schedulers are off, and may lead again afterwards', () => {
    const world = cluster();
    world.placement.switches.set('scheduling', false);
    pause(world, 3);
    expect(leadersLeft(world.placement.cluster, S(3))).toBe(4);
    run(world, 2);
    expect([ledBy(world, 3), leadersLeft(world.placement.cluster, S(3))]).toEqual([0, 0]);
    expect(world.placement.transferLeader(R(1), S(3))).toMatchObject({ refusal: { code: 'StorePaused' } });
    world.placement.switches.set('scheduling', true);
    run(world, 10);
    expect(ledBy(world, 3)).toBe(0);
    resume(world, 3);
    expect(world.placement.transferLeader(R(1), S(3))).toMatchObject({ type: 'ok' });
    world.settle();
    run(world, 10);
    expect(ledBy(world, 3)).toBe(1);
  });

  test('gives its leaders to the others in equal parts, so that none moves twice', () => {
    const world = cluster();
    pause(world, 3);
    world.placement.tickSchedulers();
    world.settle();
    expect([1, 2, 3].map((id) => ledBy(world, id))).toEqual([2, 2, 0]);
  });

  test('keeps its replicas while it is away; after its time they are replaced like those of any store', () => {
    const world = cluster([1, 2, 3, 4]);
    pause(world, 3, { forMs: 3_600_000 });
    run(world, 2);
    world.advance(world.placement.cluster.config.storeDownMs);
    run(world, 5, [3]);
    expect(world.placement.cluster.tree.ofStore(S(3)).peers.size).toBe(4);
    expect(pausesOver(viewOf(world))).toEqual([]);
    world.advance(3_600_000);
    expect(pausesOver(viewOf(world))).toEqual([3]);
    resume(world, 3);
    world.placement.cluster.applyStoreRecord(
      (world.placement.cluster.store(S(3)) as StoreInfo).record,
      world.time.monoMs(),
    );
    world.advance(world.placement.cluster.config.storeDownMs);
    run(world, 20, [3]);
    expect(world.placement.cluster.tree.ofStore(S(3)).peers.size).toBe(0);
  });

  test('takes part in nothing new, and what runs there ends as planned', () => {
    const world = cluster([1, 2, 3, 4]);
    expect(world.placement.moveRegion(R(1), S(2), S(4))).toMatchObject({ type: 'ok' });
    const running = world.placement.controller.runningOn(R(1));
    pause(world, 4);
    world.settle();
    world.placement.tickOperators();
    world.settle();
    expect([running?.status, world.truth(1).region.peers.some((peer) => peer.storeId === 4)]).toEqual([
      'success',
      true,
    ]);
    const paused = { refusal: { code: 'StorePaused', details: { store_id: '4' } } };
    expect(world.placement.moveRegion(R(2), S(2), S(4))).toMatchObject(paused);
    expect(world.placement.removePeer(R(1), S(4))).toMatchObject(paused);
    expect(world.placement.mergeRegions(R(1), R(2))).toMatchObject(paused);
    expect(world.placement.mergeRegions(R(2), R(1))).toMatchObject(paused);
    // Others go on.
    expect(world.placement.transferLeader(R(2), S(2))).toMatchObject({ type: 'ok' });
  });

  test('is not what balancing stumbles over', () => {
    const world = cluster([1, 2, 3, 4]);
    world.placement.switches.set('merge-checker', false);
    pause(world, 3);
    run(world, 20);
    const peers = [1, 2, 3, 4].map((id) => world.placement.cluster.tree.ofStore(S(id)).peers.size);
    expect(peers[2]).toBe(4);
    expect(peers[3]).toBeGreaterThan(0);
  });
});

test('a pod that is paused serves its Partition again afterwards, and nobody else gets it', () => {
  const made = new DocumentWorld(['pod1', 'pod2', 'pod3'], { warmupMaxMs: 0 });
  const { world } = made;
  world.region({ id: 1, on: ['1', '2', '3'] });
  const spec = { range: { start: 'a', end: 'o' }, assignedPods: [{ name: 'pod3', type: 'primary' }] };
  made.apply({ kind: 'Partition', metadata: { name: 'part1' }, spec });
  made.until('ready', () => made.partition('part1').status.ready);
  expect(made.regionAt('a').leader.storeId).toBe(3);
  pause(world, 3);
  made.until('another store to lead', () => leadersLeft(world.placement.cluster, S(3)) === 0);
  made.silent.add(3);
  for (let i = 0; i < 50; i++) {
    made.tick();
    expect(made.regionAt('a').leader.storeId).not.toBe(3);
  }
  expect(made.partition('part1').status.conditions).toMatchObject([{ message: 'pod pod3 (store 3) is paused' }]);
  made.silent.delete(3);
  resume(world, 3);
  made.until('its pod to lead again', () => made.regionAt('a').leader.storeId === 3);
  made.until('health', () => made.partition('part1').status.conditions.length === 0);
  expect(made.store.list('Assignment')).toEqual([]);
});

describe('a pause is refused', () => {
  const refusalOf = (world: World, id: number, wish: Partial<StorePauseOrder> = {}) =>
    planStorePause(viewOf(world), S(id), { ...WISH, ...wish });
  const lost = (regions: string, passing?: string) => ({
    refusal: { code: 'WouldLoseQuorum', details: { regions, ...(passing === undefined ? {} : { passing }) } },
  });

  test.each<[string, (world: World) => void, string | undefined]>([
    ['another store rests', (world) => pause(world, 1), undefined],
    [
      'another store is silent',
      (world) => {
        world.advance(world.placement.cluster.config.storeDisconnectedMs);
        world.beatAll([1]);
      },
      undefined,
    ],
    ['another store stops', (world) => world.beat(1, { isStopping: true }), undefined],
    [
      'one store stops and the other lags',
      (world) => {
        world.beat(2, { isStopping: true });
        for (const id of [1, 2, 3, 4]) {
          world.truth(id).pending.add(1);
          world.report(id);
        }
      },
      undefined,
    ],
    [
      'a replica elsewhere is behind, which passes',
      (world) => {
        for (const id of [1, 2, 3, 4]) {
          world.truth(id).pending.add(1);
          world.report(id);
        }
      },
      'true',
    ],
  ])('while %s, naming the regions, unless forced', (_, happen, passing) => {
    const world = cluster();
    happen(world);
    const refused = refusalOf(world, 3);
    expect(refused).toMatchObject(lost('1,2,3,4', passing));
    expect((refused as { refusal: { details: object } }).refusal.details).toHaveProperty('store_id', '3');
    expect('passing' in (refused as { refusal: { details: object } }).refusal.details).toBe(passing === 'true');
    expect(refusalOf(world, 3, { force: true })).toMatchObject({ type: 'ok' });
  });

  test('for the only store of a region, not for one without whom nothing changes', () => {
    const world = new World({ warmupMaxMs: 0 }, [1, 2]);
    world.region({ id: 1, on: ['1'] });
    expect(refusalOf(world, 1)).toMatchObject(lost('1'));
    expect(refusalOf(world, 2)).toMatchObject({ type: 'ok' });
    // It is away already: to say so makes nothing worse.
    world.advance(world.placement.cluster.config.storeDownMs);
    expect(refusalOf(world, 1)).toMatchObject({ type: 'ok' });
  });

  test.each([[{ forMs: -1 }], [{ forMs: 1.5 }], [{ forMs: 400 * 86_400_000 }], [{ reason: 'x'.repeat(300) }]])(
    '%j makes no sense',
    (wish) => {
      expect(refusalOf(cluster(), 3, wish)).toMatchObject({ refusal: { code: 'InvalidArgument' } });
    },
  );
});

describe('the record', () => {
  const options = { actor: 'ada', reason: 'upgrade', dryRun: false };

  test('of a pause survives bytes, and the store that announces itself again', () => {
    const world = cluster();
    pause(world, 3);
    const { record } = world.placement.cluster.store(S(3)) as StoreInfo;
    expect(decodeStore(encodeStore(record))).toEqual(record);
    expect(record.settings?.pause).toMatchObject({ actor: 'ada', reason: 'upgrade' });
    expect(world.placement.stores.planPutStore({ ...record.store, startTimestamp: 9 }, 2)).toMatchObject({
      value: { settings: { pause: record.settings?.pause } },
    });
  });

  test('outlives a crash of the placement service, and ends by itself', async () => {
    const machine = new Machine();
    let node = await machine.bootstrapped();
    await machine.settle(node.stores.putStore(store(2), 1));
    const planned = await machine.settle(
      node.stores.manager.setPause(S(2), { ...WISH, forMs: 60_000 }, { ...options, dryRun: true }),
    );
    expect([planned, node.placement.cluster.store(S(2))?.record.settings?.pause]).toEqual([undefined, undefined]);
    expect(
      await machine.settle(node.stores.manager.setPause(S(2), { ...WISH, forMs: 60_000 }, options)),
    ).toBeUndefined();
    expect(
      await machine.settle(node.stores.manager.setPause(S(2), WISH, { ...options, expectVersion: 0 })),
    ).toMatchObject({
      code: 'Conflict',
    });
    machine.crash();
    node = await machine.start();
    const pauseOf = () => node.placement.cluster.store(S(2))?.record.settings?.pause;
    expect(pauseOf()?.untilWallMs).toBe((pauseOf()?.sinceWallMs ?? 0) + 60_000);
    await machine.settle(sleep(machine.clock, 75_000, 'test'));
    expect(pauseOf()).toBeUndefined();
    expect(node.audit.entries.map(({ message }) => message)).toEqual(
      expect.arrayContaining(['store 2 was paused for 60 s', 'the pause of store 2 has expired']),
    );
    await machine.close();
  });
});
