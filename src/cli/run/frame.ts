/** What the commands of this folder share: flags, the form of errors, examples in help. */
import { type Command, InvalidArgumentError, Option } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { EXIT_CODE_STORAGE } from '../../base/assert.ts';
import { CorruptionError } from '../../env/engine.ts';
import { LOG_LEVELS } from '../../env/log.ts';
import type { App } from '../command.ts';
import { flag } from '../common-options.ts';
import { endOf } from '../ending.ts';
import type { ExitCode } from '../exit-code.ts';
import { messageOf } from '../failure.ts';
import { addExamples } from '../help-sections.ts';
import { ReaderGoneError } from '../io.ts';
import { insecureFlag } from './safeguards.ts';

/** The values that flags give to settings, by the names of the settings. */
export type Settings = Readonly<Record<string, string | undefined>>;

/** The flags of both servers that are not settings. */
export interface ServerFlags {
  readonly config?: string;
  readonly supervised?: true;
  readonly insecure?: true;
}

interface ProcessSpec<Flags> {
  readonly name: string;
  readonly summary: string;
  readonly description: string;
  readonly options: readonly Option[];
  readonly examples: readonly string[];
  /** Completes "cannot …" in the first line of an error. */
  readonly task: (flags: Flags) => string;
  readonly run: (flags: Flags, settings: Settings) => Promise<ExitCode>;
}

/** Adds a command that runs a process. It has none of the common options, because it is no client of a cluster. */
export function addProcessCommand<Flags extends object>(program: Command, app: App, spec: ProcessSpec<Flags>): Command {
  const command = program.command(spec.name).summary(spec.summary).description(spec.description);
  spec.options.forEach((option) => command.addOption(option));
  addExamples(command, spec.examples);
  return command.action(async () => {
    const flags = command.opts<Flags & ServerFlags>();
    const settings = settingsOf(command, command.options);
    app.exitCode = await runReported(app, spec.task(flags), () => spec.run(flags, settings), flags.supervised);
  });
}

/** Returns what a command has received for the options that give their values to settings, and with `--set`. */
export function settingsOf(command: Command, options: readonly Option[]): Settings {
  const values = command.opts<Settings>();
  const named = options.flatMap((option) => {
    const name = option.attributeName();
    const isForeign = option.envVar === undefined && command.getOptionValueSource(name) === 'env';
    return 'setting' in option && !isForeign ? [[String(option.setting), values[name]] as const] : [];
  });
  return { ...Object.fromEntries(named), ...assignments(command.opts<{ set?: readonly string[] }>().set ?? []) };
}

/** Makes an option give its value to a setting. */
export const settingOption = (setting: string, option: Option): Option => Object.assign(option, { setting });

/** Returns the last flags of both servers. */
export const serverFlags = (): Option[] => [
  supervisedFlag(),
  settingOption(
    'tls.ca',
    flag('--tls-ca <file>', 'CA certificates (PEM) of the cluster; enables TLS on all connections'),
  ),
  settingOption('tls.cert', flag('--tls-cert <file>', 'certificate (PEM) of this process')),
  settingOption('tls.key', flag('--tls-key <file>', 'private key (PEM) of --tls-cert')),
  insecureFlag(),
  settingOption('log.level', flag('--log-level <level>', `minimum log level: ${LOG_LEVELS.join(', ')}`)),
  settingOption('log.file', flag('--log-file <file>', 'log to this file instead of stderr')),
  setFlag(),
];

/** Has no environment twin: there is a variable for every setting. */
function setFlag(): Option {
  const option = new Option(
    '--set <setting=value>',
    'any other setting, for example raftstore.split-check=1s; may be repeated',
  );
  return option.default([], 'none').argParser((text: string, before: readonly string[]) => {
    if (!/^[a-z]+\.[a-z-]+=/.test(text)) {
      throw new InvalidArgumentError('Write section.key=value, for example raftstore.split-check=1s.');
    }
    return [...before, text];
  });
}

/** `a.b=c` texts as a record. */
export const assignments = (texts: readonly string[]): Readonly<Record<string, string>> =>
  Object.fromEntries(texts.map((text) => [text.slice(0, text.indexOf('=')), text.slice(text.indexOf('=') + 1)]));

/** Has no environment twin, because `BRAID_SUPERVISED` belongs to the archiver, which may share its environment with a server. */
const supervisedFlag = (): Option =>
  new Option(
    '--supervised',
    'exit with 74 if the start finds corrupt data, and with 78 after a removal from the cluster',
  );

/** Process exit code of a supervised server that was removed from its cluster. */
const EXIT_CODE_REMOVED = 78;

/** Returns the code that tells a supervisor that no restart can help. */
async function finalCodeOf(error: unknown): Promise<number | undefined> {
  const { isFencing } = await import('../../server/damage/damage-guard.ts');
  const { CorruptIdentError } = await import('../../server/data-dir.ts');
  const isCorrupt = isFencing(error) || error instanceof CorruptIdentError;
  const isRemoved = error instanceof AppError && ['StoreRemoved', 'MemberRemoved'].includes(error.code);
  return isCorrupt ? EXIT_CODE_STORAGE : isRemoved ? EXIT_CODE_REMOVED : undefined;
}

/** Runs a command and turns an error into its three lines and an exit code. */
export async function runReported(
  app: App,
  task: string,
  run: () => Promise<ExitCode>,
  isSupervised: boolean = false,
): Promise<ExitCode> {
  try {
    return await run();
  } catch (error) {
    const code = await endOf(app.io, task, error, false);
    if (error instanceof CorruptionError) {
      return EXIT_CODE_STORAGE as ExitCode;
    }
    return ((isSupervised ? await finalCodeOf(error) : undefined) ?? code) as ExitCode;
  }
}

/** Says on standard output that a server is ready. It serves on when nobody reads that or it could not be written. */
export async function announce(app: App, text: string): Promise<void> {
  try {
    await app.io.stdout.write(text);
  } catch (error) {
    if (!(error instanceof ReaderGoneError)) {
      await app.io.stderr.write(`${text}${messageOf(error)}; the server keeps running\n`);
    }
  }
}
