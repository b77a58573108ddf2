/** The codec for keys that are arrays. It converts between JavaScript's values and the elements of FoundationDB's tuple encoding. */
import { types as valueTypes } from 'node:util';
import { equalBytes, hasHalfPair } from '../../base/bytes.ts';
import {
  decodeTuple,
  encodeTuple,
  hasZeroText,
  INTEGER_LIMIT,
  type TupleElement,
  ZERO_TEXT_HINT,
} from '../../base/tuple-encoding.ts';
import { dateAt } from '../../env/real/dates.ts';
import { argumentText } from '../core/argument-text.ts';
import { keyText } from '../core/call.ts';
import { CodecError, InvalidArgumentError } from '../core/errors.ts';
import { bytesCodec, type Codec, encodeKey, type TupleCodec } from './codecs.ts';
import { refusePromise } from './promises.ts';

/** The types that {@link arrayKey} accepts, and the values that they stand for. */
export interface KeyPartTypes {
  readonly string: string;
  /** A safe integer. */
  readonly integer: number;
  /** Any number. It is always stored as a double, so whole and fractional numbers sort together. */
  readonly float: number;
  readonly bigint: bigint;
  readonly boolean: boolean;
  readonly bytes: Uint8Array;
  /** It is stored as an integer: the Unix time in milliseconds. */
  readonly date: Date;
}

/** An element of an array key without declared types. */
export type KeyPart = string | number | bigint | boolean | Uint8Array;

/** The leading elements of array keys, as `prefix`, `range`, `from` and `sub` take them. */
export type PartialKey = readonly (KeyPart | Date)[];

/** A key where no codec applies. A string stands for its UTF-8 bytes, and an array for the elements of an array key. */
export type RawKey = string | Uint8Array | PartialKey;

/** The start of keys. A string or bytes match byte by byte. An array matches whole elements: `['ann']` does not match `['anna', 1]`. */
export type Prefix = RawKey;

/** In a {@link KeyPattern}, it matches any one element. */
export const ANY: unique symbol = Symbol.for('braidkv.any');

/** The leading elements of the array keys `K`, each of which may be {@link ANY}. */
export type KeyPattern<K = unknown> = K extends readonly unknown[]
  ? { readonly [I in keyof K]?: K[I] | typeof ANY }
  : readonly (KeyPart | Date | typeof ANY)[];

/** The arrays with which a key of a fixed length can begin. */
export type Leading<K> = K extends readonly [infer First, ...infer Middle, unknown]
  ? readonly [First, ...Partial<Middle>]
  : never;

/** Both functions return undefined for a value of another type. */
interface PartType {
  readonly wanted: string;
  readonly store: (part: unknown) => TupleElement | undefined;
  readonly load: (element: TupleElement) => unknown;
}

const DATE_MS_MAX = 8.64e15;

function unchanged(wanted: string, fits: (value: unknown) => boolean): PartType {
  const keep = (value: unknown): TupleElement | undefined => (fits(value) ? (value as TupleElement) : undefined);
  return { wanted, store: keep, load: keep };
}

const storeInteger = (part: unknown): bigint | undefined =>
  Number.isSafeInteger(part) ? BigInt(part as number) : undefined;

const loadInteger = (element: TupleElement): number | undefined =>
  typeof element === 'bigint' && Number.isSafeInteger(Number(element)) ? Number(element) : undefined;

const TYPES: Readonly<Record<keyof KeyPartTypes, PartType>> = {
  string: unchanged('a string without unpaired surrogates', (part) => typeof part === 'string' && !hasHalfPair(part)),
  integer: { wanted: 'a safe integer', store: storeInteger, load: loadInteger },
  float: {
    ...unchanged('a float', (part) => typeof part === 'number'),
    // Adding zero turns -0 into 0, so that equal numbers are the same key.
    store: (part) => (typeof part === 'number' ? part + 0 : undefined),
  },
  bigint: unchanged(
    'a bigint of at most 255 bytes',
    (part) => typeof part === 'bigint' && part < INTEGER_LIMIT && -part < INTEGER_LIMIT,
  ),
  boolean: unchanged('a boolean', (part) => typeof part === 'boolean'),
  bytes: unchanged('a Uint8Array', (part) => part instanceof Uint8Array),
  date: {
    wanted: 'a valid Date',
    store: (part) => (valueTypes.isDate(part) ? storeInteger(part.getTime()) : undefined),
    load: (element) =>
      Math.abs(loadInteger(element) ?? Infinity) <= DATE_MS_MAX ? dateAt(Number(element)) : undefined,
  },
};

/** Chooses the encoding by the value, as FoundationDB's binding for Node does. */
const UNTYPED: PartType = {
  wanted: 'a well-formed string, a number, a bigint, a boolean or a Uint8Array',
  store: (part) =>
    typeof part === 'number'
      ? Object.is(part, -0)
        ? part
        : (storeInteger(part) ?? part)
      : (TYPES.string.store(part) ?? TYPES.bigint.store(part) ?? TYPES.boolean.store(part) ?? TYPES.bytes.store(part)),
  load: (element) => loadInteger(element) ?? element,
};

