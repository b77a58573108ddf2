/** Arranges the subcommands in a command's help by the task that they serve. */
import type { Command } from 'commander';

/** Each heading with the names of its commands, in the order of the help. */
export type HelpSections = Readonly<Record<string, readonly string[]>>;

/** Call it after all subcommands have been added. The command `help` joins the last section. */
export function arrangeHelp(parent: Command, sections: HelpSections, examples: readonly string[]): void {
  const order = Object.values(sections).flat();
  const rankOf = (command: Command): number =>
    order.includes(command.name()) ? order.indexOf(command.name()) : order.length;
  // Commander takes the order of the headings from this array, and has no other way to set it.
  (parent.commands as Command[]).sort((a, b) => rankOf(a) - rankOf(b));
  for (const [heading, names] of Object.entries(sections)) {
    parent.commands.filter((one) => names.includes(one.name())).forEach((one) => one.helpGroup(heading));
    parent.commandsGroup(heading);
  }
  parent.helpCommand('help [command]', 'Print help for a command');
  addExamples(parent, examples);
}

export function addExamples(command: Command, examples: readonly string[]): void {
  command.addHelpText('after', `\nExamples:\n${examples.map((example) => `  ${example}`).join('\n')}`);
}
