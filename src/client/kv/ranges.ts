/**
 * Functions that create key ranges. Ranges are half-open, and strings are encoded as UTF-8. An array is encoded as `arrayKey` does it, and
 * its bound remembers the array, so that a view can encode it again with its own codec.
 */
import {
  compareBytes,
  concatBytes,
  copyBytes,
  EMPTY_BYTES,
  endOfPrefix,
  equalBytes,
  prefixEnd,
  startsWith,
} from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange, formatRange, isEmptyRange } from '../../base/key-range.ts';
import { tuplePrefixEnd } from '../../base/tuple-encoding.ts';
import { encodePartialKey, encodeRawKey, isArrayKey, type PartialKey, type Prefix, type RawKey } from './array-key.ts';
import { type Codec, type KeyCodec, type TupleCodec, encodeKey, utf8Codec } from './codecs.ts';
import { argumentText } from '../core/argument-text.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { requireKnownOptions } from '../core/options.ts';
import { refuseStrayFields, type Shape } from '../core/stray-fields.ts';
import { refusePromise } from './promises.ts';

const ORIGIN: unique symbol = Symbol.for('braidkv.origin');

/** Marks the end of a range from `within`. Its bounds have names, so an empty range does not suggest swapped arguments. */
const MAY_BE_EMPTY = Symbol.for('braidkv.may-be-empty');
/** Marks a start that was given as an empty key. A scan may begin like that, but for a deletion it is nearly always an unset variable. */
const GIVEN_EMPTY = Symbol.for('braidkv.given-empty');
const CALLS_ON_EMPTY: ReadonlySet<string> = new Set(['scan', 'page', 'count', 'deleteRange']);

/** The end of a prefix comes after all keys with its elements, and any other bound before them. */
type Side = 'bound' | 'prefix-start' | 'prefix-end' | 'text-start' | 'text-end';

/** What a bound was made from. */
type Origin = 'string' | { readonly parts: readonly unknown[]; readonly side: Side };

const remember = (bound: Uint8Array, origin: Origin): Uint8Array =>
  Object.defineProperty(bound, ORIGIN, { value: origin });

const isArray = (value: unknown): value is readonly unknown[] => Array.isArray(value);

/** An empty prefix or end sets no limit. It is nearly always an unset variable, and would select the keys of everyone else. */
export function requireLimit(bytes: Uint8Array, what: string, hint: string): Uint8Array {
  if (bytes?.length === 0) {
    throw new InvalidArgumentError(`${what} is empty, so it would not limit the keys`, { hint });
  }
  return bytes;
}

const requirePrefix = (bytes: Uint8Array): Uint8Array => requireLimit(bytes, 'the prefix', 'for all keys, use all()');

export const requireEnd = (bytes: Uint8Array): Uint8Array =>
  requireLimit(bytes, 'the end of the range', 'for a range without an end, use from(start)');

function toBytes(value: RawKey, side: Side = 'bound'): Uint8Array {
  refusePromise(value, 'the boundary of the range');
  if (isArray(value)) {
    return remember(encodePartialKey(value), { parts: [...value], side });
  }
  return typeof value === 'string' ? remember(encodeKey(utf8Codec, value), 'string') : value;
}

function startOf(bytes: Uint8Array): Uint8Array {
  return bytes?.length === 0 ? Object.defineProperty(new Uint8Array(0), GIVEN_EMPTY, { value: true }) : bytes;
}

/** A text ends with a zero byte, and the bytes before it begin every longer text. */
const textBound = (elements: Uint8Array, side: Side): Uint8Array =>
  side === 'text-start' ? elements.subarray(0, -1) : prefixEnd(elements.subarray(0, -1));

/**
 * Encodes elements that are not a whole key, which only a `TupleCodec` can do. Returns undefined for any other codec.
 * @throws InvalidArgumentError if the codec's method ignores an element, and so is not that of a `TupleCodec`
 */
function encodeLeading(codec: Codec<unknown>, parts: readonly unknown[], side: Side): Uint8Array | undefined {
  const tuples = codec as TupleCodec<readonly unknown[]>;
  if (typeof tuples.prefix !== 'function') {
    return undefined;
  }
  const encode = (elements: readonly unknown[]): Uint8Array =>
    copyBytes(encodeKey({ ...tuples, encode: (given) => tuples.prefix(...given) }, elements));
  const bytes = encode(parts);
  if (parts.length > 1 && equalBytes(bytes, encode(parts.slice(0, -1)))) {
    throw new InvalidArgumentError(`the key codec cannot encode the first ${parts.length} elements of a key`, {
      hint: 'pass whole keys to range(), or bytes to prefix()',
    });
  }
  if (side === 'text-start' || side === 'text-end') {
    if (!isArrayKey(codec)) {
      throw new InvalidArgumentError('textPrefix needs a view with array keys, or an index');
    }
    return textBound(bytes, side);
  }
  return side === 'bound'
    ? bytes
    : side === 'prefix-start'
      ? requirePrefix(bytes)
      : isArrayKey(codec)
        ? tuplePrefixEnd(bytes)
        : prefixEnd(bytes);
}

