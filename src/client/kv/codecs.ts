/**
 * Codecs convert typed keys and values to and from bytes. A codec for keys must preserve order: `compareBytes(encode(a), encode(b))` has
 * the same sign as the comparison of `a` with `b`. Such codecs have the type `KeyCodec`.
 */
import { concatBytes, hasHalfPair, utf8 } from '../../base/bytes.ts';
import { CodecError, InvalidArgumentError } from '../core/errors.ts';
import { isPromise, refusePromise } from './promises.ts';

/** Converts values to and from bytes. A codec of your own should throw for a value that would not decode as it was. */
export interface Codec<T> {
  /** Encodes a value. The client reads the result before the call that needed it returns, so the codec may keep the buffer. */
  encode(value: T): Uint8Array;
  /** Decodes a value and takes ownership of `bytes`. Throws if `bytes` is not a valid encoding for this codec. */
  decode(bytes: Uint8Array): T;
}

/** A codec whose encoding preserves the order of the values. */
export interface KeyCodec<T> extends Codec<T> {
  readonly ordered: true;
}

// A byte-order mark is kept as part of the text, because removing it would produce a different key.
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const U64_MAX = 2n ** 64n - 1n;

const UNSTORABLE = Symbol.for('braidkv.unstorable');

/** Returns the refusal of a value that would not read back. The view, which knows the key, adds it to the message. */
export const unstorable = (text: string, hint: string, details: object = {}, cause?: unknown): InvalidArgumentError =>
  Object.defineProperty(new InvalidArgumentError(text, { hint, details: { ...details }, cause }), UNSTORABLE, {
    value: true,
  });

export const isUnstorable = (error: unknown): error is InvalidArgumentError => UNSTORABLE in Object(error);

/** UTF-8 encoding replaces each unpaired surrogate with U+FFFD, so a value would change and different keys would collide. */
const unpairedSurrogate = (): InvalidArgumentError =>
  unstorable(
    'the text contains an unpaired surrogate, which cannot be encoded as UTF-8',
    'the string may have been cut inside a character; pass bytes, or text.toWellFormed() to replace the surrogate',
  );

function encodeText(text: string): Uint8Array {
  if (hasHalfPair(text)) {
    throw unpairedSurrogate();
  }
  return utf8(text);
}

/** Encodes text as UTF-8. Keys sort by code point. */
export const utf8Codec: KeyCodec<string> = {
  ordered: true,
  encode(value) {
    if (typeof value !== 'string') {
      throw new InvalidArgumentError(`the utf8 codec takes a string, got ${describe(value)}`);
    }
    return encodeText(value);
  },
  decode(bytes) {
    try {
      return strictDecoder.decode(bytes);
    } catch (cause) {
      throw new CodecError(`${bytes.length} bytes are not UTF-8 text`, { cause });
    }
  },
};

/** Passes bytes through unchanged, and encodes a string as UTF-8. This is the default codec of a connection. */
export const bytesCodec: KeyCodec<Uint8Array> = {
  ordered: true,
  encode(value: Uint8Array | string) {
    if (typeof value === 'string') {
      return encodeText(value);
    }
    if (value instanceof Uint8Array) {
      return value;
    }
    throw new InvalidArgumentError(`keys and values are Uint8Array or string, got ${describe(value)}`, {
      hint: 'choose a codec with withCodec() for other types',
    });
  },
  decode: (bytes) => bytes,
};

/** Marks a codec that checks its values with a schema or a function of the application. */
export const HAS_SCHEMA: unique symbol = Symbol.for('braidkv.has-schema');

/** Encodes with any codec, including one that would accept a promise. */
export function encodeWith<T>(codec: Codec<T>, input: T, what: string): Uint8Array {
  refusePromise(input, what);
  const bytes = codec.encode(input);
  if (isPromise(bytes)) {
    throw new InvalidArgumentError(`the codec returned a promise for ${what}`, { hint: 'a codec must be synchronous' });
  }
  return bytes;
}

const isBrokenText = (key: unknown): boolean =>
  typeof key === 'string' ? hasHalfPair(key) : Array.isArray(key) && key.some(isBrokenText);

/** Encodes a key. It rejects unpaired surrogates, whichever codec has replaced them. */
export function encodeKey<K>(codec: Codec<K>, key: K): Uint8Array {
  const bytes = encodeWith(codec, key, 'the key');
  if (isBrokenText(key) && Buffer.from(bytes).includes('\uFFFD')) {
    throw unpairedSurrogate();
  }
  return bytes;
}

/** Encodes integers from 0 to 2^64-1 as eight big-endian bytes. */
export const u64be: KeyCodec<bigint> = {
  ordered: true,
  encode(value) {
    if (typeof value !== 'bigint' || value < 0n || value > U64_MAX) {
      throw new InvalidArgumentError(`the u64be codec takes a bigint from 0 to 2^64-1, got ${describe(value)}`);
    }
    const out = new Uint8Array(8);
    new DataView(out.buffer).setBigUint64(0, value);
    return out;
  },
  decode(bytes) {
    if (bytes.length !== 8) {
      throw new CodecError(`u64be needs 8 bytes, got ${bytes.length}`);
    }
    return new DataView(bytes.buffer, bytes.byteOffset, 8).getBigUint64(0);
  },
};

