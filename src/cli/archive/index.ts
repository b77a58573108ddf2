/** The commands for archives. They parse flags, call `src/backup/archive` and print. */
import type { Command } from 'commander';
import type { App } from '../command.ts';
import { registerChangesCommand } from './changes-command.ts';
import { registerRunCommands } from './run-commands.ts';
import { registerStatusCommands } from './status-commands.ts';

export function registerArchiveCommands(program: Command, app: App): void {
  const summary = 'Back up a cluster continuously, so that it can be restored to a point in time';
  const archive = program.command('archive').summary(summary).description(`${summary}.`);
  registerRunCommands(archive, app);
  registerStatusCommands(archive, app);
  registerChangesCommand(archive, app);
}
