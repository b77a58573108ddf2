/**
 * A codec that stores values as JSON text. A JavaScript number holds about 16 digits, but a JSON number can have any length, and other
 * programs write longer ids. Such a number causes an error or becomes a bigint. It is never rounded unless the caller asks for that.
 */
import { utf8 } from '../../base/bytes.ts';
import { CodecError, InvalidArgumentError } from '../core/errors.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';
import { type Codec, unstorable, utf8Codec } from './codecs.ts';
import {
  type CheckingSchema,
  checkedCodec,
  type Format,
  isSchema,
  type Parse,
  parserOf,
  requireSynchronous,
  type SchemaOptions,
  type ValueCodec,
  type WithEncode,
  type WithoutEncode,
} from './schema.ts';

/**
 * How to decode a number that JavaScript's `number` cannot represent. `exact` throws an error. `bigint` returns a `bigint` for integers
 * beyond 2^53 and throws for other such numbers. `nearest` returns the nearest `number`.
 */
export type JsonNumbers = 'exact' | 'bigint' | 'nearest';

export interface JsonOptions<T, I = T> extends SchemaOptions<T, I> {
  /** Takes the place of a schema: it receives a stored value, and returns it as the desired type or throws. */
  readonly validate?: ((value: unknown) => T) | undefined;
  /** Default: `exact`. With `bigint`, the codec also encodes the bigints that it would read as such. */
  readonly numbers?: JsonNumbers | undefined;
}

/** A function that checks a stored value. A schema of ArkType is a function too, but does not count as one here. */
export type ValidateFunction<T> = ((value: unknown) => T) & { readonly '~standard'?: undefined };

/**
 * Returns a codec for JSON text. It is not suitable for keys, because property order and number formats do not preserve sort order.
 * @example
 * await db.put('user', '{"id": 9007199254740993}');
 * const users = db.withCodec({ value: json<{ id: bigint }>({ numbers: 'bigint' }) });
 * console.log(await users.get('user')); // → { id: 9007199254740993n }
 */
export function json<T>(validate: ValidateFunction<T>): Codec<T>;
/** A schema can be passed with or without braces. */
export function json<T, I = T>(
  how?: CheckingSchema<T, I> | (JsonOptions<T, I> & WithoutEncode<T, I>),
): ValueCodec<T, I>;
export function json<T>(
  how: JsonOptions<T> & { readonly validate: (value: unknown) => T; readonly encode: (output: T) => unknown },
): Codec<T>;
/** A schema whose input and output types differ needs the option `encode`. */
export function json<T, I = unknown>(how: JsonOptions<T, I> & WithEncode<T, I>): ValueCodec<T, I>;
export function json<T>(given: CheckingSchema<T> | ValidateFunction<T> | JsonOptions<T> = {}): Codec<T> {
  const how = isSchema(given) ? { schema: given } : given;
  const options: JsonOptions<T> = typeof how === 'function' ? { validate: how } : how;
  const { schema, validate, numbers = 'exact' } = options;
  refuseStrayFields('the argument of json', how, {
    fields: ['schema', 'validate', 'numbers', 'encode'],
    unsupported: /^(parse|reviver|replacer|strict)$/,
    hint: 'pass a schema as json({ schema }), or a function that returns the checked value as json({ validate })',
  });
  if (numbers !== 'exact' && numbers !== 'bigint' && numbers !== 'nearest') {
    throw new InvalidArgumentError(`numbers must be 'exact', 'bigint' or 'nearest', got ${JSON.stringify(numbers)}`);
  }
  if (schema !== undefined && validate !== undefined) {
    throw new InvalidArgumentError('json takes only one of schema and validate');
  }
  const format: Format = {
    name: 'json',
    lossHint:
      'JSON keeps plain objects, arrays, strings, finite numbers, booleans and null, and only large bigints: convert the field, or use msgpack() from braidkv/msgpack, which also keeps Date, Map, Set, bigint, NaN and bytes',
    encode: (value) => utf8(textOf(value, numbers)),
    keeps: numbers === 'bigint' ? undefined : isJsonData,
    decode(bytes) {
      const text = utf8Codec.decode(bytes).replace(/^\uFEFF/, '');
      const reviver = numbers !== 'nearest' && mayBeChanged(text, numbers) ? exactNumbers(numbers) : undefined;
      try {
        return JSON.parse(text, reviver) as unknown;
      } catch (cause) {
        if (cause instanceof RangeError) {
          throw new CodecError('the value is nested too deeply to read its long numbers exactly', {
            cause,
            hint: NEAREST_HINT,
          });
        }
        throw cause instanceof SyntaxError ? new CodecError(`${bytes.length} bytes are not JSON`, { cause }) : cause;
      }
    },
  };
  return checkedCodec(
    format,
    validate === undefined ? parserOf(schema) : parserFrom(validate),
    options,
    validate ?? schema,
  );
}

