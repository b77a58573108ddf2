/**
 * Refuses a flag that names what a command acts on if it is given twice. The parser would keep only the last value, and the
 * command would silently skip the other one. For plain settings the last value wins, so that aliases can be overridden.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Command, Option } from 'commander';
import { UsageError } from './failure.ts';

const TARGET_FLAGS: ReadonlySet<string> = new Set(
  `after at end expect filter from from-store group host if-revision key key-column key-columns key-prefix kind labels
  location-labels log lost-stores partition prefix region since start store stream to to-engine to-prefix to-store unset
  value-column value-columns`.split(/\s+/),
);

/** Returns whether the option's parser has added the value to the earlier ones instead of replacing them. */
function hasCollected(command: Command, option: Option, value: string): boolean {
  const parsed: unknown = command.getOptionValue(option.attributeName());
  if ((option.parseArg?.length ?? 0) > 1) {
    return true;
  }
  // A parser whose second parameter has a default does not show that parameter in its length.
  const alone = option.parseArg?.<unknown>(value, undefined);
  return Array.isArray(parsed) && Array.isArray(alone) && !isDeepStrictEqual(parsed, alone);
}

export function refuseRepeatedTargets(command: Command): void {
  for (const option of command.options) {
    if (option.required && TARGET_FLAGS.has(option.name())) {
      let first: string | undefined;
      command.on(`option:${option.name()}`, (value: string) => {
        if (first !== undefined && first !== value && !hasCollected(command, option, value)) {
          throw new UsageError(
            `--${option.name()} is given twice, as ${JSON.stringify(first)} and as ${JSON.stringify(value)}`,
            /s>$|<list>$/.test(option.flags)
              ? 'give it once, with the values separated by commas'
              : 'run the command once for each',
          );
        }
        first = value;
      });
    }
  }
  command.commands.forEach(refuseRepeatedTargets);
}
