/** Public face of `braidkv/msgpack`. It is an export of its own, so that only its users load msgpackr. */
import { packValue, unpackValue } from '../../codec/application-value.ts';
import { briefOf, CodecError } from '../core/errors.ts';
import { requireKnownOptions } from '../core/options.ts';
import { type Codec, unstorable } from './codecs.ts';
import {
  type CheckingSchema,
  checkedCodec,
  type Format,
  isSchema,
  LOADED_FORMATS,
  parserOf,
  type SchemaOptions,
  type ValueCodec,
  type WithEncode,
  type WithoutEncode,
} from './schema.ts';

export interface MsgpackOptions<T, I = T> extends SchemaOptions<T, I> {}

const FORMAT: Format = {
  name: 'msgpack',
  lossHint: 'MessagePack keeps no classes, functions or unpaired surrogates: convert the field to a plain value',
  encode(value) {
    if (value === undefined || typeof value === 'function') {
      throw unstorable(`${typeof value} has no MessagePack form`, 'delete the key instead of storing undefined');
    }
    try {
      return packValue(value);
    } catch (cause) {
      const hint = 'a value cannot contain itself or a symbol';
      throw unstorable(`it has no MessagePack form: ${briefOf(cause)}`, hint, {}, cause);
    }
  },
  decode(bytes) {
    try {
      return unpackValue(bytes);
    } catch (cause) {
      throw new CodecError(`${bytes.length} bytes are not MessagePack`, { cause });
    }
  },
};

LOADED_FORMATS.msgpack ??= FORMAT;

/** Returns a codec for values that keeps Date, Map, Set, bigint, NaN and bytes. It stores MessagePack with the extensions of msgpackr. */
export function msgpack<T, I = T>(
  given?: CheckingSchema<T, I> | (MsgpackOptions<T, I> & WithoutEncode<T, I>),
): ValueCodec<T, I>;
/** A schema whose input and output types differ needs the option `encode`. */
export function msgpack<T, I = unknown>(given: MsgpackOptions<T, I> & WithEncode<T, I>): ValueCodec<T, I>;
export function msgpack<T>(given: CheckingSchema<T> | MsgpackOptions<T> = {}): Codec<T> {
  const options: MsgpackOptions<T> = isSchema(given) ? { schema: given } : given;
  requireKnownOptions('msgpack', options, ['schema', 'encode']);
  return checkedCodec(FORMAT, parserOf(options.schema), options, options.schema);
}
