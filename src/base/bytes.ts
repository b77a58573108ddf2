/** Byte strings. Order is unsigned lexicographic everywhere, the order LevelDB and TiKV use. */
import { parseArrayKey } from './array-key-text.ts';
import { decodeTuple, elementsOf, tuplePrefixEnd, withElements } from './tuple-encoding.ts';

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export const utf8 = (text: string): Uint8Array => encoder.encode(text);
/** Decodes UTF-8; malformed sequences become U+FFFD, so use it for display and known text only. */
export const fromUtf8 = (bytes: Uint8Array): string => decoder.decode(bytes);

/** Half of a surrogate pair: JSON and UTF-16 can hold it alone, no UTF-8 text can. */
export const hasHalfPair = (text: string): boolean => /\p{Surrogate}/u.test(text);

/** The native comparison costs about 55 ns whatever the length; this many bytes are compared faster one by one. */
const COMPARED_HERE = 24;

/** Negative, zero or positive as `a` sorts before, equal to or after `b`. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const common = Math.min(a.length, b.length);
  const here = Math.min(common, COMPARED_HERE);
  for (let i = 0; i < here; i++) {
    const difference = (a[i] as number) - (b[i] as number);
    if (difference !== 0) {
      return difference;
    }
  }
  return common > COMPARED_HERE ? Buffer.compare(a, b) : a.length - b.length;
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareBytes(a, b) === 0;
}

/** V8 keeps arrays up to this length on its heap. Asking one for its `buffer` moves it outside, which costs more than a copy. */
const ON_HEAP_BYTES_MAX = 64;

/** Returns one character for each byte. Such strings sort like their bytes. */
export const toLatin1 = (bytes: Uint8Array): string =>
  bytes.length <= ON_HEAP_BYTES_MAX
    ? (Reflect.apply(String.fromCharCode, undefined, bytes) as string)
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');

export function commonPrefixLength(a: Uint8Array, b: Uint8Array): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) {
    length++;
  }
  return length;
}

/** A copy that owns its memory. Use it for every byte string kept longer than the call that delivered it. */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) {
    length += part.length;
  }
  const out = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    out.set(part, at);
    at += part.length;
  }
  return out;
}

export function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  return bytes.length >= prefix.length && equalBytes(bytes.subarray(0, prefix.length), prefix);
}

/** The smallest key greater than `key`: the key with one zero byte behind it. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const out = new Uint8Array(key.length + 1);
  out.set(key);
  return out;
}

/** The exclusive end of all keys that start with `prefix`; empty (no bound) if the prefix is empty or all 0xff. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix[i] as number;
    if (byte !== 0xff) {
      const out = copyBytes(prefix.subarray(0, i + 1));
      out[i] = byte + 1;
      return out;
    }
  }
  return EMPTY_BYTES;
}

/**
 * Returns the end of the keys with a prefix that a user has given. An array covers all that a view with this prefix can write, which
 * may continue with any byte. No view ends with a `bytes` element, and after one, 0xff continues a longer element.
 */
export const endOfPrefix = (prefix: Uint8Array, elements: readonly unknown[] = elementsOf(prefix)): Uint8Array =>
  elements.at(-1) instanceof Uint8Array ? tuplePrefixEnd(prefix) : prefixEnd(prefix);

export const toHex = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('hex');

/** Parses hex text; undefined if it is not an even number of hex digits. */
export function fromHex(text: string): Uint8Array | undefined {
  return text.length % 2 === 0 && !/[^0-9a-fA-F]/.test(text) ? new Uint8Array(Buffer.from(text, 'hex')) : undefined;
}

/** Returns a key as printable ASCII, which {@link unescapeKey} reverses. A backslash is doubled, and any other byte becomes `\xNN`. */
export function escapeKey(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    .toString('latin1')
    .replace(/[^\x20-\x7e]|\\/g, (char) =>
      char === '\\' ? '\\\\' : `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
    );
}

const BACKSLASH = 0x5c;

const OPENING_BRACKET = 0x5b;

/**
 * The reverse of {@link escapeKey}. Non-ASCII characters stand for their UTF-8 bytes, and the text may end with an array key after a
 * backslash, as in `\["orders",1]`. Returns undefined if an escape is invalid.
 */
export function unescapeKey(text: string): Uint8Array | undefined {
  // Undone in place, for an escape is longer than its byte.
  const bytes = utf8(text);
  let length = 0;
  for (let at = 0; at < bytes.length; at++) {
    let byte = bytes[at] as number;
    if (byte === BACKSLASH && bytes[at + 1] === OPENING_BRACKET) {
      const array = parseArrayKey(fromUtf8(bytes.subarray(at + 1)));
      return array && withElements(concatBytes(bytes.subarray(0, length), array), decodeTuple(array) ?? []);
    }
    if (byte === BACKSLASH && bytes[++at] !== BACKSLASH) {
      const code = String.fromCharCode(bytes[at] ?? 0, bytes[at + 1] ?? 0, bytes[at + 2] ?? 0);
      if (!/^x[0-9a-fA-F]{2}$/.test(code)) {
        return undefined;
      }
      byte = Number.parseInt(code.substring(1), 16);
      at += 2;
    }
    bytes[length++] = byte;
  }
  return copyBytes(bytes.subarray(0, length));
}

/** Whether a text is read as another key by {@link unescapeKey} than as UTF-8, or looks like an array. */
export const isAmbiguousKeyText = (text: string): boolean =>
  /^\[.*\]$|\\\[/s.test(text) || (text.includes('\\') && unescapeKey(text) !== undefined);

/** Returns the shortest start of `key` that sorts after the smaller key `previous`. As a region boundary, it reveals the least of `key`. */
export const shortestSeparator = (previous: Uint8Array, key: Uint8Array): Uint8Array =>
  key.subarray(0, commonPrefixLength(previous, key) + 1);

/** A view of a small array would make V8 move the array out of its heap, which costs far more than copying eight bytes. */
const bigintView = new DataView(new ArrayBuffer(8));

/** Writes an unsigned big-endian number of eight bytes. */
export function writeBigUint64(out: Uint8Array, at: number, value: bigint): void {
  bigintView.setBigUint64(0, value);
  for (let i = 0; i < 8; i++) {
    out[at + i] = bigintView.getUint8(i);
  }
}

/** The caller must have checked the length. */
export function readBigUint64(bytes: Uint8Array, at: number): bigint {
  for (let i = 0; i < 8; i++) {
    bigintView.setUint8(i, bytes[at + i] as number);
  }
  return bigintView.getBigUint64(0);
}
