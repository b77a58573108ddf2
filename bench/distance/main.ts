/**
 * Measures merges, moves and nearest reads across distant and slow links, on real processes.
 *
 *   npm run bench -- distance [CASE...] [--merges 100] [--seconds 30] [--program MAIN_JS]...
 *
 * Several programs are assigned to PD and the stores in turn, which gives a cluster of mixed versions. Name the older one first.
 */
import { Argument, type Command } from 'commander';
import { BUILD } from '../../jepsen-lite/cluster/programs.ts';
import { positive } from '../../src/cli/common-options.ts';
import { print } from '../report.ts';
import { cutFromPd, type Figures, join, merges, replaceStores } from './cases.ts';
import { cutZone, hotKey, nearestGets } from './nearest.ts';

interface Flags {
  readonly merges: number;
  readonly seconds: number;
  readonly program?: string[];
}

function casesOf(flags: Flags): Readonly<Record<string, () => Promise<Figures>>> {
  const options = { programs: flags.program ?? [BUILD] };
  const smallRegions = {
    ...options,
    storeSettings: ['raftstore.region-max-size=24MiB', 'raftstore.region-split-size=16MiB'],
  };
  const overwritten = { dataMib: 87, writeMibPerSecond: 5, overwrites: true, roundTripMs: 200 };

  return {
    'merge-50': () => merges(options, 50, flags.merges),
    'merge-150': () => merges(options, 150, flags.merges),
    'merge-300': () => merges(options, 300, flags.merges),
    'join-slow': () =>
      join(smallRegions, {
        dataMib: 40,
        writeMibPerSecond: 1.5,
        overwrites: false,
        roundTripMs: 2,
        lineMibPerSecond: 3,
      }),
    'join-far': () => join(options, { ...overwritten, lineMibPerSecond: 25 }),
    'join-far-fast': () => join(options, { ...overwritten, lineMibPerSecond: 125 }),
    replace: () => replaceStores(options, 1000),
    'cut-pd': () => cutFromPd(options),
    nearest: () => nearestGets(options, flags.seconds),
    'nearest-cut': () => cutZone(options, flags.seconds),
    'nearest-hot': () => hotKey(options, flags.seconds),
  };
}

async function run(names: readonly string[], flags: Flags): Promise<void> {
  const cases = casesOf(flags);
  for (const name of names.length === 0 ? Object.keys(cases) : names) {
    const figures = await (cases[name] as () => Promise<Figures>)();
    const texts = Object.entries(figures).map(
      ([what, n]) => `${what} ${typeof n === 'number' ? Number(n.toFixed(2)) : n}`,
    );
    print(`${name}: ${texts.join(', ')}`);
  }
  // The relays of a cut link keep their sockets open.
  process.exit(0);
}

export function define(command: Command): void {
  const defaults = { merges: 100, seconds: 30 };
  command
    .addArgument(new Argument('[cases...]', 'by default all').choices(Object.keys(casesOf(defaults))))
    .option('--merges <count>', 'in each merge case', positive, defaults.merges)
    .option('--seconds <count>', 'of each case with nearest reads', positive, defaults.seconds)
    .option('--program <file>', 'the main.js of a build; may be repeated', (file: string, earlier?: string[]) => [
      ...(earlier ?? []),
      file,
    ])
    .action(run);
}
