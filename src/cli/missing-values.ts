/**
 * Refuses an option whose value is another option of the same command. An unset shell variable leaves `--start --end`, and the
 * parser would take `--end` as the start key. The parser does not tell that from `--start=--end`, so the words are checked first.
 */
import type { Command, Option } from 'commander';
import { UsageError } from './failure.ts';

const HELP_FLAGS: readonly string[] = ['-h', '--help'];

interface TypedOption {
  readonly option: Option;
  /** The value in the same word, as in `--limit=5` and `-ojson`. */
  readonly value: string | undefined;
}

/** Returns the option that a word names. Of a group such as `-qo`, it returns the last one. */
function optionOf(command: Command, word: string): TypedOption | undefined {
  const [, long, short, rest = ''] = /^(?:(--[^=]+)|(-[^-]))(.*)$/s.exec(word) ?? [];
  const option = command.options.find((own) => (long === undefined ? short && own.short === short : own.long === long));
  if (option === undefined || rest === '') {
    return option && { option, value: undefined };
  }
  if (option.required || option.optional) {
    return { option, value: long === undefined ? rest : rest.slice(1) };
  }
  return long === undefined && !rest.startsWith('-') ? optionOf(command, `-${rest}`) : undefined;
}

/** A word with one dash and an attached value counts only if that value is valid: `-ojson` is an option, and `-oldest` is not. */
function isOption(command: Command, word: string): boolean {
  const typed = optionOf(command, word);
  if (typed?.value === undefined || word.startsWith('--')) {
    return typed !== undefined || HELP_FLAGS.includes(word);
  }
  try {
    return typed.option.parseArg?.<unknown>(typed.value, undefined) !== undefined;
  } catch {
    return false;
  }
}

/** An optional value needs no check, because the parser never takes an option for it. */
export function refuseOptionsAsValues(program: Command, args: readonly string[]): void {
  let command = program;
  for (let at = 0; at < args.length && args[at] !== '--'; at++) {
    const word = args[at] as string;
    const typed = optionOf(command, word);
    command = command.commands.find((child) => child.name() === word || child.aliases().includes(word)) ?? command;
    if (typed?.option.required === true && typed.value === undefined) {
      const next = args[++at] ?? '';
      if (isOption(command, next)) {
        const [flag, other] = [`--${typed.option.name()}`, next.split('=', 1)[0]];
        throw new UsageError(
          `${flag} has no value, because the option ${other} follows it`,
          `give ${flag} a value, and check for an unset variable; if ${other} is the value, write ${flag}=${other}`,
        );
      }
    }
  }
}
