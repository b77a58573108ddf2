/** The words of the command tree without its code. The build writes them down, so that a Tab loads no command. */
import { existsSync, readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { Argument, type Command, Option } from 'commander';

export interface Outline {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly options: readonly Pick<Option, 'flags' | 'description' | 'hidden' | 'argChoices'>[];
  readonly arguments: readonly (Pick<Argument, 'variadic' | 'argChoices'> & { readonly word: string })[];
  readonly commands: readonly Outline[];
}

const choicesOf = ({ argChoices }: Option | Argument): Pick<Option, 'argChoices'> =>
  argChoices === undefined ? {} : { argChoices };

export const outlineOf = (command: Command): Outline => ({
  name: command.name(),
  aliases: command.aliases(),
  options: command.options.map((one) => ({
    flags: one.flags,
    description: one.description,
    hidden: one.hidden,
    ...choicesOf(one),
  })),
  arguments: command.registeredArguments.map((one) => ({
    word: one.name(),
    variadic: one.variadic,
    ...choicesOf(one),
  })),
  commands: command.commands.map(outlineOf),
});

/** Adds a command that can be completed, but not run. */
export function addOutline(parent: Command, outline: Outline): void {
  const command = parent.command(outline.name).aliases(outline.aliases);
  for (const option of outline.options) {
    command.addOption(Object.assign(new Option(option.flags), option));
  }
  for (const { word, ...argument } of outline.arguments) {
    command.addArgument(Object.assign(new Argument(word), argument));
  }
  for (const child of outline.commands) {
    addOutline(command, child);
  }
}

/** Returns the outline of a top-level command, or undefined if the program runs from its sources. */
export function builtOutline(name: string): Outline | undefined {
  const file = new URL(`outline-${name}.json.gz`, import.meta.url);
  return existsSync(file) ? (JSON.parse(gunzipSync(readFileSync(file)).toString()) as Outline) : undefined;
}
