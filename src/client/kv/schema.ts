/**
 * The contract of `json` and `msgpack`: a write stores exactly what it was given, after the option `encode`, and is refused unless that
 * reads back as the same value. A read returns the output of a Standard Schema (https://standardschema.dev), if the codec has one.
 */
import type { Optional } from '../../base/optional.ts';
import { processWide } from '../../env/real/real-process.ts';
import { AddedFields } from './added-fields.ts';
import { argumentText } from '../core/argument-text.ts';
import { briefOf, CodecError, InvalidArgumentError } from '../core/errors.ts';
import { type Codec, HAS_SCHEMA, unstorable } from './codecs.ts';
import { type Difference, fieldText, firstDifference, forEachExtraField } from './differences.ts';
import { isPromise } from './promises.ts';
import { noteSchemaRead } from './write-back.ts';

/**
 * A schema of any library that implements Standard Schema, such as Zod, Valibot or ArkType. It must validate synchronously.
 * `T` is the type of its output, and `I` that of its input.
 */
export interface Schema<T, I = T> {
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => unknown;
    readonly types?: { readonly input?: I; readonly output: T } | undefined;
  };
}

/** A schema whose input and output have the same type. Any other schema needs the option `encode`. */
export type CheckingSchema<T, I = T> = Schema<T, I> & NoInfer<Schema<I, T>>;

export interface SchemaOptions<T, I = T> {
  /** Checks every value that is written or read, and gives the codec its type. */
  readonly schema?: Schema<T, I> | undefined;
}

export interface WithoutEncode<T, I = T> {
  readonly schema?: CheckingSchema<T, I> | undefined;
  readonly encode?: undefined;
}

export interface WithEncode<T, I = unknown> {
  readonly schema: Schema<T, I>;
  /** Turns the output of the schema into the value that is stored. It must not change its argument. */
  readonly encode: (output: T) => I;
}

/** The standard defines the property `~standard` for this purpose. A schema of ArkType is also a function. */
export const isSchema = (value: unknown): value is Schema<unknown> =>
  (value as Partial<Schema<unknown>> | undefined)?.['~standard']?.validate !== undefined;

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[];
}

/** Turns a stored value into what a read returns, or throws. */
export type Parse = (stored: unknown) => unknown;

const ISSUES_SHOWN = 3;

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

export function requireSynchronous<T>(result: T): T {
  if (isPromise(result)) {
    (result as Promise<unknown>).then(undefined, () => {});
    throw new InvalidArgumentError('the schema is asynchronous, or one of its checks has thrown', {
      hint: 'a codec must be synchronous: make asynchronous checks before you write',
    });
  }
  return result;
}

export function parserOf(schema: unknown): Parse | undefined {
  if (schema === undefined) {
    return undefined;
  }
  if (!isSchema(schema)) {
    throw new InvalidArgumentError(`the option schema must be a Standard Schema, got ${argumentText(schema)}`, {
      hint: 'pass a schema of a library such as Zod or Valibot',
    });
  }
  return (stored) => {
    const result = requireSynchronous(schema['~standard'].validate(stored));
    const { value, issues } = result as { readonly value: unknown; readonly issues?: readonly Issue[] };
    if (issues) {
      const { text, details } = describe(issues);
      const hint = 'make the schema accept the stored value, or replace that value';
      throw new CodecError(`it does not match the schema: ${text}`, { hint, details });
    }
    return value;
  };
}

export type FormatName = 'json' | 'msgpack';

/** A codec whose values have the type `T` when they are read, and `S` when they are stored. */
export interface ValueCodec<T, S = T> extends Codec<T> {
  /** It exists only for the type checker. */
  readonly '~stored'?: S;
}

/** The codec for MessagePack registers itself here, because its package is optional for clients. */
export const LOADED_FORMATS: { msgpack?: Codec<unknown> } = processWide('loaded-formats', () => ({}));

const FORMAT: unique symbol = Symbol.for('braidkv.format');

/** Returns the format of `json` and `msgpack`. A copy of such a codec may have other methods, so only the original has one. */
export function formatOf(codec: Codec<unknown>): FormatName | undefined {
  const mark = (codec as { readonly [FORMAT]?: { name: FormatName; owner: unknown } })[FORMAT];
  return mark?.owner === codec ? mark.name : undefined;
}

