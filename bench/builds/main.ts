/**
 * Compares builds by the CPU time of a call. All sides are under load at the same time, so they meet the same noise. The control is
 * a second copy of the first side, and its difference from that side shows the error. It needs Linux.
 */
import { basename, join, resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { choice, count, duration, words } from '../../src/cli/common-options.ts';
import { UsageError } from '../../src/cli/failure.ts';
import { hasYcsb } from '../go-ycsb.ts';
import { note, print } from '../report.ts';
import { interruption } from '../scratch.ts';
import { watchSteal } from '../steal.ts';
import { findBuild } from './build.ts';
import { withCache } from './cache.ts';
import { type Cache, CACHES, type Flags, type Plan, SDK_LOADS, type SideSpec, YCSB_LOADS } from './plan.ts';
import { type Side, withSides } from './side.ts';
import { CONTROL, formatRound, formatSummary } from './summary.ts';

const ROUND_MS = 15_000;
/** The start of a profiler takes CPU time, which must not count for the calls. */
const PROFILER_START_MS = 2_000;
const ARCHIVE_SUFFIX = '+archive';

async function measure(plan: Plan, sides: readonly Side[], load: string, cache: Cache): Promise<void> {
  // The sides wait for each other after each step. A slower side would otherwise spread its fixed costs over fewer calls.
  const runAll = async (ms: number): Promise<void> => {
    const endMs = performance.now() + ms;
    do {
      await Promise.all(sides.map((side) => side.run(load, ms)));
    } while (performance.now() < endMs);
  };
  // An archiver that fell behind would leave some of its work outside the measurement.
  const untilArchived = (): Promise<unknown> => Promise.all(sides.map((side) => side.untilArchived()));
  note(`warming up for ${load}`);
  await runAll(plan.warmup);
  await untilArchived();
  const { profiles } = plan;
  const saves =
    profiles === undefined
      ? []
      : sides.map((side, i) => side.startProfiles(join(profiles, `${load}-${cache}`, `side-${i + 1}`)));
  if (profiles !== undefined) {
    await runAll(PROFILER_START_MS);
  }
  const startMs = performance.now();
  const stolen = watchSteal();
  const series = sides.map((side) => ({ side, label: side.label, samples: [side.counters()] }));
  const rounds = Math.ceil(plan.duration / ROUND_MS);
  for (let round = 0; round < rounds; round++) {
    await runAll(plan.duration / rounds);
    if (round === rounds - 1) {
      await untilArchived();
    }
    series.forEach(({ side, samples }) => samples.push(side.counters()));
    note(`round ${round + 1} of ${rounds}, ${formatRound(series, round)}`);
  }
  const seconds = Math.ceil((performance.now() - startMs) / 1000);
  const setup = `${plan.callers} callers, ${plan.keys} keys, ${cache} cache, ${seconds} s, Node ${process.versions.node}`;
  print(`\n${load}: CPU time for a call in µs (${setup}${stolen()})\n${formatSummary(series, seconds)}`);
  await Promise.all(saves.map((save) => save()));
}

function specOf(argument: string, dir: string): SideSpec {
  const hasArchive = argument.endsWith(ARCHIVE_SUFFIX);
  const path = hasArchive ? argument.slice(0, -ARCHIVE_SUFFIX.length) : argument;
  return { label: basename(argument), build: findBuild(path, dir), hasArchive };
}

async function run(args: readonly string[], flags: Flags): Promise<void> {
  const chosen = (loads: readonly string[]): string[] => loads.filter((load) => flags.loads.includes(load));
  const loadsOf = { sdk: chosen(SDK_LOADS), ycsb: chosen(YCSB_LOADS) };
  if (loadsOf.ycsb.length > 0 && !hasYcsb()) {
    throw new UsageError('go-ycsb is not on the PATH', 'bench/README.md explains how to build it');
  }
  const [dir, signal] = [resolve(flags.dir), interruption()];
  const specs = args.map((argument) => specOf(argument, dir));
  if (flags.control) {
    specs.push({ ...(specs[0] as SideSpec), label: CONTROL });
  }
  for (const client of (['sdk', 'ycsb'] as const).filter((name) => loadsOf[name].length > 0)) {
    const plan = { ...flags, dir, signal, client };
    await withSides(plan, specs, async (sides) => {
      const directories = sides.map(({ directory }) => directory);
      for (const load of loadsOf[client]) {
        for (const cache of plan.cache) {
          await withCache(cache, directories, () => measure(plan, sides, load, cache));
        }
      }
    });
  }
}

const listFlag = (flags: string, text: string, names: readonly string[], usual: string): Option =>
  new Option(flags, `${text}, separated by commas: ${names.join(', ')}`)
    .argParser((list) => words(list).map(choice(names)))
    .default([usual], usual);

export function define(command: Command): void {
  command
    .argument(
      '<sides...>',
      `"." for this build, a .tgz file or a package directory; append ${ARCHIVE_SUFFIX} for an archiver`,
    )
    .addOption(listFlag('--loads <names>', 'the calls to measure', [...SDK_LOADS, ...YCSB_LOADS], 'put'))
    .addOption(
      listFlag('--cache <states>', 'whether all or half of the value files are in the page cache', CACHES, 'warm'),
    )
    .option('--keys <count>', 'rows', count(1_000, 1e9), 100_000)
    .option('--value-bytes <count>', 'of a row, except with go-ycsb', count(16, 2 ** 20), 1024)
    .option('--regions <count>', 'over which the rows are spread', count(1, 1_000), 10)
    .option('--callers <count>', 'of each side', count(1, 10_000), 64)
    .addOption(new Option('--warmup <duration>', 'before each measurement').argParser(duration).default(30_000, '30s'))
    .addOption(new Option('--duration <duration>', 'of each measurement').argParser(duration).default(180_000, '3m'))
    .option('--no-control', 'omit the second copy of the first side, which shows the error')
    .option('--allocations', 'count the bytes that the stores allocate on their heaps')
    .option('--profiles <directory>', 'save CPU profiles of the servers and archivers, which slows them down')
    .option('--dir <directory>', 'where data sets and packages are kept; must be on a disk', '.tmp/builds')
    .addHelpText(
      'after',
      `
Ratios are to the first side. Examples:
  npm run bench -- builds braidkv-0.15.0.tgz . --loads get,put,ycsb-a
  npm run bench -- builds . .+archive --keys 1000000 --cache warm,half`,
    )
    .action(run);
}
