/** Options behind the address of a sink or of brokers: `name=value&name=value`. */
import { AppError } from '../base/app-error.ts';
import { parseDurationMs, parseSizeBytes } from '../base/units.ts';

export interface OptionKind<T> {
  /** Completes "must be …". */
  readonly expected: string;
  readonly parse: (text: string) => T | undefined;
}

type OptionTable = Readonly<Record<string, OptionKind<unknown>>>;
type OptionsOf<T extends OptionTable> = { readonly [Name in keyof T]?: NonNullable<ReturnType<T[Name]['parse']>> };

export const badAddress = (message: string, hint: string): AppError =>
  new AppError('InvalidArgument', message, { hint });

const above0 = (value: number | undefined): number | undefined => (value === 0 ? undefined : value);

export const TEXT: OptionKind<string> = { expected: 'a text', parse: (text) => (text === '' ? undefined : text) };
export const SIZE: OptionKind<number> = {
  expected: 'a size such as 64MiB',
  parse: (text) => above0(parseSizeBytes(text)),
};
export const DURATION: OptionKind<number> = {
  expected: 'a duration such as 30s',
  parse: (text) => above0(parseDurationMs(text)),
};
export const COUNT: OptionKind<number> = {
  expected: 'a whole number from 1 to 999999',
  parse: (text) => (/^[1-9]\d{0,5}$/.test(text) ? Number(text) : undefined),
};
export const SWITCH: OptionKind<boolean> = {
  expected: 'true or false',
  parse: (text) => (['', 'true', 'false'].includes(text) ? text !== 'false' : undefined),
};

export const oneOf = <const T extends string>(...words: readonly T[]): OptionKind<T> => ({
  expected: `one of ${words.join(', ')}`,
  parse: (text) => words.find((word) => word.toLowerCase() === text.toLowerCase()),
});

/** What stands before the first `separator` and what behind it. */
export function cutAt(text: string, separator: string): readonly [before: string, behind: string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ''] : [text.substring(0, at), text.substring(at + separator.length)];
}

/**
 * Quotes a part of an address for a message, with a space before it. The result is empty if the part may be a secret: a
 * password with an unescaped `#`, `?` or `/` ends up anywhere before the `@`, and a long word may be a token.
 */
export const quoteUnlessSecret = (part: string, address: string): string =>
  address.includes('@') || !/^[\w .:/-]{0,24}$/.test(part) ? '' : ` ${JSON.stringify(part)}`;

/** @param owner names what has the options, for messages */
export function parseOptions<T extends OptionTable>(text: string, table: T, owner: string): OptionsOf<T> {
  const found: Record<string, unknown> = {};
  const hint = `its options are ${Object.keys(table).join(', ')}; write them as name=value&name=value`;
  // A plus is part of a path or a user's name here, not a space.
  for (const [name, value] of new URLSearchParams(text.replaceAll('+', '%2B'))) {
    const kind = Object.hasOwn(table, name) ? table[name] : undefined;
    if (kind === undefined) {
      const quoted = quoteUnlessSecret(name, text);
      throw badAddress(`${owner} has no ${quoted === '' ? 'such option' : `option${quoted}`}`, hint);
    }
    found[name] = kind.parse(value);
    if (found[name] === undefined) {
      const quoted = quoteUnlessSecret(value, text);
      throw badAddress(`${name} of ${owner} must be ${kind.expected}${quoted && `, not${quoted}`}`, hint);
    }
  }
  return found as OptionsOf<T>;
}
