/** An argument such as `["orders",1]` is a valid text key, but its writer has probably left out the backslash of an array key. */
import type { Command } from 'commander';
import { parseArrayKey } from '../base/array-key-text.ts';

const KEY_NAMES: ReadonlySet<string> = new Set('key start end at prefix toPrefix keyPrefix read write'.split(' '));

/** Returns a line for stderr for each such key among the arguments and flags of a command. */
export function arrayKeyNotes(command: Command): string {
  const named = [
    ...command.registeredArguments.map(
      (argument, i) => [argument.name(), command.processedArgs[i] as unknown] as const,
    ),
    ...Object.entries(command.opts<Record<string, unknown>>()),
  ];
  return named
    .flatMap(([name, value]) => (KEY_NAMES.has(name) ? [value].flat() : []))
    .filter((text): text is string => typeof text === 'string' && parseArrayKey(text) !== undefined)
    .map((text) => `note: ${text} is read as text; an array key starts with a backslash: '\\${text}'\n`)
    .join('');
}
