/** The commands for backups. They parse flags, call `src/backup` and print. */
import type { Command } from 'commander';
import type { App } from '../command.ts';
import { registerBackupCommand } from './backup-command.ts';
import { registerRestoreCommand } from './restore-command.ts';
import { registerVerifyCommand } from './verify-command.ts';

/** Adds `backup`, `backup verify` and `restore`. */
export function registerBackupCommands(program: Command, app: App): void {
  registerVerifyCommand(registerBackupCommand(program, app), app);
  registerRestoreCommand(program, app);
}
