/**
 * Errors of the command line and their three lines on stderr: what failed with its object, why with the stable code,
 * and what to do next. Never prints to stdout, never shows a stack unless asked.
 */
import { inspect } from 'node:util';
import { AppError, type AppErrorOptions } from '../base/app-error.ts';
import { closestName } from '../client/core/options.ts';
import { withFlags } from './option-flags.ts';
import { withoutKeys, withoutUrlCredentials } from '../base/credentials.ts';

/** The command as typed makes no sense; nothing was sent. */
export class UsageError extends AppError {
  declare readonly code: 'Usage';

  constructor(message: string, hint: string, options: Omit<AppErrorOptions, 'hint'> = {}) {
    super('Usage', message, { ...options, hint });
  }
}

/** A file of the user cannot be read or makes no sense as a whole. */
export class InputFileError extends AppError {
  declare readonly code: 'InputFile';

  constructor(message: string, hint: string, options: Omit<AppErrorOptions, 'hint'> = {}) {
    super('InputFile', message, { ...options, hint });
  }
}

const systemCodeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? String(error);

export function unreadableFile(path: string, cause: unknown): InputFileError {
  const why = systemCodeOf(cause) === 'ENOENT' ? 'there is no such file' : systemCodeOf(cause);
  return new InputFileError(`${path} cannot be read: ${why}`, 'check the path', { cause });
}

export const unwritableFile = (path: string, cause: unknown, hint: string): InputFileError =>
  new InputFileError(`${path} cannot be written: ${systemCodeOf(cause)}`, hint, { cause });

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** Returns a hint that names the closest known word, or undefined if none is close. */
export function didYouMean(word: string, known: readonly string[]): string | undefined {
  const closest = closestName(word, known);
  return closest === undefined ? undefined : `did you mean ${closest}?`;
}

/** Refuses flags or arguments if all of them are given. Each key is the name that the message shows. */
export function refuseTogether(given: Readonly<Record<string, unknown>>): void {
  if (Object.values(given).every((value) => value !== undefined && value !== false)) {
    throw new UsageError(`${Object.keys(given).join(' and ')} cannot be used together`, 'omit one of them');
  }
}

const CAUSES_MAX = 8;
/** Longest first line; what is named there may be a key of 8 KiB. */
const TASK_CHARS_MAX = 160;

/** What to do when the error itself does not say. */
const NEXT_STEPS: Readonly<Record<string, string>> = {
  Unavailable: 'check that the cluster is running and that --pd points to it; "braid dev" starts a local one',
  DeadlineExceeded: 'retry with a longer --timeout, or check "braid ctl status"',
  UndeterminedResult: 'the change may or may not have been applied: check the current state before you retry',
  EntryTooLarge: 'split large values across several keys',
  InvalidArgument: 'correct the argument; add --help to see what the command accepts',
  ClusterMismatch: 'pass --pd the endpoints of a single cluster',
  Tls: 'check --tls-ca, --tls-cert and --tls-key',
  Refused: 'see "braid ctl status"',
  Aborted: 'run the command again if you still need it',
};

/**
 * The three lines of a failed command, each ending in a line feed. `task` completes "cannot …". With `debug` the stacks
 * of the error and its causes follow.
 */
export function formatFailure(task: string, error: unknown, debug: boolean): string {
  const code = error instanceof AppError ? error.code : 'Internal';
  // A refusal carries the cluster's own word for why.
  const reason: unknown = error instanceof AppError && 'reason' in error ? error.reason : undefined;
  const words = typeof reason === 'string' ? `${code}: ${reason}` : code;
  const hint =
    (error instanceof AppError ? error.hint : undefined) ??
    (code === 'Aborted' && (error as AppError).outcome === 'unknown' ? NEXT_STEPS['UndeterminedResult'] : undefined) ??
    NEXT_STEPS[code] ??
    'run the command again with --debug and report the output as a bug';
  let text = `error: cannot ${shorten(oneLine(task))}\n`;
  text += `why:   ${oneLine(messageOf(error))} (${words})\n`;
  text += `next:  ${oneLine(withFlags(hint))}\n`;
  if (debug) {
    text += withoutUrlCredentials(withoutKeys(stacks(error)));
  }
  return text;
}

/** The three lines of a command that was not understood. */
export function formatUsageFailure(message: string, next: string): string {
  return `error: ${oneLine(message)}\nwhy:   the command was not understood, nothing was sent (Usage)\nnext:  ${oneLine(next)}\n`;
}

function stacks(error: unknown): string {
  let text = '';
  let current: unknown = error;
  for (let depth = 0; depth < CAUSES_MAX && current !== undefined; depth++) {
    text += `${depth === 0 ? '' : 'caused by: '}${current instanceof Error ? (current.stack ?? current.message) : inspect(current)}\n`;
    current = current instanceof Error ? current.cause : undefined;
  }
  return text;
}

function oneLine(text: string): string {
  return withoutUrlCredentials(withoutKeys(text))
    .replace(/\s*[\r\n]+\s*/g, '; ')
    .trim();
}

function shorten(text: string): string {
  return text.length <= TASK_CHARS_MAX ? text : `${text.substring(0, TASK_CHARS_MAX)}…`;
}
