/** How an adapter gets its keys: a prefix within a connection that the application owns and closes. */
import { InvalidArgumentError } from '../client/core/errors.ts';
import { bytesCodec } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';

/** A client or one of its views. A promise is accepted because CommonJS modules cannot await `connect` at their top level. */
export type Connection = AnyView | PromiseLike<AnyView>;

type AnyView = Pick<Braid, 'withCodec'>;

/** Returns the view of `prefix`, with bytes as keys and values. Invalid arguments throw synchronously. */
export function openView(adapter: string, connection: Connection, prefix: string): Promise<Braid> {
  if (typeof connection !== 'object' || connection === null || !('withCodec' in connection || 'then' in connection)) {
    throw new InvalidArgumentError(`${adapter} needs a connection as its first argument`, {
      hint: "pass the result of connect({ pd: ['127.0.0.1:2379'] }), with or without await",
    });
  }
  if (typeof prefix !== 'string' || prefix === '') {
    throw new InvalidArgumentError(`the prefix of ${adapter} must be a string that is not empty`, {
      hint: 'without a prefix, clear() would also delete the keys of other programs',
    });
  }
  const view = Promise.resolve(connection).then((db) =>
    db.withCodec({ key: bytesCodec, value: bytesCodec }).sub(prefix),
  );
  // Every call of the adapter reports a failed connection, so it must not also be an unhandled rejection.
  view.catch(() => {});
  return view;
}
