/**
 * A codec that stores values as JSON text. A JavaScript number holds about 16 digits, but a JSON number can have any length, and other
 * programs write longer ids. Such a number causes an error or becomes a bigint. It is never rounded unless the caller asks for that.
 */
import { types } from 'node:util';
import { parse, stringify } from 'lossless-json';
import { utf8 } from '../../base/bytes.ts';
import { hasWarned, warnOnce } from '../../env/real/real-process.ts';
import { type Codec, READS_COUNTERS, utf8Codec } from './codecs.ts';
import { CONVERSIONS, Conversions } from './conversions.ts';
import { briefOf, CodecError, InvalidArgumentError } from '../core/errors.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';
import { findNested, refuseNestedPromise } from './promises.ts';
import {
  isSchema,
  needsSchema,
  type OtherInput,
  type Schema,
  type SchemaOptions,
  type WithEncode,
  withSchema,
} from './schema.ts';

/**
 * How to decode a number that JavaScript's `number` cannot represent. `exact` throws an error. `bigint` returns a `bigint` for integers
 * beyond 2^53 and throws for other such numbers. `nearest` returns the nearest `number`.
 */
export type JsonNumbers = 'exact' | 'bigint' | 'nearest';

export interface JsonOptions<T, I = unknown> extends SchemaOptions<T, I> {
  /** Receives each value that is read, and returns it as the desired type or throws. It checks writes only with `strict` or `encode`. */
  readonly validate?: ((value: unknown) => T) | undefined;
  /** Default: `exact`. With `bigint`, the codec can also encode bigints. */
  readonly numbers?: JsonNumbers | undefined;
}

const LOSS_WARNING = 'BRAID_JSON_LOSS';

/** With `encode`, writes take only the output of the schema. */
export function json<T, I = unknown>(how: JsonOptions<T, I> & WithEncode<T, I>): Codec<T>;
export function json<T>(
  how: JsonOptions<T> & { readonly validate: (value: unknown) => T; readonly encode: (output: T) => unknown },
): Codec<T>;
/** A schema can be passed with or without braces. */
export function json<T, I = unknown>(
  schema: Schema<T, I> | { readonly schema: Schema<T, I> },
): Codec<T, OtherInput<T, I>>;
/**
 * Returns a codec for JSON text. It is not suitable for keys, because property order and number formats do not preserve sort order.
 * @example
 * await db.put('user', '{"id": 9007199254740993}');
 * const users = db.withCodec({ value: json<{ id: bigint }>({ numbers: 'bigint' }) });
 * console.log(await users.get('user')); // → { id: 9007199254740993n }
 */
export function json<T, I = unknown>(how?: ((value: unknown) => T) | JsonOptions<T, I>): Codec<T, OtherInput<T, I>>;
export function json<T>(given: Schema<T> | ((value: unknown) => T) | JsonOptions<T> = {}): Codec<T> {
  const how = isSchema(given) ? { schema: given } : given;
  const options: JsonOptions<T> = typeof how === 'function' ? { validate: how } : how;
  const { schema, validate, numbers = 'exact' } = options;
  refuseStrayFields('the argument of json', how, {
    fields: ['schema', 'validate', 'numbers', 'strict', 'encode'],
    unsupported: /^(parse|reviver|replacer)$/,
    hint: 'pass a schema as json({ schema }), or a function that returns the checked value as json({ validate })',
  });
  if (numbers !== 'exact' && numbers !== 'bigint' && numbers !== 'nearest') {
    throw new InvalidArgumentError(`numbers must be 'exact', 'bigint' or 'nearest', got ${JSON.stringify(numbers)}`);
  }
  if (schema !== undefined && validate !== undefined) {
    throw new InvalidArgumentError('json takes only one of schema and validate');
  }
  const textOf = numbers === 'bigint' ? stringify : stringifyNumbers;
  const format: Codec<T> = {
    encode(value) {
      const text = textOf(value);
      if (text === undefined) {
        throw new InvalidArgumentError(`${typeof value} has no JSON form`, {
          hint: 'delete the key instead of storing undefined',
        });
      }
      // A promise is written as an empty object, so other values need no search.
      const hasEmptyObject = text.includes('{}');
      if (hasEmptyObject) {
        refuseNestedPromise(value);
      }
      // JSON writes a Map or a Set as {}, a number that is not finite as null, and bytes as {"0":…}.
      const hasTrace = hasEmptyObject || text.includes('null') || text.includes('{"0":');
      if (hasTrace && mayLose(value) && !hasWarned(LOSS_WARNING)) {
        warnOfLoss(value);
      }
      return utf8(text);
    },
    decode(bytes) {
      const text = utf8Codec.decode(bytes).replace(/^\uFEFF/, '');
      let parsed: unknown;
      try {
        parsed = JSON.parse(text);
      } catch (cause) {
        throw new CodecError(`${bytes.length} bytes are not JSON`, { cause });
      }
      if (numbers !== 'nearest' && MAY_BE_INEXACT.test(text)) {
        for (const literal of numberLiterals(text)) {
          if (!isExact(literal) && !(numbers === 'bigint' && isWhole(literal))) {
            throw inexact(literal, numbers);
          }
        }
        if (numbers === 'bigint') {
          parsed = parse(text, undefined, {
            parseNumber: (literal) => {
              const value = Number(literal);
              return isWhole(literal) && !Number.isSafeInteger(value) ? BigInt(literal) : value;
            },
            onDuplicateKey: ({ newValue }) => newValue,
          });
        }
      }
      return parsed as T;
    },
  };
  const quiet: Codec<T> = { ...format, encode: (value) => utf8(textOf(value) ?? '') };
  if (validate === undefined && needsSchema(options)) {
    return withSchema(format, options, quiet);
  }
  const codec = validate === undefined ? format : withValidate(format, validate, quiet, options);
  return Object.defineProperty(codec, READS_COUNTERS, { value: true });
}

