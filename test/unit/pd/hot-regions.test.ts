/** How PD spreads the load of one hot table, with default settings. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { sumOf } from '../../../src/base/sum.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import type { Refusal } from '../../../src/pd/schedule/verdict.ts';
import { numbered } from '../../support/stubs.ts';
import { R, S, type TrueRegion, World } from './world.ts';

const STEP_MS = 5_000;
const PLACES = 1_024;
const SPLIT_KEYS_PER_SECOND = 10_000;
/** The percentage of its time that a store needs for one key per second. */
const CPU = { read: 0.002, write: 0.006, follow: 0.004 };

const keyAt = (place: number): string => `a${String(place).padStart(4, '0')}`;
const placeOf = (key: Uint8Array): number => (key.length === 0 ? 0 : Number(fromUtf8(key).slice(1)));

/** The table begins as one region on the first three stores. Each store also has three cold replicas. */
class TableWorld extends World {
  load = { reads: 0, writes: 0 };
  canSplit = true;
  hotKey: Uint8Array | undefined;
  /** Stores with a disk of 1 GiB. */
  readonly small = new Set<number>();
  readonly stores: number[];

  constructor(count: number, locationLabels: string[] = []) {
    const stores = numbered(count, (i) => i + 1);
    super({ warmupMaxMs: 0, locationLabels }, stores);
    this.stores = stores;
    this.region({ id: 1, end: keyAt(PLACES), on: ['1', '2', '3'] });
    for (const i of stores) {
      const on = [0, 1, 2].map((offset) => String(((i + offset) % count) + 1));
      const [start, end] = [keyAt(PLACES + i - 1), i === count ? '' : keyAt(PLACES + i)];
      this.region({ id: 1 + i, start, end, on, sizeBytes: 64 * MIB });
    }
  }

  get table(): TrueRegion[] {
    return [...this.regions.values()].filter(({ region }) => placeOf(region.range.start) < PLACES);
  }

  get copies(): number {
    return this.ended.filter(({ steps }) => steps.some(({ type }) => type === 'add-learner')).length;
  }