/** A prefix is never decoded, so it can hold a date without a declared type. */
const UNTYPED_OR_DATE: PartType = { ...UNTYPED, store: (part) => UNTYPED.store(part) ?? TYPES.date.store(part) };

function storePart(part: unknown, i: number, { store, wanted }: PartType): TupleElement {
  refusePromise(part, `element ${i} of the key`);
  const element = store(part);
  if (element === undefined) {
    const isDate = valueTypes.isDate(part);
    const got = !isDate ? argumentText(part) : Number.isNaN(part.getTime()) ? 'an invalid Date' : 'a Date';
    throw new InvalidArgumentError(`element ${i} of the key must be ${wanted}, got ${got}`, {
      hint:
        part === ANY
          ? 'only watch and the option pattern of changes and subscribe take ANY'
          : "the codec lists the types of the elements, as in arrayKey('string', 'date', 'float')",
    });
  }
  return element;
}

const encodeParts = (parts: readonly unknown[], typeAt: (index: number) => PartType): Uint8Array =>
  encodeTuple(Array.from(parts, (part, i) => storePart(part, i, typeAt(i))));

/** Encodes leading elements where no codec is known. */
export const encodePartialKey = (parts: PartialKey): Uint8Array => encodeParts(parts, () => UNTYPED_OR_DATE);

export const encodeRawKey = (key: RawKey): Uint8Array =>
  Array.isArray(key) ? encodePartialKey(key) : encodeKey(bytesCodec, key as Uint8Array);

/** The element types of a key. */
type Layout = readonly PartType[];

/** Holds the layouts that an array codec accepts, the shortest first. A codec without declared types has none. */
const LAYOUTS: unique symbol = Symbol.for('braidkv.layouts');

export const isArrayKey = (codec: Codec<unknown>): boolean => LAYOUTS in codec;

/**
 * Refuses to store an array key that has a text with a zero character. Prefixes and rights would take it for a key of the shorter text.
 * @param from where the bytes of the codec begin
 */
export function requireWritableKey(codec: Codec<unknown>, key: Uint8Array, from: number): void {
  // Each zero byte within an element is followed by this byte.
  if (isArrayKey(codec) && key.includes(0xff, from) && hasZeroText(decodeTuple(key.subarray(from)) ?? [])) {
    throw new InvalidArgumentError(`a text in the key ${keyText(key)} has a zero character`, { hint: ZERO_TEXT_HINT });
  }
}

/** A copy of an array codec may have other methods, so only the original has layouts. */
function layoutsOf(codec: Codec<unknown>): readonly Layout[] | undefined {
  const declared = (codec as { readonly [LAYOUTS]?: { layouts: readonly Layout[]; owner: unknown } })[LAYOUTS];
  return declared?.owner === codec ? declared.layouts : undefined;
}

/** Returns the types that were given to `arrayKey`, if any. */
export function elementTypesOf(codec: Codec<unknown>): (keyof KeyPartTypes)[] | undefined {
  const names = Object.keys(TYPES) as (keyof KeyPartTypes)[];
  return layoutsOf(codec)?.[0]?.flatMap(({ wanted }) => names.filter((name) => TYPES[name].wanted === wanted));
}

const beginsWith = (layout: Layout, parts: readonly unknown[]): boolean =>
  parts.every((part, i) => (part === ANY ? i < layout.length : layout[i]?.store(part) !== undefined));

/** Encodes each element of a pattern with its type in the codec. A wildcard is undefined. */
export function encodePattern(codec: Codec<unknown>, parts: readonly unknown[]): (Uint8Array | undefined)[] {
  const layouts = layoutsOf(codec);
  if (layouts === undefined) {
    throw new InvalidArgumentError('a pattern needs a view with array keys', {
      hint: 'create one with withCodec({ key: arrayKey(...) })',
    });
  }
  const types = layouts.find((layout) => beginsWith(layout, parts)) ?? layouts[0];
  if (types !== undefined && parts.length > types.length) {
    throw new InvalidArgumentError(`the pattern has ${parts.length} elements, but its codec has ${types.length}`);
  }
  return Array.from(parts, (part, i) =>
    part === ANY ? undefined : encodeTuple([storePart(part, i, types?.[i] ?? UNTYPED_OR_DATE)]),
  );
}

/** Returns whether a range could mean either layout. A whole number fits both an integer and a float, but their bytes differ. */
function areAmbiguous(rest: Layout, whole: Layout): boolean {
  // The types may come from another copy of the package, so they are compared by their descriptions.
  const at = rest.findIndex((type, i) => type.wanted !== whole[i]?.wanted);
  return [rest[at], whole[at]].every(
    (type) => type?.wanted === TYPES.integer.wanted || type?.wanted === TYPES.float.wanted,
  );
}

/**
 * Returns the codec for the keys below `parts`. If these are the first elements of the codec's keys, the remaining elements are a key
 * there. Whole keys stay valid, because a program may also use `parts` as a namespace in front of them.
 * @throws InvalidArgumentError if the view would overlap another one, or miss the keys that begin with `parts`
 */
