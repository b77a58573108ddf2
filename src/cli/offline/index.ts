/** Commands that work on the directory of a process that does not run. They read records with the store's own decoders. */
import type { Command } from 'commander';
import type { App } from '../command.ts';
import { dumpCommand } from './dump.ts';
import { inspectCommand } from './inspect.ts';
import { loadCommand } from './load.ts';
import { unsafeRecoverCommand } from './unsafe-recover.ts';
import { verifyCommand } from './verify.ts';

/** Adds `offline` with its commands. */
export function registerOfflineCommands(program: Command, app: App): void {
  const offline = program
    .command('offline')
    .summary('Inspect, verify, dump, load or recover the data directory of a stopped store')
    .description('Work on the data directories of stopped processes. These commands do not contact the cluster.');
  inspectCommand(offline, app);
  verifyCommand(offline, app);
  dumpCommand(offline, app);
  loadCommand(offline, app);
  unsafeRecoverCommand(offline, app);
}
