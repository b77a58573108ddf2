/**
 * Measures braid, the bare pipeline, and etcd and NATS where they are installed, with the same clients, keys and values on the same machine:
 *
 *   npm run bench                                      all workloads, three rounds
 *   npm run bench -- put get --clients 1,256 --rounds 1
 *   npm run bench -- --pd 127.0.0.1:2379               a running cluster instead of one of its own
 *   npm run bench -- compare before.json after.json
 *
 * Each round starts all clusters anew, with three members and empty data directories, and measures them in turns.
 */
import { mkdirSync, statfsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Command, Option } from 'commander';
import { prefix } from '../src/client/kv/ranges.ts';
import { connect } from '../src/client/real.ts';
import { BENCH_PREFIX, type PlanFlags, planFlags, planOf, saveReport } from '../src/cli/bench/command.ts';
import { type BenchReport, cellsOf, newReport, ratiosWithin } from '../src/cli/bench/report.ts';
import { CELL_SHAPE, formatUs, ratioShape } from '../src/cli/bench/shapes.ts';
import { type Plan, commitOf, machineInfo } from '../src/cli/bench/suite.ts';
import type { OnError, RunResult } from '../src/cli/bench/driver.ts';
import { DataSet } from '../src/cli/bench/workload.ts';
import { formatCount } from '../src/cli/text-form.ts';
import { BRAID, findPeers, peersFlag, runningBraid } from './contenders.ts';
import { goalsOf } from './goals.ts';
import { regionsFlag } from './regions.ts';
import { note, printTable } from './report.ts';
import { interruption } from './scratch.ts';
import { watchSteal } from './steal.ts';
import { measureInTurns, sideBySide } from './turns.ts';

const ROUNDS_DEFAULT = 3;
const root: string = fileURLToPath(new URL('..', import.meta.url));

interface RunFlags extends PlanFlags {
  readonly pd?: string;
  readonly peer: boolean;
  readonly peers: readonly string[];
  readonly regions: number;
  readonly dir: string;
  readonly save?: string;
  readonly check?: true;
}

const noteResult = ({ target, perSecond, latency, clientCpu }: RunResult): void =>
  note(
    `  ${target}: ${formatCount(perSecond)} ops/s, p50 ${formatUs(latency.p50Us)} ms, p99 ${formatUs(latency.p99Us)} ms, client CPU ${Math.round(clientCpu * 100)}%`,
  );

const onError: OnError = (code, error) =>
  note(`  first ${code}: ${error instanceof Error ? error.message : String(error)}`);

/** A cluster of somebody else is left without the benchmark's keys. */
async function clean(pd: string): Promise<void> {
  await using db = await connect({ pd: pd.split(','), timeoutMs: 60_000 });
  await db.deleteRange(prefix(BENCH_PREFIX));
}

/** Syncing costs nothing on a file system in memory, which makes every figure of writes worthless. */
function fileSystemOf(directory: string): string {
  const NAMES: Readonly<Record<number, string>> = {
    0xef53: 'ext4',
    0x58465342: 'xfs',
    0x9123683e: 'btrfs',
    0x794c7630: 'overlayfs',
    0x01021994: 'tmpfs',
  };
  const { type } = statfsSync(directory);
  return NAMES[type] ?? `type 0x${type.toString(16)}`;
}

