/** Encodes keys, values and ranges with the prefix and codecs of a view. The results never share memory with the arguments. */
import { concatBytes, copyBytes, escapeKey, prefixEnd } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { tuplePrefixEnd } from '../../base/tuple-encoding.ts';
import { keyText } from '../core/call.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../core/defaults.ts';
import { EntryTooLargeError, emptyKey, InvalidArgumentError } from '../core/errors.ts';
import { isArrayKey, requireWritableKey } from './array-key.ts';
import { type Codec, encodeKey, encodeWith, isUnstorable } from './codecs.ts';
import type { EntryCodecs } from './entry-codec.ts';
import type { Input } from './kv-types.ts';
import { rangeFor } from './ranges.ts';

/** Encodes the key of an entry, which must not be empty. */
export function entryKey<K>(view: EntryCodecs<K, unknown>, key: Input<K>): Uint8Array {
  const raw = rawKeyOf(view, key);
  if (raw.length === 0) {
    throw emptyKey();
  }
  return raw;
}

/** Encodes a key that a call may create without a value from its caller. */
export function writtenKey<K>(view: EntryCodecs<K, unknown>, key: Input<K>): Uint8Array {
  const raw = entryKey(view, key);
  requireWritableKey(view.key, raw, view.prefix.length);
  return raw;
}

export function rawKeyOf<K>(view: EntryCodecs<K, unknown>, key: Input<K>): Uint8Array {
  const { prefix } = view;
  const encoded = encodeKey(view.key, key as K);
  const raw = prefix.length > 0 ? concatBytes(prefix, encoded) : encoded === key ? copyBytes(encoded) : encoded;
  if (raw.length > KEY_BYTES_MAX) {
    throw new InvalidArgumentError(`the key has ${raw.length} bytes, but the limit is ${KEY_BYTES_MAX}`, {
      hint: prefix.length > 0 ? 'the length includes the prefix of the view' : 'use a hash of the long name as the key',
      details: { sizeBytes: raw.length, limitBytes: KEY_BYTES_MAX },
    });
  }
  return raw;
}

export function encodeValue<V>(codec: Codec<V>, value: V, key: Uint8Array): Uint8Array {
  try {
    return encodeWith(codec, value, 'the value');
  } catch (error) {
    if (!isUnstorable(error)) {
      throw error;
    }
    throw new InvalidArgumentError(`the value for ${keyText(key)} cannot be stored: ${error.message}`, {
      cause: error.cause,
      hint: error.hint,
      details: { ...error.details, key: escapeKey(key) },
    });
  }
}

/** Encodes the value that a call stores under a raw key. */
export function rawValue(view: EntryCodecs<unknown, unknown>, value: unknown, key: Uint8Array): Uint8Array {
  requireWritableKey(view.key, key, view.prefix.length);
  return boundedValue(view, value, key);
}

export function boundedValue(view: EntryCodecs<unknown, unknown>, value: unknown, key: Uint8Array): Uint8Array {
  const encoded = encodeValue(view.value, value, key);
  const sizeBytes = key.length + encoded.length;
  if (sizeBytes > ENTRY_BYTES_MAX) {
    throw new EntryTooLargeError(
      `the key and value of ${keyText(key)} total ${sizeBytes} bytes, but the limit is ${ENTRY_BYTES_MAX}`,
      { details: { sizeBytes, limitBytes: ENTRY_BYTES_MAX } },
    );
  }
  return encoded === value ? copyBytes(encoded) : encoded;
}

/** Converts a range of a view to a range of raw keys. @throws InvalidArgumentError if it cannot contain a key */
export function rawRange(view: EntryCodecs<unknown, unknown>, given: KeyRange, call: string): KeyRange {
  const { prefix } = view;
  const range = rangeFor(view.key, given, call);
  if (prefix.length === 0) {
    return { start: copyBytes(range.start), end: copyBytes(range.end) };
  }
  return {
    start: concatBytes(prefix, range.start),
    end:
      range.end.length === 0
        ? (isArrayKey(view.key) ? tuplePrefixEnd : prefixEnd)(prefix)
        : concatBytes(prefix, range.end),
  };
}