/** A whole key is encoded as a key, regardless of the other methods that the codec has. */
function encodeBound(codec: Codec<unknown>, bound: unknown): Uint8Array {
  try {
    const leading = isArray(bound) && !isWholeKey(codec, bound) ? encodeLeading(codec, bound, 'bound') : undefined;
    return leading ?? encodeKey(codec, bound);
  } catch (error) {
    try {
      // The method `prefix` may be an unrelated helper of a codec that cannot decode.
      return encodeKey(codec, bound);
    } catch {
      throw error;
    }
  }
}

/** A codec may accept too few elements and write "undefined" for the others, so only decoding shows how many a key has. */
function isWholeKey(codec: Codec<unknown>, parts: readonly unknown[]): boolean {
  try {
    const key = codec.decode(copyBytes(codec.encode(parts)));
    return isArray(key) && key.length === parts.length && !followsLongerKeys(codec, parts);
  } catch {
    // The codec needs more elements, or takes no arrays.
    return false;
  }
}

/** A codec for any number of elements may end each key with a mark, as in `["ann"]`, which comes after `["ann",1]`. */
function followsLongerKeys(codec: Codec<unknown>, parts: readonly unknown[]): boolean {
  try {
    const longer = copyBytes(codec.encode([...parts, parts.at(-1)]));
    const leading = encodeLeading(codec, parts, 'bound');
    return leading !== undefined && startsWith(longer, leading) && compareBytes(longer, codec.encode(parts)) < 0;
  } catch {
    // The codec takes no further element, or its method `prefix` is unrelated.
    return false;
  }
}

/** Returns the keys that start with `p`, which must not be empty. An array matches whole elements: `['ann']` does not include `['anna', 1]`. */
export function prefix(p: Prefix): KeyRange;
/** Encodes the elements with a codec. A view does that automatically, so it is needed only elsewhere, as in `streams.create`. */
export function prefix<K extends readonly unknown[]>(p: Partial<K>, codec: TupleCodec<K>): KeyRange;
export function prefix(p: unknown, codec?: Codec<unknown>): KeyRange {
  if (isArray(p) && typeof codec === 'object') {
    const [start, end] = [encodeLeading(codec, p, 'prefix-start'), encodeLeading(codec, p, 'prefix-end')];
    if (start !== undefined && end !== undefined) {
      return { start, end };
    }
  }
  const start = requirePrefix(toBytes(p as PartialKey, 'prefix-start'));
  if (typeof start?.subarray !== 'function') {
    throw new InvalidArgumentError(`prefix takes a string, bytes or an array, got ${argumentText(p)}`);
  }
  const end = isArray(p) ? remember(endOfPrefix(start, p), { parts: [...p], side: 'prefix-end' }) : prefixEnd(start);
  return { start, end };
}

/**
 * Returns the array keys that start with these elements, of which the last is only the beginning of a text.
 * @example
 * const titles = db.withCodec({ key: arrayKey('string', 'string') });
 * await Promise.all([titles.put(['en', 'really'], ''), titles.put(['en', 'rest'], '')]);
 * console.log((await titles.count(textPrefix(['en', 'real']))).keys); // → 1
 */
export function textPrefix(parts: PartialKey): KeyRange {
  if (!isArray(parts) || typeof parts.at(-1) !== 'string') {
    throw new InvalidArgumentError(`textPrefix takes an array that ends with a string, got ${argumentText(parts)}`);
  }
  const bound = (side: Side): Uint8Array =>
    remember(textBound(encodePartialKey(parts), side), { parts: [...parts], side });
  return { start: bound('text-start'), end: bound('text-end') };
}

/**
 * Returns the range from `start` (inclusive) to `end` (exclusive). `end` must not be empty. An array may have only the first
 * elements of a key, and then comes before all keys that start with them.
 */
export function range(start: RawKey, end: RawKey): KeyRange;
/** Returns the range between two arrays, which may have only the first elements of a key. An undefined bound leaves that side open. */
export function range<K extends readonly unknown[]>(
  start: Partial<K> | undefined,
  end: Partial<K> | undefined,
  codec: TupleCodec<K>,
): KeyRange;
/** Returns the range between two typed keys. An undefined bound leaves that side open. */
export function range<K>(start: K | undefined, end: K | undefined, codec: KeyCodec<K>): KeyRange;
export function range(start: unknown, end: unknown, codec?: KeyCodec<unknown>): KeyRange {
  if (codec === undefined) {
    return { start: startOf(toBytes(start as PartialKey)), end: requireEnd(toBytes(end as PartialKey)) };
  }
  return {
    start: start === undefined ? EMPTY_BYTES : startOf(encodeBound(codec, start)),
    end: end === undefined ? EMPTY_BYTES : requireEnd(encodeBound(codec, end)),
  };
}

/** Returns the range of all keys at or after `start`. */
export const from = (start: RawKey): KeyRange => ({
  start: startOf(toBytes(start)),
  end: EMPTY_BYTES,
});

