/**
 * `npm run jepsen -- drill` runs braid as the manual tells users to run it. Read this file first.
 *
 * ```text
 * command ──► conductor ──► set-up.ts    follows docs/operating/production.md (page.ts), on the machines of site.ts
 *                      ├──► year.ts      the operations and the accidents
 *                      ├──► traffic.ts   orders for examples/shop, which audit.ts compares with the cluster
 *                      └──► vitals.ts    memory, descriptors and disk, for report.ts
 * ```
 */
import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { count } from '../../src/cli/common-options.ts';
import { dirFlag, path, timeFlag } from '../flags.ts';
import { dataOf } from '../run/record.ts';
import { runGroup, type Surroundings } from '../run/supervisor.ts';
import { VERDICTS } from '../run/verdict.ts';

const CONDUCTOR: string = fileURLToPath(new URL('./conductor.ts', import.meta.url));

export interface DrillPlan {
  readonly duration: number;
  readonly rate: number;
  readonly replace: number;
  readonly timeout: number;
  readonly program?: string;
  readonly old?: string;
}

async function drill(plan: DrillPlan, surroundings: Surroundings): Promise<number> {
  mkdirSync(surroundings.parent, { recursive: true });
  const directory = mkdtempSync(join(realpathSync(surroundings.parent), 'drill-'));
  surroundings.say(`the record of this run is kept in ${directory}`);
  const command = [process.execPath, CONDUCTOR, directory, JSON.stringify(plan)];
  const exitCode = await runGroup(command, surroundings, 'inherit', dataOf(directory));
  if (exitCode === null || exitCode === VERDICTS.pass.exitCode) {
    rmSync(dataOf(directory), { recursive: true, force: true, maxRetries: 5 });
  }
  return exitCode ?? VERDICTS.invalid.exitCode;
}

export function addDrillCommand(program: Command, surroundingsOf: (flags: { dir: string }) => Surroundings): void {
  program
    .command('drill')
    .description('follows the production page, and runs a shop through a year of operations')
    .addOption(timeFlag('--duration', 'of the year; longer if its steps need that', 300_000))
    .option('--rate <count>', 'orders per second', count(1, 500), 5)
    .option('--replace <count>', 'how many of the stores and of the PD members are replaced', count(1, 3), 3)
    .addOption(timeFlag('--timeout', "of the shop's calls; the disaster may lose the orders of twice this time", 5000))
    .option('--program <file>', 'use this package (.tgz) instead of the build', path)
    .option('--old <file>', 'start with this package (.tgz), and upgrade under load', path)
    .addOption(dirFlag())
    .action(async (flags: DrillPlan & { dir: string }) => {
      for (const name of ['program', 'old'] as const) {
        const file = flags[name];
        if (file !== undefined && !(file.endsWith('.tgz') && existsSync(file))) {
          throw new Error(`--${name} must be an existing package (.tgz)`);
        }
      }
      process.exitCode = await drill(flags, surroundingsOf(flags));
    });
}
