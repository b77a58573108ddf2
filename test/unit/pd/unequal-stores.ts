/** Generates hot tables on stores of unequal speed and in pools, for the model of PD. The measured time is noisy. */
import { utf8 } from '../../../src/base/bytes.ts';
import { sumOf } from '../../../src/base/sum.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { RegionHeartbeat } from '../../../src/meta/heartbeat.ts';
import { defaultRule, type PlacementRule } from '../../../src/pd/schedule/placement/rule.ts';
import { numbered } from '../../support/stubs.ts';
import { World } from './world.ts';

const STEP_MS = 5_000;
/** The percentage of its time that a store of the usual speed needs for one read per second. */
const READ_PERCENT = 0.002;

export interface Pool {
  /** One for each store. The table of the pool begins on the first three, and the first leads all of it. */
  readonly speeds: readonly number[];
  readonly regions: number;
  /** The time that all reads of its table take on a store of the usual speed. */
  readonly percent: number;
}

const labelled = (value: string): PlacementRule['constraints'] => [{ key: 'pool', op: 'in', values: [value] }];

export class UnequalWorld extends World {
  /** The stores of each pool. */
  readonly pools: number[][];
  readonly speeds: number[];
  readonly #reads = new Map<number, number>();
  readonly #rng: Rng;

  constructor(pools: readonly Pool[], seed = 1) {
    super({ warmupMaxMs: 0 }, []);
    this.#rng = createRng(seed);
    this.speeds = pools.flatMap(({ speeds }) => speeds);
    let lastStore = 0;
    this.pools = pools.map(({ speeds }) => speeds.map(() => ++lastStore));
    const keyAt = (pool: number, part = 0): string =>
      pool + part === 0 || pool === pools.length ? '' : `${pool}/${100 + part}`;
    for (const [p, { regions, percent }] of pools.entries()) {
      this.pools[p]!.forEach((store) => this.addStore(store, [{ key: 'pool', value: `p${p}` }]));
      for (let part = 0; part < regions; part++) {
        const [id, end] = [this.regions.size + 1, part === regions - 1 ? keyAt(p + 1) : keyAt(p, part + 1)];
        this.#reads.set(id, Math.round(percent / regions / READ_PERCENT));
        this.region({ id, start: keyAt(p, part), end, on: this.pools[p]!.slice(0, 3).map(String) });
      }
    }
    const rules = pools.map((_, p) => ({
      ...defaultRule(3),
      id: p === 0 ? 'default' : `p${p}`,
      range: { start: utf8(keyAt(p)), end: utf8(keyAt(p + 1)) },
      constraints: labelled(`p${p}`),
    }));
    this.placement.cluster.setRules(pools.length === 1 ? [] : rules);
  }

  /** Returns the percentage of its time that a store would need, which can exceed 100. */
  demandOf(store: number): number {
    const led = [...this.regions.values()].filter(({ leader }) => leader.storeId === store);
    return (READ_PERCENT * sumOf(led, ({ region }) => this.#reads.get(region.id)!)) / this.speeds[store - 1]!;
  }

  override heartbeatOf(id: number): RegionHeartbeat {
    return { ...super.heartbeatOf(id), keysRead: this.#reads.get(id)! };
  }

  run(minutes: number): void {
    for (let step = 0; step < (minutes * 60_000) / STEP_MS; step++) {
      this.advance(STEP_MS);
      for (const store of this.pools.flat()) {
        const busyPercent = Math.min(100, Math.round(2 + this.demandOf(store) * (0.9 + this.#rng.float() / 5)));
        const health = { incarnation: 1, cpuPercent: busyPercent, busyPercent, observations: [], wasStarved: false };
        this.beat(store, { health });
      }
      this.regions.forEach(({ region }) => this.report(region.id));
      this.placement.tickSchedulers();
      for (let round = 0; round < 3 && this.placement.controller.running().length > 0; round++) {
        this.settle();
        this.placement.tickSchedulers();
      }
    }
  }
}

/** Every pool can serve its table in at most 70 % of its time, and has enough regions to share it evenly. */
export function drawPools(seed: number): Pool[] {
  const rng = createRng(seed);
  return numbered(rng.pick([1, 2, 3]), () => {
    const speeds = numbered(rng.pick([3, 4, 6]), () => rng.pick([0.5, 1, 1, 2]));
    return { speeds, regions: 8 * speeds.length, percent: rng.pick([30, 50, 70]) * sumOf(speeds, (speed) => speed) };
  });
}
