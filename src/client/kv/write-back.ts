/**
 * Keeps a read followed by a write from converting a field twice, for a codec without `strict` or `encode`. A field is known to come
 * from a read if it is still in the object that the read returned, or if it is unchanged in the same place of the same key.
 * Elements of arrays may also have moved, provided that the write has no new input at all. A transaction also knows the copy of an
 * object with several fields. Every other field counts as the schema's input.
 */
import { inspect } from 'node:util';
import { escapeKey, toLatin1 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import type { Codec } from './codecs.ts';
import { changedByWriteBack, conversionsOf, convertedFields, tryRead, WAYS_OUT } from './conversions.ts';
import { areSame, type Difference, differences, fieldText } from './differences.ts';

/** A value that is about to be written. */
export interface Written {
  readonly key: Uint8Array;
  readonly value: unknown;
  readonly encoded: Uint8Array;
}

/** After reading this much, a transaction forgets the values of codecs that have shown no unrepeatable conversion. */
const KEPT_BYTES_MAX = 4 * MIB;

/** Returns the fields in which a read would differ from the value that is written. */
export function convertedBy(codec: Codec<unknown>, { value, encoded }: Omit<Written, 'key'>): Difference[] {
  const result = conversionsOf(codec) && tryRead(codec, () => encoded);
  return result === undefined ? [] : differences(value, result);
}

const isInReadObject = ({ owner, name, before, after }: Difference, mayHaveMoved: boolean): boolean =>
  (convertedFields.get(owner) ?? []).some(
    (read) =>
      (read.name === name || (mayHaveMoved && Array.isArray(owner))) &&
      areSame(read.before, before) &&
      areSame(read.after ?? after, after),
  );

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
  isCopied?: (field: Difference) => boolean,
): void {
  const converted = convertedBy(codec, written);
  let field = converted.every((one) => isInReadObject(one, true))
    ? converted[0]
    : converted.find((one) => isInReadObject(one, false));
  if (field === undefined && converted.length > 0 && stored !== undefined) {
    const [read, result] = [stored, written.encoded].map((bytes) => tryRead(codec, () => bytes));
    const changed = changedByWriteBack(codec, stored, read) ?? differences(read, result);
    const asRead = new Map(changed.map(({ path, before }) => [path, before]));
    field = converted.find(({ path, before }) => before !== undefined && areSame(asRead.get(path), before));
    const elements = new Set(changed.map(inAnyPosition));
    field ??= converted.every((one) => one.before !== undefined && elements.has(inAnyPosition(one)))
      ? converted[0]
      : undefined;
  }
  field ??= isCopied && converted.find(isCopied);
  if (field !== undefined) {
    throw new InvalidArgumentError(
      `${fieldText(field.path)} of ${keyText(written.key)} cannot be written back, because its schema would convert it a second time`,
      { hint: WAYS_OUT, details: { key: escapeKey(written.key), field: field.path } },
    );
  }
}

/** The values that one attempt of a transaction has read through a schema. */
export class ValuesRead {
  #byKey: Map<string, { readonly codec: Codec<unknown>; readonly stored: Uint8Array }> | undefined;
  #newBytes = 0;
  /** The fields that a write would convert again. Values are decoded for it only when a write converts something. */
  #converted: Map<string, Difference[]> | undefined;

  add(codec: Codec<unknown>, stored: Uint8Array, key: Uint8Array): void {
    if (conversionsOf(codec) === undefined) {
      return;
    }
    this.#byKey ??= new Map();
    if (this.#newBytes > KEPT_BYTES_MAX) {
      this.#byKey = new Map([...this.#byKey].filter(([, read]) => conversionsOf(read.codec)?.isUnrepeatable));
      this.#newBytes = 0;
    }
    this.#byKey.set(toLatin1(key), { codec, stored });
    this.#newBytes += stored.length;
    this.#index(codec, stored);
  }

  #index(codec: Codec<unknown>, stored: Uint8Array): void {
    if (this.#converted !== undefined && conversionsOf(codec)?.isUnrepeatable === true) {
      for (const field of changedByWriteBack(
        codec,
        stored,
        tryRead(codec, () => stored),
      ) ?? []) {
        const alike = this.#converted.get(nameAndValue(field)) ?? [];
        alike.push(field);
        this.#converted.set(nameAndValue(field), alike);
      }
    }
  }

  #isCopied(field: Difference): boolean {
    if (this.#converted === undefined) {
      this.#converted = new Map();
      this.#byKey?.forEach(({ codec, stored }) => this.#index(codec, stored));
    }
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
