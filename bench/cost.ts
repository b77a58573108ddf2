/**
 * What each point call and option costs in CPU time, and what regions cost that nobody uses.
 * Linux only: the figures come from /proc.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import { BraidTarget } from '../src/cli/bench/braid-target.ts';
import { type PlanFlags, planFlags, planOf } from '../src/cli/bench/command.ts';
import { DataSet, preload } from '../src/cli/bench/workload.ts';
import { connect } from '../src/client/real.ts';
import { type BraidCluster, startBraid } from './braid-cluster.ts';
import { cutIntoRegions, regionsFlag } from './regions.ts';
import { print } from './report.ts';
import { interruption, scratchDirectory } from './scratch.ts';
import { printCost } from './usage.ts';
import { printPointCalls } from './point-calls.ts';

interface CostFlags extends PlanFlags {
  readonly regions: number;
  readonly idle?: true;
  readonly stream?: true;
  readonly profiles?: string;
  readonly set?: readonly string[];
}

async function measure(cluster: BraidCluster, flags: CostFlags, signal: AbortSignal): Promise<void> {
  const plan = planOf([], flags);
  const data = new DataSet(plan.data);
  await using db = await connect({ pd: cluster.pd, timeoutMs: 60_000 });
  const target = new BraidTarget(db);
  await cutIntoRegions(cluster.pd, data, flags.regions);
  await preload(target, data, signal);
  if (flags.idle !== true) {
    for (const callers of plan.clients) {
      await printPointCalls(cluster, db, { callers, durationMs: plan.durationMs, signal });
    }
    return;
  }
  const rest = async (what: string): Promise<void> => {
    await pause(plan.warmupMs, undefined, { signal });
    print(`${flags.regions} ${what}`);
    await printCost(cluster, '% of a core', () => pause(plan.durationMs, (plan.durationMs * 1000) / 100, { signal }));
  };
  await rest('idle regions');
  if (flags.stream === true) {
    const beganMs = performance.now();
    await db.admin().streams.create('all', { signal });
    await rest(`idle regions of a stream that took ${Math.round((performance.now() - beganMs) / 1000)} s to create`);
  }
}

export function define(command: Command): void {
  command
    .addOption(regionsFlag())
    .option('--idle', 'no requests: what the regions cost by themselves')
    .option('--stream', 'with --idle: and what they cost once a stream records them all')
    .option('--profiles <directory>', 'leave a CPU profile of every server there')
    .option('--set <settings...>', 'of every store, as section.key=value')
    .addHelpText(
      'after',
      `
Examples:
  npm run bench -- cost --clients 64 --duration 1s
  npm run bench -- cost --idle --regions 10000 --warmup 30s --duration 60s`,
    );
  for (const option of planFlags(1).filter(({ long }) => long !== '--rounds')) {
    command.addOption(option);
  }
  command.action(async (flags: CostFlags) => {
    using directory = scratchDirectory();
    await using cluster = await startBraid({
      directory: directory.path,
      profiles: flags.profiles,
      storeSettings: flags.set ?? [],
    });
    await measure(cluster, flags, interruption());
  });
}