/** The bytes of a codec, without any check. */
export interface Format extends Codec<unknown> {
  readonly name: FormatName;
  /** Says how to store the values that this format loses. */
  readonly lossHint: string;
  /** Returns true only for values that certainly read back equal. It is several times faster than reading them back. */
  readonly keeps?: ((value: unknown) => boolean) | undefined;
}

const SCHEMA_HINT =
  'a write stores exactly what it is given: write schema.parse(input) to apply defaults or trimming, remove fields that the schema does not know, or give the codec an option encode that reverses its conversions and omits its computed fields';

/** The values are not shown, because they may be secrets. */
function changedValue({ path, before, after }: Difference, hint: string): InvalidArgumentError {
  const details = { field: path };
  if (isPromise(before)) {
    const missingAwait = 'await the promise and use its result; for an array of promises, use await Promise.all(...)';
    return unstorable(`${fieldText(path)} is a promise: an await is missing`, missingAwait, details);
  }
  const change = before === undefined ? 'be added' : after === undefined ? 'be lost' : 'change';
  return unstorable(`${fieldText(path)} would ${change} when it is read back`, hint, details);
}

/** A program may create a new codec for each call, so the fields are remembered by the schema or the function that adds them. */
const ADDED: WeakMap<object, AddedFields> = processWide('added-fields', () => new WeakMap());

/** Returns a codec whose values read back as they were written. @param checker the schema or function behind `parse` */
export function checkedCodec<T>(
  format: Format,
  parse: Parse | undefined,
  { encode }: Pick<SchemaOptions<T>, 'schema'> & Optional<Pick<WithEncode<T>, 'encode'>>,
  checker: object | undefined,
): Codec<T> {
  if (encode !== undefined && (typeof encode !== 'function' || parse === undefined)) {
    throw new InvalidArgumentError('the option encode must be a function, and needs a schema or validate');
  }
  const inputOf = (value: T): unknown => {
    try {
      return encode === undefined ? value : encode(value);
    } catch (cause) {
      throw unstorable(
        `the option encode has thrown: ${briefOf(cause)}`,
        'a write takes the output of the schema',
        {},
        cause,
      );
    }
  };
  /** A write reports the failure of `encode`, and a deletion must not fail because of it. */
  const storable = (output: T): unknown => {
    try {
      return inputOf(output);
    } catch {
      return undefined;
    }
  };
  const read = (bytes: Uint8Array): T =>
    (parse === undefined ? format.decode(bytes) : parse(format.decode(bytes))) as T;
  const added =
    checker && encode === undefined ? ADDED.getOrInsertComputed(checker, () => new AddedFields()) : undefined;
  const codec: Codec<T> = {
    encode(value) {
      const input = inputOf(value);
      const bytes = format.encode(input);
      added?.refuseIn(value);
      if (parse === undefined && format.keeps?.(input) === true) {
        return bytes;
      }
      /** The format may be what has changed the value, whatever the schema then makes of it. */
      const refusalOfFormat = (): InvalidArgumentError | undefined => {
        const lost = firstDifference(input, format.decode(bytes));
        return lost && changedValue(lost, format.lossHint);
      };
      let changed: Difference | undefined;
      try {
        changed = firstDifference(value, read(bytes));
      } catch (cause) {
        const details = cause instanceof CodecError ? cause.details : {};
        throw cause instanceof InvalidArgumentError
          ? cause
          : (refusalOfFormat() ?? unstorable(briefOf(cause), 'correct the value or the schema', details, cause));
      }
      if (changed !== undefined) {
        throw refusalOfFormat() ?? changedValue(changed, SCHEMA_HINT);
      }
      return bytes;
    },
    decode(bytes) {
      const output = read(bytes);
      if (parse === undefined) {
        return output;
      }
      // The schema may have changed its argument in place, so the bytes are decoded again.
      added?.note(output, format.decode(bytes));
      noteSchemaRead(encode !== undefined, () => firstDifference(storable(output), format.decode(bytes))?.path);
      if (encode !== undefined) {
        noteSchemaRead(false, () => {
          let lost: string | undefined;
          forEachExtraField(format.decode(bytes), [output, storable(output)], (path) => (lost ??= path.join('.')));
          return lost;
        });
      }
      return output;
    },
  };
  Object.defineProperty(codec, FORMAT, { value: { name: format.name, owner: codec } });
  return parse === undefined ? codec : Object.assign(codec, { [HAS_SCHEMA]: true });
}
