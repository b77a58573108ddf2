/**
 * Keeps a read followed by a write from converting a field twice, for a codec without `strict` or `encode`. A field is known to come
 * from a read if it is still in the object that the read returned, or if it is unchanged in the same place of the same key.
 * Elements of arrays may also have moved, provided that the write has no new input at all. A transaction also knows the copy of an
 * object with several fields. Every other field counts as the schema's input.
 */
import { inspect, types } from 'node:util';
import { escapeKey, toLatin1 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import type { Codec } from './codecs.ts';
import {
  changedByWriteBack,
  type Conversions,
  conversionsOf,
  convertedFields,
  tryRead,
  WAYS_OUT,
} from './conversions.ts';
import { areSame, changedPaths, type Difference, differences, fieldsOf, fieldText, groupInto } from './differences.ts';
import { findNested } from './promises.ts';

/** A value that is about to be written. */
export interface Written {
  readonly key: Uint8Array;
  readonly value: unknown;
  readonly encoded: Uint8Array;
}

/** After reading this much, a transaction forgets the values of codecs that have converted no field. */
const KEPT_BYTES_MAX = 4 * MIB;

/** Returns the fields in which a read would differ from the value that is written. */
export function convertedBy(codec: Codec<unknown>, { value, encoded }: Omit<Written, 'key'>): Difference[] {
  const result = conversionsOf(codec) && tryRead(codec, () => encoded);
  return result === undefined ? [] : differences(value, result);
}

/** A quick test before the trials. The search does not enter a Map, a Set or an object with `toJSON`, so these may hold such a field. */
export function mayHoldConverted(codec: Codec<unknown>, value: unknown): boolean {
  const isClosed = (part: unknown): boolean =>
    fieldsOf(part) !== undefined && (fieldsOf(part) !== part || 'toJSON' in (part as object));
  const converts = conversionsOf(codec)?.converts === true;
  return findNested(value, (part) => convertedFields.has(part as object) || (converts && isClosed(part))) !== undefined;
}

/**
 * Returns the path of a field that is still in an object from a read, and that the codec would convert again. If the codec does not make
 * the same field from the input of that read, it has another schema, for which the field is input.
 */
function findInReadObjects(
  { format, trial }: Conversions,
  { value, encoded }: Written,
  converted: Difference[],
): string | undefined {
  const changedIn = (bytes: () => Uint8Array): Set<string> => changedPaths(value, tryRead(trial, bytes));
  const changed = changedIn(() => encoded);
  const moved = new Map<string, boolean>();
  /** Returns `stored`, the input for `part`, with the fields as they were before the read converted them. */
  const restore = (part: unknown, stored: unknown, prefix: string): unknown => {
    const fields = new Map(convertedFields.get(part as object)?.map((one) => [one.name, one]));
    const elements = new Map([...(Array.isArray(part) ? fields.values() : [])].map((one) => [one.before, one]));
    const inputs = (fieldsOf(stored) ?? {}) as unknown[];
    for (const [name, field] of Object.entries(fieldsOf(part) ?? {})) {
      if (!changed.has(prefix + name) || !Object.hasOwn(inputs, name)) {
        continue;
      }
      const read = areSame(fields.get(name)?.before, field) ? fields.get(name) : elements.get(field);
      Reflect.set(inputs, name, read ? read.after : restore(field, Reflect.get(inputs, name), `${prefix}${name}.`));
      if (read !== undefined) {
        moved.set(prefix + name, read.name !== name);
      }
    }
    // Elements that the read has appended are no part of its input.
    const length = Array.isArray(part) && changed.has(`${prefix}length`) ? fields.get('length') : undefined;
    if (length?.before === inputs.length && Number(length?.after) < inputs.length) {
      inputs.length = Number(length?.after);
      moved.set(`${prefix}length`, false);
    }
    return types.isMap(stored)
      ? new Map(inputs.flatMap((key, i) => (i % 2 === 0 ? [[key, inputs[i + 1]] as const] : [])))
      : types.isSet(stored)
        ? new Set(inputs)
        : stored;
  };
  const input = restore(
    value,
    tryRead(format, () => encoded),
    '',
  );
  const still = moved.size === 0 ? changed : changedIn(() => trial.encode(input));
  const hasNewInput = converted.some(({ path }) => !moved.has(path));
  return [...moved.keys()].find((path) => !still.has('') && !still.has(path) && !(hasNewInput && moved.get(path)));
}

const inAnyPosition = ({ path, before }: Difference): string =>
  `${path.replaceAll(/(?<=^|\.)\d+(?=$|\.)/g, '')} ${inspect(before)}`;

/** One equal field may be chance, as when a new price in euros equals another in cents. */
function isCopyOf(read: Difference, { owner, after }: Difference): boolean {
  const fields = Array.isArray(read.owner) ? [] : Object.entries(read.owner);
  return (
    fields.length > 1 &&
    areSame(read.after, after) &&
    fields.every(([name, value]) => areSame(value, Reflect.get(owner, name)))
  );
}

const nameAndValue = ({ name, before }: Difference): string => `${name} ${inspect(before)}`;

/**
 * @param stored what the caller has read from the same key
 * @throws InvalidArgumentError if a field that comes from a read would be converted again
 */
export function requirePreserved(
  codec: Codec<unknown>,
  written: Written,
  stored?: Uint8Array,
  isCopied: (field: Difference) => boolean = () => false,
): void {
  const conversions = conversionsOf(codec);
  const converted = convertedBy(codec, written);
  if (conversions === undefined || converted.length === 0) {
    return;
  }
  let field: Difference | undefined;
  if (stored !== undefined) {
    const [read, result] = [stored, written.encoded].map((bytes) => tryRead(codec, () => bytes));
    const changed = changedByWriteBack(codec, stored, read) ?? differences(read, result);
    const asRead = new Map(changed.map(({ path, before }) => [path, before]));
    field = converted.find(({ path, before }) => before !== undefined && areSame(asRead.get(path), before));
    const elements = new Set(changed.map(inAnyPosition));
    field ??= converted.every((one) => one.before !== undefined && elements.has(inAnyPosition(one)))
      ? converted[0]
      : undefined;
  }
  const path = findInReadObjects(conversions, written, converted) ?? (field ?? converted.find(isCopied))?.path;
  conversions.examine?.(written.encoded);
  if (path !== undefined) {
    throw new InvalidArgumentError(
      `${fieldText(path)} of ${keyText(written.key)} cannot be written back, because its schema would convert it a second time`,
      { hint: WAYS_OUT, details: { key: escapeKey(written.key), field: path } },
    );
  }
}

/** The values that one attempt of a transaction has read through a schema. */
export class ValuesRead {
  #byKey: Map<string, { readonly codec: Codec<unknown>; readonly stored: Uint8Array }> | undefined;
  #newBytes = 0;
  /** The fields that a write would convert again. Values are tried for it only when a write converts something. */
  readonly #converted = new Map<string, Difference[]>();
  readonly #untried = new Set<string>();

  add(codec: Codec<unknown>, stored: Uint8Array, key: Uint8Array): void {
    if (conversionsOf(codec) === undefined) {
      return;
    }
    this.#byKey ??= new Map();
    if (this.#newBytes > KEPT_BYTES_MAX) {
      this.#byKey = new Map([...this.#byKey].filter(([, read]) => conversionsOf(read.codec)?.converts));
      this.#newBytes = 0;
    }
    this.#byKey.set(toLatin1(key), { codec, stored });
    this.#newBytes += stored.length;
    this.#untried.add(toLatin1(key));
  }

  #isCopied(field: Difference): boolean {
    for (const read of [...this.#untried].map((key) => this.#byKey?.get(key))) {
      const changed = read && conversionsOf(read.codec)?.converts ? changedByWriteBack(read.codec, read.stored) : [];
      groupInto(this.#converted, changed ?? [], nameAndValue);
    }
    this.#untried.clear();
    return this.#converted.get(nameAndValue(field))?.some((read) => isCopyOf(read, field)) === true;
  }

  requirePreserved(codec: Codec<unknown>, written: Written): void {
    if (this.#byKey !== undefined) {
      requirePreserved(codec, written, this.#byKey.get(toLatin1(written.key))?.stored, (field) =>
        this.#isCopied(field),
      );
    }
  }
}