const parserFrom =
  (validate: (value: unknown) => unknown): Parse =>
  (stored) => {
    const value = requireSynchronous(validate(stored));
    if (value === undefined) {
      throw new CodecError('the validate function of json returned nothing, but its result is used as the value', {
        hint: 'end validate with "return value", or use json({ schema })',
      });
    }
    return value;
  };

/** The value must not contain itself. */
function isJsonData(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) {
    return value === null || typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value);
  }
  const prototype: unknown = Object.getPrototypeOf(value);
  const fields = Object.values(value);
  // `includes` also finds the holes of an array.
  const isPlain = Array.isArray(value)
    ? prototype === Array.prototype && fields.length === value.length && !value.includes(undefined)
    : prototype === Object.prototype;
  return isPlain && !('toJSON' in value) && fields.every(isJsonData);
}

/** It looks at the original field too, because many programs define `BigInt.prototype.toJSON`, which runs first. */
function withRawBigints(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const field = this[key];
  const bigint = typeof field === 'bigint' ? field : value;
  return typeof bigint === 'bigint' ? JSON.rawJSON(String(bigint)) : value;
}

function textOf(value: unknown, numbers: JsonNumbers): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value, numbers === 'bigint' ? withRawBigints : undefined);
  } catch (cause) {
    const hint = "a value cannot contain itself; json({ numbers: 'bigint' }) writes large bigints as numbers";
    throw unstorable(`it has no JSON form: ${(cause as Error).message}`, hint, {}, cause);
  }
  if (text === undefined) {
    throw unstorable(`${typeof value} has no JSON form`, 'delete the key instead of storing undefined');
  }
  return text;
}

const NEAREST_HINT = "json({ numbers: 'nearest' }) accepts the nearest number";

function inexact(literal: string, numbers: JsonNumbers): CodecError {
  const shown = literal.length > 40 ? `${literal.slice(0, 40)}…` : literal;
  return new CodecError(`the number ${shown} would be rounded to ${Number(literal)}`, {
    hint: `${numbers === 'exact' && isWhole(literal) ? "json({ numbers: 'bigint' }) reads it as a bigint; " : ''}${NEAREST_HINT}`,
  });
}

/** Matches numbers that may be inexact. Any other number has at most 15 digits and no exponent, so it is parsed without loss. */
const MAY_BE_INEXACT = /(?:^|[\s:,[])(-?\d(?:[\d.]{15}|[\d.]*[eE])[\d.eE+-]*)/g;

/**
 * Returns whether the text may have a number that `JSON.parse` alone would get wrong. Only then is a reviver used, because it is slow
 * and recursive. A match can also be part of a string, which the reviver leaves alone.
 */
function mayBeChanged(text: string, numbers: JsonNumbers): boolean {
  MAY_BE_INEXACT.lastIndex = 0;
  for (let literal; (literal = MAY_BE_INEXACT.exec(text)?.[1]) !== undefined;) {
    if (numbers === 'bigint' && isWhole(literal) ? !Number.isSafeInteger(Number(literal)) : !isExact(literal)) {
      return true;
    }
  }
  return false;
}

/** Returns a reviver that compares each number with its literal. */
const exactNumbers =
  (numbers: JsonNumbers) =>
  (_key: string, value: unknown, context?: { readonly source?: string }): unknown => {
    if (typeof value !== 'number') {
      return value;
    }
    const literal = context?.source as string;
    if (numbers === 'bigint' && isWhole(literal)) {
      return Number.isSafeInteger(value) ? value : BigInt(literal);
    }
    if (!isExact(literal)) {
      throw inexact(literal, numbers);
    }
    return value;
  };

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
  if (String(value) === literal) {
    return true;
  }
  const wanted = plain(literal);
  const digits = wanted.indexOf('e');
  return plain(String(value)) === wanted || (digits <= PRECISION_MAX && plain(value.toPrecision(digits)) === wanted);
}

/** Returns the canonical form of a number: its digits without leading or trailing zeros, followed by the power of ten. */
function plain(literal: string): string {
  const [, whole = '', fraction = '', exponent = '0'] = /^-?(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/.exec(literal) ?? [];
  const digits = `${whole}${fraction}`.replace(/^0+/, '');
  // Without the lookbehind, a long run of zeros in the middle takes quadratic time.
  const significant = digits.replace(/(?<!0)0+$/, '');
  return significant === ''
    ? '0e0'
    : `${significant}e${Number(exponent) - fraction.length + digits.length - significant.length}`;
}
