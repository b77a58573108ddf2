/**
 * Array keys as text: `["orders","ann",1700000000000]`. It is JSON, with three differences: an integer can have any length, a double
 * always has a point or an exponent (or is `NaN` or `Infinity`), and bytes are written as `0x00ff`.
 */
import {
  decodeTuple,
  encodeTuple,
  INTEGER_LIMIT,
  STRING_CODE,
  type TupleElement,
  tuplePrefixEnd,
} from './tuple-encoding.ts';

const escapedUnits = (text: string): string =>
  text
    .split('')
    .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
    .join('');

/** Characters that a reader would not see, or that would control a terminal. */
const HIDDEN = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800\ufffd]/gu;

const PREFIX_END = '\\xff';

function elementText(element: TupleElement): string {
  if (typeof element === 'string') {
    return JSON.stringify(element).replace(HIDDEN, escapedUnits);
  }
  if (typeof element === 'number') {
    return (Object.is(element, -0) ? '-0' : String(element)).replace(/^-?\d+$/, '$&.0');
  }
  return typeof element === 'object'
    ? `0x${Array.from(element, (byte) => byte.toString(16).padStart(2, '0')).join('')}`
    : String(element);
}

/** Returns undefined unless the text would be parsed as exactly these bytes. */
export function formatArrayKey(bytes: Uint8Array): string | undefined {
  const elements = bytes.length === 0 ? undefined : decodeTuple(bytes);
  if (elements === undefined) {
    return undefined;
  }
  const again = encodeTuple(elements);
  const isCanonical = again.length === bytes.length && again.every((byte, i) => byte === bytes[i]);
  return isCanonical ? `[${elements.map(elementText).join(',')}]` : undefined;
}

/**
 * Returns a key as `\["orders",1]`, or as `shop/\["orders",1]` after a prefix of printable ASCII, which is how `unescapeKey` reads it. Returns
 * undefined for other keys. Text can resemble an encoded number or boolean, so the array must start with a control character.
 * The end of an array prefix is `\["orders"]\xff`.
 */
export function arrayKeyText(key: Uint8Array): string | undefined {
  const at = key.findIndex((byte) => byte < 0x20 || byte > 0x7e);
  if (at !== 0 && key[at] !== STRING_CODE) {
    return undefined;
  }
  const prefix = key.at(-1) === 0xff ? formatArrayKey(key.subarray(at, -1)) : undefined;
  const array = formatArrayKey(key.subarray(at)) ?? (prefix && prefix + PREFIX_END);
  return array && `${String.fromCharCode(...key.subarray(0, at)).replaceAll('\\', '\\\\')}\\${array}`;
}

function parseElement(text: string): TupleElement | undefined {
  if (text === 'true' || text === 'false') {
    return text === 'true';
  }
  if (/^-?\d+$/.test(text)) {
    return BigInt(text.replace('-', '')) < INTEGER_LIMIT ? BigInt(text) : undefined;
  }
  if (/^(-?\d+(\.\d+)?([eE][+-]?\d+)?|NaN|-?Infinity)$/.test(text)) {
    return Number(text);
  }
  if (/^0x[\da-fA-F]*$/.test(text) && text.length % 2 === 0) {
    return Uint8Array.from(text.substring(2).match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
  }
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'string' && !/\p{Surrogate}/u.test(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Returns undefined if the text is not an array of such elements. */
export function parseArrayKey(text: string): Uint8Array | undefined {
  if (text.endsWith(`]${PREFIX_END}`)) {
    const prefix = parseArrayKey(text.substring(0, text.length - PREFIX_END.length));
    return prefix && tuplePrefixEnd(prefix);
  }
  if (/^\[\s*\]$/.test(text)) {
    return new Uint8Array(0);
  }
  const next = /[[,]\s*("(?:[^"\\]|\\.)*"|[\w.+-]+)\s*(?=,|\]$)/y;
  const elements: TupleElement[] = [];
  while (text.startsWith('[') && next.lastIndex < text.length - 1) {
    const found = next.exec(text)?.[1];
    const element = found === undefined ? undefined : parseElement(found);
    if (element === undefined) {
      return undefined;
    }
    elements.push(element);
  }
  return elements.length > 0 && text.endsWith(']') ? encodeTuple(elements) : undefined;
}
