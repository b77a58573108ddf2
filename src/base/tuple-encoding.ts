/**
 * FoundationDB's tuple encoding (apple/foundationdb: design/tuple.md), for bytes, strings, integers, doubles and booleans, which sort
 * in that order. A tuple is the concatenation of its elements, and each element starts with a byte that gives its type.
 */

/** A bigint is stored as an integer, and a number as a double. */
export type TupleElement = Uint8Array | string | bigint | number | boolean;

const BYTES = 0x01;
export const STRING_CODE: number = 0x02;
const LONG_NEGATIVE = 0x0b;
const ZERO = 0x14;
const LONG_POSITIVE = 0x1d;
const DOUBLE = 0x21;
const FALSE = 0x26;
const TRUE = 0x27;
const SHORT_INTEGER_BYTES = 8;

/** The length of an integer is stored in one byte. */
export const INTEGER_LIMIT: bigint = 2n ** (8n * 255n);

const encoder = new TextEncoder();
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

const inverted = (byte: number): number => byte ^ 0xff;

/** The magnitude of each integer must be below {@link INTEGER_LIMIT}. */
export function encodeTuple(elements: readonly TupleElement[]): Uint8Array {
  const out: number[] = [];
  for (const element of elements) {
    if (typeof element === 'boolean') {
      out.push(element ? TRUE : FALSE);
    } else if (typeof element === 'bigint') {
      pushInteger(out, element);
    } else if (typeof element === 'number') {
      out.push(DOUBLE, ...doubleBytes(element));
    } else {
      out.push(typeof element === 'string' ? STRING_CODE : BYTES);
      for (const byte of typeof element === 'string' ? encoder.encode(element) : element) {
        out.push(byte);
        if (byte === 0) {
          out.push(0xff);
        }
      }
      out.push(0);
    }
  }
  return new Uint8Array(out);
}

function pushInteger(out: number[], value: bigint): void {
  const digits: number[] = [];
  const mask = value < 0n ? 0xff : 0;
  for (let rest = value < 0n ? -value : value; rest > 0n; rest >>= 8n) {
    digits.push(Number(rest & 0xffn) ^ mask);
  }
  const { length } = digits;
  if (length > SHORT_INTEGER_BYTES) {
    out.push(value < 0n ? LONG_NEGATIVE : LONG_POSITIVE, length ^ mask);
  } else {
    out.push(value < 0n ? ZERO - length : ZERO + length);
  }
  out.push(...digits.reverse());
}

/** Inverting the sign bit of a positive double, and every bit of a negative one, makes the bytes sort like the numbers. */
function doubleBytes(value: number): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setFloat64(0, Number.isNaN(value) ? Number.NaN : value);
  return flipped(bytes, (bytes[0] as number) >= 0x80);
}

const flipped = (bytes: Uint8Array, isNegative: boolean): Uint8Array =>
  Uint8Array.from(bytes, (byte, i) => (isNegative ? inverted(byte) : i === 0 ? byte ^ 0x80 : byte));

/** Returns undefined if the bytes are not a tuple, or if it has an element of another type. */
export function decodeTuple(bytes: Uint8Array): TupleElement[] | undefined {
  const elements: TupleElement[] = [];
  for (let at = 0; at < bytes.length;) {
    const found = elementAt(bytes, at);
    if (found === undefined || found.end > bytes.length) {
      return undefined;
    }
    elements.push(found.element);
    at = found.end;
  }
  return elements;
}

/** Returns the offset after the element that starts at `at`, or undefined if no whole element starts there. */
export function elementEnd(bytes: Uint8Array, at: number): number | undefined {
  const end = at < bytes.length ? elementAt(bytes, at)?.end : undefined;
  return end !== undefined && end <= bytes.length ? end : undefined;
}

interface Found {
  readonly element: TupleElement;
  /** It is beyond the input if the element is truncated. */
  readonly end: number;
}

function elementAt(bytes: Uint8Array, at: number): Found | undefined {
  const code = bytes[at] as number;
  if (code === BYTES || code === STRING_CODE) {
    return terminatedAt(bytes, at + 1, code === STRING_CODE);
  }
  if (code === FALSE || code === TRUE) {
    return { element: code === TRUE, end: at + 1 };
  }
  if (code === DOUBLE && at + 9 <= bytes.length) {
    const plain = flipped(bytes.subarray(at + 1, at + 9), (bytes[at + 1] as number) < 0x80);
    return { element: new DataView(plain.buffer).getFloat64(0), end: at + 9 };
  }
  if (code < LONG_NEGATIVE || code > LONG_POSITIVE) {
    return undefined;
  }
  const mask = code < ZERO ? 0xff : 0;
  const isLong = code === LONG_NEGATIVE || code === LONG_POSITIVE;
  const start = at + (isLong ? 2 : 1);
  const end = start + (isLong ? (bytes[at + 1] ?? 0) ^ mask : Math.abs(code - ZERO));
  let magnitude = 0n;
  for (let i = start; i < end; i++) {
    magnitude = (magnitude << 8n) | BigInt((bytes[i] ?? 0) ^ mask);
  }
  return { element: code < ZERO ? -magnitude : magnitude, end };
}

function terminatedAt(bytes: Uint8Array, start: number, isText: boolean): Found | undefined {
  const content: number[] = [];
  let at = start;
  while (at < bytes.length && (bytes[at] !== 0 || bytes[at + 1] === 0xff)) {
    content.push(bytes[at] as number);
    at += bytes[at] === 0 ? 2 : 1;
  }
  const plain = new Uint8Array(content);
  try {
    return { element: isText ? strictDecoder.decode(plain) : plain, end: at + 1 };
  } catch {
    return undefined;
  }
}

/**
 * Returns the exclusive end of the tuples that start with the elements in `prefix`. No element starts with 0xff. The bytes of `prefix`
 * followed by 0xff belong to a longer string, which continues with a zero byte.
 */
export const tuplePrefixEnd = (prefix: Uint8Array): Uint8Array => new Uint8Array([...prefix, 0xff]);

export const hasZeroText = (elements: readonly unknown[]): boolean =>
  elements.some((element) => typeof element === 'string' && element.includes('\0'));

export const ZERO_TEXT_HINT =
  'remove or escape that character, because a prefix with the shorter text would include the key; a stored key can still be read and deleted';

const ELEMENTS: unique symbol = Symbol('array elements');

/** Notes on encoded bytes that they end with these whole elements, which the bytes alone do not show. */
export const withElements = (bytes: Uint8Array, elements: readonly unknown[]): Uint8Array =>
  Object.defineProperty(bytes, ELEMENTS, { value: elements });

/** Returns no elements for bytes that were not given as an array. */
export const elementsOf = (bytes: Uint8Array): readonly unknown[] =>
  (bytes as { readonly [ELEMENTS]?: readonly unknown[] })[ELEMENTS] ?? [];
