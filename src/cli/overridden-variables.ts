/**
 * The command line wins over the environment: a variable is ignored if an argument or a flag excludes its flag. Variables that only
 * hold a change back, such as `BRAID_DRY_RUN`, are not listed here, so a command that cannot honor them refuses to run.
 */
import type { Command } from 'commander';

/**
 * Each row has a pattern for the names of commands, and alternatives that exclude each other. An alternative lists arguments and
 * flags by their camel-case names. `name=value` stands for only that value.
 */
const EXCLUSIONS: readonly (readonly [commands: RegExp, ...alternatives: string[]])[] = [
  [/./, 'prefix', 'start end'],
  [/./, 'wait allReplicas', 'detach'],
  [/./, 'quiet', 'verbose'],
  [/./, 'expectEpoch', 'expectVersion'],
  [/^braid del$/, 'key emptyKey', 'prefix start end'],
  [/^braid cas$/, 'expect', 'absent', 'ifRevision'],
  [/^braid touch$/, 'ttl', 'persist'],
  [/^braid (watch|archive changes)$/, 'prefix', 'key', 'stream'],
  [/^braid watch$/, 'since', 'earliest', 'after', 'revision', 'initial'],
  [/^braid import$/, 'header=false', 'headerRow'],
  [/^braid restore$/, 'exact', 'onConflict=refuse onConflict=keep onConflict=newer'],
  [/^braid pd$/, 'join', 'initialCluster'],
  [/ ctl get$/, 'watch', 'sortBy fields'],
  [/ region merge$/, 'source detach', 'prefix start end keepPlain'],
  [/ maintenance /, 'region regions', 'key', 'partition', 'prefix start end', 'cancel'],
  [/ maintenance (status|set|pause|drain|resume)$/, 'store', 'region key partition prefix start end then allReplicas'],
  [/ maintenance reload$/, 'store', 'cancel'],
  [/ maintenance migrate$/, 'toStore fromStore', 'toEngine'],
];

function sourceOf(command: Command, term: string): string | undefined {
  const [name = '', value] = term.split('=');
  if (command.registeredArguments.slice(0, command.args.length).some((argument) => argument.name() === name)) {
    return 'cli';
  }
  const matches = value === undefined || String(command.getOptionValue(name)) === value;
  return matches ? command.getOptionValueSource(name) : undefined;
}

/** Call after parsing, and before anything reads the flags. */
export function dropOverriddenVariables(command: Command, fullName: string): void {
  for (const [, ...texts] of EXCLUSIONS.filter(([commands]) => commands.test(fullName))) {
    const alternatives = texts.map((text) => text.split(' '));
    const typed = alternatives.find((terms) => terms.some((term) => sourceOf(command, term) === 'cli'));
    const excluded = typed === undefined ? [] : alternatives.filter((terms) => terms !== typed).flat();
    for (const term of excluded.filter((one) => sourceOf(command, one) === 'env')) {
      const [name = ''] = term.split('=');
      const option = command.options.find((one) => one.attributeName() === name);
      command.setOptionValueWithSource(name, option?.defaultValue, 'default');
    }
  }
}
