/**
 * Flags that every command has, their environment twins and defaults. A flag wins over its twin, the twin over the
 * default. Flags are part of every leaf command rather than of the program, so that `braid server --pd` may mean its own.
 */
import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseDurationMs, parseSizeBytes } from '../base/units.ts';
import { closestName } from '../client/core/options.ts';
import { UsageError } from './failure.ts';
import type { OutputMode } from './output/mode.ts';
import type { PrinterOptions } from './output/printer.ts';
import { type Condition, parseCondition } from './output/select.ts';
import { KEY_FORMATS, type KeyFormat, VALUE_FORMATS, type ValueFormat } from './text-form.ts';

/** Where `braid dev` and `braid pd` listen unless told otherwise. */
export const PD_DEFAULT = '127.0.0.1:2379';
export const TIMEOUT_MS_DEFAULT = 10_000;
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

export interface CommonOptions extends PrinterOptions {
  readonly pd: string;
  readonly context?: string;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly timeout: number;
  /** How keys are printed. */
  readonly keyFormat: KeyFormat;
  /** How keys are read. Only the flag chooses that, because a forgotten variable would make a command select other keys. */
  readonly inputKeyFormat: KeyFormat;
  readonly valueFormat: ValueFormat;
  /** Of commands that change something; see {@link reasonFlag}. */
  readonly reason?: string;
  readonly verbose: boolean;
  readonly debug: boolean;
}

/** Returns an option with the name of its environment variable, which `variables.ts` allows or refuses. `--no-x` has `BRAID_NO_X`. */
export function flag(flags: string, description: string): Option {
  const long = /--[a-z-]+/.exec(flags)?.[0] ?? '';
  return new Option(flags, description).env(`BRAID_${long.slice(2).replaceAll('-', '_').toUpperCase()}`);
}

/** A parser that accepts the given words and suggests the nearest one otherwise. */
export function choice<T extends string>(words: readonly T[]): (text: string) => T {
  return (text) => {
    const found = words.find((word) => word.toLowerCase() === text.toLowerCase());
    if (found === undefined) {
      const closest = closestName(text, words);
      throw new InvalidArgumentError(
        `${closest === undefined ? '' : `Did you mean ${closest}? `}Allowed values are ${words.join(', ')}.`,
      );
    }
    return found;
  };
}

/** `10s`, `500ms`, `2m`; a bare number is refused because its unit is anybody's guess. */
export function duration(text: string): number {
  const ms = parseDurationMs(text);
  if (ms === undefined || ms < 1 || ms > TIMEOUT_MS_MAX) {
    throw new InvalidArgumentError('Write a duration with its unit, for example 500ms, 10s or 2m, up to 24 days.');
  }
  return ms;
}

/** Longest length of time that is no slip of the hand: a thousand years. */
const SPAN_MS_MAX: number = 1000 * 365 * 86_400_000;

/** A length of time that no timer has to hold, such as a time to live: also `30d`, `6w`, `2y`. */
export function span(text: string): number {
  const ms = parseDurationMs(text);
  if (ms === undefined || ms < 1 || ms > SPAN_MS_MAX) {
    throw new InvalidArgumentError('Write a duration with its unit, for example 30m, 12h, 30d or 2y.');
  }
  return ms;
}

/** The revision of a value, as `--details` prints it. */
export function revision(text: string): bigint {
  const value = /^\d{1,20}$/.test(text) ? BigInt(text) : 0n;
  if (value === 0n || value >= 2n ** 64n) {
    throw new InvalidArgumentError('Write the revision that "braid get KEY --details" prints.');
  }
  return value;
}

export function sizeBytes(text: string): number {
  const bytes = /^\d+$/.test(text) ? Number(text) : parseSizeBytes(text);
  if (bytes === undefined || !Number.isSafeInteger(bytes)) {
    throw new InvalidArgumentError('Write a size in bytes or with a unit, for example 256, 4KiB or 1MiB.');
  }
  return bytes;
}

/** A whole number within bounds. */
export function count(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
    if (!(value >= min && value <= max)) {
      throw new InvalidArgumentError(`Write a whole number from ${min} to ${max}.`);
    }
    return value;
  };
}

/** Words separated by commas. */
export const words = (text: string): readonly string[] => text.split(',').map((word) => word.trim());

export const positive: (text: string) => number = count(1, Number.MAX_SAFE_INTEGER);
export const nonNegative: (text: string) => number = count(0, Number.MAX_SAFE_INTEGER);

/** Collects the values of a flag that may be repeated. */
export const repeated = (text: string, before: readonly string[] | undefined): string[] => [...(before ?? []), text];

/** Conditions of several `--where` add up. */
function conditions(text: string, before: readonly Condition[] | undefined): readonly Condition[] {
  const condition = parseCondition(text);
  if (condition === undefined) {
    throw new InvalidArgumentError('Write a name, one of = != < <= > >= ~ and a value, for example size<1MiB.');
  }
  return [...(before ?? []), condition];
}

