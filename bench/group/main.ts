/** Measures task groups on real processes. The exit code is 1 if a time exceeds its limit. */
import type { Command } from 'commander';
import { positive } from '../../src/cli/common-options.ts';
import { backendsFlag, REGIONS, withGroups } from '../../test/integration/group/backends.ts';
import { measureTimes } from './times.ts';

export function define(command: Command): void {
  command
    .addOption(backendsFlag())
    .option('--rounds <count>', 'how often each time is measured', positive, 5)
    .action(async ({ backends, rounds }: { backends: readonly string[]; rounds: number }) => {
      const isGood = await withGroups(backends, {}, (groups) => measureTimes(groups, REGIONS, rounds));
      process.exitCode = isGood ? 0 : 1;
    });
}
