/** Measures transactions of many processes on one key. */
import type { Command } from 'commander';
import { count, duration } from '../../src/cli/common-options.ts';
import { print } from '../report.ts';
import { interruption } from '../scratch.ts';
import { formatRow } from '../table/rows.ts';
import type { Flags } from './context.ts';
import { hotKey } from './hot-key.ts';

async function run(flags: Flags): Promise<void> {
  for await (const row of hotKey({ ...flags, signal: interruption() })) {
    print(formatRow(row));
  }
}

export function define(command: Command): void {
  command
    .option('--processes <count>', 'that use the key', count(2, 256), 32)
    .option('--rounds <count>', 'how often each figure is measured', count(1, 100), 3)
    .option('--warmup <time>', 'before the first round', duration, 2_000)
    .option('--duration <time>', 'of each round', duration, 3_000)
    .option('--dir <directory>', 'where the data is kept; must be on a disk', '.tmp')
    .option('--profiles <directory>', 'leave CPU profiles of the servers there')
    .action(run);
}
