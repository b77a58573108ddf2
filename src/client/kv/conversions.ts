/**
 * Finds the conversions of a schema that cannot be repeated, such as euros to cents. Writing their output back would convert it a
 * second time. Defaults, trimming and computed fields can be repeated.
 */
import { copyBytes } from '../../base/bytes.ts';
import { hasWarned, processWide, warnOnce } from '../../env/real/real-process.ts';
import type { Codec } from './codecs.ts';
import { type Difference, differences, fieldText } from './differences.ts';
import { findNested, isPromise } from './promises.ts';

/** Holds the {@link Conversions} of a codec whose writes need the checks of `write-back.ts`. */
export const CONVERSIONS: unique symbol = Symbol.for('braidkv.conversions');

export const conversionsOf = (codec: Codec<unknown>): Conversions | undefined =>
  (codec as { readonly [CONVERSIONS]?: Conversions })[CONVERSIONS];

export const WAYS_OUT =
  'give the codec the option encode, which turns the output back into the input, or the option strict, which refuses such values';

/**
 * The fields that must not be written back, for each object that a read has returned. It may be written through any other codec.
 * `after` is the result of the second conversion, if that is known.
 */
export const convertedFields: WeakMap<object, Difference[]> = processWide('converted-fields', () => new WeakMap());

const WARNING = 'BRAID_SCHEMA_CONVERTS';

/** Whether the value contains a field from a read whose second conversion is known. There are none before the warning. */
export const hasConvertedFields = (value: unknown): boolean =>
  hasWarned(WARNING) &&
  findNested(
    value,
    (part) => convertedFields.get(part as object)?.some(({ after }) => after !== undefined) === true,
  ) !== undefined;

/** Defaults and parsed numbers say nothing about the other conversions of their field, so each kind has its own trials. */
const kindOf = ({ name, before: output, after: input }: Difference): string =>
  `${name} ${typeof input} ${typeof input === 'string' && Number(input) === output}`;

/** A field whose conversion was repeatable this often is no longer tried, so that reads stay cheap. */
const TRIALS_MAX = 100;
/** The keys of a record are field names too, so their number needs a limit. */
const NAMES_MAX = 1_000;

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
  output: unknown,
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
  isUnrepeatable = false;
  /** Encodes a value as it is given, without the defaults that a write adds. */
  readonly trial: Codec<unknown>;
  /** Reads and writes the input of the schema. */
  readonly format: Codec<unknown>;
  readonly #isExact: boolean;
  readonly #trials = new Map<string, number>();

  /**
   * @param trial writes an output and reads through the schema, without any further checks
   * @param isExact the codec has the option `strict` or `encode`
   */
  constructor(format: Codec<unknown>, trial: Codec<unknown>, isExact: boolean) {
    this.format = format;
    this.trial = trial;
    this.#isExact = isExact;
  }

  /** Reads `bytes` with `format`, and returns what `convert` makes of them. */
  read<T>(bytes: Uint8Array, convert: (input: unknown) => T): T {
    const { format } = this;
    const input = format.decode(bytes);
    const output = convert(input);
    // A function that returns its argument may have converted it in place.
    if ((output !== input || this.#isDue('')) && !isPromise(output)) {
      this.note(bytes, output === input ? format.decode(bytes) : input, output);
    }
    return output;
  }

  note(bytes: Uint8Array, input: unknown, output: unknown): void {
    const converted = differences(output, input);
    if (converted.filter((field) => this.#isDue(kindOf(field))).length === 0) {
      return;
    }
    // The option `encode` may change its argument in place, so it must not get the object that the read returns.
    const tried = this.#isExact ? tryRead(this.trial, () => bytes) : output;
    const changed = changedByWriteBack(this.trial, bytes, tried);
    const [first] = changed ?? converted;
    this.isUnrepeatable ||= first !== undefined;
    if (first !== undefined && !this.#isExact) {
      warnOnce(
        WARNING,
        `A schema converts ${fieldText(first.path)}, so a value that was read cannot safely be written back: ${WAYS_OUT}.`,
      );
      // The schema computes a field that the input lacks, so it does not convert that field.
      const computed = new Set(converted.filter(({ after }) => after === undefined).map(({ path }) => path));
      const affected = changed ?? converted.map((field) => ({ ...field, after: undefined }));
      for (const field of affected.filter(({ path }) => !computed.has(path))) {
        const fields = convertedFields.get(field.owner) ?? [];
        fields.push(field);
        convertedFields.set(field.owner, fields);
      }
    }
  }

  #isDue(name: string): boolean {
    const trials = this.#trials.get(name) ?? 0;
    if (trials < TRIALS_MAX && (trials > 0 || this.#trials.size < NAMES_MAX)) {
      this.#trials.set(name, trials + 1);
    }
    return trials < TRIALS_MAX || this.isUnrepeatable || this.#isExact;
  }
}
