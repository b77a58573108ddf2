/** Draws the cases of the profile `placement`: PD alone, with all its controllers, on scripted stores in zones. */
import { createRng } from '../../src/env/rng.ts';
import type { PdAction, PdCase, PdWorldConfig } from './pd-case.ts';

/** The cluster at the start. Stores are named by their position, in the order in which they join. */
export interface Layout {
  /** The zone of each store. Those after `config.stores` join later. */
  readonly zones: readonly number[];
  /** The stores of each region, in key order. The first one leads. */
  readonly regions: readonly (readonly number[])[];
  /** The key space has a thousand keys of this size. */
  readonly keyBytes: number;
  /** Their disks are 81 % full. */
  readonly full: readonly number[];
  /** They flap until the faults end. */
  readonly flapping: readonly number[];
  /** Whether a rule with `isolationLevel: zone` replaces the default one. */
  readonly hasZoneRule: boolean;
}

export const placementConfig = (stores: number, durationMs: number, layout: Layout): PdWorldConfig => ({
  world: 'pd',
  stores,
  members: 1,
  documents: false,
  rules: false,
  durationMs,
  regionsAtStart: 1,
  regionsMax: layout.regions.length + 4,
  lossChance: 0,
  duplicateChance: 0,
  lateChance: 0,
  delayMs: [0.1, 2],
  stepMs: [10, 100],
  copyMs: [100, 1_000],
  writeDelayMs: [0.2, 2],
  jointConsensus: true,
  balance: true,
  automaticMerge: true,
  storeDownMs: 5_000,
  layout,
});

const KINDS: readonly PdAction['kind'][] = [
  'join-store',
  'join-store',
  'fill-disk',
  'flap-store',
  'restart-store',
  'stop-store',
  'crash-pd',
  'own-split',
  'move',
  'cancel',
];

export function drawPlacementCase(seed: number): PdCase {
  const rng = createRng(seed).fork('case-placement');
  const stores = 4 + rng.below(4);
  const zonesAtStart = rng.pick([2, 3, 3]);
  const zones = Array.from({ length: stores + 2 }, (_, i) => (i < stores ? i % zonesAtStart : rng.below(4)));
  const some = (chance: number): number[] => (rng.chance(chance) ? [rng.below(stores)] : []);
  const isolatedShare = rng.pick([0, 0.8, 0.95]);
  const drawStores = (): number[] => {
    const isIsolated = rng.chance(isolatedShare);
    const chosen: number[] = [];
    while (chosen.length < 3) {
      const free = zones.slice(0, stores).flatMap((_, i) => (chosen.includes(i) ? [] : i));
      const apart = free.filter((i) => chosen.every((other) => zones[other] !== zones[i]));
      chosen.push(rng.pick(isIsolated && apart.length > 0 ? apart : free));
    }
    return chosen;
  };
  const layout: Layout = {
    zones,
    regions: Array.from({ length: rng.pick([6, 12, 24]) }, drawStores),
    keyBytes: rng.pick([2_000, 50_000, 200_000]),
    full: some(0.35),
    flapping: some(0.25),
    hasZoneRule: rng.chance(0.25),
  };
  const durationMs = rng.pick([4_000, 8_000, 15_000]);
  const config = {
    ...placementConfig(stores, durationMs, layout),
    jointConsensus: rng.chance(0.8),
    lossChance: rng.pick([0, 0, 0.05]),
  };
  const schedule = Array.from({ length: 1 + rng.below(8) }, () => ({
    atMs: rng.below(durationMs),
    kind: rng.pick(KINDS),
    a: rng.u32(),
    b: rng.u32(),
    c: rng.u32(),
    forMs: rng.pick([200, 2_000, 6_000]),
  }));
  return { seed, profile: 'placement', config, schedule: schedule.sort((x, y) => x.atMs - y.atMs) };
}
