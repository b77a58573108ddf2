/** Compares six stores with three. Each store is limited to a part of a core, so that one machine can stand in for several. */
import type { RunResult } from '../../src/cli/bench/driver.ts';
import { median } from '../../src/cli/bench/report.ts';
import { waitFor } from '../child-process.ts';
import { type CpuLimits, createCpuLimits } from '../cpu-limits.ts';
import { cutIntoRegions } from '../regions.ts';
import { note } from '../report.ts';
import { type Cluster, openBraid, storesOf } from './braid.ts';
import { type Series, type Side, measure, ratioRow } from './compare.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { openStored } from './stored.ts';

const REGIONS = 24;
const REPLICAS = 3;
const KEYS_MAX = 100_000;
const VALUE_BYTES = 700;
const CLIENTS: readonly number[] = [64, 128, 256, 512, 1024, 2048, 4096];
const P99_US_MAX = 500_000;
const TRIAL_MS = 2_000;
/** The regions stay as the benchmark has placed them. */
const SETTINGS: readonly string[] = [
  'placement.leader-schedule-limit=0',
  'placement.region-schedule-limit=0',
  'placement.merge-schedule-limit=0',
];

/** Gives every store the same number of replicas and leaders. PD would tolerate large differences between such small stores. */
async function balance({ admin }: Cluster, limitMs: number): Promise<void> {
  const stores = (await admin.stores()).map(({ id }) => id);
  await waitFor('balanced regions', limitMs, async () => {
    const steps = (await admin.regions()).regions.flatMap(({ id, peers, leader }, i) => {
      const wanted = Array.from({ length: REPLICAS }, (_, j) => stores[(i + j) % stores.length] as number);
      const fromStore = peers.find(({ storeId }) => !wanted.includes(storeId))?.storeId;
      const toStore = wanted.find((store) => peers.every(({ storeId }) => storeId !== store));
      if (fromStore !== undefined && toStore !== undefined) {
        return [admin.moveRegion(id, { fromStore, toStore })];
      }
      return fromStore === undefined && leader?.storeId === wanted[0]
        ? []
        : [admin.transferLeader(id, wanted[0] as number)];
    });
    // A region refuses a step while its previous one is running.
    await Promise.allSettled(steps);
    return steps.length === 0 ? true : undefined;
  });
}

/** Measures with the number of clients that gave the highest rate within the latency limit in a short trial, or with fewer if they exceed it. */
async function atBest(context: Context, workload: 'put' | 'get', side: Side): Promise<Series> {
  const once = async (clients: number, duration: number): Promise<RunResult> => {
    const [series] = await measure({ ...context, rounds: 1, warmup: TRIAL_MS / 4, duration }, { workload, clients }, [
      side,
    ]);
    const run = series?.runs[0] as RunResult;
    note(
      `${side.label}, ${clients} clients: ${run.perSecond} ${workload}s/s, p99 ${Math.round(run.latency.p99Us / 1000)} ms`,
    );
    return run;
  };
  let best = { clients: CLIENTS[0] as number, perSecond: 0 };
  for (const clients of CLIENTS.slice(1)) {
    const run = await once(clients, TRIAL_MS);
    if (run.latency.p99Us > 1.5 * P99_US_MAX) {
      break;
    }
    best = run.latency.p99Us <= P99_US_MAX && run.perSecond > best.perSecond ? run : best;
  }
  let { clients } = best;
  const runs: RunResult[] = [];
  while (runs.length < context.rounds) {
    runs.push(await once(clients, context.duration));
    // A trial is too short to meet the compactions that a full round meets.
    if (median(runs.map(({ latency }) => latency.p99Us)) > P99_US_MAX && clients > 1) {
      clients /= 2;
      runs.length = 0;
    }
  }
  const p99 = runs.map(({ latency }) => Math.round(latency.p99Us / 1000)).join('/');
  return { label: `${side.label} (${clients} clients, p99 ${p99} ms)`, runs };
}

async function measureCluster(
  context: Context,
  stores: number,
  limits: CpuLimits,
): Promise<Record<'gets' | 'puts', Series>> {
  const data = dataSet(Math.min(KEYS_MAX, context.keys), VALUE_BYTES);
  await using braid = await openStored(context, {
    name: `${stores}-stores`,
    data,
    open: (directory) => openBraid({ ...context, set: [...SETTINGS, ...context.set] }, directory, undefined, stores),
  });
  await cutIntoRegions(braid.target.address, data, REGIONS);
  await balance(braid.target, context.wait);
  // A limited process would take minutes to optimize its code.
  for (const workload of ['put', 'get'] as const) {
    await measure(
      { ...context, rounds: 1, duration: (context.warmup * stores) / REPLICAS, warmup: 0 },
      { workload, clients: 256 },
      [braid],
    );
  }
  await untilQuiet(context);
  limits.apply(storesOf(braid.target).map(({ process }) => process.pid));
  return { gets: await atBest(context, 'get', braid), puts: await atBest(context, 'put', braid) };
}

export async function* scaleOutPart(context: Context): AsyncIterable<Row> {
  using limits = createCpuLimits(6, context.storeCpu / 100);
  if (limits === undefined) {
    note('scale-out is skipped, because this process cannot create a cgroup with a CPU limit');
    return;
  }
  const three = await measureCluster(context, 3, limits);
  const six = await measureCluster(context, 6, limits);
  for (const calls of ['gets', 'puts'] as const) {
    yield ratioRow(`${calls}, six limited stores against three`, [six[calls], three[calls]], { atLeast: 1.7 });
  }
}
