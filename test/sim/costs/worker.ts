/** Measures the operation that its argument names on a new simulated cluster, and prints the rows as JSON. */
// This import comes first, because the product allocates buffers while it loads.
import { allocated } from './buffers.ts';
import { assert } from '../../../src/base/assert.ts';
import { DEFAULT_TRANSACTIONS_CONFIG } from '../../../src/pd/defaults.ts';
import { CalmCluster } from '../calm-cluster.ts';
import type { SimConfig } from '../case.ts';
import { CountedEngines } from './engines.ts';
import { BOUNDARY, DEFINITIONS, fill, type Load } from './operations.ts';
import { type ByFunction, type Profile, profile } from './profiler.ts';
import { type Costs, costsOf, type OperationName, rounded } from './table.ts';

interface Measurement {
  readonly costs: Costs;
  readonly functions: Profile;
}

export interface MeasuredRow extends Measurement {
  readonly name: string;
}

/** Each of the six replicas keeps a few records of its history even after all changes have expired. */
const GARBAGE_RECORDS_MAX = 6 * 4;
const SETTLE_MS = 10_000;

const name = process.argv[2] as OperationName;
const samplesHeap = process.argv[3] === 'true';
const {
  isIdle = false,
  stores = 3,
  garbageMax = GARBAGE_RECORDS_MAX,
  warmUp,
  loads,
  periodMs,
  prepare,
  run,
} = DEFINITIONS[name];
const engines = new CountedEngines();

async function measure({ cluster }: CalmCluster, work: () => Promise<void>): Promise<Measurement> {
  const counters = () => ({
    messages: cluster.network.delivered,
    syncs: engines.total('syncs'),
    reads: engines.total('reads'),
    writes: engines.total('writes'),
    ...allocated,
  });
  const before = counters();
  const { functions, ...ofV8 } = await profile(work, samplesHeap);
  const after = counters();
  const costs = costsOf((column) =>
    column === 'calls' || column === 'heapBytes' ? ofV8[column] : after[column] - before[column],
  );
  return { costs, functions };
}

/** Subtracts what the cluster does anyway in the same time, and divides the rest among the operations. */
function rowOf({ callers, count }: Load, busy: Measurement, idle: Measurement | undefined): MeasuredRow {
  const share = (total: number, anyway = 0): number => rounded(Math.max(0, total - anyway) / count);
  const shares = (column: keyof Profile): ByFunction =>
    Object.fromEntries(
      Object.entries(busy.functions[column]).map(([label, total]) => [
        label,
        share(total, idle?.functions[column][label]),
      ]),
    );
  return {
    name: callers === undefined ? name : `${name}/${callers}`,
    costs: costsOf((column) => share(busy.costs[column], idle?.costs[column])),
    functions: { calls: shares('calls'), heapBytes: shares('heapBytes') },
  };
}

async function script(calm: CalmCluster): Promise<void> {
  await fill(calm);
  const check = await prepare?.(calm, engines);
  await (warmUp && run(calm, warmUp));
  await calm.sleep(Math.max(SETTLE_MS, periodMs ?? 0));
  let count = warmUp?.count ?? 0;
  const busy: Measurement[] = [];
  for (const load of loads) {
    busy.push(await measure(calm, async () => void (await Promise.all([run(calm, load), calm.sleep(periodMs ?? 0)]))));
    count += load.count;
    check?.(count);
    const left = await engines.garbageRecords();
    assert(left <= garbageMax, `${left} records of garbage are not collected within the periodMs of ${name}`);
  }
  const idle = periodMs === undefined ? undefined : await measure(calm, () => calm.sleep(periodMs));
  process.stdout.write(JSON.stringify(loads.map((load, i) => rowOf(load, busy[i]!, idle))));
}

const DEFAULT_SETTINGS = { raftstore: {}, placement: {}, transactions: DEFAULT_TRANSACTIONS_CONFIG };
/** Logs and versions are collected early, so that each load pays for its own garbage. Rare periodic work makes the wait for that cheap. */
const LOAD_SETTINGS = {
  raftstore: { logGcThreshold: 4, tickMs: 1_000, leaderLeaseMs: 8_000, consistencyCheckMs: 0 },
  placement: { patrolIntervalMs: 2_000, schedulerIntervalMs: 10_000 },
  transactions: { historyMs: 20_000 },
};

const config: Partial<SimConfig> = {
  stores,
  delayMs: [0.1, 0.1],
  probesStores: isIdle,
  redirectsSdk: false,
  measured: {
    engines: (clock) => ({ open: ({ path }) => engines.open(clock, path) }),
    ...(isIdle ? DEFAULT_SETTINGS : LOAD_SETTINGS),
  },
};
await CalmCluster.run([BOUNDARY], script, config, { limitMs: 600_000 });
