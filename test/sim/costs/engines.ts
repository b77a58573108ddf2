/** The product's engine on simulated disks that always take the same time. Reads and writes are counted below the engine and its caches. */
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { KIB, MIB } from '../../../src/base/units.ts';
import { storedRanges } from '../../../src/engine/families.ts';
import { LevelEngine } from '../../../src/engine/level/level-engine.ts';
import { DEFAULT_LIMITS } from '../../../src/engine/level/limits.ts';
import { recover } from '../../../src/engine/level/recovery.ts';
import type { Clock } from '../../../src/env/clock.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { BlockingReads } from '../../../src/env/real/blocking-reads.ts';
import { createRng } from '../../../src/env/rng.ts';
import { MemoryDisk } from '../memory/crash-model.ts';
import { Device } from '../storage/device.ts';
import { SimDirectory } from '../storage/sim-files.ts';
import { SimLevel } from '../storage/sim-level.ts';

/** Files and caches are small like the data, so that files are collected and most reads miss the caches. */
const LIMITS = { ...DEFAULT_LIMITS, segmentBytes: MIB, valueFileBytes: 64 * KIB };
const CACHE_BYTES = 128 * KIB;

export class CountedEngines {
  readonly #devices: Device[] = [];
  readonly #ofStores: Engine[] = [];

  async open(clock: Clock, path: string): Promise<Engine> {
    const rng = createRng(1);
    const disk = new MemoryDisk(rng, { writeDelayMs: [0.5, 0.5], readDelayMs: [0.05, 0.05], earlyVisibleChance: 0 });
    const device = new Device(disk, clock, rng, { log: [0, 0], database: [0, 0] }, () => true);
    const files = new SimDirectory(() => {}).mount(device);
    const platform = { files, clock, blockingGets: new BlockingReads(), newSalt: () => rng.u32() };
    const engine = new LevelEngine(await recover(platform, new SimLevel().open(device), path), LIMITS, CACHE_BYTES);
    this.#devices.push(device);
    if (path !== 'pd') {
      this.#ofStores.push(engine);
    }
    return engine;
  }

  total(count: keyof Device['counts']): number {
    return this.#devices.reduce((sum, { counts }) => sum + counts[count], 0);
  }

  /** From now on, the stores behave as if their reads had recently waited for the disk. */
  makeCold(): void {
    for (const engine of this.#ofStores) {
      engine.isCold = () => true;
    }
  }

  /** Returns the number of records of history, old values, key states and outcomes in all stores. */
  async garbageRecords(): Promise<number> {
    const ranges = storedRanges(FULL_RANGE, (family) => family.needsCapture || family.needsVersioning === true);
    const pages = await Promise.all(
      this.#ofStores.flatMap((engine) =>
        ranges.map((range) => engine.scan({ range, limit: Infinity, keysOnly: true })),
      ),
    );
    return pages.flatMap(({ entries }) => entries).length;
  }
}
