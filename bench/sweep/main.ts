/** Changes one thing at a time about 256 clients that put 256 bytes into one region of three replicas, and draws it. */
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { Argument, Command } from 'commander';
import { formatBytes, KIB, MIB } from '../../src/base/units.ts';
import { BENCH_PREFIX } from '../../src/cli/bench/command.ts';
import { type BenchTarget, DataSet, type WorkloadName } from '../../src/cli/bench/workload.ts';
import { duration } from '../../src/cli/common-options.ts';
import { formatCount } from '../../src/cli/text-form.ts';
import { BRAID, type Contender, findPeers, peersFlag } from '../contenders.ts';
import { interruption } from '../scratch.ts';
import { watchSteal } from '../steal.ts';
import { measureInTurns, sideBySide } from '../turns.ts';
import { type Bar, sweepChart } from './chart.ts';
import { type Mix, MIXES, mixOperation } from './ycsb.ts';

interface Point {
  readonly label: string;
  readonly regions?: number;
  /** Further regions, which nobody uses. */
  readonly idle?: number;
  readonly valueBytes?: number;
  readonly clients?: number;
  readonly replicas?: number;
  readonly mix?: Mix;
}

interface SweepFlags {
  readonly peers: readonly string[];
  readonly warmup: number;
  readonly duration: number;
  readonly out: string;
}

/** The points of an inner list are measured on one cluster. */
const DIMENSIONS: Readonly<Record<string, readonly (readonly Point[])[]>> = {
  clients: [[1024, 256, 64, 16, 1].map((clients) => ({ label: formatCount(clients), clients }))],
  values: [16, KIB, 4 * KIB, 16 * KIB, 64 * KIB].map((valueBytes) => [{ label: formatBytes(valueBytes), valueBytes }]),
  ycsb: [MIXES.map((mix) => ({ label: mix, mix }))],
  regions: [
    ...[50, 1300, 10_000].map((regions) => [{ label: formatCount(regions), regions }]),
    [{ label: '50 of 10,000', regions: 50, idle: 9950 }],
  ],
  replicas: [3, 5].map((replicas) => [{ label: String(replicas), replicas }]),
};
/** With many regions three stores compile three times as much code on busy cores, and have leads to share out. */
const REGIONS_WARMUPS = 3;
const KEYS_MAX = 10_000;
/** Below the size at which a region splits. */
const DATA_BYTES_MAX: number = 64 * MIB;

const workloadOf = ({ mix }: Point): WorkloadName => (mix === undefined ? 'put' : mix === 'E' ? 'scan' : 'mixed');

/** Regions are braid's alone: its peers, and braid with one region, are measured beside them as they are. */
const ONE_REGION = 'braid, one region';

async function measure(
  contenders: readonly Contender[],
  points: readonly Point[],
  flags: SweepFlags,
  signal: AbortSignal,
): Promise<Omit<Bar, 'dimension'>[]> {
  const { valueBytes = 256, regions, idle = 0, replicas = 3 } = points[0] as Point;
  const keys = Math.min(KEYS_MAX, DATA_BYTES_MAX / valueBytes);
  const data = new DataSet({ keys, valueBytes, scanLimit: 50, keyPrefix: BENCH_PREFIX, seed: 1 });
  // A region that is split for its load is not one region any more.
  const storeSettings = regions === undefined ? [] : ['raftstore.load-split-qps=0'];
  const setup = { data, regions: regions ?? 1, idle, replicas, storeSettings };
  const entrants = contenders
    .filter(({ workloads }) => points.some((point) => workloads.includes(workloadOf(point))))
    .filter(({ info }) => regions === undefined || info.name !== 'bare')
    .map((contender) => ({ contender, setup, name: contender.info.name }));
  if (regions !== undefined) {
    entrants.push({ contender: BRAID, setup: { ...setup, regions: 1, idle: 0 }, name: ONE_REGION });
  }
  const times = { warmupMs: flags.warmup * (regions === undefined ? 1 : REGIONS_WARMUPS), durationMs: flags.duration };
  return sideBySide(entrants, undefined, signal, async (targets) => {
    const bars: Omit<Bar, 'dimension'>[] = [];
    for (const point of points) {
      const { label, mix, clients = 256 } = point;
      const workload = workloadOf(point);
      const subjects = entrants.flatMap(({ contender, name }, i) => {
        const target = targets[i] as BenchTarget;
        const operation = mix === undefined ? undefined : mixOperation(mix, target, data);
        return contender.workloads.includes(workload)
          ? [{ name, target, data, workload, operation, clients, round: 1 }]
          : [];
      });
      const results = await measureInTurns(subjects, times, signal, (code, error) => {
        process.stderr.write(`first ${code}: ${String(error)}\n`);
      });
      for (const [i, { perSecond, errors }] of results.entries()) {
        const failed = Object.values(errors).reduce((a, b) => a + b, 0);
        bars.push({ value: label, target: subjects[i]?.name ?? '', perSecond, errors: failed });
      }
    }
    return bars;
  });
}

async function sweep(named: readonly string[], flags: SweepFlags): Promise<void> {
  const signal = interruption();
  const contenders = [BRAID, ...findPeers(flags.peers)];
  const versions = contenders.map(({ info }) => `${info.name} ${info.version}`).join(', ');
  const caption = `Operations a second over ${flags.duration / 1000} s on ${availableParallelism()} cores: ${versions}`;
  const stolen = watchSteal();
  const bars: Bar[] = [];
  for (const dimension of named.length === 0 ? Object.keys(DIMENSIONS) : named) {
    for (const points of DIMENSIONS[dimension] ?? []) {
      for (const bar of await measure(contenders, points, flags, signal)) {
        process.stdout.write(`${dimension} ${bar.value}: ${bar.target} ${formatCount(bar.perSecond)}/s\n`);
        bars.push({ dimension, ...bar });
      }
      // An interrupted sweep leaves what it has.
      writeFileSync(flags.out, sweepChart(caption + stolen(), bars));
    }
  }
  process.exitCode = bars.some(({ errors }) => errors > 0) ? 2 : 0;
}

await new Command('bench:sweep')
  .description('Measures one dimension at a time and draws all of them; about half an hour.')
  .addArgument(new Argument('[dimensions...]', 'all without a name').choices(Object.keys(DIMENSIONS)))
  .addOption(peersFlag())
  .option('--warmup <duration>', `before each point; ${REGIONS_WARMUPS} times as long for regions`, duration, 6000)
  .option('--duration <duration>', 'of each point', duration, 10_000)
  .option('--out <file>', 'the picture', '.tmp/sweep.svg')
  .addHelpText('after', '\nExample:\n  npm run bench:sweep -- values regions --peers etcd --duration 5s')
  .action(sweep)
  .parseAsync();
