/** The benchmarks of `npm run bench -- NAME`. Each is loaded on demand, so that the others take none of its memory. */
import type { Command } from 'commander';

export interface Benchmark {
  readonly summary: string;
  /** `define` adds the benchmark's arguments, flags and action to the command. */
  readonly load: () => Promise<{ define(command: Command): void }>;
  readonly nodeFlags?: readonly string[];
}

export const BENCHMARKS: ReadonlyMap<string, Benchmark> = new Map(
  Object.entries<Benchmark>({
    manual: { summary: 'every figure of the manual', load: () => import('./manual.ts') },
    run: { summary: 'the speed of plain calls, beside etcd and NATS', load: () => import('./run.ts') },
    compare: { summary: 'the differences between two results that "run" saved', load: () => import('./compare.ts') },
    builds: {
      summary: 'the CPU time of a call in builds that run at the same time, with or without an archive',
      load: () => import('./builds/main.ts'),
    },
    table: {
      summary: 'throughput and region changes with 1 GB and 10 GB of data',
      load: () => import('./table/main.ts'),
    },
    transactions: {
      summary: 'the speed and fairness of transactions on one hot key',
      load: () => import('./transactions/main.ts'),
    },
    merges: {
      summary: 'the regions that automatic merges leave, and what they cost',
      load: () => import('./merges.ts'),
    },
    moves: {
      summary: 'the time and cost of replacing a store, beside etcd, or of moving a large Partition',
      load: () => import('./moves/main.ts'),
    },
    picture: { summary: 'a picture of regions that split, move and merge', load: () => import('./picture/main.ts') },
    memory: { summary: 'the peak memory of stores', load: () => import('./memory.ts') },
    regions: {
      summary: 'the cost of creating, keeping and restarting many regions',
      load: () => import('./many/main.ts'),
    },
    failover: {
      summary: 'the pause and the failed calls while one machine fails, beside etcd',
      load: () => import('./failover/main.ts'),
    },
    backup: { summary: 'the time and memory of a backup and a restore', load: () => import('./backup.ts') },
    archive: {
      summary: 'what an archive loses in a disaster, and what it costs',
      load: () => import('./archive/main.ts'),
    },
    placement: {
      summary: 'the CPU time and memory of PD with many simulated stores',
      load: () => import('./placement.ts'),
      nodeFlags: ['--expose-gc', '--max-old-space-size=4096'],
    },
    'large-cluster': {
      summary: 'how PD repairs, balances and merges 500,000 simulated regions',
      load: () => import('./large-cluster.ts'),
      nodeFlags: ['--expose-gc', '--max-old-space-size=4096'],
    },
    timestamps: { summary: 'the CPU time of a request for timestamps', load: () => import('./timestamps.ts') },
    raft: {
      summary: 'the throughput and memory of the Raft core alone',
      load: () => import('./raft.ts'),
      nodeFlags: ['--expose-gc', '--max-semi-space-size=64'],
    },
    codec: { summary: 'the CPU time of the hand-written and the generated codec', load: () => import('./codec.ts') },
  }),
);
