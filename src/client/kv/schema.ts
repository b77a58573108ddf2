/** Checks the values of a codec with a Standard Schema (https://standardschema.dev). */
import { copyBytes } from '../../base/bytes.ts';
import type { Optional } from '../../base/optional.ts';
import { argumentText } from '../core/argument-text.ts';
import { briefOf, CodecError, InvalidArgumentError } from '../core/errors.ts';
import { requireFlag } from '../core/stray-fields.ts';
import { type Codec, encodeWith } from './codecs.ts';
import { CONVERSIONS, Conversions, tryRead } from './conversions.ts';
import { addDefaults, isAdded, keepDefaults } from './schema-defaults.ts';
import { changedPaths, type Difference, differences, fieldText } from './differences.ts';
import { isPromise } from './promises.ts';

/** A schema of any library that implements Standard Schema, such as Zod, Valibot or ArkType. It must validate synchronously. */
export interface Schema<T, I = unknown> {
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => unknown;
    readonly types?: { readonly input?: I; readonly output: T } | undefined;
  };
}

export interface SchemaOptions<T, I = unknown> {
  /** Checks every value that is written or read, and gives the codec its type. */
  readonly schema?: Schema<T, I> | undefined;
  /** Stores the output of the schema, and refuses every write whose output would not read back unchanged. */
  readonly strict?: boolean | undefined;
}

export interface WithEncode<T, I = unknown> {
  readonly schema: Schema<T, I>;
  /** Turns the output of the schema back into its input. Writes then take the output, and are checked as with `strict`. */
  readonly encode: (output: T) => I;
}

/** The input type of a schema, or `never` if it is unknown or adds nothing to the output type. */
export type OtherInput<T, I> = unknown extends I ? never : [I] extends [T] ? never : I;

/** The standard defines the property `~standard` for this purpose. A schema of ArkType is also a function. */
export const isSchema = (value: unknown): value is Schema<unknown> =>
  (value as Partial<Schema<unknown>> | undefined)?.['~standard']?.validate !== undefined;

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[];
}

interface Result<T> {
  readonly value: T;
  readonly issues?: readonly Issue[];
}

const ISSUES_SHOWN = 3;

const MISMATCH = Symbol.for('braidkv.schema-mismatch');

/** A value that is to be written does not match the schema. The view, which knows the key, adds it to the message. */
const mismatch = (text: string, hint: string, details: Record<string, unknown>): InvalidArgumentError =>
  Object.defineProperty(new InvalidArgumentError(text, { hint, details }), MISMATCH, { value: true });

export const isMismatch = (error: unknown): error is InvalidArgumentError => MISMATCH in Object(error);

function describe(issues: readonly Issue[]): { readonly text: string; readonly details: Record<string, unknown> } {
  const plain = Array.from(issues, ({ message, path = [] }) => ({
    path: Array.from(path, (step) => String(typeof step === 'object' ? step.key : step)).join('.'),
    message,
  }));
  const shown = plain
    .slice(0, ISSUES_SHOWN)
    .map(({ path, message }) => (path === '' ? message : `${path}: ${message}`));
  const more = plain.length > ISSUES_SHOWN ? `; and ${plain.length - ISSUES_SHOWN} more` : '';
  return { text: `${shown.join('; ')}${more}`, details: { issues: plain } };
}

function outputOf<T>(schema: Schema<T>, input: unknown, use: 'read' | 'write' | 'trial'): T {
  const result = schema['~standard'].validate(input);
  if (isPromise(result)) {
    (result as Promise<unknown>).then(undefined, () => {});
    throw new InvalidArgumentError('the schema is asynchronous, or one of its checks has thrown', {
      hint: 'a codec must be synchronous: make asynchronous checks before you write',
    });
  }
  const { value, issues } = result as Result<T>;
  if (!issues) {
    return value;
  }
  if (use === 'trial') {
    // A trial is often refused, and creating an error would cost far more than the check.
    return undefined as T;
  }
  const { text, details } = describe(issues);
  throw use === 'write'
    ? mismatch(text, 'the value is checked as it would be read; for example, JSON stores a Date as a string', details)
    : new CodecError(`it does not match the schema: ${text}`, {
        hint: 'make the schema accept the stored value, or replace that value',
        details,
      });
}

