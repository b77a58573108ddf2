/**
 * Measures braid with real amounts of data, and prints each goal as a ratio with its spread:
 *
 *   npm run bench -- table                            all parts
 *   npm run bench -- table peers ycsb --keys 100000
 *   npm run bench -- table prepare etcd nats       only loads these data sets
 *
 * Every row is printed and saved as soon as it is measured. A part that fails does not stop the others.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Argument, type Command, Option } from 'commander';
import { commitOf, machineInfo } from '../../src/cli/bench/suite.ts';
import { count, span } from '../../src/cli/common-options.ts';
import { findPeers, peersFlag } from '../contenders.ts';
import { note, print } from '../report.ts';
import { interruption } from '../scratch.ts';
import { watchSteal } from '../steal.ts';
import type { Target } from '../target.ts';
import { mainSet } from './braid.ts';
import { type Context, type Part, type TableFlags, dataSet } from './context.ts';
import { hotTablePart } from './hot-table.ts';
import { largeLevelPart, largePart, largeSet } from './large.ts';
import { cachePart, peersPart } from './peers.ts';
import { productionPart } from './production.ts';
import { type Row, formatRow, isMet, withRow } from './rows.ts';
import { type StoredSet, peerSet, prepare } from './stored.ts';
import { trackerTablePart } from './tracker-table.ts';
import { trackerPart } from './tracker.ts';
import { affinityPart, oneRegionPart, steadyPart, transactionsPart } from './transactions.ts';
import { versionedPart } from './versioned.ts';
import { ycsbPart, ycsbSets } from './ycsb.ts';

const PARTS: Readonly<Record<string, Part>> = {
  versioned: versionedPart,
  transactions: transactionsPart,
  steady: steadyPart,
  'one-region': oneRegionPart,
  affinity: affinityPart,
  tracker: trackerPart,
  'tracker-table': trackerTablePart,
  production: productionPart,
  peers: peersPart,
  cache: cachePart,
  ycsb: ycsbPart,
  'hot-table': hotTablePart,
  large: largePart,
  'large-level': largeLevelPart,
};

const PEERS: readonly string[] = ['etcd', 'nats', 'level'];
const SETS: readonly string[] = ['braid', 'large', 'ycsb-braid', 'ycsb-etcd', ...PEERS];

const contextOf = (flags: TableFlags): Context => ({
  ...flags,
  dir: resolve(flags.dir),
  data: dataSet(flags.keys),
  signal: interruption(),
});

async function runPart(context: Context, name: string, flags: TableFlags): Promise<readonly Row[]> {
  const results = join(context.dir, 'results');
  mkdirSync(results, { recursive: true });
  const about = { startedAt: new Date().toISOString(), commit: commitOf('.'), machine: machineInfo(), flags };
  const file = join(results, `${name}-${about.startedAt.replaceAll(/\D/g, '')}.json`);
  const stolen = watchSteal();
  let rows: readonly Row[] = [];
  note(`part ${name}`);
  try {
    for await (const row of (PARTS[name] as Part)(context)) {
      print(formatRow(row));
      rows = withRow(rows, row);
      writeFileSync(file, `${JSON.stringify({ ...about, rows }, undefined, 2)}\n`);
    }
    note(`part ${name} is done${stolen()}`);
  } catch (error) {
    console.error(`part ${name} failed:`, error);
    process.exitCode = 2;
  }
  return rows;
}

export function define(command: Command): void {
  for (const option of [
    new Option('--dir <directory>', 'where data sets and results are kept; must be on a disk').default('.tmp/table'),
    new Option('--keys <count>', 'entries of 1 KiB in the main data set')
      .default(1_000_000)
      .argParser(count(1_000, 1e9)),
    new Option('--large-keys <count>', 'entries in the large data set; by default ten times --keys').argParser(
      count(1_000, 1e9),
    ),
    peersFlag(PEERS),
    new Option('--rounds <count>', 'rounds of each workload').default(3).argParser(count(1, 100)),
    new Option('--warmup <duration>', 'before the first round').default(5_000, '5s').argParser(span),
    new Option('--duration <duration>', 'of one round on one system').default(4_000, '4s').argParser(span),
    new Option(
      '--settle <duration>',
      'reads after the load until it counts as settled, and longest wait for a quiet machine',
    )
      .default(60_000, '1m')
      .argParser(span),
    new Option('--wait <duration>', 'longest wait for moves, merges and freed space')
      .default(600_000, '10m')
      .argParser(span),
    new Option('--set <section.key=value>', 'a setting of stores or PD; may be repeated')
      .default([], 'none')
      .argParser((setting: string, earlier: readonly string[]) => [...earlier, setting]),
    new Option('--profiles <directory>', 'save a CPU profile of each braid process, which slows it down a little'),
    new Option('--program <file>', 'the dist/cli/main.js of another build'),
    new Option('--baseline <file>', 'the dist/cli/main.js that the part "production" compares with'),
    new Option('--workloads <letters>', 'workloads in the part "ycsb"').default('ABCDEF'),
    new Option(
      '--only-puts',
      'in the parts "production" and "hot-table", measure only puts, and omit the bare cluster',
    ),
    new Option('--only-transactions', 'the same for transactions of 64 callers on any two keys').conflicts('onlyPuts'),
    new Option('--check', 'exit with 5 if a goal is missed'),
  ]) {
    command.addOption(option);
  }
  command
    .command('run', { isDefault: true })
    .description('measure')
    .addArgument(new Argument('[parts...]', 'by default all').choices(Object.keys(PARTS)))
    .action(async (names: readonly string[]) => {
      const flags = command.opts<TableFlags & { check?: true }>();
      const context = contextOf(flags);
      const rows: Row[] = [];
      for (const name of names.length > 0 ? names : Object.keys(PARTS)) {
        if (!context.signal.aborted) {
          rows.push(...(await runPart(context, name, flags)));
        }
      }
      print(`\nAll rows, with ${flags.keys} keys:\n\n${rows.map(formatRow).join('')}`);
      if (rows.some(({ errors = 0 }) => errors > 0)) {
        process.exitCode = 2;
      } else if (flags.check === true && !rows.every(isMet)) {
        process.exitCode ??= 5;
      }
    });
  command
    .command('prepare')
    .description('load data sets for later runs')
    .addArgument(new Argument('<sets...>').choices(SETS))
    .action(async (names: readonly string[]) => {
      const context = contextOf(command.opts<TableFlags>());
      const peers = findPeers(PEERS).map((peer) => peerSet(peer, context.data));
      const sets: StoredSet<Target>[] = [mainSet(context), largeSet(context), ...ycsbSets(context)];
      for (const set of [...sets, ...peers].filter(({ name }) => names.includes(name))) {
        await prepare(context, set);
      }
    });
}
