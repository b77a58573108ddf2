/** One full region is found too large, and its stores cut it into small ones by themselves. */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { KIB, MIB } from '../../src/base/units.ts';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import { DataSet, preload } from '../../src/cli/bench/workload.ts';
import { connect, connectAdmin } from '../../src/client/real.ts';
import { startBraid } from '../braid-cluster.ts';
import { waitFor } from '../child-process.ts';
import { print } from '../report.ts';
import { printCost } from '../usage.ts';

const SIZES_MIB: readonly number[] = [10, 41, 82];
const REGION_KIB = 32;
const LIMIT_MS = 600_000;

async function fill(directory: string, data: DataSet, signal: AbortSignal): Promise<void> {
  await using cluster = await startBraid({ directory, storeSettings: ['raftstore.load-split-qps=0'] });
  await using db = await connect({ pd: cluster.pd, timeoutMs: LIMIT_MS });
  await preload(new BraidTarget(db), data, signal);
}

export async function measureCuts(parent: string, signal: AbortSignal): Promise<void> {
  for (const mib of SIZES_MIB) {
    const directory = join(parent, `cut-${mib}`);
    // With its key and its header an entry takes just under a KiB.
    const keys = (mib * MIB) / KIB;
    const data = new DataSet({ keys, valueBytes: 990, scanLimit: 1, keyPrefix: 'k', seed: 1 });
    await fill(directory, data, signal);
    await using cluster = await startBraid({
      directory,
      storeSettings: [
        `raftstore.region-split-size=${REGION_KIB}KiB`,
        `raftstore.region-max-size=${1.5 * REGION_KIB}KiB`,
      ],
    });
    await using admin = await connectAdmin({ pd: cluster.pd });
    await printCost(cluster, 'ms of CPU for each MiB', async () => {
      const beganMs = performance.now();
      const made = await waitFor('the last region', LIMIT_MS, async () => {
        await pause(200);
        const { region } = await admin.region({ key: data.end() });
        if (Buffer.compare(region.range.start, data.key(keys - 2 * REGION_KIB)) < 0) {
          return undefined;
        }
        const { regions, holes } = await admin.regions();
        return holes.length === 0 ? regions.length : undefined;
      });
      print(`${mib} MiB cut into ${made} regions in ${((performance.now() - beganMs) / 1000).toFixed(1)} s`);
      return mib * 1000;
    });
  }
}
