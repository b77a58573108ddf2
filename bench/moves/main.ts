/**
 * Replaces a store, beside an earlier build and a new member of etcd, or moves a large Partition. It needs Linux, and keeps its data sets
 * under `--dir`.
 */
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { MIB } from '../../src/base/units.ts';
import { count, span } from '../../src/cli/common-options.ts';
import type { Column } from '../../src/cli/output/table.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { findPeers } from '../contenders.ts';
import { note, print, printTable } from '../report.ts';
import { interruption } from '../scratch.ts';
import { dataSet } from '../table/context.ts';
import { directoryOf, openStored, peerSet, prepare } from '../table/stored.ts';
import { JOBS } from './cpu.ts';
import { addEtcdMember } from './etcd-member.ts';
import { type PartitionFlags, runPartition } from './partition-report.ts';
import { openCluster, type Replacement, replaceStore, type Setup } from './replace-store.ts';

interface Flags extends Omit<Setup, 'data' | 'program'>, PartitionFlags {
  readonly keys: number;
  readonly valueBytes: number;
  readonly etcd: boolean;
  readonly baseline?: string;
}

const FIGURES: Readonly<Record<string, (result: Partial<Replacement>) => number | undefined>> = {
  seconds: ({ seconds }) => seconds,
  'CPU seconds of the stores': ({ cpuSeconds }) => cpuSeconds,
  'MiB a second': ({ receivedBytes, seconds = 0 }) => receivedBytes && receivedBytes / MIB / seconds,
  'bytes written for each byte received': ({ writtenBytes, receivedBytes = 0 }) =>
    writtenBytes && writtenBytes / receivedBytes,
  'p99 of the puts, ms': ({ latency }) => latency && latency.quantile(0.99) / 1000,
  'failed puts': ({ errors }) => errors,
  'most memory of a store, MiB': ({ memoryBytes }) => memoryBytes && memoryBytes / MIB,
  'count, seconds': ({ countSeconds }) => countSeconds,
  'deleteRange of half, seconds': ({ deleteSeconds }) => deleteSeconds,
};

function printCpu(label: string, { cpu }: Replacement): void {
  print(`CPU seconds of ${label}. The first store is drained, and the last one is new.`);
  const columns = JOBS.map(
    (job): Column<(typeof cpu)[number]> => ({
      head: job,
      cell: ({ seconds }) => seconds[job].toFixed(1),
      align: 'right',
    }),
  );
  printTable([{ head: 'store', cell: ({ store }) => store }, ...columns], cpu);
}

function printResults(results: ReadonlyMap<string, Partial<Replacement>>): void {
  const [ours = {}] = results.values();
  const columns = [...results].map(
    ([head, result]): Column<string> => ({
      head,
      cell: (name) => {
        const [own, value] = [ours, result].map((each) => FIGURES[name]?.(each));
        const ratio = result !== ours && own && value ? ` (${(value / own).toFixed(2)}x)` : '';
        return (value?.toFixed(2) ?? '') + ratio;
      },
    }),
  );
  printTable([{ head: 'figure', cell: (name) => name }, ...columns], Object.keys(FIGURES));
}

async function run(flags: Flags): Promise<void> {
  const data = dataSet(flags.keys, flags.valueBytes);
  const context = { ...flags, data, dir: resolve(flags.dir), signal: interruption() };
  if (flags.partition !== undefined) {
    return runPartition({ ...context, program: PROGRAM });
  }
  // The older build loads the data, so that both builds can start on copies of it.
  const loader = { ...context, program: flags.baseline ?? PROGRAM };
  const set = { name: `${flags.replicas}-stores`, data, open: (directory: string) => openCluster(loader, directory) };
  const peers = findPeers(flags.etcd ? ['etcd'] : []).map((peer) => peerSet(peer, data));
  for (const each of [set, ...peers]) {
    await prepare(context, each);
  }
  if (flags.prepare === true) {
    return;
  }
  const results = new Map<string, Partial<Replacement>>();
  for (const [label, program] of Object.entries({ braid: PROGRAM, baseline: flags.baseline })) {
    if (program !== undefined) {
      const profiles = flags.profiles && resolve(flags.profiles, label);
      const result = await replaceStore({ ...context, program, profiles }, directoryOf(context, set));
      results.set(label, result);
      note(`${label}: ${result.seconds.toFixed(1)} s`);
      if (profiles !== undefined) {
        printCpu(label, result);
      }
    }
  }
  for (const peer of peers) {
    await using etcd = await openStored(context, peer);
    results.set(peer.name, await addEtcdMember(etcd, context.dir));
  }
  printResults(results);
}

export function define(command: Command): void {
  for (const option of [
    new Option('--dir <directory>', 'where data sets are kept; must be on a disk').default('.tmp/moves'),
    new Option('--keys <count>', 'rows, written in random order').default(1_000_000).argParser(count(1_000, 1e9)),
    new Option('--value-bytes <count>', 'size of a value').default(1_024).argParser(count(16, MIB)),
    new Option('--replicas <count>', 'replicas, and stores before the new one').default(3).argParser(count(1, 7)),
    new Option('--repair', 'kill the store before it is replaced'),
    new Option('--no-etcd', 'do not measure the etcd on the PATH'),
    new Option('--baseline <file>', 'the dist/cli/main.js of an earlier build, which also loads the data'),
    new Option('--settle <duration>', 'longest wait for a quiet machine').default(30_000, '30s').argParser(span),
    new Option('--set <section.key=value...>', 'settings of the stores').default([], 'none'),
    new Option(
      '--profiles <directory>',
      'attribute CPU time to jobs, which slows the stores; keep profiles and logs here',
    ),
    new Option('--partition [measurement]', 'keep all rows in one Partition, and time its move or the cost of its puts')
      .choices(['move', 'puts', 'both'])
      .preset('move')
      .conflicts('baseline'),
    new Option('--rate <count>', 'puts a second into the Partition').default(3_000).argParser(count(1, 1e6)),
    new Option('--limit <duration>', 'longest wait for the Partition to move').default(600_000, '10m').argParser(span),
    new Option('--in-place', 'measure the Partition on the kept data set instead of a copy'),
    new Option('--prepare', 'only load the data'),
  ]) {
    command.addOption(option);
  }
  command.action(run);
}
