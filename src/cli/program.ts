/** The command tree, and how words that are not understood are answered. */
import { Command, type CommanderError } from 'commander';
import { AppError } from '../base/app-error.ts';
import { withoutCredentials, withoutKeys } from '../base/credentials.ts';
import { argumentBytes, requireText, requireTextInEnvironment } from './argument-text.ts';
import type { App } from './command.ts';
import type { RegisterCommands } from './command-groups.ts';
import { hoistLeadingFlags } from './common-options.ts';
import { endOf } from './ending.ts';
import { type ExitCode, EXIT_DONE, EXIT_FAILURE } from './exit-code.ts';
import { formatUsageFailure } from './failure.ts';
import { arrangeHelp, type HelpSections } from './help-sections.ts';
import type { CliIo } from './io.ts';
import { refuseOptionsAsValues } from './missing-values.ts';
import { packageVersion } from './package-version.ts';
import { refuseRepeatedTargets } from './repeated-flags.ts';
import type { Connector } from './session.ts';
import { restrictVariables } from './variables.ts';

/** A command that commander could not make sense of, with the command whose help explains it. */
class NotUnderstoodError extends Error {
  readonly error: CommanderError;
  readonly command: Command;

  constructor(error: CommanderError, command: Command) {
    super(error.message);
    this.error = error;
    this.command = command;
  }
}

/** Where commander's own output goes: help that was asked for, and help shown because a word is missing. */
interface HelpText {
  asked: string;
  missing: string;
}

const HELP_SECTIONS: HelpSections = {
  'Get started:': ['dev'],
  'Read and write:': [
    'get',
    'put',
    'del',
    'scan',
    'count',
    'cas',
    'txn',
    'incr',
    'ttl',
    'touch',
    'lock',
    'import',
    'table',
  ],
  'Follow changes:': ['watch', 'stream', 'group'],
  'Back up and restore:': ['backup', 'archive', 'restore'],
  'Run a cluster:': ['pd', 'server', 'ctl', 'cert', 'config', 'offline', 'bench'],
  'Other:': ['version'],
};

const EXAMPLES: readonly string[] = [
  'braid dev                  # start a local cluster, and run the rest in another terminal',
  'braid put greeting hello',
  'braid get greeting',
  'braid ctl status',
];

/** The replacements of removed words. The most similar word would be the wrong advice for them. */
const REPLACEMENTS: ReadonlyMap<string, string> = new Map([
  ["ctl: unknown command 'switch'", 'Use "braid ctl scheduler pause" or "resume".'],
  ["ctl: unknown command 'checker'", 'Use "braid ctl scheduler pause" or "resume".'],
  ["events: unknown option '--audit'", 'Use "braid ctl maintenance log".'],
]);

/** The command tree. Nothing runs before it is told to parse. */
export function buildProgram(
  app: App,
  commands: readonly RegisterCommands[],
  help: HelpText = { asked: '', missing: '' },
): Command {
  const { io } = app;
  const program = new Command('braid')
    .description('A Raft-replicated, range-partitioned key-value store.')
    .version(packageVersion(), '-V, --version', 'print the version')
    .helpOption('-h, --help', 'print help')
    .helpCommand('help [command]', 'print help for a command')
    // Flags belong to the command they stand behind: "pd recover --data-dir" is not the one of "pd".
    .enablePositionalOptions()
    .showSuggestionAfterError(true)
    .configureHelp({ sortOptions: false })
    .configureOutput({
      writeOut: (text) => {
        help.asked += text;
      },
      writeErr: (text) => {
        help.missing += text;
      },
      outputError: () => {},
      getOutHelpWidth: () => io.stdout.columns || 100,
      getErrHelpWidth: () => io.stderr.columns || 100,
      getOutHasColors: () => false,
      getErrHasColors: () => false,
    });
  for (const register of commands) {
    register(program, app);
  }
  arrangeHelp(program, HELP_SECTIONS, EXAMPLES);
  catchExits(program);
  refuseRepeatedTargets(program);
  restrictVariables(program, io.env);
  return program;
}

/** Runs one command line (without the program's own name) and returns the exit code. Never throws, never exits. */
export async function runCli(
  args: readonly string[],
  io: CliIo,
  connector: Connector,
  commands: readonly RegisterCommands[],
): Promise<ExitCode> {
  const words = new Set(args);
  const app: App = { io, connector, exitCode: EXIT_DONE, isTyped: (name) => words.has(name) };
  const help: HelpText = { asked: '', missing: '' };
  try {
    requireText(args, io.argumentBytes ?? argumentBytes);
    requireTextInEnvironment(io.env);
    const program = buildProgram(app, commands, help);
    const hoisted = hoistLeadingFlags(args);
    refuseOptionsAsValues(program, hoisted);
    await program.parseAsync(hoisted, { from: 'user' });
    io.stdout.close?.();
    return app.exitCode;
  } catch (error) {
    return explain(error, io, help).catch((failure) => endOf(io, 'print the output', failure, false));
  }
}

async function explain(error: unknown, io: CliIo, help: HelpText): Promise<ExitCode> {
  if (!(error instanceof NotUnderstoodError)) {
    return endOf(io, 'understand the command', error, !(error instanceof AppError));
  }
  if (error.error.exitCode === 0) {
    await io.stdout.write(help.asked);
    io.stdout.close?.();
    return EXIT_DONE;
  }
  if (error.error.code === 'commander.help') {
    await io.stderr.write(help.missing);
    return EXIT_FAILURE;
  }
  // Commander repeats the word that it did not understand, which may be a misspelled flag with a URL.
  const message = withoutKeys(error.error.message).replace(/[a-z]+:\/\/.*/i, withoutCredentials);
  const [first = '', ...rest] = message.replace(/^error: /, '').split('\n');
  const similar = rest.join(' ').replace(/^\(|\)$/g, '');
  const suggestion = REPLACEMENTS.get(`${error.command.name()}: ${first}`) ?? similar.trim();
  const seeHelp = `see "${fullName(error.command)} --help"`;
  await io.stderr.write(formatUsageFailure(first, suggestion === '' ? seeHelp : `${suggestion} Otherwise ${seeHelp}`));
  return EXIT_FAILURE;
}

/** Commander ends the process unless every command is told otherwise. */
function catchExits(command: Command): void {
  command.exitOverride((error) => {
    throw new NotUnderstoodError(error, command);
  });
  for (const child of command.commands) {
    catchExits(child);
  }
}

function fullName(command: Command): string {
  return command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;
}
