/** Public face of `braidkv/msgpack`. It is an export of its own, so that only its users load msgpackr. */
import { packValue, unpackValue } from '../../codec/application-value.ts';
import { briefOf, CodecError, InvalidArgumentError } from '../core/errors.ts';
import { requireKnownOptions } from '../core/options.ts';
import type { Codec } from './codecs.ts';
import { refuseNestedPromise } from './promises.ts';
import {
  isSchema,
  needsSchema,
  type OtherInput,
  type Schema,
  type SchemaOptions,
  type WithEncode,
  withSchema,
} from './schema.ts';

export interface MsgpackOptions<T, I = unknown> extends SchemaOptions<T, I> {}

const plain: Codec<unknown> = {
  encode(value) {
    if (value === undefined || typeof value === 'function') {
      throw new InvalidArgumentError(`${typeof value} cannot be stored`, {
        hint: 'delete the key instead of storing undefined',
      });
    }
    let bytes: Uint8Array;
    try {
      bytes = packValue(value);
    } catch (cause) {
      throw new InvalidArgumentError(`the value has no MessagePack form: ${briefOf(cause)}`, {
        cause,
        hint: 'a value cannot contain itself or a symbol',
      });
    }
    refuseNestedPromise(value);
    return bytes;
  },
  decode(bytes) {
    try {
      return unpackValue(bytes);
    } catch (cause) {
      throw new CodecError(`${bytes.length} bytes are not MessagePack`, { cause });
    }
  },
};

/** With `encode`, writes take only the output of the schema. */
export function msgpack<T, I = unknown>(given: MsgpackOptions<T, I> & WithEncode<T, I>): Codec<T>;
/** A schema can be passed with or without braces. */
export function msgpack<T, I = unknown>(
  schema: Schema<T, I> | { readonly schema: Schema<T, I> },
): Codec<T, OtherInput<T, I>>;
/** Returns a codec for values that keeps Date, Map, Set, bigint, NaN and bytes. It stores MessagePack with the extensions of msgpackr. */
export function msgpack<T, I = unknown>(given?: Schema<T, I> | MsgpackOptions<T, I>): Codec<T, OtherInput<T, I>>;
export function msgpack<T>(given: Schema<T> | MsgpackOptions<T> = {}): Codec<T> {
  const options = isSchema(given) ? { schema: given } : given;
  requireKnownOptions('msgpack', options, ['schema', 'strict', 'encode']);
  return needsSchema(options) ? withSchema(plain, options) : (plain as Codec<T>);
}
