/**
 * PD's default settings through a simulated day. The key space is a row of cells, each with a size and a load. The simulated stores
 * split a region in the middle when it exceeds their default limits.
 */
import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { createRng } from '../../../src/env/rng.ts';
import type { RegionHeartbeat } from '../../../src/meta/heartbeat.ts';
import { DEFAULT_PLACEMENT_CONFIG } from '../../../src/pd/defaults.ts';
import { DEFAULT_RAFTSTORE_CONFIG as STORE } from '../../../src/region/config.ts';
import { bySoak } from '../../support/depth.ts';
import { MergingWorld, keyAt } from './merging-world.ts';
import { key } from './world.ts';

const TABLE_CELLS = 96;
const DAY_MINUTES = 24 * 60;

interface Cell {
  readonly bytes: number;
  readonly qps: number;
}

/** Each table returns one of its cells at a minute of the day. */
const TABLES: readonly ((cell: number, minute: number) => Cell)[] = [
  // A small table has three waves of load.
  (_, minute) => ({ bytes: MIB / 8, qps: 400 * (1 - Math.cos((6 * Math.PI * minute) / DAY_MINUTES)) }),
  // A table grows everywhere, and loses nine rows in ten at noon.
  (_, minute) => ({ bytes: ((minute < 720 ? minute : minute - 648) * 4 * MIB) / 150, qps: 5 }),
  // A log fills a cell every 15 minutes, which expires after four hours.
  (cell, minute) => {
    const age = minute - 15 * cell;
    return { bytes: age < 0 || age > 240 ? 0 : Math.min(age, 15) * 4 * MIB, qps: age >= 0 && age < 15 ? 500 : 0 };
  },
];

const positionOf = (boundary: Uint8Array): number => Number(Buffer.from(boundary).toString());

class Day extends MergingWorld {
  cells: readonly Cell[] = [];

  boundaries(): Set<number> {
    return new Set([...this.regions.values()].map(({ region }) => positionOf(region.range.start)));
  }

  reportAndSplit(): void {
    for (const [id, truth] of this.regions) {
      const start = positionOf(truth.region.range.start);
      const cells = this.cells.slice(start, positionOf(truth.region.range.end) || undefined);
      const sum = (field: keyof Cell, count = cells.length): number =>
        Math.round(cells.slice(0, count).reduce((total, cell) => total + cell[field], 0));
      truth.sizeBytes = Math.max(1, sum('bytes'));
      const heartbeat: RegionHeartbeat = { ...this.heartbeatOf(id), keysRead: sum('qps') };
      this.placement.onRegionHeartbeat(heartbeat);
      if (truth.sizeBytes > STORE.regionMaxSizeBytes || heartbeat.keysRead > STORE.loadSplitQps) {
        const field = truth.sizeBytes > STORE.regionMaxSizeBytes ? 'bytes' : 'qps';
        const middle = cells.findIndex((_, count) => sum(field, count) >= sum(field) / 2);
        this.placement.coordinator.noteSplit([id, ...this.splitTruth(id, [key(keyAt(start + middle))])]);
        this.report(id);
      }
    }
  }
}

test.each(bySoak([1], [1, 2, 3, 4, 5, 6, 7, 8]))(
  'no merged boundary is split again within an hour, in a day of waves, dips, growth and expiry (seed %i)',
  (seed) => {
    const rng = createRng(seed);
    const day = new Day([[1, [1, 2, 3]]], { ...DEFAULT_PLACEMENT_CONFIG, warmupMaxMs: 0 });
    const mergedAt = new Map<number, number>();
    const undone: string[] = [];
    let [merges, regionsMax, dipEnd] = [0, 0, 0];
    for (let minute = 0; minute < DAY_MINUTES; minute++) {
      if (minute > dipEnd && rng.chance(1 / 20)) {
        dipEnd = minute + 1 + rng.below(4);
      }
      const factor = minute < dipEnd ? 0 : (90 + rng.below(20)) / 100;
      day.cells = TABLES.flatMap((table) => Array.from({ length: TABLE_CELLS }, (_, cell) => table(cell, minute))).map(
        ({ bytes, qps }) => ({ bytes, qps: qps * factor }),
      );
      day.reportAndSplit();
      const before = day.boundaries();
      day.step(60_000);
      const after = day.boundaries();
      for (const boundary of before) {
        if (minute - (mergedAt.get(boundary) ?? -Infinity) <= 60) {
          undone.push(`boundary ${boundary} at minute ${minute}`);
        }
        mergedAt.delete(boundary);
        if (!after.has(boundary)) {
          mergedAt.set(boundary, minute);
          merges++;
        }
      }
      regionsMax = Math.max(regionsMax, before.size);
    }
    expect(undone).toEqual([]);
    expect(merges).toBeGreaterThan(40);
    expect(day.regions.size).toBeLessThan(0.75 * regionsMax);
  },
);
