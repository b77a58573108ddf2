/** Prepares the data sets of `--partition`, runs the selected measurements and prints them. */
import { copyFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { formatBytes } from '../../src/base/units.ts';
import { printTable } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import type { Cluster } from '../table/braid.ts';
import { readIntoPageCache } from '../table/page-cache.ts';
import { directoryOf, prepare, type StoredSet } from '../table/stored.ts';
import { untilCalm } from '../turns.ts';
import {
  costOfPuts,
  movePartition,
  openPartitionCluster,
  type PartitionMove,
  type PartitionSetup,
} from './partition.ts';
import { copyCluster, openCluster } from './replace-store.ts';

const CALM_MS = 1_000;

export interface PartitionFlags {
  readonly partition?: 'move' | 'puts' | 'both';
  readonly rate: number;
  readonly limit: number;
  readonly inPlace?: true;
  readonly prepare?: true;
}

type Row = readonly [figure: string, value: string];

const printRows = (rows: readonly Row[]): void =>
  printTable<Row>(
    [
      { head: 'figure', cell: ([figure]) => figure },
      { head: 'value', cell: ([, value]) => value },
    ],
    rows,
  );

function rowsOf(move: PartitionMove): Row[] {
  const share = (bytes: number, whole: number): string =>
    `${formatBytes(bytes)} of ${formatBytes(whole)} (${((100 * bytes) / whole).toFixed(0)} %)`;
  return [
    ['seconds', `${move.hasArrived ? '' : 'not moved after '}${move.seconds.toFixed(1)}`],
    ['snapshots sent', String(move.snapshotsSent)],
    ['snapshots that failed', String(move.snapshotsFailed)],
    ['failed puts', String(move.errors)],
    ['puts a second', (move.latency.count / move.seconds).toFixed(0)],
    ['p99 of the puts, ms', (move.latency.quantile(0.99) / 1000).toFixed(0)],
    ['most memory of a store', share(move.memoryBytes, move.budgetBytes)],
    ['size in PD before the move', share(move.reportedBytes[0], move.realBytes)],
    [
      `size in PD ${move.hasArrived ? 'a minute after it' : 'at the end'}`,
      share(move.reportedBytes[1], move.realBytes),
    ],
  ];
}

export async function runPartition(setup: PartitionSetup & PartitionFlags): Promise<void> {
  const { data, replicas } = setup;
  const profiles = setup.profiles && resolve(setup.profiles);
  const large: StoredSet<Cluster> = {
    name: `partition-of-${replicas}`,
    data,
    open: (directory) => openPartitionCluster(setup, directory),
  };
  const small: StoredSet<Cluster> = {
    name: `${replicas}-stores`,
    data,
    open: (directory) => openCluster(setup, directory),
  };
  for (const set of setup.partition === 'move' ? [large] : [large, small]) {
    await prepare(setup, set);
  }
  if (setup.prepare === true) {
    return;
  }
  using scratch = scratchDirectory(setup.dir);
  const directoryFor = async (set: StoredSet<Cluster>): Promise<string> => {
    const directory = setup.inPlace === true ? directoryOf(setup, set) : join(scratch.path, set.name);
    if (setup.inPlace !== true) {
      copyCluster(directoryOf(setup, set), directory);
    }
    await readIntoPageCache(directory);
    return directory;
  };
  const settle = (): Promise<void> => untilCalm(CALM_MS, Math.floor(setup.settle / CALM_MS));
  await using braid = await openPartitionCluster(setup, await directoryFor(large), profiles);
  if (setup.partition !== 'move') {
    await using other = await small.open(await directoryFor(small));
    await settle();
    const [largeUs = 0, smallUs = 0] = await costOfPuts(setup, [braid, other]);
    printRows([
      ['CPU time of a put in the Partition, µs', largeUs.toFixed(0)],
      ['CPU time of a put in small regions, µs', smallUs.toFixed(0)],
      ['ratio', (largeUs / smallUs).toFixed(2)],
    ]);
  }
  if (setup.partition !== 'puts') {
    await settle();
    const move = await movePartition(setup, braid);
    printRows(rowsOf(move));
    process.exitCode = move.hasArrived ? 0 : 1;
  }
  if (profiles !== undefined) {
    await braid.cluster.stop();
    for (const { name } of braid.cluster.children) {
      copyFileSync(join(braid.directory, `${name}.log`), join(profiles, `${name}.log`));
    }
  }
}