/** Why something is changed: kept in the list of events and with what is changed. */
export const reasonFlag = (): Option =>
  flag('--reason <text>', 'reason for the change; recorded in the event list and with the changed object');

/** Refuses a change that was made for another version than the present one. @param what whose version */
export const expectVersionFlag = (what: string): Option =>
  flag('--expect-version <n>', `refuse unless ${what} has this version`).argParser(count(0, Number.MAX_SAFE_INTEGER));

export interface ExpectVersionFlag {
  readonly expectVersion?: number;
}

export const expectedVersion = ({ expectVersion }: ExpectVersionFlag): ExpectVersionFlag =>
  expectVersion === undefined ? {} : { expectVersion };

/** An epoch as `5.12`, or as lists show it: `5:12`. */
export function epoch(text: string): Epoch {
  const parts = /^(\d{1,15})[.:](\d{1,15})$/.exec(text);
  if (parts === null) {
    throw new UsageError(
      `${JSON.stringify(text)} is not an epoch`,
      'write conf-version.version, for example 5.12, as in the EPOCH column of "braid ctl region list"',
    );
  }
  return { confVer: Number(parts[1]), version: Number(parts[2]) };
}

export interface Epoch {
  readonly confVer: number;
  readonly version: number;
}

/** A region has no version but its epoch. */
export const expectEpochFlag = (): Option =>
  flag(
    '--expect-version <conf-version.version>',
    'refuse unless the region has this epoch, for example 5.12',
  ).argParser(epoch);

export interface ExpectEpochFlag {
  readonly expectVersion?: Epoch;
}

/** Flags of commands that list things: which rows, how many, what of each. */
export const listFlags = (): Option[] => [
  flag('--where <condition>', 'show only rows that match, for example size<1MiB; may be repeated').argParser(
    conditions,
  ),
  flag('--limit <count>', 'maximum number of rows').argParser(positive),
  flag('--fields <names>', 'show only these fields, separated by commas, for example id,leader.storeId').argParser(
    words,
  ),
];

const GROUP = 'Common options:';

/** Returns the flags for reaching a cluster and for output. */
const commonOptions = (modes: readonly OutputMode[], mode: OutputMode): Option[] => [
  flag('--pd <endpoints>', 'PD endpoints as host:port, separated by commas').default(PD_DEFAULT),
  flag('--context <name>', 'cluster to connect to, by the name given in "braid ctl context add"'),
  flag('--tls-ca <file>', 'CA certificate (PEM) of a cluster that uses TLS'),
  flag('--tls-cert <file>', 'client certificate (PEM) for a cluster that uses TLS'),
  flag('--tls-key <file>', 'private key (PEM) of --tls-cert'),
  flag('-o, --output <mode>', `output format: ${modes.join(', ')}`)
    .default(mode)
    .argParser(choice(modes)),
  flag('--timeout <duration>', 'timeout of the command').default(TIMEOUT_MS_DEFAULT, '10s').argParser(duration),
  flag('--key-format <format>', `format of keys in output, and as a flag also in arguments: ${KEY_FORMATS.join(', ')}`)
    .default(undefined, 'auto in tables; escaped in jsonl, raw and name; otherwise text')
    .argParser(choice(KEY_FORMATS)),
  flag('--value-format <format>', `format of printed values: ${VALUE_FORMATS.join(', ')}`)
    .default('auto')
    .argParser(choice(VALUE_FORMATS)),
  flag('--no-headers', 'omit table headers'),
  flag('--columns <heads>', 'table columns to show, separated by commas').argParser(words),
  flag('--sort-by <head>', 'column or field to sort by; a leading - reverses the order'),
  flag('-q, --quiet', 'suppress informational messages on stderr').default(false),
  flag('-v, --verbose', 'report endpoints, leaders and retries on stderr').default(false),
  flag('--debug', 'like --verbose, and also print every call and the stack trace of an error').default(false),
];

export function addCommonOptions(command: Command, modes: readonly OutputMode[], mode: OutputMode): void {
  for (const option of commonOptions(modes, mode)) {
    // A command may give a flag a meaning of its own.
    if (!command.options.some((own) => own.long === option.long)) {
      command.addOption(option.helpGroup(GROUP));
    }
  }
}

/** Moves common flags typed before the command (`braid --pd X get k`) behind it, where the command reads them. */
export function hoistLeadingFlags(args: readonly string[]): string[] {
  const common = args[0]?.startsWith('-') === true ? commonOptions([], 'table') : [];
  let at = 0;
  while (at < args.length) {
    const word = args[at] as string;
    const [name] = word.split('=', 1);
    const option = common.find(({ long, short }) => name === long || name === short);
    if (option === undefined) {
      break;
    }
    at += option.required && !word.includes('=') ? 2 : 1;
  }
  if (at === 0 || at >= args.length) {
    return [...args];
  }
  const rest = args.slice(at);
  const stop = rest.indexOf('--');
  const end = stop < 0 ? rest.length : stop;
  return [...rest.slice(0, end), ...args.slice(0, at), ...rest.slice(end)];
}
