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
import { ReaderGoneError } from '../io.ts';

export const TLS_FLAGS = (): Option[] => [
  flag('--tls-ca <file>', 'CA certificates (PEM) of the cluster; enables TLS on all connections'),
  flag('--tls-cert <file>', 'certificate (PEM) of this process'),
  flag('--tls-key <file>', 'private key (PEM) of --tls-cert'),
];

export const tlsFlags = (flags: {
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}): Readonly<Record<string, string | undefined>> => ({
  'tls.ca': flags.tlsCa,
  'tls.cert': flags.tlsCert,
  'tls.key': flags.tlsKey,
});

export const LOG_FLAGS = (): Option[] => [
  flag('--log-level <level>', `minimum log level: ${LOG_LEVELS.join(', ')}`),
  flag('--log-file <file>', 'log to this file instead of stderr'),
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

export const logFlags = (flags: {
  readonly logLevel?: string;
  readonly logFile?: string;
}): Readonly<Record<string, string | undefined>> => ({ 'log.level': flags.logLevel, 'log.file': flags.logFile });

/** `a.b=c` texts as a record. */
export const assignments = (texts: readonly string[]): Readonly<Record<string, string>> =>
  Object.fromEntries(texts.map((text) => [text.slice(0, text.indexOf('=')), text.slice(text.indexOf('=') + 1)]));

export function addExamples(command: Command, examples: readonly string[]): void {
  command.addHelpText('after', `\nExamples:\n${examples.map((example) => `  ${example}`).join('\n')}`);
}

/** Has no environment twin, because `BRAID_SUPERVISED` belongs to the archiver, which may share its environment with a server. */
export const supervisedFlag = (): Option =>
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
      const why = error instanceof Error ? error.message : String(error);
      await app.io.stderr.write(`${text}${why}; the server keeps running\n`);
    }
  }
}
