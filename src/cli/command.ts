/**
 * The frame of every command: flags, help with two examples, a session, the three lines of an error and the exit code.
 * Commands themselves only say what they do.
 */
import { arrayKeyNotes } from './array-key-notes.ts';
import { type Command, Option } from 'commander';
import { BraidError } from '../client/core/errors.ts';
import { type CommonOptions, addCommonOptions, flag, listFlags } from './common-options.ts';
import { endOf } from './ending.ts';
import { EXIT_DONE, EXIT_FAILURE, EXIT_NO, EXIT_PARTLY, EXIT_REFUSED, type ExitCode } from './exit-code.ts';
import type { FlagSource } from './contexts.ts';
import { refuseTogether } from './failure.ts';
import { addExamples } from './help-sections.ts';
import { type CliIo, demandingReader } from './io.ts';
import { LIST_MODES, type OutputMode } from './output/mode.ts';
import { type Connector, type OptionSources, Session } from './session.ts';
import { type KeyFormat, defaultKeyFormat } from './text-form.ts';
import { watch } from './watch.ts';

/** One run of the program. */
export interface App {
  readonly io: CliIo;
  readonly connector: Connector;
  /** What the process ends with; set by the command that ran. */
  exitCode: ExitCode;
  /** Whether a word stands in the command line: other commands need no flags. Undefined builds all of them. */
  readonly isTyped?: (name: string) => boolean;
}

/** What a command that is only listed has, so that the list says that it has options. */
const SOME_OPTION = new Option('-o, --output <mode>');

export interface CommandSpec<Options> {
  /** Name and arguments in commander's notation, for example `get <key>`. */
  readonly usage: string;
  readonly summary: string;
  /** More about it, shown in its help. */
  readonly details?: string;
  readonly arguments?: Readonly<Record<string, string>>;
  readonly examples: readonly [string, string, ...string[]];
  /** The output modes that it accepts. The default is {@link LIST_MODES}. */
  readonly modes?: readonly OutputMode[];
  /** The output mode without `-o`. The default is the first of `modes`. */
  readonly mode?: OutputMode;
  readonly options?: readonly Option[];
  /** Completes "cannot …" in the first line of an error. */
  readonly task: (args: readonly string[], options: Options) => string;
  /** The command only asks: when the cluster refuses because the object is not there, the answer is no. */
  readonly isQuestion?: boolean;
  /** The command prints rows: it gets `--where`, `--limit` and `--fields`. A flag of its own with such a name wins. */
  readonly isList?: boolean;
  /** The command only looks: it gets `--watch`, which looks again every second and prints what changed. */
  readonly isWatchable?: boolean;
  /** Whether its output is a copy of data that is trusted to be complete. It then fails if the reader goes away. */
  readonly isExport?: (args: readonly string[], options: Options) => boolean;
  /** A command that returns no exit code exits with 0. */
  readonly run: (session: Session, args: readonly string[], options: Options) => Promise<ExitCode | void>;
}

/** Adds a leaf command. `Options` are the command's own flags under their camel-case names. */
export function addCommand<Options extends object>(parent: Command, app: App, spec: CommandSpec<Options>): Command {
  const command = parent.command(spec.usage).summary(spec.summary);
  command.description(spec.details === undefined ? `${spec.summary}.` : `${spec.summary}. ${spec.details}`);
  if (app.isTyped?.(command.name()) === false) {
    return command.addOption(SOME_OPTION);
  }
  for (const argument of command.registeredArguments) {
    const text = spec.arguments?.[argument.name()];
    if (text !== undefined) {
      argument.description = text;
    }
  }
  for (const option of spec.options ?? []) {
    command.addOption(option);
  }
  if (spec.isWatchable === true) {
    command.addOption(flag('-w, --watch', 'poll every second and print what changed, until Ctrl-C or --timeout'));
  }
  if (spec.isList === true) {
    for (const option of listFlags().filter(({ long }) => !command.options.some((own) => own.long === long))) {
      command.addOption(option);
    }
  }
  const { modes = LIST_MODES, mode = modes[0] ?? 'table' } = spec;
  addCommonOptions(command, modes, mode);
  addExamples(command, spec.examples);
  command.action(async (...given: unknown[]) => {
    // Commander hands over the arguments, then the options, then the command.
    const args = given
      .slice(0, command.registeredArguments.length)
      .flatMap((arg) => (arg === undefined ? [] : (arg as string | string[])));
    const typed = command.opts<Options & CommonOptions & { readonly keyFormat?: KeyFormat }>();
    // What is raw unless told otherwise has no keys in its output, only in remarks for people.
    const isData = typed.output === 'raw' && mode === 'raw';
    const keyFormat = typed.keyFormat ?? (isData ? 'auto' : defaultKeyFormat(typed.output));
    const inputKeyFormat = command.getOptionValueSource('keyFormat') === 'cli' ? keyFormat : 'text';
    const options = { ...typed, keyFormat, inputKeyFormat };
    const sources: OptionSources = {
      timeout: sourceOf(command, 'timeout'),
      pd: sourceOf(command, 'pd'),
      context: sourceOf(command, 'context'),
    };
    const notes = options.quiet ? '' : arrayKeyNotes(command);
    if (notes !== '') {
      await app.io.stderr.write(notes);
    }
    const isTimeoutGiven = sources.timeout !== 'default';
    const task = spec.task(args, options);
    // A question that the caller may not ask has no answer, not the answer "no".
    let isDenied = false;
    const run = async (session: Session): Promise<ExitCode | void> => {
      try {
        return await spec.run(session, args, options);
      } catch (error) {
        isDenied = error instanceof BraidError && error.code === 'PermissionDenied';
        throw error;
      }
    };
    const look = (looking: App): Promise<ExitCode> => execute(looking, options, sources, task, run);
    const isWatched = spec.isWatchable === true && (options as { readonly watch?: true }).watch === true;
    const code = isWatched
      ? await watch(app, options, isTimeoutGiven, look).catch((error) => endOf(app.io, task, error, options.debug))
      : await look(spec.isExport?.(args, options) === true ? exporting(app) : app);
    app.exitCode = spec.isQuestion === true && code === EXIT_REFUSED && !isDenied ? EXIT_NO : code;
  });
  return command;
}

/** The other parts of `io` are inherited, because some of them must not be read before they are needed. */
const exporting = (app: App): App => ({
  ...app,
  io: Object.create(app.io, { stdout: { value: demandingReader(app.io.stdout) } }) as CliIo,
});

function sourceOf(command: Command, option: string): FlagSource {
  switch (command.getOptionValueSource(option)) {
    case 'cli':
      return 'flag';
    case 'env':
      return 'variable';
    default:
      return 'default';
  }
}

async function execute(
  app: App,
  options: CommonOptions,
  sources: OptionSources,
  task: string,
  run: (session: Session) => Promise<ExitCode | void>,
): Promise<ExitCode> {
  await using session = new Session(app.io, options, sources, app.connector);
  try {
    refuseTogether({ '--quiet': options.quiet, '--verbose': options.verbose });
    const code = (await run(session)) ?? EXIT_DONE;
    await session.trace?.finish();
    return code;
  } catch (error) {
    const code = await endOf(app.io, task, error, options.debug);
    await session.trace?.finish();
    const claimsNoChange = code === EXIT_REFUSED || (code === EXIT_FAILURE && error instanceof BraidError);
    return session.hasChanged && claimsNoChange ? EXIT_PARTLY : code;
  }
}
