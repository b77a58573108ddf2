/**
 * Finds the conversions of a schema that cannot be repeated, such as euros to cents. Writing their output back would convert it a
 * second time. A read calls the schema once and remembers what it returns. All trials wait for a write that converts something.
 */
import { copyBytes } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { processWide, warnOnce } from '../../env/real/real-process.ts';
import type { Codec } from './codecs.ts';
import { type Difference, differences, fieldText, groupInto } from './differences.ts';
import { isPromise } from './promises.ts';

/** Holds the {@link Conversions} of a codec whose writes need the checks of `write-back.ts`. */
export const CONVERSIONS: unique symbol = Symbol.for('braidkv.conversions');

export const conversionsOf = (codec: Codec<unknown>): Conversions | undefined =>
  (codec as { readonly [CONVERSIONS]?: Conversions })[CONVERSIONS];

export const WAYS_OUT =
  'give the codec the option encode, which turns the output back into the input, or the option strict, which refuses such values';

/**
 * The fields that a read has converted, for each object that it has returned. `before` is the output, and `after` the stored input.
 * The object may be written through any other codec.
 */
export const convertedFields: WeakMap<object, Difference[]> = processWide('read-conversions', () => new WeakMap());

/** So many reads show whether a function converts its argument in place, and at most so many, or about a MiB, wait for a write's trials. */
const SAMPLES = 100;

/** Returns what a read of these bytes would return, or undefined if the codec refuses them or is asynchronous. */
export function tryRead(codec: Codec<unknown>, bytes: () => Uint8Array): unknown {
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

/** Returns the fields of `output`, a read of `bytes`, that writing it back would change. Returns undefined if that write would fail. */
export function changedByWriteBack(
  codec: Codec<unknown>,
  bytes: Uint8Array,
  output: unknown = tryRead(codec, () => bytes),
): Difference[] | undefined {
  const again = tryRead(codec, () => codec.encode(output));
  const changed = again === undefined ? undefined : differences(output, again);
  if (changed === undefined || changed.length === 0) {
    return changed;
  }
  // A field that differs between two reads of the same bytes, such as the time of the read, does not come from those bytes.
  const control = tryRead(codec, () => bytes);
  const unsteady = new Set(differences(output, control).map(({ path }) => path));
  return changed.filter(({ path }) => !unsteady.has(path));
}

/** What the values of one codec have shown about its schema. */
export class Conversions {
  /** A read has converted a field. */
  converts = false;
  isUnrepeatable = false;
  /** Reads and writes the input of the schema. */
  readonly format: Codec<unknown>;
  /** Writes an output and reads through the schema, without defaults or further checks. */
  readonly trial: Codec<unknown>;
  /** The latest reads that have converted something. Only a codec with the option `strict` or `encode` keeps them. */
  readonly #untried: Uint8Array[] | undefined;
  #reads = 0;

  constructor(format: Codec<unknown>, trial: Codec<unknown>, isExact: boolean) {
    this.format = format;
    this.trial = trial;
    this.#untried = isExact ? [] : undefined;
  }

  /** Reads `bytes` with `format`, and returns what `convert` makes of them. */
  read<T>(bytes: Uint8Array, convert: (input: unknown) => T): T {
    const input = this.format.decode(bytes);
    const output = convert(input);
    // A function that returns its argument may have converted it in place.
    if (output === input && !this.converts && ++this.#reads > SAMPLES) {
      return output;
    }
    const changed = isPromise(output) ? [] : differences(output, output === input ? this.format.decode(bytes) : input);
    if (changed.length > 0) {
      this.#untried?.splice(0, this.#untried.push(copyBytes(bytes)) - Math.min(SAMPLES, Math.ceil(MIB / bytes.length)));
    }
    // A function may return the same object from many reads, and only the latest one counts.
    changed.forEach(({ owner }) => convertedFields.delete(owner));
    // A field that the input lacks is computed, and not converted.
    const converted = changed.filter(({ before, after }) => before !== undefined && after !== undefined);
    this.converts ||= converted.length > 0;
    groupInto(convertedFields, converted, ({ owner }) => owner);
    return output;
  }

  /** Call this for a write that converts something. It finds out whether this value or a recent read shows an unrepeatable conversion. */
  examine(encoded: Uint8Array): void {
    for (const bytes of this.#untried?.splice(0) ?? [encoded]) {
      const changed = this.isUnrepeatable ? [] : changedByWriteBack(this.trial, bytes);
      this.isUnrepeatable ||= changed?.length !== 0;
      if (changed?.length !== 0 && this.#untried === undefined) {
        const text = `A schema converts ${fieldText(changed?.[0]?.path ?? '')}, so a value that was read cannot safely be written back`;
        warnOnce('BRAID_SCHEMA_CONVERTS', `${text}: ${WAYS_OUT}.`);
      }
    }
  }
}
