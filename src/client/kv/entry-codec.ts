/** Applies a view's codecs to stored entries. A decoding failure becomes an error that names the key. */
import { escapeKey } from '../../base/bytes.ts';
import { keyText } from '../core/call.ts';
import type { Codec } from './codecs.ts';
import type { StoredEntry } from './records.ts';
import { BraidError, CodecError, briefOf } from '../core/errors.ts';
import type { KeyFilter } from './key-filter.ts';
import type { BadEntry, DetailedEntry, KeyValue } from './kv-types.ts';
import type { ScannedEntry } from './scan.ts';
import { type OnSchemaRead, observeSchemas } from './write-back.ts';

export interface EntryCodecs<K, V> {
  readonly prefix: Uint8Array;
  readonly key: Codec<K>;
  readonly value: Codec<V>;
  /** Each decoded change also carries its stored form, which a subscription needs for its dead letters. */
  readonly keepsRaw?: boolean;
  /** Selects the changes that are delivered. Without it, all are. */
  readonly filter?: KeyFilter | undefined;
  /** It is told of each value that is read through a schema, and that the caller may write back. */
  readonly onSchemaRead?: OnSchemaRead | undefined;
}

const decodeObserved = <V>(codec: Codec<V>, key: Uint8Array, bytes: Uint8Array, onRead: OnSchemaRead | undefined): V =>
  onRead === undefined ? codec.decode(bytes) : observeSchemas(key, onRead, () => codec.decode(bytes));

/** @throws CodecError that names the key. Errors from the user's own validation are rethrown unchanged. */
export function decodeValue<V>(codec: Codec<V>, key: Uint8Array, value: Uint8Array, onRead?: OnSchemaRead): V {
  try {
    return decodeObserved(codec, key, value, onRead);
  } catch (cause) {
    throw cause instanceof BraidError ? unreadable('value', key, cause) : cause;
  }
}

/** Decodes a value for a call that reports a missing key as undefined. */
export function decodePresent<V>(codec: Codec<V>, key: Uint8Array, bytes: Uint8Array, onRead?: OnSchemaRead): V {
  const requireValue = (value: V): V => {
    if (value === undefined) {
      const hint = 'decode, and the validate function of json, must return the value; use null for an empty one';
      throw unreadable(
        'value',
        key,
        new CodecError('the codec returned undefined, which means a missing key', { hint }),
      );
    }
    return value;
  };
  const value = decodeValue(codec, key, bytes, onRead);
  // `get` passes on the promise of an asynchronous `decode`, so its result is what the caller sees.
  return value instanceof Promise ? (value.then(requireValue) as V) : requireValue(value);
}

/** Returns the key without the view's prefix. */
export const ownKey = (prefix: Uint8Array, key: Uint8Array): Uint8Array =>
  prefix.length === 0 ? key : key.subarray(prefix.length);

export function decodeKey<K>({ prefix, key: codec }: EntryCodecs<K, unknown>, key: Uint8Array): K {
  try {
    return codec.decode(ownKey(prefix, key));
  } catch (cause) {
    throw unreadable('key', key, cause);
  }
}

/**
 * Decodes one entry of a scan.
 * @throws CodecError
 */
export function decodeEntry<K, V>(
  codecs: EntryCodecs<K, V>,
  [rawKey, rawValue, stored]: ScannedEntry,
  keysOnly: boolean,
): KeyValue<K, V | undefined> {
  let what: 'key' | 'value' = 'key';
  try {
    const key = codecs.key.decode(ownKey(codecs.prefix, rawKey));
    what = 'value';
    const value = keysOnly ? undefined : decodeObserved(codecs.value, rawKey, rawValue, codecs.onSchemaRead);
    return stored === undefined ? { key, value } : detailed(key, value, stored);
  } catch (cause) {
    throw unreadable(what, rawKey, cause, 'use the onBadEntry option of scan to skip such entries');
  }
}

/** Returns a callback that passes an undecodable entry to `handler` as raw bytes. */
export const badEntryHandler =
  (prefix: Uint8Array, handler: (entry: BadEntry) => void) =>
  ([key, value]: ScannedEntry, error: CodecError): void =>
    handler({ key: ownKey(prefix, key), value, error });

function unreadable(what: 'key' | 'value', key: Uint8Array, cause: unknown, wayOut?: string): CodecError {
  const hints = [cause instanceof BraidError ? cause.hint : undefined, wayOut].filter((hint) => hint !== undefined);
  return new CodecError(`the ${what} of ${keyText(key)} cannot be read: ${briefOf(cause)}`, {
    cause,
    details: { ...(cause instanceof BraidError && cause.details), key: escapeKey(key) },
    ...(hints.length === 0 ? {} : { hint: hints.join('; ') }),
  });
}

export const detailed = <K, V>(key: K, value: V, { revision, expireAtMs }: StoredEntry): DetailedEntry<K, V> => ({
  key,
  value,
  revision,
  expireAtMs,
});
