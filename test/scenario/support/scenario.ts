/**
 * A scripted scenario: the same script over many seeds of message delay, disk delay and actor scheduling, with the
 * invariants watched all the time. At the end everything heals, and the cluster must come to rest with one owner for
 * every key and nothing left over. The first seed is calm (fair actors, quick network), so that a script that fails
 * there fails for its own reason. The quick suite runs one seed of each script and the long suite the other nine.
 * `SCENARIO_SEEDS` sets the number of seeds, `SCENARIO_FIRST_SEED` the first.
 *
 * A script speaks through one object, whose words lie beside this file by their job: `stage.ts` (the cluster, rows,
 * clients), `looking.ts`, `membership.ts` (members, leaders, splits, merges), `faults.ts`, `requests.ts`. This file
 * judges.
 */
import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import type { RaftstoreConfig } from '../../../src/region/config.ts';
import { bySoak, IS_LONG, IS_SOAK } from '../../support/depth.ts';
import { forSeeds, seedsOf } from '../../support/replay.ts';
import { Requests } from './requests.ts';
import type { StageOptions } from './stage.ts';

const SEEDS = 10;
/** How long clients go on after everything has healed. */
const LAST_TRAFFIC_MS = 1_500;
/** After that a client that asked in vain has asked again. */
const SERVED_MS = 5_000;
/** Time that cleaning of ranges given up may take. */
const CLEANING_MS = 7_000;

/** Logs are compacted early: whoever was away needs a snapshot. */
export const EARLY_GC: Partial<RaftstoreConfig> = { logGcThreshold: 2, logGcCountLimit: 5, mergeMaxLogGap: 4 };

export interface ScenarioOptions extends StageOptions {
  /** Limits the seeds of a slow script. With fewer than ten, CI runs the script in the long suite. */
  readonly seedsMax?: number;
}

export type Script = (s: Scenario) => Promise<void>;

/**
 * Registers one test that runs the script with every seed. With options the cluster runs when the script begins; without
 * them the script starts it.
 */
export function scenario(name: string, script: Script): void;
export function scenario(name: string, options: ScenarioOptions, script: Script): void;
export function scenario(name: string, ...rest: [Script] | [ScenarioOptions, Script]): void {
  const [options, script] = rest.length === 1 ? [undefined, rest[0]] : rest;
  const { seedsMax = SEEDS, ...stage } = options ?? {};
  const count = Math.min(SEEDS, seedsMax);
  const seeds = seedsOf(bySoak(1, count), {
    // The title chooses the seed for CI, so that calm and rough seeds occur, with and without the fast path.
    first: bySoak(1 + (crc32(name) % count), 1),
    firstVariable: 'SCENARIO_FIRST_SEED',
    countVariable: 'SCENARIO_SEEDS',
  });
  const isSlow = seedsMax < SEEDS;
  // CI runs each script in one of its two suites.
  const register = test.runIf(IS_SOAK || isSlow === IS_LONG);
  register(name, async () => {
    await forSeeds(seeds, async (seed) => {
      const s = new Scenario(seed);
      try {
        if (options !== undefined) {
          await s.start(stage);
        }
        await script(s);
        await s.finish();
      } catch (error) {
        const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
        throw new Error(`seed ${seed}: ${text}\n${s.describe()}`, { cause: error });
      }
    });
  });
}

export class Scenario extends Requests {
  /** Heals everything, waits for rest and checks what must hold then. */
  async finish(): Promise<void> {
    const { cluster } = this;
    await this.heal();
    if (this.clients.length > 0) {
      await cluster.advance(LAST_TRAFFIC_MS);
    }
    for (const traffic of this.clients) {
      // All clients may be waiting for a process that died just now.
      await cluster.until('clients are served', () => traffic.succeeded >= 10, SERVED_MS);
      await traffic.stop();
    }
    await this.leaveJoint();
    await this.#expectRows();
    await cluster.settle(120_000);
    await this.#expectRows();
    await cluster.settle();
    await cluster.checkConsistent();
    this.invariants.checkDisks();
    this.invariants.txnAnswers.judge();
    this.#expectNoTransition();
    this.checkAnswers();
    for (const store of this.stores()) {
      await cluster.until(`the notes of store ${store} are empty`, () =>
        Object.values(cluster.store(store).bookkeeping()).every((n) => n === 0),
      );
    }
    if (this.stores().some((store) => this.leftovers(store).length > 0)) {
      await cluster.advance(CLEANING_MS);
    }
    for (const store of this.stores()) {
      expect(this.leftovers(store), `I9 on store ${store}`).toEqual([]);
    }
    for (const traffic of this.clients) {
      await traffic.judge();
    }
  }

  async #expectRows(): Promise<void> {
    for (const [key, value] of this.rows) {
      expect(await this.cluster.mustGet(key), `key ${key}`).toBe(value);
    }
  }

  #expectNoTransition(): void {
    const inTransition = this.stores().flatMap((store) =>
      this.cluster
        .store(store)
        .status()
        .filter((s) => s.state !== 'normal')
        .map((s) => `region ${s.region.id} on store ${store} is ${s.state}`),
    );
    expect(inTransition, 'I26').toEqual([]);
  }
}
