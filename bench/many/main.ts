/** What many regions cost by their number alone. Linux only: the figures come from /proc. */
import { join } from 'node:path';
import type { Command } from 'commander';
import { choice, count, duration } from '../../src/cli/common-options.ts';
import { interruption, scratchDirectory } from '../scratch.ts';
import { measureCuts } from './cut.ts';
import { measureQuiet, QUIET_STEPS, type QuietPlan } from './quiet.ts';

const STEPS = ['cut', ...QUIET_STEPS] as const;

export function define(command: Command): void {
  command
    .argument('[steps...]', `${STEPS.join(', ')}; all of them without a name`)
    .option('--regions <count>', 'of every step but cut', count(100, 1_000_000), 10_000)
    .option('--warmup <time>', 'for the regions to come to rest, and their first sleeps to end', duration, 150_000)
    .option('--duration <time>', 'of each measurement at rest', duration, 60_000)
    .option('--keep <directory>', 'holds the regions, so that the next run need not make them')
    .addHelpText(
      'after',
      `
Examples:
  npm run bench -- regions
  npm run bench -- regions idle restart --regions 2000 --keep .tmp/2000`,
    )
    .action(async (names: string[], flags: QuietPlan & { readonly keep?: string }) => {
      const steps = names.length === 0 ? STEPS : names.map(choice(STEPS));
      const signal = interruption();
      using scratch = scratchDirectory();
      if (steps.includes('cut')) {
        await measureCuts(scratch.path, signal);
      }
      const quiet = QUIET_STEPS.filter((step) => steps.includes(step));
      if (quiet.length > 0) {
        await measureQuiet(flags.keep ?? join(scratch.path, 'quiet'), quiet, flags, signal);
      }
    });
}
