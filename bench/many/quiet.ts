/** Regions that nobody writes to: at rest, recorded, watched, and when a store is killed. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { bundled } from '../../scripts/bundled-program.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { KIB } from '../../src/base/units.ts';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import { DataSet, preload } from '../../src/cli/bench/workload.ts';
import { connect, connectAdmin } from '../../src/client/real.ts';
import { type BraidCluster, startBraid } from '../braid-cluster.ts';
import { type BenchChild, waitFor } from '../child-process.ts';
import { cutIntoRegions } from '../regions.ts';
import { print } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { printCost, usageOf } from '../usage.ts';

export const QUIET_STEPS = ['idle', 'stream', 'watch', 'restart'] as const;

export interface QuietPlan {
  readonly regions: number;
  readonly warmup: number;
  readonly duration: number;
}

/** Regions that are written to after a restart. */
const SAMPLES = 100;
const LIMIT_MS = 300_000;
/** Regions as small as these would be merged, and one whose lead is being moved is not idle. */
const LEFT_ALONE: readonly string[] = ['placement.split-merge-interval=24h', 'placement.leader-schedule-limit=0'];

async function timed(work: Promise<unknown>): Promise<string> {
  const beganMs = performance.now();
  await work;
  return `${((performance.now() - beganMs) / 1000).toFixed(1)} s`;
}

/** The mean of the stores. */
async function liveHeapBytes({ children }: BraidCluster): Promise<number> {
  const stores = children.slice(1);
  let bytes = 0;
  for (const store of stores) {
    store.process.kill('SIGUSR2');
    bytes += Number((await once(store.process, 'message'))[0]);
  }
  return bytes / stores.length;
}

async function heapOfOneRegion(nodeFlags: readonly string[]): Promise<number> {
  using directory = scratchDirectory();
  await using cluster = await startBraid({ directory: directory.path, nodeFlags });
  return await liveHeapBytes(cluster);
}

async function makeRegions(directory: string, data: DataSet, signal: AbortSignal): Promise<void> {
  await using cluster = await startBraid({ directory, pdSettings: LEFT_ALONE });
  await using db = await connect({ pd: cluster.pd, timeoutMs: LIMIT_MS });
  await preload(new BraidTarget(db), data, signal);
  await cutIntoRegions(cluster.pd, data, data.settings.keys);
  await allLed(cluster);
}

async function allLed({ pd }: BraidCluster): Promise<void> {
  await using admin = await connectAdmin({ pd, timeoutMs: LIMIT_MS });
  await waitFor('a leader of every region', LIMIT_MS, async () => {
    await pause(500);
    const stores = await admin.stores();
    const leaders = stores.reduce((sum, { leaderCount }) => sum + leaderCount, 0);
    return stores.every(({ regionCount }) => regionCount === leaders) ? true : undefined;
  });
}

export async function measureQuiet(
  directory: string,
  steps: readonly (typeof QUIET_STEPS)[number][],
  { regions, warmup, duration }: QuietPlan,
  signal: AbortSignal,
): Promise<void> {
  const nodeFlags = ['--expose-gc', '--import', await bundled('bench/many/heap-probe.ts')];
  const bareBytes = await heapOfOneRegion(nodeFlags);
  const data = new DataSet({ keys: regions, valueBytes: 256, scanLimit: 1, keyPrefix: 'k', seed: 1 });
  if (!existsSync(directory)) {
    await makeRegions(directory, data, signal);
  }
  // A new start spreads the leaders, which splits leave on one store.
  const starting = startBraid({ directory, nodeFlags, pdSettings: LEFT_ALONE });
  const started = await timed(starting);
  await using cluster = await starting;
  print(
    `the whole cluster serves ${started} after its start, and all regions are led ${await timed(allLed(cluster))} later\n`,
  );
  await using db = await connect({ pd: cluster.pd, timeoutMs: LIMIT_MS });
  const admin = db.admin();
  const target = new BraidTarget(db);
  const rest = async (what: string): Promise<void> => {
    await pause(warmup, undefined, { signal });
    print(`${regions} ${what}`);
    await printCost(cluster, '% of a core', () => pause(duration, (duration * 1000) / 100, { signal }));
    print(
      `heap of a store: ${(((await liveHeapBytes(cluster)) - bareBytes) / regions / KIB).toFixed(2)} KiB a region\n`,
    );
  };
  const writeSamples = (): Promise<unknown> =>
    Promise.all(
      Array.from({ length: SAMPLES }, (_, i) => Math.floor((i * regions) / SAMPLES)).map((number) =>
        target.put(data.key(number), data.value(number, 0)),
      ),
    );
  if (steps.includes('idle')) {
    await rest('idle regions');
  }
  if (steps.includes('stream')) {
    await rest(`regions of a stream, created in ${await timed(admin.streams.create('all', { signal }))}`);
  }
  if (steps.includes('watch')) {
    await using watch = db.watch(FULL_RANGE, { signal });
    await rest(`regions under a watch, ready in ${await timed(watch.ready)}`);
    const [delivery] = await Promise.all([timed(watch[Symbol.asyncIterator]().next()), writeSamples()]);
    print(`the watch had the first of ${SAMPLES} puts after ${delivery}\n`);
  }
  if (steps.includes('restart')) {
    await pause(warmup, undefined, { signal });
    const restarted = cluster.restart(cluster.children.at(-1) as BenchChild);
    const usage = restarted.then(() => usageOf('store', cluster.children.at(-1)?.process.pid));
    const [ready, written, { loopUs, othersUs }] = await Promise.all([
      timed(restarted),
      timed(restarted.then(writeSamples)),
      usage,
    ]);
    print(`a killed store serves after ${ready}, with ${((loopUs + othersUs) / 1e6).toFixed(1)} s of CPU`);
    print(`puts to ${SAMPLES} regions, sent then, are answered ${written} after the kill`);
  }
}
