/** Checks of keys, values and ranges as typed, made before anything is sent. */
import { EMPTY_BYTES, compareBytes, endOfPrefix, utf8 } from '../../base/bytes.ts';
import { type KeyRange, formatRange } from '../../base/key-range.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../../client/core/defaults.ts';
import { EntryTooLargeError, InvalidArgumentError } from '../../client/core/errors.ts';
import { type BoundFlags, refuseEmptyBounds } from '../empty-bounds.ts';
import { UsageError, refuseTogether } from '../failure.ts';
import { readAll } from '../io.ts';
import type { Session } from '../session.ts';
import { parseKey } from '../text-form.ts';

/** The key an argument stands for; neither empty nor too long. */
export function keyArgument(session: Session, text: string): Uint8Array {
  const key = parseKey(text, session.options.inputKeyFormat);
  if (key.length === 0) {
    throw new UsageError('the key is empty', 'a key must have at least one byte');
  }
  return requireKeyLength(key, 'the key');
}

/**
 * The key of an entry that is only read or deleted. The empty one may have been stored by an older program; it must be
 * meant, since a variable of a script that is not set looks the same.
 */
export function storedKeyArgument(session: Session, text: string, isEmptyMeant: boolean): Uint8Array {
  const key = parseKey(text, session.options.inputKeyFormat);
  if (key.length === 0 && !isEmptyMeant) {
    throw new UsageError(
      'the key is empty',
      'a key must have at least one byte; use --empty-key to get or delete an entry that an older version stored under the empty key',
    );
  }
  if (key.length > 0 && isEmptyMeant) {
    throw new UsageError('--empty-key applies only to the key ""', 'omit --empty-key, or write "" as the key');
  }
  return requireKeyLength(key, 'the key');
}

/** The range that holds the empty key alone. */
export const EMPTY_KEY_RANGE: KeyRange = Object.freeze({ start: EMPTY_BYTES, end: Uint8Array.of(0) });

function requireKeyLength(key: Uint8Array, what: string): Uint8Array {
  if (key.length > KEY_BYTES_MAX) {
    throw new InvalidArgumentError(`${what} has ${key.length} bytes, but the limit is ${KEY_BYTES_MAX}`, {
      hint: 'use a shorter key, for example a hash of the long one',
      details: { sizeBytes: key.length, limitBytes: KEY_BYTES_MAX },
    });
  }
  return key;
}

/** The value an argument stands for: its text as UTF-8, or all of stdin for `-`. */
export async function valueArgument(session: Session, key: Uint8Array, text: string): Promise<Uint8Array> {
  const limit = ENTRY_BYTES_MAX - key.length;
  const value = text === '-' ? await readAll(session.io.stdin, limit) : utf8(text);
  if (value === undefined || value.length > limit) {
    const size = value === undefined ? 'more than' : `${value.length} bytes, more than`;
    throw new EntryTooLargeError(`the value has ${size} the ${limit} bytes allowed with this key`, {
      hint: 'split large values across several keys',
    });
  }
  return value;
}

/** Returns the range of `--prefix`, `--start` and `--end`. An empty bound needs `--allow-empty`. */
export function rangeOfFlags(session: Session, flags: BoundFlags): KeyRange {
  const { prefix, start, end } = flags;
  if (prefix !== undefined && (start ?? end) !== undefined) {
    throw new UsageError('--prefix cannot be used together with --start or --end', 'omit one of them');
  }
  refuseEmptyBounds(flags);
  return rangeArgument(session, start, end, prefix);
}

/** The range of START, END and `--prefix`; undefined and empty ends are open. Refuses ranges that hold no key. */
export function rangeArgument(
  session: Session,
  start: string | undefined,
  end: string | undefined,
  prefix: string | undefined,
): KeyRange {
  const format = session.options.inputKeyFormat;
  if (prefix !== undefined) {
    refuseTogether({ START: start, '--prefix': prefix });
    const bytes = requireKeyLength(parseKey(prefix, format), 'the prefix');
    return { start: bytes, end: endOfPrefix(bytes) };
  }
  const range = {
    start: start === undefined ? EMPTY_BYTES : requireKeyLength(parseKey(start, format), 'START'),
    end: end === undefined ? EMPTY_BYTES : requireKeyLength(parseKey(end, format), 'END'),
  };
  if (range.end.length > 0) {
    const order = compareBytes(range.start, range.end);
    if (order === 0) {
      throw new UsageError(
        `the range ${formatRange(range)} is empty, because END is exclusive`,
        'give an END that sorts after START, or use "braid get" for one key',
      );
    }
    if (order > 0) {
      throw new UsageError(
        `the range ${formatRange(range)} is reversed: START sorts after END`,
        'swap START and END; to print a range in descending order, use scan --reverse',
      );
    }
  }
  return range;
}
