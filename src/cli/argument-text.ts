/**
 * Arguments that are no text. Node hands them over with U+FFFD in place of every byte it cannot read, so that different
 * keys would become one; they are refused, with a way to write them.
 */
import { readFileSync } from 'node:fs';
import { equalBytes, escapeKey, toHex, utf8 } from '../base/bytes.ts';
import { UsageError } from './failure.ts';

/** The last `count` arguments of this process as the system keeps them; undefined where it does not show them. */
export function argumentBytes(count: number): readonly Uint8Array[] | undefined {
  let text: string;
  try {
    text = readFileSync('/proc/self/cmdline', 'latin1');
  } catch {
    return undefined;
  }
  const all = text.split('\0').slice(0, -1);
  return all.slice(all.length - count).map((argument) => Buffer.from(argument, 'latin1'));
}

/** @throws UsageError for an argument that is not what was typed */
export function requireText(
  args: readonly string[],
  bytesOf: (count: number) => readonly Uint8Array[] | undefined,
): void {
  if (!args.some((arg) => arg.includes('\uFFFD'))) {
    return;
  }
  const typed = bytesOf(args.length);
  for (const [i, arg] of args.entries()) {
    const bytes = typed?.[i];
    if (!arg.includes('\uFFFD') || (bytes !== undefined && equalBytes(bytes, utf8(arg)))) {
      continue;
    }
    const way =
      bytes === undefined
        ? 'write the key in hexadecimal and add --key-format hex'
        : `write a key as '${escapeKey(bytes)}', or as ${toHex(bytes)} with --key-format hex`;
    throw new UsageError(
      `argument ${i + 1}, ${JSON.stringify(arg)}, is not valid UTF-8, so its bytes would be lost`,
      `${way}; to read a value from stdin, pass -`,
    );
  }
}

/** @throws UsageError for the environment twin of a flag that lost bytes in the same way */
export function requireTextInEnvironment(env: Readonly<Record<string, string | undefined>>): void {
  const name = Object.keys(env).find((one) => one.startsWith('BRAID_') && env[one]?.includes('\uFFFD') === true);
  if (name !== undefined) {
    throw new UsageError(`${name} is not valid UTF-8, so its bytes would be lost`, 'unset it and use its flag');
  }
}
