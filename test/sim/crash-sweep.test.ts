/**
 * Sweeps over every effect, event and message of short operations; by default a stride keeps them short. `SIM_STRIDE=1`
 * runs all and says how many there are, `SIM_PART=2/5` a fifth of them, `SIM_SWEEP_SEED=12` (or `--seed`) another schedule.
 */
import { beforeEach, describe, expect } from 'vitest';
import { bySoak, longTest } from '../support/depth.ts';
import { forFaults, lookAt, seedsOf } from '../support/replay.ts';
import { bootstrapFaults, measureBootstrap, runBootstrap } from './bootstrap-sweep.ts';
import { measurePd, pdFaults, runPdFault } from './pd-sweep.ts';
import { faultsOf, measure, runWithFault } from './sweep-run.ts';
import { SWEEP_SCENARIOS } from './sweep-scenarios.ts';

const STRIDE = bySoak(199, 23);
const { first: SEED } = seedsOf(1, { first: 11, firstVariable: 'SIM_SWEEP_SEED' });

/** Runs every so many faults. */
async function sweep<T>(name: string, faults: readonly T[], run: (fault: T) => Promise<unknown>): Promise<void> {
  expect(faults.length).toBeGreaterThan(50);
  await forFaults(faults.length, { stride: STRIDE, seed: SEED }, async (n) => {
    try {
      await run(faults[n] as T);
    } catch (error) {
      const text = error instanceof Error ? error.message : String(error);
      throw new Error(`${name} with ${JSON.stringify(faults[n])}: ${text}`, { cause: error });
    }
  });
}

describe('sweeps', () => {
  beforeEach(() => lookAt({ seed: SEED }));

  for (const scenario of SWEEP_SCENARIOS) {
    longTest(
      `${scenario.name}: death at any effect and after any event, any message lost, doubled or late`,
      async () => {
        const faults = faultsOf(scenario, await measure(scenario, SEED));
        await sweep(scenario.name, faults, (fault) => runWithFault(scenario, SEED, fault));
      },
    );
  }

  longTest('a cluster comes into being: death at any effect and after any event, any connection broken', async () => {
    await sweep('bootstrap', bootstrapFaults(await measureBootstrap(SEED)), (fault) => runBootstrap(SEED, fault));
  });

  longTest(
    'the placement service hands over: death at any effect and after any event, any message lost, doubled or late',
    async () => {
      await sweep('placement handover', pdFaults(await measurePd(SEED)), (fault) => runPdFault(SEED, fault));
    },
  );
});
