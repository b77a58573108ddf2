/** One small, hot table on three limited stores, to which six are added. PD alone decides about splits and moves. */
import { sumOf } from '../../src/base/sum.ts';
import { MIB } from '../../src/base/units.ts';
import type { RunResult } from '../../src/cli/bench/driver.ts';
import { createCpuLimits } from '../cpu-limits.ts';
import { note } from '../report.ts';
import { type Cluster, openScratch, regionCount, storesOf } from './braid.ts';
import { measure, ratioRow, type Series } from './compare.ts';
import { type Context, dataSet } from './context.ts';
import { fill } from './fill.ts';
import type { Row } from './rows.ts';

const STORES = { before: 3, after: 9 } as const;
const KEYS = 20_000;
const VALUE_BYTES = 700;
const CLIENTS_PER_STORE = 96;
/** All stores together leave the rest of a machine with two cores to the clients. */
const TOTAL_CORES = 1.2;
/** After longer stalls, a store would take itself for starved and give up its leaders. */
const PERIOD_US = 25_000;
const ROUND_MS = 15_000;
/** The rounds without limits, before the stores are added, until the goal must be reached, and after that. The last ones of each phase are compared. */
const ROUNDS = { warmup: 2, before: 6, spreading: 20, steady: 4, compared: 3 } as const;
const GOALS = { get: 2.4, put: 2 } as const;

type Calls = keyof typeof GOALS;

/** The limits for load are meant for a whole core. */
const scaledLimits = (cores: number): string[] => [
  `raftstore.load-split-qps=${Math.round(10_000 * cores)}`,
  `raftstore.load-split-flow=${Math.round(30 * MIB * cores)}`,
  `placement.merge-qps-max=${Math.round(5_000 * cores)}`,
  `placement.merge-flow-max=${Math.round(15 * MIB * cores)}`,
];

async function peersByRegion({ admin }: Cluster): Promise<Map<number, number[]>> {
  const { regions } = await admin.regions();
  return new Map(regions.map(({ id, peers }) => [id, peers.map(({ storeId }) => storeId)]));
}

async function* spread(whole: Context, workload: Calls): AsyncIterable<Row> {
  const cores = TOTAL_CORES / STORES.after;
  using limits = createCpuLimits(STORES.after, cores, PERIOD_US);
  if (limits === undefined) {
    return;
  }
  const context = { ...whole, set: [...scaledLimits(cores), ...whole.set], rounds: 1, warmup: 0, duration: ROUND_MS };
  await using target = await openScratch(context, 'empty');
  const data = dataSet(KEYS, VALUE_BYTES);
  await fill(target, data, context.signal, {});
  const run = async (rounds: number): Promise<RunResult[]> => {
    const { length } = storesOf(target);
    const runs: RunResult[] = [];
    while (runs.length < rounds) {
      const load = { workload, clients: CLIENTS_PER_STORE * length };
      const [series] = (await measure(context, load, [{ label: 'braid', target, data }])) as [Series];
      runs.push(...series.runs);
      const rate = Math.round(series.runs[0]?.perSecond ?? 0);
      note(`${length} stores, ${await regionCount(target)} regions: ${rate} ${workload}s/s`);
    }
    return runs;
  };
  const limit = (): void => limits.apply(storesOf(target).map(({ process }) => process.pid));
  // A limited store needs minutes to compile its code, which would understate the rate of the first three.
  await run(ROUNDS.warmup);
  limit();
  const before = await run(ROUNDS.before);
  await Promise.all(Array.from({ length: STORES.after - STORES.before }, () => target.cluster.addStore()));
  limit();
  const spreading = await run(ROUNDS.spreading);
  const placed = await peersByRegion(target);
  const steady = await run(ROUNDS.steady);
  const copies = sumOf(
    [...(await peersByRegion(target))],
    ([id, stores]) => stores.filter((store) => placed.get(id)?.includes(store) === false).length,
  );
  const last = (label: string, runs: readonly RunResult[]): Series => ({ label, runs: runs.slice(-ROUNDS.compared) });
  const series = [last('nine stores', spreading), last('three stores', before)];
  const failures = [...spreading, ...steady].flatMap(({ errors }) => Object.values(errors));
  yield {
    ...ratioRow(`${workload}s to one table, five minutes after three stores became nine`, series, {
      atLeast: GOALS[workload],
    }),
    errors: sumOf(failures, (count) => count),
  };
  const text = `${workload}s to one table: replicas copied after that`;
  const values = [(copies * 60_000) / (ROUNDS.steady * ROUND_MS)];
  yield { text, values, unit: '/min', goal: { atMost: 0 }, detail: `${placed.size} regions` };
}

export async function* hotTablePart(context: Context): AsyncIterable<Row> {
  if (context.onlyPuts !== true) {
    yield* spread(context, 'get');
  }
  yield* spread(context, 'put');
}
