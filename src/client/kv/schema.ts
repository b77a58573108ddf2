/** Checks the values of a codec with a Standard Schema (https://standardschema.dev). */
import { copyBytes } from '../../base/bytes.ts';
import { argumentText } from '../core/argument-text.ts';
import { CodecError, InvalidArgumentError } from '../core/errors.ts';
import { type Codec, MAY_CONVERT } from './codecs.ts';
import { isPromise } from './promises.ts';

/** A schema of any library that implements Standard Schema, such as Zod, Valibot or ArkType. It must validate synchronously. */
export interface Schema<T, I = unknown> {
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => unknown;
    readonly types?: { readonly input?: I; readonly output: T } | undefined;
  };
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

/** A value that is to be written does not match the schema. The view, which knows the key, adds it to the message. */
export class SchemaMismatch extends InvalidArgumentError {}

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

/** Returns a codec that checks reads and writes. A write is checked as it would be read, so every stored value can be read again. */
export function withSchema<T>(codec: Codec<unknown>, schema: Schema<T>): Codec<T> {
  if (!isSchema(schema)) {
    throw new InvalidArgumentError(`the option schema must be a Standard Schema, got ${argumentText(schema)}`, {
      hint: 'pass a schema of a library such as Zod or Valibot',
    });
  }
  const check = (bytes: Uint8Array): Result<T> => {
    const result = schema['~standard'].validate(codec.decode(bytes));
    if (isPromise(result)) {
      (result as Promise<unknown>).then(undefined, () => {});
      throw new InvalidArgumentError('the schema is asynchronous, or one of its checks has thrown', {
        hint: 'a codec must be synchronous: make asynchronous checks before you write',
      });
    }
    return result as Result<T>;
  };
  const checked: Codec<T> = {
    encode(value) {
      const bytes = codec.encode(value);
      const { issues } = check(copyBytes(bytes));
      if (issues) {
        const { text, details } = describe(issues);
        throw new SchemaMismatch(text, {
          hint: 'the value is checked as it would be read; for example, JSON stores a Date as a string',
          details,
        });
      }
      return bytes;
    },
    decode(bytes) {
      const { value, issues } = check(bytes);
      if (issues) {
        const { text, details } = describe(issues);
        throw new CodecError(`it does not match the schema: ${text}`, {
          hint: 'make the schema accept the stored value, or replace that value',
          details,
        });
      }
      return value;
    },
  };
  return Object.assign(checked, { [MAY_CONVERT]: true });
}