/** Bounds inside a prefix. Each continues the prefix, and an undefined one leaves that side open. */
export interface Bounds<T> {
  /** The range starts here. */
  readonly from?: T | undefined;
  /** The range ends before this. */
  readonly to?: T | undefined;
}

/**
 * Returns a part of the keys that start with `p`. Unlike {@link from}, it never includes a key with another prefix.
 * @example
 * const orders = db.withCodec({ key: arrayKey('string', 'integer') });
 * await Promise.all([orders.put(['acme', 30], ''), orders.put(['acme', 31], ''), orders.put(['bolt', 1], '')]);
 * console.log((await orders.count(within(['acme'], { from: [31] }))).keys); // → 1
 */
export function within(p: PartialKey, bounds: Bounds<PartialKey>): KeyRange;
export function within(p: string | Uint8Array, bounds: Bounds<string | Uint8Array>): KeyRange;
export function within(p: Prefix, bounds: Bounds<RawKey>): KeyRange {
  requireKnownOptions('within', bounds, ['from', 'to']);
  const whole = prefix(p);
  const continued = (rest: RawKey): Uint8Array => {
    if (isArray(p) && isArray(rest)) {
      return toBytes([...p, ...rest]);
    }
    if (isArray(p) || isArray(rest)) {
      throw new InvalidArgumentError('the prefix and the bounds of within must all be arrays, or none of them', {
        hint: "for example within(['acme'], { from: [31] })",
      });
    }
    return typeof p === 'string' && typeof rest === 'string'
      ? toBytes(p + rest)
      : concatBytes(whole.start, encodeRawKey(rest));
  };
  const end = bounds?.to === undefined ? whole.end : continued(bounds.to);
  return {
    start: bounds?.from === undefined ? whole.start : continued(bounds.from),
    end: end.length === 0 ? end : Object.defineProperty(end, MAY_BE_EMPTY, { value: true }),
  };
}

/** Returns the range of all keys. */
export const all = (): KeyRange => FULL_RANGE;

/** Other databases accept these options inside the range. Ignoring `limit` in `deleteRange` would delete more than the caller meant. */
const RANGE: Shape = {
  fields: ['start', 'end'],
  unsupported: /^(limit|reverse|keysOnly|details|pageSize|resume|initial|timeoutMs|signal|inclusive|[gl]te?)$/,
  hint: 'a range has only start and end; pass options as the second argument',
};

/** Returns a bound as a view with this key codec means it. */
function boundFor(codec: Codec<unknown>, bound: Uint8Array): Uint8Array {
  const origin = (bound as { readonly [ORIGIN]?: Origin } | undefined)?.[ORIGIN];
  if (origin === undefined) {
    return bound;
  }
  if (origin !== 'string') {
    const { parts, side } = origin;
    const isKey = side === 'bound' && !isArrayKey(codec) && isWholeKey(codec, parts);
    return isKey ? copyBytes(encodeKey(codec, parts)) : (encodeLeading(codec, parts, side) ?? bound);
  }
  if (isArrayKey(codec) && bound.length > 0) {
    throw new InvalidArgumentError('the keys of this view are arrays, but its range was made from a string', {
      hint: "pass the first elements as an array, as in prefix(['ann'])",
    });
  }
  return bound;
}

/** Returns the range as a view with this key codec means it. @throws InvalidArgumentError if it cannot contain a key */
export function rangeFor(codec: Codec<unknown>, given: KeyRange, call: string): KeyRange {
  const start = boundFor(codec, given?.start);
  const end = boundFor(codec, given?.end);
  const meant = start === given?.start && end === given?.end ? given : { ...given, start, end };
  requireNonEmptyRange(meant, call, given);
  return meant;
}

/** Rejects a range that cannot contain a key, which nearly always results from swapped arguments. */
function requireNonEmptyRange(value: KeyRange, call: string, given: KeyRange): void {
  if (!(value?.start instanceof Uint8Array && value.end instanceof Uint8Array)) {
    throw new InvalidArgumentError(`${call} needs a key range`, {
      hint: 'create one with prefix(), range(), from() or all()',
    });
  }
  refuseStrayFields(`the range of ${call}`, value, RANGE);
  // Only this range can delete an entry under the empty key, and it includes no other key.
  const isOnlyEmptyKey = value.end.length === 1 && value.end[0] === 0;
  if (call === 'deleteRange' && GIVEN_EMPTY in given.start && !isOnlyEmptyKey) {
    requireLimit(
      given.start,
      'the start of the range',
      'for all keys, use all(); for all keys before an end, use range("\\0", end)',
    );
  }
  if (isEmptyRange(value) && !(MAY_BE_EMPTY in given.end && CALLS_ON_EMPTY.has(call))) {
    throw new InvalidArgumentError(
      `${call}: the range ${formatRange(value)} is empty because its start is not before its end`,
      {
        hint: 'ranges are half-open: range(start, end) covers start <= key < end',
      },
    );
  }
}