function withValidate<T>(
  format: Codec<T>,
  validate: (value: unknown) => T,
  quiet: Codec<T>,
  options: JsonOptions<T>,
): Codec<T> {
  const read = (input: unknown): T => {
    const value = validate(input);
    if (value === undefined) {
      throw new CodecError('the validate function of json returned nothing, but its result is used as the value', {
        hint: 'end validate with "return value", or use json({ schema })',
      });
    }
    return value;
  };
  if (needsSchema(options)) {
    const check = (input: unknown): unknown => {
      try {
        return { value: read(input) };
      } catch (cause) {
        return { issues: [{ message: briefOf(cause) }] };
      }
    };
    return withSchema(format, { ...options, schema: { '~standard': { version: 1, validate: check } } }, quiet);
  }
  const conversions = new Conversions(format, { ...quiet, decode: (bytes) => read(format.decode(bytes)) }, false);
  const codec: Codec<T> = { ...format, decode: (bytes) => conversions.read(bytes, read) };
  return Object.assign(codec, { [CONVERSIONS]: conversions });
}

/** A quick test before the search. It returns false for plain objects and arrays whose numbers are finite. */
function mayLose(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) {
    return typeof value === 'number' && !Number.isFinite(value);
  }
  const fields = value as Readonly<Record<string, unknown>>;
  if (fields['toJSON'] !== undefined) {
    return false;
  }
  if (Array.isArray(value)) {
    return value.some(mayLose);
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) {
    return true;
  }
  for (const name in fields) {
    if (mayLose(fields[name])) {
      return true;
    }
  }
  return false;
}

function lossOf(value: unknown): string | undefined {
  if (typeof value === 'number') {
    return Number.isFinite(value) ? undefined : `${value} as null`;
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value) || 'toJSON' in value) {
    return undefined;
  }
  const kind = types.isMap(value) ? 'a Map' : types.isSet(value) ? 'a Set' : undefined;
  return kind === undefined ? (ArrayBuffer.isView(value) ? 'bytes as an object' : undefined) : `${kind} as {}`;
}

function warnOfLoss(value: unknown): void {
  const found = findNested(value, (part) => lossOf(part) !== undefined);
  if (found !== undefined) {
    warnOnce(
      LOSS_WARNING,
      `the json codec stores ${lossOf(found.part)} (value${found.path}); msgpack() from braidkv/msgpack keeps such values`,
    );
  }
}

function stringifyNumbers(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch (cause) {
    throw new InvalidArgumentError(`the value has no JSON form: ${(cause as Error).message}`, {
      cause,
      hint: "json({ numbers: 'bigint' }) writes bigints as numbers",
    });
  }
}

function inexact(literal: string, numbers: JsonNumbers): CodecError {
  const shown = literal.length > 40 ? `${literal.slice(0, 40)}…` : literal;
  return new CodecError(`the number ${shown} would be rounded to ${Number(literal)}`, {
    hint: `${numbers === 'exact' && isWhole(literal) ? "json({ numbers: 'bigint' }) reads it as a bigint; " : ''}json({ numbers: 'nearest' }) accepts the nearest number`,
  });
}

/** Matches numbers that may be inexact. Any other number has at most 15 digits and no exponent, so it is parsed without loss. */
const MAY_BE_INEXACT = /\d[\d.]{15}|\d[eE][+-]?\d/;

const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/** Yields the number literals of a valid JSON text as they are written. */
function* numberLiterals(text: string): Generator<string, void, undefined> {
  const next = /"|-?\d[\d.eE+-]*/g;
  for (let found = next.exec(text); found !== null; found = next.exec(text)) {
    if (found[0] === '"') {
      next.lastIndex = stringEnd(text, next.lastIndex);
    } else {
      yield found[0];
    }
  }
}

/** Returns the index after the closing quote of the string whose content begins at `at`. */
function stringEnd(text: string, at: number): number {
  for (let i = at; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code === QUOTE) {
      return i + 1;
    }
    if (code === BACKSLASH) {
      i++;
    }
  }
  return text.length;
}

const isWhole = (literal: string): boolean => /^-?\d+$/.test(literal);

/** The maximum number of digits that `toPrecision` accepts. */
const PRECISION_MAX = 100;

/**
 * Returns whether a literal parses without loss. That is the case if it matches the parsed number either as JavaScript prints it, or as
 * printed by programs that write every double with a fixed number of digits (0.10000000000000001).
 */
function isExact(literal: string): boolean {
  const value = Number(literal);
  if (!Number.isFinite(value)) {
    return false;
  }
  const wanted = plain(literal);
  const digits = wanted.indexOf('e');
  return plain(String(value)) === wanted || (digits <= PRECISION_MAX && plain(value.toPrecision(digits)) === wanted);
}

/** Returns the canonical form of a number: its digits without leading or trailing zeros, followed by the power of ten. */
function plain(literal: string): string {
  const [, whole = '', fraction = '', exponent = '0'] = /^-?(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/.exec(literal) ?? [];
  const digits = `${whole}${fraction}`.replace(/^0+/, '');
  const significant = digits.replace(/0+$/, '');
  return significant === ''
    ? '0e0'
    : `${significant}e${Number(exponent) - fraction.length + digits.length - significant.length}`;
}