/** A codec for tuples. It can also encode only the leading elements, which gives the common prefix of all tuples that start with them. */
export interface TupleCodec<T extends readonly unknown[]> extends KeyCodec<T> {
  /** Returns the byte prefix of all tuples that start with `elements`. For a key range, use `prefix(elements)`. */
  prefix(...elements: Partial<T>): Uint8Array;
}

/** Explains the common ways of passing something else as a codec. A view that only reads or only writes needs only one method. */
export function requireCodec<T>(codec: Codec<T> | undefined, option: string): Codec<T> | undefined {
  const given: unknown = codec ?? undefined;
  if (given === undefined || typeof codec?.encode === 'function' || typeof codec?.decode === 'function') {
    return codec;
  }
  throw typeof given === 'function'
    ? new InvalidArgumentError(`the ${option} codec is a function that was not called: the parentheses are missing`, {
        hint: `write ${option}: ${given.name.replace(/\d+$/, '') || 'json'}()`,
      })
    : new InvalidArgumentError(`the ${option} codec needs the methods encode and decode, got ${describe(given)}`, {
        hint: 'pass a codec such as utf8, json() or json({ schema })',
      });
}

const ESCAPE = 0x00;
const ESCAPED_ZERO = 0xff;
const TERMINATOR = 0x01;

/**
 * Returns a codec for composite keys, which sort element by element. Prefer `arrayKey` for new data. A zero byte inside an element becomes 00 ff, and every element ends
 * with 00 01, so an element sorts before every longer element that starts with it. This is the scheme of CockroachDB's key encoding
 * (cockroachdb/cockroach: pkg/util/encoding/encoding.go).
 * @example
 * const key = tuple(utf8, u64be);
 * const orders = db.withCodec({ key });
 * await Promise.all([orders.put(['ann', 10n], 'tea'), orders.put(['ann', 9n], 'cake')]);
 * const found = await orders.scan(prefix(['ann'])).toArray();
 * console.log(found.map((order) => order.key[1])); // → [ 9n, 10n ]
 */
export function tuple<T extends readonly unknown[]>(
  ...codecs: { readonly [I in keyof T]: KeyCodec<T[I]> }
): TupleCodec<T> {
  const parts = codecs as readonly KeyCodec<unknown>[];
  const encodeFirst = (values: readonly unknown[]): Uint8Array =>
    concatBytes(
      ...values.map((value, i) =>
        escapeElement(encodeWith(parts[i] as KeyCodec<unknown>, value, 'an element of the tuple')),
      ),
    );
  return {
    ordered: true,
    encode(value) {
      if (!Array.isArray(value) || value.length !== parts.length) {
        throw new InvalidArgumentError(
          `the tuple codec takes an array of ${parts.length} elements, got ${describe(value)}`,
        );
      }
      return encodeFirst(value);
    },
    decode(bytes) {
      const elements = splitElements(bytes);
      if (elements.length !== parts.length) {
        throw new CodecError(`the key has ${elements.length} elements, but the tuple codec has ${parts.length}`);
      }
      return elements.map((element, i) => (parts[i] as KeyCodec<unknown>).decode(element)) as unknown as T;
    },
    prefix(...elements) {
      if (elements.length > parts.length) {
        throw new InvalidArgumentError(`the tuple codec has ${parts.length} elements, got ${elements.length}`);
      }
      return encodeFirst(elements);
    },
  };
}

function escapeElement(bytes: Uint8Array): Uint8Array {
  let zeros = 0;
  for (const byte of bytes) {
    if (byte === ESCAPE) {
      zeros++;
    }
  }
  const out = new Uint8Array(bytes.length + zeros + 2);
  let at = 0;
  for (const byte of bytes) {
    out[at++] = byte;
    if (byte === ESCAPE) {
      out[at++] = ESCAPED_ZERO;
    }
  }
  out[at++] = ESCAPE;
  out[at] = TERMINATOR;
  return out;
}

function splitElements(bytes: Uint8Array): Uint8Array[] {
  const elements: Uint8Array[] = [];
  const element = new Uint8Array(bytes.length);
  let length = 0;
  let at = 0;
  while (at < bytes.length) {
    const byte = bytes[at++] as number;
    if (byte !== ESCAPE) {
      element[length++] = byte;
      continue;
    }
    const next = bytes[at++];
    if (next === ESCAPED_ZERO) {
      element[length++] = ESCAPE;
    } else if (next === TERMINATOR) {
      elements.push(new Uint8Array(element.subarray(0, length)));
      length = 0;
    } else {
      throw new CodecError('the key is not an encoded tuple');
    }
  }
  if (length !== 0) {
    throw new CodecError('the key is a truncated tuple');
  }
  return elements;
}

function describe(value: unknown): string {
  if (value === null) {
    return 'null';
  }
  if (isPromise(value)) {
    return 'a promise: an await is missing';
  }
  if (Array.isArray(value)) {
    return `an array of ${value.length}`;
  }
  return typeof value === 'number' || typeof value === 'bigint' ? `${typeof value} ${value}` : typeof value;
}
