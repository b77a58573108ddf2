/**
 * Functions that create key ranges. Ranges are half-open, and strings are encoded as UTF-8. An array is encoded as `arrayKey` does it, and
 * its bound remembers the array, so that a view can encode it again with its own codec.
 */
import { EMPTY_BYTES, prefixEnd } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange, formatRange, isEmptyRange } from '../../base/key-range.ts';
import { tuplePrefixEnd } from '../../base/tuple-encoding.ts';
import { encodePartialKey, isArrayKey, type PartialKey } from './array-key.ts';
import { type Codec, type KeyCodec, type TupleCodec, encodeKey, isTupleCodec, utf8Codec } from './codecs.ts';
import { argumentText } from '../core/argument-text.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { refuseStrayFields, type Shape } from '../core/stray-fields.ts';
import { refusePromise } from './promises.ts';

const ORIGIN: unique symbol = Symbol('origin');

/** What a bound was made from. The end of a prefix comes after all keys with these elements, and any other bound before them. */
type Origin = 'string' | { readonly parts: readonly unknown[]; readonly isPrefixEnd: boolean };

const remember = (bound: Uint8Array, origin: Origin): Uint8Array =>
  Object.defineProperty(bound, ORIGIN, { value: origin });

const isArray = (value: unknown): value is readonly unknown[] => Array.isArray(value);

function toBytes(value: string | Uint8Array | PartialKey): Uint8Array {
  refusePromise(value, 'the boundary of the range');
  if (isArray(value)) {
    return remember(encodePartialKey(value), { parts: [...value], isPrefixEnd: false });
  }
  return typeof value === 'string' ? remember(encodeKey(utf8Codec, value), 'string') : value;
}

function encodeBound(
  codec: TupleCodec<readonly unknown[]>,
  parts: readonly unknown[],
  isPrefixEnd: boolean,
): Uint8Array {
  const bytes = encodeKey({ ...codec, encode: (given) => codec.prefix(...given) }, parts);
  return !isPrefixEnd ? bytes : isArrayKey(codec) ? tuplePrefixEnd(bytes) : prefixEnd(bytes);
}

/** Returns the range of all keys that start with `p`. An array matches whole elements: `['ann']` does not include `['anna', 1]`. */
export function prefix(p: string | Uint8Array | PartialKey): KeyRange;
/** Encodes the elements with a codec. A view does that automatically, so it is needed only elsewhere, as in `streams.create`. */
export function prefix<K extends readonly unknown[]>(p: Partial<K>, codec: TupleCodec<K>): KeyRange;
export function prefix(p: unknown, codec?: Codec<unknown>): KeyRange {
  if (isArray(p) && isTupleCodec(codec)) {
    return { start: encodeBound(codec, p, false), end: encodeBound(codec, p, true) };
  }
  const start = toBytes(p as PartialKey);
  if (typeof start?.subarray !== 'function') {
    throw new InvalidArgumentError(`prefix takes a string, bytes or an array, got ${argumentText(p)}`);
  }
  const end = isArray(p) ? remember(tuplePrefixEnd(start), { parts: [...p], isPrefixEnd: true }) : prefixEnd(start);
  return { start, end };
}

/**
 * Returns the range from `start` (inclusive) to `end` (exclusive). An empty `end` means no upper bound. An array may have only the first
 * elements of a key, and then comes before all keys that start with them.
 */
export function range(start: string | Uint8Array | PartialKey, end: string | Uint8Array | PartialKey): KeyRange;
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
    return { start: toBytes(start as PartialKey), end: toBytes(end as PartialKey) };
  }
  const encode = (bound: unknown): Uint8Array =>
    isArray(bound) && isTupleCodec(codec) ? encodeBound(codec, bound, false) : encodeKey(codec, bound);
  return {
    start: start === undefined ? EMPTY_BYTES : encode(start),
    end: end === undefined ? EMPTY_BYTES : encode(end),
  };
}

/** Returns the range of all keys at or after `start`. */
export const from = (start: string | Uint8Array | PartialKey): KeyRange => ({
  start: toBytes(start),
  end: EMPTY_BYTES,
});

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
  if (origin === undefined || !isTupleCodec(codec)) {
    return bound;
  }
  if (origin !== 'string') {
    return encodeBound(codec, origin.parts, origin.isPrefixEnd);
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
  const [start, end] = [boundFor(codec, given?.start), boundFor(codec, given?.end)];
  const meant = start === given?.start && end === given?.end ? given : { ...given, start, end };
  requireNonEmptyRange(meant, call);
  return meant;
}

/** Rejects a range that cannot contain a key, which nearly always results from swapped arguments. */
function requireNonEmptyRange(value: KeyRange, call: string): void {
  if (!(value?.start instanceof Uint8Array && value.end instanceof Uint8Array)) {
    throw new InvalidArgumentError(`${call} needs a key range`, {
      hint: 'create one with prefix(), range(), from() or all()',
    });
  }
  refuseStrayFields(`the range of ${call}`, value, RANGE);
  if (isEmptyRange(value)) {
    throw new InvalidArgumentError(
      `${call}: the range ${formatRange(value)} is empty because its start is not before its end`,
      {
        hint: 'ranges are half-open: range(start, end) covers start <= key < end',
      },
    );
  }
}