async function measure(plan: Plan, flags: RunFlags, signal: AbortSignal): Promise<BenchReport> {
  const braid = flags.pd === undefined ? BRAID : runningBraid(flags.pd);
  const peers = findPeers(flags.peer ? flags.peers : []);
  const setup = { data: new DataSet(plan.data), replicas: 3, regions: flags.regions };
  mkdirSync(flags.dir, { recursive: true });
  const fileSystem = fileSystemOf(flags.dir);
  if (fileSystem === 'tmpfs') {
    note(`${flags.dir} lies in memory: writes are not synced to a disk there; choose another one with --dir`);
  }
  const startedAt = new Date().toISOString();
  const runs: RunResult[] = [];
  for (let round = 1; round <= plan.rounds; round++) {
    const contenders = [braid, ...peers].filter(({ workloads }) => plan.workloads.some((w) => workloads.includes(w)));
    note(`round ${round} of ${plan.rounds}: writing ${plan.data.keys} keys of ${plan.data.valueBytes} bytes`);
    const stolen = watchSteal();
    const entrants = contenders.map((contender) => ({ contender, setup }));
    await sideBySide(entrants, flags.dir, signal, async (targets) => {
      for (const workload of plan.workloads) {
        const able = targets.filter((_, i) => contenders[i]?.workloads.includes(workload) === true);
        for (const clients of plan.clients) {
          note(`round ${round} of ${plan.rounds}: ${workload}, ${clients} clients`);
          const subjects = able.map((target) => ({ target, data: setup.data, workload, clients, round }));
          const results = await measureInTurns(subjects, plan, signal, onError);
          results.forEach(noteResult);
          runs.push(...results);
        }
      }
    });
    note(`round ${round} of ${plan.rounds} is over${stolen()}`);
  }
  if (flags.pd !== undefined) {
    await clean(flags.pd);
  }
  return newReport({
    startedAt,
    commit: commitOf(root),
    machine: { ...machineInfo(), fileSystem },
    targets: [
      { ...braid.info, setup: braid.info.setup + (flags.regions > 1 ? `, ${flags.regions} regions` : '') },
      ...peers.map(({ info }) => info),
    ],
    settings: { ...plan.data, warmupMs: plan.warmupMs, durationMs: plan.durationMs, rounds: plan.rounds },
    runs,
  });
}

/** @returns whether every goal that was measured is met */
function printReport(report: BenchReport): boolean {
  printTable(CELL_SHAPE.columns, cellsOf(report));
  for (const { name } of report.targets.slice(1)) {
    const ratios = ratiosWithin(report, 'braid', name);
    if (ratios.length > 0) {
      printTable(ratioShape(name, 'braid').columns, ratios);
    }
  }
  const goals = goalsOf(report);
  if (goals.length > 0) {
    printTable<(typeof goals)[number]>(
      [
        { head: 'goal', cell: ({ text }) => text },
        { head: 'reached', cell: ({ reached }) => `${reached.toFixed(2)}x`, align: 'right' },
        { head: 'met', cell: ({ isMet }) => (isMet ? 'yes' : 'no') },
      ],
      goals,
    );
  }
  return goals.every(({ isMet }) => isMet);
}

export function define(command: Command): void {
  command
    .argument('[workloads...]', 'put, get, scan, mixed; by default all')
    .addOption(new Option('--pd <endpoints>', 'measure this running cluster instead of starting one'))
    .addOption(regionsFlag().conflicts('pd'))
    .addOption(new Option('--no-peer', 'measure braid alone'))
    .addOption(peersFlag())
    .addOption(
      new Option('--dir <directory>', 'where data directories are made; must be on a disk').default(
        join(root, '.tmp'),
        '.tmp',
      ),
    )
    .addOption(new Option('--save <file>', 'write the whole result there'))
    .addOption(new Option('--check', 'exit code 5 when a goal is missed'));
  for (const option of planFlags(ROUNDS_DEFAULT)) {
    command.addOption(option);
  }
  command.action(async (names: string[], flags: RunFlags) => {
    const report = await measure(planOf(names, flags), { ...flags, dir: resolve(flags.dir) }, interruption());
    if (flags.save !== undefined) {
      await saveReport(report, flags.save);
      note(`saved as ${flags.save}`);
    }
    const areGoalsMet = printReport(report);
    if (cellsOf(report).some((cell) => cell.errors > 0)) {
      process.exitCode = 2;
    } else if (flags.check === true && !areGoalsMet) {
      process.exitCode = 5;
    }
  });
}
