/**
 * Decides which flags have environment variables. A variable may be left over from another command, and the command line does not show
 * it, so none may select data or confirm a change. Ignoring such a variable could widen a deletion, so it is refused.
 */
import type { Command } from 'commander';
import { UsageError } from './failure.ts';
import type { CliIo } from './io.ts';

const names = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));

/** The connection, credentials and output. */
const OF_EVERY_COMMAND = names(
  `pd context data-dir kafka timeout tls-ca tls-cert tls-key key-file zone
  output key-format value-format no-headers columns sort-by quiet verbose debug log-level log-file`,
);

const SERVERS = /^braid (pd|server|dev|archive run|config check)\b/;
const OF_SERVERS = names(
  `config name addr advertise-addr txn-addr txn-advertise-addr status-addr dashboard-addr join initial-cluster labels memory-shares
  port-base stores pd-members supervised`,
);

/** Call this when the program has all of its commands. */
export function restrictVariables(command: Command, env: CliIo['env'], fullName: string = command.name()): void {
  const isAllowed = (name: string): boolean =>
    OF_EVERY_COMMAND.has(name) || (SERVERS.test(fullName) && OF_SERVERS.has(name));
  for (const option of command.options) {
    const { envVar } = option;
    if (envVar !== undefined && !isAllowed(option.name())) {
      delete option.envVar;
      command.hook('preAction', (_, running) => {
        if (running === command && env[envVar] !== undefined) {
          throw new UsageError(
            `the environment variable ${envVar} is set, but ${option.long} is not read from the environment`,
            `unset ${envVar}, and pass ${option.long} if you need it`,
          );
        }
      });
    }
  }
  command.commands.forEach((child) => restrictVariables(child, env, `${fullName} ${child.name()}`));
}