  /** The share of the whole cost that the busiest store has. */
  get busiestShare(): number {
    const all = this.stores.map((store) => this.#cpuOf(store));
    return Math.max(...all) / sumOf(all, (cpu) => cpu);
  }

  grow(count: number): void {
    while (this.stores.length < count) {
      this.addStore(this.stores.push(this.stores.length + 1));
    }
  }

  run(minutes: number): void {
    for (let step = 0; step < (minutes * 60_000) / STEP_MS; step++) {
      this.advance(STEP_MS);
      for (const store of this.stores) {
        const busyPercent = Math.min(100, Math.round(this.#cpuOf(store)));
        this.beat(store, {
          ...(this.small.has(store) && { capacityBytes: GIB, availableBytes: GIB, usedBytes: 0 }),
          health: { incarnation: 1, cpuPercent: 0, busyPercent, observations: [], wasStarved: false },
        });
      }
      this.regions.forEach(({ region }) => this.report(region.id));
      if (step % 2 === 0 && this.canSplit) {
        this.table.forEach((truth) => this.#splitIfHot(truth));
        this.regions.forEach(({ region }) => this.report(region.id));
      }
      for (let round = 0; round < 3; round++) {
        this.placement.tickSchedulers();
        this.settle();
      }
    }
  }

  override heartbeatOf(id: number): ReturnType<World['heartbeatOf']> {
    const share = this.#shareOf(this.truth(id));
    const [keysRead, keysWritten] = [share * this.load.reads, share * this.load.writes];
    return { ...super.heartbeatOf(id), keysRead, keysWritten, hotKey: this.hotKey };
  }

  explanation(): string | undefined {
    return this.placement.explainRegion(R(1))!.find(({ name }) => name === 'load')?.detail;
  }

  #shareOf({ region: { range } }: TrueRegion): number {
    return placeOf(range.start) < PLACES ? (placeOf(range.end) - placeOf(range.start)) / PLACES : 0;
  }

  #cpuOf(store: number): number {
    const { reads, writes } = this.load;
    const held = this.table.filter(({ region }) => region.peers.some(({ storeId }) => storeId === store));
    return sumOf(
      held,
      (truth) =>
        this.#shareOf(truth) *
        (truth.leader.storeId === store ? reads * CPU.read + writes * CPU.write : writes * CPU.follow),
    );
  }

  #splitIfHot(truth: TrueRegion): void {
    const { id, range } = truth.region;
    const keys = [utf8(keyAt((placeOf(range.start) + placeOf(range.end)) >> 1))];
    const isHot = this.#shareOf(truth) * (this.load.reads + this.load.writes) > SPLIT_KEYS_PER_SECOND;
    if (isHot && this.placement.reviewSplit(this.placement.cluster.tree.get(id)!, keys, 'load') === undefined) {
      this.splitTruth(id, keys);
    }
  }
}

const READS = { reads: 400_000, writes: 0 };
const WRITES = { reads: 0, writes: 200_000 };

function expectRest(world: TableWorld): void {
  const [operators, regions] = [world.ended.length, world.regions.size];
  world.run(10);
  expect([world.ended.length, world.regions.size]).toEqual([operators, regions]);
}

test('a table that becomes hot spreads over twelve stores', () => {
  const world = new TableWorld(12);
  world.load = READS;
  world.run(5);
  expect(world.busiestShare).toBeLessThan(1.2 / 12);
  expect(world.table.length).toBeLessThanOrEqual(64);
  expectRest(world);
});

test.each([
  ['reads', READS],
  ['writes', WRITES],
])('six new stores take their share of %s within five minutes', (_, load) => {
  const world = new TableWorld(3);
  world.load = load;
  world.run(3);
  expect(world.busiestShare).toBeLessThan(1.2 / 3);
  expect(world.table.length).toBeLessThanOrEqual(8);
  world.grow(9);
  world.run(5);
  expect(world.busiestShare).toBeLessThan(1.2 / 9);
  expectRest(world);
});

test('leaders move first, so three stores never need a copy, and a fourth gets one only after a while', () => {
  const world = new TableWorld(4);
  world.splitTruth(1, [utf8(keyAt(256)), utf8(keyAt(512)), utf8(keyAt(768))]);
  world.canSplit = false;
  world.run(1);
  const { copies } = world;
  world.load = READS;
  world.run(1 / 6);
  expect([world.copies - copies, world.busiestShare <= 0.5]).toEqual([0, true]);
  world.run(2);
  expect(world.busiestShare).toBe(0.25);
  expectRest(world);
});

test('a store that is not busy keeps its hot region whole, and PD says why', () => {
  const world = new TableWorld(6);
  world.run(1);
  const { copies } = world;
  world.load = { reads: 17_000, writes: 0 };
  world.run(5);
  expect([world.table.length, world.copies]).toEqual([1, copies]);
  expect(world.explanation()).toMatch(
    /34 % of the leader's time and 0 %.*not split, because store \d is busy for only 34 %/,
  );
});

test('the explanation shows what writes cost the followers', () => {
  const world = new TableWorld(3);
  world.load = { reads: 0, writes: 2_000 };
  world.run(1);
  expect(world.explanation()).toContain("12 % of the leader's time and 8 % of each follower's");
});

test('a hot key comes first in the explanation, with the decision of the scheduler', () => {
  const world = new TableWorld(6);
  Object.assign(world, { canSplit: false, hotKey: utf8('a0001') });
  const first = (): Refusal | undefined => world.placement.explainRegion(R(1))?.[0]?.refusal;
  world.load = { reads: 100, writes: 0 };
  world.run(1);
  expect(first()).toBeUndefined();
  world.load = READS;
  world.run(5);
  expect(first()).toMatchObject({
    code: 'HotKey',
    message: expect.stringMatching(/^one key is hot.*: a0001 gets .*; hot-region leaves it in place/),
  });
});

test('a saturated store that nothing can relieve is reported, and its region stays', () => {
  const world = new TableWorld(6);
  world.run(1);
  const { length } = world.ended;
  world.canSplit = false;
  world.load = READS;
  world.run(5);
  const { storeId } = world.truth(1).leader;
  expect(world.placement.coordinator.overloadWarnings()).toMatchObject([
    { code: 'StoreOverloaded', storeId: S(storeId) },
  ]);
  expect(world.ended).toHaveLength(length);
  world.canSplit = true;
  world.run(5);
  expect(world.placement.coordinator.overloadWarnings()).toEqual([]);
});

test('a hot region keeps a replica in every zone, although that leaves two stores saturated', () => {
  const world = new TableWorld(6, ['zone']);
  for (const store of world.stores) {
    world.addStore(store, [{ key: 'zone', value: `z${Math.min(store, 3)}` }]);
  }
  world.run(2);
  const { length } = world.ended;
  world.load = WRITES;
  world.run(5);
  const removals = world.ended
    .slice(length)
    .flatMap(({ steps }) => steps.filter((step) => step.type === 'remove-peer'));
  expect(new Set(removals.map(({ storeId }) => storeId)).intersection(new Set([1, 2]))).toEqual(new Set());
  expect(removals.length).toBeGreaterThan(0);
});

test('a hot region is not copied to a store whose disk is too small for it', () => {
  const world = new TableWorld(4);
  world.small.add(4);
  world.truth(1).sizeBytes = 2 * GIB;
  world.splitTruth(1, [utf8(keyAt(256)), utf8(keyAt(512)), utf8(keyAt(768))]);
  world.canSplit = false;
  world.load = READS;
  world.run(5);
  expect(world.table.filter(({ region }) => region.peers.some(({ storeId }) => storeId === 4))).toEqual([]);
  expect(world.busiestShare).toBe(0.5);
});