function refuseChange(field: Difference | undefined): void {
  if (field !== undefined) {
    const hint = 'give the codec an option encode that exactly reverses the conversions of its schema';
    throw mismatch(`${fieldText(field.path)} would not read back unchanged`, hint, { field: field.path });
  }
}

/**
 * Returns a field of `value` that reads back as something else because the option `encode` or the format has changed or lost it. If
 * the schema makes the same of the field as it was passed, the difference is the schema's own normalization.
 * @param input the stored form of `value`, which this function changes
 */
function findAltered(schema: Schema<unknown>, value: unknown, input: unknown, output: unknown): Difference | undefined {
  const changed = changedPaths(value, output);
  const altered = differences(input, value).filter(({ path, after }) => after !== undefined && changed.has(path));
  altered.forEach(({ owner, name, after }) => Reflect.set(owner, name, after));
  const again = altered[0] && changedPaths(output, outputOf(schema, altered[0].path === '' ? value : input, 'trial'));
  return altered.find(({ path }) => again?.has('') === true || again?.has(path));
}

/** Returns whether the options ask for more than the plain format. */
export const needsSchema = ({
  schema,
  strict,
  encode,
}: SchemaOptions<unknown> & { readonly encode?: unknown }): boolean =>
  requireFlag(strict, 'strict') || schema !== undefined || encode !== undefined;

/**
 * Returns a codec that checks reads and writes. A write is checked as it would be read, so every stored value can be read again.
 * @param quiet the same format without its warnings, for values that are only tried
 */
export function withSchema<T>(
  format: Codec<unknown>,
  { schema, strict, encode }: SchemaOptions<T> & Optional<WithEncode<T>>,
  quiet: Codec<unknown> = format,
): Codec<T> {
  if (!isSchema(schema)) {
    throw new InvalidArgumentError(`the option schema must be a Standard Schema, got ${argumentText(schema)}`, {
      hint: 'pass a schema of a library such as Zod or Valibot; the options strict and encode need one, or validate',
    });
  }
  if (encode !== undefined && typeof encode !== 'function') {
    throw new InvalidArgumentError(`the option encode must be a function, got ${argumentText(encode)}`);
  }
  const isExact = strict === true || encode !== undefined;
  const inputOf = (value: T): unknown => {
    try {
      return encode === undefined ? value : encode(value);
    } catch (cause) {
      throw new InvalidArgumentError(`the option encode refused the value: ${briefOf(cause)}`, {
        cause,
        hint: 'with encode, a write takes the output of the schema',
      });
    }
  };
  const trial: Codec<unknown> = {
    encode: (value) => quiet.encode(inputOf(value as T)),
    decode: (bytes) => outputOf(schema, format.decode(bytes), 'trial'),
  };
  const conversions = new Conversions(format, trial, isExact);
  const checked: Codec<T> = {
    encode(value) {
      const bytes = encodeWith(format, inputOf(value), 'the value');
      const given = (): unknown => format.decode(copyBytes(bytes));
      const output = outputOf(schema, given(), 'write');
      const changed = differences(value, output);
      if (changed.length === 0) {
        return bytes;
      }
      conversions.examine(bytes);
      const changesOf = (input: unknown) => (): Set<string> =>
        changedPaths(
          output,
          tryRead(trial, () => quiet.encode(input)),
        );
      if (!isExact) {
        const input = changed.some(isAdded) ? given() : output;
        const added = differences(input, output).filter(isAdded);
        addDefaults(added, changesOf(input));
        return added.length === 0 ? bytes : quiet.encode(input);
      }
      // A field that looks normalized may come from a read that cannot be written back.
      refuseChange(changed.find(({ before }) => conversions.isUnrepeatable && before !== undefined));
      refuseChange(findAltered(schema, value, given(), output));
      const again = tryRead(trial, () => trial.encode(output));
      refuseChange(differences(output, again)[0]);
      const normalized = trial.encode(output);
      const input = format.decode(copyBytes(normalized));
      const added = differences(input, given())
        .map((one) => ({ ...one, before: one.after, after: one.before }))
        .filter(isAdded);
      keepDefaults(added, changesOf(input), true);
      return added.length === 0 ? normalized : quiet.encode(input);
    },
    decode: (bytes) => conversions.read(bytes, (input) => outputOf(schema, input, 'read')),
  };
  return isExact ? checked : Object.assign(checked, { [CONVERSIONS]: conversions });
}
