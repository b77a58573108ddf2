/**
 * Keeps a read followed by a write from changing a value. A codec stores the input of its schema and returns the output. If the
 * schema converts a field, for example from euros to cents, then writing the output back would convert that field a second time.
 * Conversions that can be repeated, such as defaults, trimming and computed fields, are allowed. A field that the caller has changed
 * may be meant as input or as output. It counts as input, with a warning.
 */
import { inspect, isDeepStrictEqual, types } from 'node:util';
import { copyBytes, escapeKey, toLatin1 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { warnOnce } from '../../env/real/real-process.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { type Codec, MAY_CONVERT } from './codecs.ts';
import { isPromise } from './promises.ts';

/** Maps the path of each primitive and each array length in a value to its type and its text. */
type Fields = ReadonlyMap<string, string>;

/** A value that is about to be written. */
export interface Written {
  readonly key: Uint8Array;
  readonly value: unknown;
  readonly encoded: Uint8Array;
}

/** Reads are examined only when a write needs them, or when they hold this much memory. */
const UNEXAMINED_BYTES_MAX = 4 * MIB;

const IN_FULL = { depth: null, maxArrayLength: null, maxStringLength: null } as const;

/** An object with private fields, such as a URL, shows its content only through the method that `JSON.stringify` calls. */
const isOpaque = (item: object): item is { toJSON(): unknown } =>
  'toJSON' in item && typeof item.toJSON === 'function' && Object.keys(item).length === 0;

function childrenOf(item: object): [name: string, child: unknown][] {
  const listed = types.isMap(item) || types.isSet(item) ? [...item] : item;
  return Array.isArray(listed) ? [...Object.entries(listed), ['length', listed.length]] : Object.entries(listed);
}

function fieldsOf(value: unknown): Fields {
  const fields = new Map<string, string>();
  const ancestors = new Set<object>();
  const visit = (item: unknown, path: string): void => {
    if (typeof item !== 'object' || item === null) {
      fields.set(path, `${typeof item} ${String(item)}`);
    } else if (types.isDate(item)) {
      fields.set(path, `date ${item.getTime()}`);
    } else if (types.isUint8Array(item)) {
      fields.set(path, `bytes ${toLatin1(item)}`);
    } else if (isOpaque(item)) {
      fields.set(path, `opaque ${inspect(item.toJSON(), IN_FULL)}`);
    } else if (!ancestors.has(item)) {
      ancestors.add(item);
      for (const [name, child] of childrenOf(item)) {
        visit(child, path === '' ? name : `${path}.${name}`);
      }
      ancestors.delete(item);
    }
  };
  visit(value, '');
  return fields;
}

const nameOf = (path: string): string => (path === '' ? 'the value' : `the field ${path}`);

const typeOf = (field: string | undefined): string | undefined => field?.split(' ', 1)[0];

/** Returns what a read of these bytes would return, or undefined if the codec refuses them or is asynchronous. */
function tryRead(codec: Codec<unknown>, bytes: () => Uint8Array): unknown {
  try {
    const value = codec.decode(copyBytes(bytes()));
    if (!isPromise(value)) {
      return value;
    }
    (value as Promise<unknown>).then(undefined, () => {});
  } catch {
    // The call that really reads or writes this value reports the error.
  }
  return undefined;
}

const afterRoundTrip = (codec: Codec<unknown>, value: unknown): Fields =>
  fieldsOf(tryRead(codec, () => codec.encode(value)));

/** Returns whether a read would return something other than the value that is written. */
export function isConverted(codec: Codec<unknown>, { value, encoded }: Written): boolean {
  const result = MAY_CONVERT in codec ? tryRead(codec, () => encoded) : undefined;
  return result !== undefined && !isDeepStrictEqual(fieldsOf(result), fieldsOf(value));
}

/** The values that one call or one attempt of a transaction has read. */
export class ValuesRead {
  #unexamined: (readonly [codec: Codec<unknown>, key: Uint8Array | undefined, stored: Uint8Array])[] = [];
  #unexaminedBytes = 0;
  /** Each field that would change if it were written back, as its path and its value. */
  readonly #converted = new Set<string>();
  /** The values that have such fields, by key. */
  readonly #byKey = new Map<string, Fields>();

  /** With `key`, a later write to that key is also compared in the fields that the caller has changed. */
  add(codec: Codec<unknown>, stored: Uint8Array, key?: Uint8Array): this {
    if (MAY_CONVERT in codec) {
      this.#unexamined.push([codec, key, stored]);
      this.#unexaminedBytes += stored.length;
      if (this.#unexaminedBytes > UNEXAMINED_BYTES_MAX) {
        this.#examine(false);
      }
    }
    return this;
  }

  /** A value such as 0 survives most conversions, so all values are kept once the codec is known to convert. */
  #examine(keepsAll: boolean): void {
    for (const [codec, key, stored] of this.#unexamined) {
      const value = tryRead(codec, () => stored);
      const [fields, again] = [fieldsOf(value), afterRoundTrip(codec, value)];
      const converted = [...fields].filter(([path, field]) => again.get(path) !== field);
      converted.forEach(([path, field]) => this.#converted.add(`${path} ${field}`));
      if (key !== undefined && value !== undefined && (keepsAll || converted.length > 0)) {
        this.#byKey.set(toLatin1(key), fields);
      }
    }
    this.#unexamined = [];
    this.#unexaminedBytes = 0;
  }

  /** @throws InvalidArgumentError if a field that comes from one of the reads would be converted again */
  requirePreserved(codec: Codec<unknown>, written: Written): void {
    const hasReads = this.#unexamined.length + this.#converted.size + this.#byKey.size > 0;
    const path = hasReads && isConverted(codec, written) ? this.#convertedAgain(codec, written) : undefined;
    if (path !== undefined) {
      throw new InvalidArgumentError(
        `${nameOf(path)} of ${keyText(written.key)} cannot be written back, because its schema would convert it a second time`,
        {
          hint: 'convert the field outside the schema, or change this value through a view without the schema',
          details: { key: escapeKey(written.key), field: path },
        },
      );
    }
  }

  #convertedAgain(codec: Codec<unknown>, { key, value, encoded }: Written): string | undefined {
    const read = (): unknown => tryRead(codec, () => encoded);
    const once = fieldsOf(read());
    const twice = afterRoundTrip(codec, read());
    this.#examine(true);
    const before = this.#byKey.get(toLatin1(key));
    // A field that differs between two reads of the same bytes, such as the time of the read, does not come from those bytes.
    const control = fieldsOf(read());
    const isAffected = ([path, field]: readonly [string, string]): boolean => {
      const result = once.get(path);
      if (result === field || result !== control.get(path) || (before !== undefined && result === before.get(path))) {
        return false;
      }
      if (this.#converted.has(`${path} ${field}`)) {
        return true;
      }
      if (before !== undefined && typeOf(result) === typeOf(field) && twice.get(path) !== result) {
        warnOnce(
          'BRAID_SCHEMA_CONVERTS',
          `A call read a key and changed ${nameOf(path)}, which its schema converts. The new value is stored as the schema's input. ` +
            'If it was computed from the value that was read, it is converted twice: convert the field outside the schema.',
        );
      }
      return false;
    };
    return [...fieldsOf(value)].find(isAffected)?.[0];
  }
}
