/** Compares six stores with three. Each store is limited to a part of a core, so that one machine can stand in for several. */
import type { RunResult } from '../../src/cli/bench/driver.ts';
import { createCpuLimits } from '../cpu-limits.ts';
import { cutIntoRegions, placeEvenly } from '../regions.ts';
import { note } from '../report.ts';
import { rewrite, twoKeys } from '../transactions/ongoing.ts';
import { type Cluster, openBraid, storesOf } from './braid.ts';
import { type Series, measure, ratioRow } from './compare.ts';
import { type Context, dataSet, transactionWarmupMs, untilQuiet } from './context.ts';
import { hotTablePart } from './hot-table.ts';
import type { Row } from './rows.ts';
import { type Opened, openStored } from './stored.ts';

const REGIONS = 24;
const REPLICAS = 3;
const KEYS_MAX = 100_000;
const VALUE_BYTES = 700;
const CLIENTS: readonly number[] = [64, 128, 256, 512, 1024, 2048, 4096];
const P99_US_MAX = 500_000;
/** A repeated round aims at this share of the latency limit. */
const LIMIT_MARGIN = 0.85;
const TRIAL_MS = 2_000;
/** The regions stay as the benchmark has placed them. */
const SETTINGS: readonly string[] = [
  'placement.leader-schedule-limit=0',
  'placement.region-schedule-limit=0',
  'placement.merge-schedule-limit=0',
];

type Calls = 'put' | 'get' | 'transaction';
type Side = Opened<Cluster>;

const GOALS: Readonly<Record<Calls, number>> = { put: 1.7, get: 1.7, transaction: 1.6 };

function measureCalls(context: Context, workload: Calls, side: Side, clients: number): Promise<Series[]> {
  const operation = (random: () => number): Promise<void> => rewrite(side.target.db, twoKeys(side.data, random));
  return workload === 'transaction'
    ? measure(context, { workload: 'put', clients }, [{ ...side, operation }])
    : measure(context, { workload, clients }, [side]);
}

async function runOnce(context: Context, workload: Calls, side: Side, clients: number): Promise<RunResult> {
  const [series] = await measureCalls({ ...context, rounds: 1, warmup: TRIAL_MS / 4 }, workload, side, clients);
  const run = series?.runs[0] as RunResult;
  const p99Ms = Math.round(run.latency.p99Us / 1000);
  note(`${side.label}, ${clients} clients: ${Math.round(run.perSecond)} ${workload}s/s, p99 ${p99Ms} ms`);
  return run;
}

/** Returns the number of clients with the highest rate in a short trial. It may exceed the latency limit by half, because full rounds only lower it. */
async function bestClients(context: Context, workload: Calls, side: Side): Promise<number> {
  let best = { clients: CLIENTS[0] as number, perSecond: 0 };
  for (const clients of CLIENTS.slice(1)) {
    const run = await runOnce({ ...context, duration: TRIAL_MS }, workload, side, clients);
    if (run.latency.p99Us > 1.5 * P99_US_MAX) {
      break;
    }
    best = run.perSecond > best.perSecond ? run : best;
  }
  return best.clients;
}

/** A trial is too short to meet the compactions that a full round meets. So a round above the latency limit is repeated with fewer clients. */
async function roundWithinLimit(context: Context, workload: Calls, side: Side, clients: number): Promise<RunResult> {
  const run = await runOnce(context, workload, side, clients);
  if (run.latency.p99Us <= P99_US_MAX || clients === 1) {
    return run;
  }
  const share = Math.max(1 / 2, (LIMIT_MARGIN * P99_US_MAX) / run.latency.p99Us);
  return roundWithinLimit(context, workload, side, Math.floor(clients * share));
}

/** The clusters take turns, so that a change in the speed of the machine affects both. */
async function measureAtBest(context: Context, workload: Calls, sides: readonly Side[]): Promise<Series[]> {
  const clusters: { readonly side: Side; readonly firstClients: number; readonly runs: RunResult[] }[] = [];
  for (const side of sides) {
    clusters.push({ side, firstClients: await bestClients(context, workload, side), runs: [] });
  }
  for (let round = 0; round < context.rounds; round++) {
    for (const { side, firstClients, runs } of clusters) {
      runs.push(await roundWithinLimit(context, workload, side, runs.at(-1)?.clients ?? firstClients));
    }
  }
  return clusters.map(({ side, runs }) => ({
    label: `${side.label} (${runs.map(({ clients }) => clients).join('/')} clients)`,
    runs,
  }));
}

function openCluster(context: Context, stores: number): Promise<Opened<Cluster>> {
  return openStored(context, {
    name: `${stores}-stores`,
    data: dataSet(Math.min(KEYS_MAX, context.keys), VALUE_BYTES),
    open: (directory) => openBraid({ ...context, set: [...SETTINGS, ...context.set] }, directory, undefined, stores),
  });
}

async function prepareCluster(context: Context, braid: Side, workloads: readonly Calls[]): Promise<void> {
  await cutIntoRegions(braid.target.address, braid.data, REGIONS);
  await placeEvenly(braid.target.admin, context.wait);
  // A limited process would take minutes to optimize its code.
  for (const workload of workloads.toReversed()) {
    const warmupMs = workload === 'transaction' ? transactionWarmupMs(context) : context.warmup;
    const duration = (warmupMs * storesOf(braid.target).length) / REPLICAS;
    await measureCalls({ ...context, rounds: 1, duration, warmup: 0 }, workload, braid, 256);
  }
}

export async function* scaleOutPart(context: Context): AsyncIterable<Row> {
  yield* scaleOut(context, ['get', 'put']);
  yield* hotTablePart(context);
}

export async function* scaleOut(context: Context, workloads: readonly Calls[]): AsyncIterable<Row> {
  using limits = createCpuLimits(6 + 3, context.storeCpu / 100);
  if (limits === undefined) {
    note('scale-out is skipped, because this process cannot create a cgroup with a CPU limit');
    return;
  }
  await using six = await openCluster(context, 6);
  await using three = await openCluster(context, 3);
  await prepareCluster(context, six, workloads);
  await prepareCluster(context, three, workloads);
  await untilQuiet(context);
  limits.apply([six, three].flatMap(({ target }) => storesOf(target).map(({ process }) => process.pid)));
  for (const workload of workloads) {
    const series = await measureAtBest(context, workload, [six, three]);
    yield ratioRow(`${workload}s, six limited stores against three`, series, { atLeast: GOALS[workload] });
  }
}