export function nestedCodec<K>(codec: Codec<K>, parts: PartialKey): Codec<K> {
  // A view with binary keys contains everything after its prefix, and the bytes of ['ann'] are a prefix of those of ['ann\0x'].
  if (hasZeroText(parts) || parts.at(-1) instanceof Uint8Array) {
    throw new InvalidArgumentError(
      hasZeroText(parts)
        ? 'a text in the prefix of a view has a zero character, so it would overlap the view of a shorter text'
        : 'the prefix of a view ends with bytes, so it would overlap the view of longer bytes',
      {
        hint: 'reject such names, and write binary ids as hexadecimal text; to use existing keys, open them with sub(prefix(parts).start)',
      },
    );
  }
  const known = layoutsOf(codec) ?? [];
  const [shortest = []] = known;
  if (parts.length === 0 || parts.length >= shortest.length || !beginsWith(shortest, parts)) {
    return codec;
  }
  const typed = encodeParts(parts, (i) => shortest[i] as PartType);
  if (!equalBytes(typed, encodePartialKey(parts))) {
    throw new InvalidArgumentError(
      'the prefix of a view stores a whole number as an integer, but the key codec has a float there',
      {
        hint: 'to select the keys with these elements, use sub(codec.prefix(...parts)).withCodec(...); for a separate namespace, call sub before withCodec',
      },
    );
  }
  const rest = shortest.slice(parts.length);
  return areAmbiguous(rest, known.at(-1) ?? []) ? codec : (codecOf([rest, ...known]) as unknown as Codec<K>);
}

/**
 * Returns a codec for keys that are arrays of any length. Elements of different types sort by type, and all fractional numbers sort
 * after all integers. A bigint that is a safe integer is read as a number. Declare the types to avoid both.
 */
export function arrayKey(): TupleCodec<readonly KeyPart[]>;
/**
 * Returns a codec for keys that are arrays with these element types. Keys sort element by element. They are stored in FoundationDB's
 * tuple encoding, which libraries of many languages can read.
 * @example
 * const orders = db.withCodec({ key: arrayKey('string', 'string', 'integer') });
 * await Promise.all([orders.put(['orders', 'ann', -5], 'tea'), orders.put(['orders', 'anna', 1], 'cake')]);
 * const found = await orders.scan(prefix(['orders', 'ann'])).toArray();
 * console.log(found.map((order) => order.key)); // → [ [ 'orders', 'ann', -5 ] ]
 */
export function arrayKey<const T extends readonly (keyof KeyPartTypes)[]>(
  ...types: T
): TupleCodec<{ readonly [I in keyof T]: KeyPartTypes[T[I]] }>;
export function arrayKey(...names: readonly (keyof KeyPartTypes)[]): TupleCodec<readonly unknown[]> {
  const types = names.map((name) => {
    if (!Object.hasOwn(TYPES, name)) {
      throw new InvalidArgumentError(`arrayKey takes the names of types, got ${argumentText(name)}`, {
        hint: `the types are ${Object.keys(TYPES).join(', ')}`,
      });
    }
    return TYPES[name];
  });
  return codecOf(types.length === 0 ? [] : [types]);
}

function codecOf(layouts: readonly Layout[]): TupleCodec<readonly unknown[]> {
  const [shortest] = layouts;
  const layoutOf = (length: number): Layout | undefined =>
    shortest === undefined ? [] : layouts.find((layout) => layout.length === length);
  const wrongLength = (length: number): string =>
    `the key has ${length} elements, but its codec has ${shortest?.length}`;
  const codec: TupleCodec<readonly unknown[]> = {
    ordered: true,
    encode(key) {
      if (!Array.isArray(key)) {
        throw new InvalidArgumentError(`the arrayKey codec takes an array, got ${argumentText(key)}`);
      }
      const types = layoutOf(key.length);
      if (types === undefined) {
        throw new InvalidArgumentError(wrongLength(key.length));
      }
      return encodeParts(key, (i) => types[i] ?? UNTYPED);
    },
    decode(bytes) {
      const elements = decodeTuple(bytes);
      if (elements === undefined) {
        throw new CodecError('the key is not an array of strings, numbers, booleans and bytes');
      }
      const types = layoutOf(elements.length);
      if (types === undefined) {
        throw new CodecError(wrongLength(elements.length));
      }
      return elements.map((element, i) => {
        const { load, wanted } = types[i] ?? UNTYPED;
        const part = load(element);
        if (part === undefined) {
          throw new CodecError(`element ${i} of the key is not ${wanted}`);
        }
        return part;
      });
    },
    prefix(...parts) {
      const types = layouts.find((layout) => beginsWith(layout, parts)) ?? shortest;
      if (types !== undefined && parts.length > types.length) {
        throw new InvalidArgumentError(wrongLength(parts.length));
      }
      return encodeParts(parts, (index) => types?.[index] ?? UNTYPED_OR_DATE);
    },
  };
  return Object.assign(codec, { [LAYOUTS]: { layouts, owner: codec } });
}
