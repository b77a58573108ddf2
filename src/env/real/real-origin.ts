/** Describes this process in the terms by which an administrator can find it. */
import { hostname } from 'node:os';
import { basename } from 'node:path';

export const realOrigin = (): { program: string; host: string; pid: number } => ({
  // With `node --eval`, the first argument belongs to the program, and may be a secret.
  program: process.execArgv.some((flag) => /^(-e|-pe?|--eval|--print)(=|$)/.test(flag))
    ? 'node'
    : basename(process.argv[1] ?? 'node'),
  host: hostname(),
  pid: process.pid,
});
