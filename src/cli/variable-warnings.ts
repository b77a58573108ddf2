/**
 * Warns when an environment variable selects the data that a command acts on, or confirms a dangerous change. Such a variable may have
 * been set for another program, and the command line does not show it: with `BRAID_PREFIX`, a backup saves only a part of the cluster.
 */
import type { Command } from 'commander';
import type { CliIo } from './io.ts';

const names = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));

/** Flags that decide which keys, regions, stores, changes or rows a command reads or changes. */
const SELECTIONS = names(
  `after all at audit documents earliest empty-key end ended file filter from from-store from-stores group header-row initial key
  keep-plain key-prefix keys-only kind limit log lost-stores no-documents no-groups older-than partition prefix region revision since
  skip-records start store stream to to-engine to-prefix to-store type until where`,
);

/** Flags that skip a question or a safety check, allow data to be overwritten, or decide whether the change is made at all. */
const CONFIRMATIONS = names(
  `allow-empty allow-older authoritative cancel destroyed dry-run exact force i-understand-data-loss keep on-conflict override replace reset single-writer undelete-since unset yes`,
);

/** @param name a long flag without its dashes */
export const warnsAboutVariable = (name: string): boolean => SELECTIONS.has(name) || CONFIRMATIONS.has(name);

/** Call before the command runs. `--quiet` does not suppress the warnings, because scripts are where a variable goes unnoticed. */
export async function warnAboutVariables(command: Command, io: CliIo): Promise<void> {
  for (const option of command.options) {
    const { envVar } = option;
    const name = option.name();
    if (
      envVar !== undefined &&
      warnsAboutVariable(name) &&
      command.getOptionValueSource(option.attributeName()) === 'env'
    ) {
      const effect = SELECTIONS.has(name) ? ', which selects what this command acts on' : '';
      await io.stderr.write(
        `WARNING: the environment variable ${envVar}=${JSON.stringify(io.env[envVar] ?? '')} sets --${name}${effect}. Unset it if that is not intended.\n`,
      );
    }
  }
}
