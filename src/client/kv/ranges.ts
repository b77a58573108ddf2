/** Functions that create key ranges. Ranges are half-open, and strings are encoded as UTF-8. */
import { EMPTY_BYTES, prefixEnd } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange, formatRange, isEmptyRange } from '../../base/key-range.ts';
import { type KeyCodec, encodeKey, utf8Codec } from './codecs.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { refuseStrayFields, type Shape } from '../core/stray-fields.ts';
import { refusePromise } from './promises.ts';

function toBytes(value: string | Uint8Array): Uint8Array {
  refusePromise(value, 'the boundary of the range');
  return typeof value === 'string' ? encodeKey(utf8Codec, value) : value;
}

/** Returns the range of all keys that start with `p`. */
export function prefix(p: string | Uint8Array): KeyRange {
  const start = toBytes(p);
  return { start, end: prefixEnd(start) };
}

/** Returns the range from `start` (inclusive) to `end` (exclusive). An empty `end` means no upper bound. */
export function range(start: string | Uint8Array, end: string | Uint8Array): KeyRange;
/** Returns the range between two typed keys. An undefined bound leaves that side open. */
export function range<K>(start: K | undefined, end: K | undefined, codec: KeyCodec<K>): KeyRange;
export function range<K>(start: K | undefined, end: K | undefined, codec?: KeyCodec<K>): KeyRange {
  if (codec === undefined) {
    return { start: toBytes(start as string | Uint8Array), end: toBytes(end as string | Uint8Array) };
  }
  return {
    start: start === undefined ? EMPTY_BYTES : encodeKey(codec, start),
    end: end === undefined ? EMPTY_BYTES : encodeKey(codec, end),
  };
}

/** Returns the range of all keys at or after `start`. */
export const from = (start: string | Uint8Array): KeyRange => ({ start: toBytes(start), end: EMPTY_BYTES });

/** Returns the range of all keys. */
export const all = (): KeyRange => FULL_RANGE;

/** Other databases accept these options inside the range. Ignoring `limit` in `deleteRange` would delete more than the caller meant. */
const RANGE: Shape = {
  fields: ['start', 'end'],
  unsupported: /^(limit|reverse|keysOnly|details|pageSize|resume|initial|timeoutMs|signal|inclusive|[gl]te?)$/,
  hint: 'a range has only start and end; pass options as the second argument',
};

/** Rejects a range that cannot contain a key, which nearly always results from swapped arguments. */
export function requireNonEmptyRange(value: KeyRange, call: string): void {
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
