/** How an adapter gets its keys: a prefix within a connection that the application owns and closes. */
import { InvalidArgumentError } from '../client/core/errors.ts';
import { bytesCodec, encodeKey } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';
import { CallQueue } from './call-queue.ts';

/** A client or one of its views. A promise is accepted because CommonJS modules cannot await `connect` at their top level. */
export type Connection = AnyView | PromiseLike<AnyView>;

export type AnyView = Pick<Braid, 'withCodec'>;

export const isConnection = (value: unknown): value is Connection =>
  typeof value === 'object' && value !== null && ('withCodec' in value || 'then' in value);

/** Encodes a key of a host library whose keys are text. */
export const keyOf = (text: string): Uint8Array => encodeKey<Uint8Array | string>(bytesCodec, text);

/** Returns a queue for calls on the view of `prefix`, with bytes as keys and values. Invalid arguments throw synchronously. */
export function openQueue(adapter: string, connection: Connection, prefix: string): CallQueue {
  if (!isConnection(connection)) {
    throw new InvalidArgumentError(`${adapter} needs a connection as its first argument`, {
      hint: "pass the result of connect({ pd: ['127.0.0.1:2379'] }), with or without await",
    });
  }
  if (typeof prefix !== 'string' || prefix === '') {
    throw new InvalidArgumentError(`the prefix of ${adapter} must be a string that is not empty`, {
      hint: 'without a prefix, clear() would also delete the keys of other programs',
    });
  }
  const viewOf = (db: AnyView): Braid => {
    const view = db.withCodec({ key: bytesCodec, value: bytesCodec }).sub(prefix);
    // An adapter's reads must see its earlier writes, and some of its writes depend on a read.
    return view.internals.read === 'nearest' ? view.with({ read: 'leader' }) : view;
  };
  return new CallQueue('then' in connection ? Promise.resolve(connection).then(viewOf) : viewOf(connection));
}
