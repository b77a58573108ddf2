/** Measures transactions, locks and increments. Systems that are compared run side by side and take turns. */
import { Argument, type Command } from 'commander';
import { count, duration } from '../../src/cli/common-options.ts';
import { print } from '../report.ts';
import { interruption } from '../scratch.ts';
import { watchSteal } from '../steal.ts';
import { formatRow, isMet } from '../table/rows.ts';
import type { Flags, Part } from './context.ts';
import { increments, locks } from './coordination.ts';
import { hot } from './hot.ts';
import { hotKey } from './hot-key.ts';
import { sustained } from './sustained.ts';
import { transfers } from './transfers.ts';

const QUICK_PARTS: Readonly<Record<string, Part>> = { transfers, hot, locks, increments };
const PARTS: Readonly<Record<string, Part>> = { ...QUICK_PARTS, 'hot-key': hotKey, sustained };

async function run(names: readonly string[], flags: Flags): Promise<void> {
  const context = { ...flags, signal: interruption() };
  const steal = watchSteal();
  let [rows, met] = [0, 0];
  for (const name of names.length === 0 ? Object.keys(QUICK_PARTS) : names) {
    for await (const row of (PARTS[name] as Part)(context)) {
      print(formatRow(row));
      rows++;
      met += Number(isMet(row));
    }
  }
  print(`${met} of ${rows} rows met their goals${steal()}`);
}

export function define(command: Command): void {
  command
    .addArgument(
      new Argument('[parts...]', 'all but hot-key and sustained if none is named').choices(Object.keys(PARTS)),
    )
    .option('--accounts <count>', 'for the part transfers', count(2, 10_000_000), 100_000)
    .option('--processes <count>', 'for the part hot-key', count(2, 256), 32)
    .option('--minutes <count>', 'of load in the part sustained', count(15, 1_440), 30)
    .option('--rounds <count>', 'how often each ratio is measured', count(1, 100), 3)
    .option('--warmup <time>', 'of each system, before the first round', duration, 2_000)
    .option('--duration <time>', 'of each system in each round', duration, 3_000)
    .option('--dir <directory>', 'where the data is kept; must be on a disk', '.tmp')
    .option('--profiles <directory>', 'leave CPU profiles of the servers there')
    .addHelpText('after', '\nExample:\n  npm run bench -- transactions transfers hot')
    .action(run);
}
