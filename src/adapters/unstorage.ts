/** `braidkv/unstorage`: a driver for unstorage. */
import { types } from 'node:util';
import type { Driver, StorageMeta, WatchCallback } from 'unstorage';
import { fromUtf8 } from '../base/bytes.ts';
import { ClientClosedError, InvalidArgumentError } from '../client/core/errors.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all, prefix } from '../client/kv/ranges.ts';
import type { Watch } from '../client/watch/typed-watch.ts';
import { tsMs } from '../meta/timestamp.ts';
import { type Connection, openView } from './connection.ts';
import { deleteEach, putFor } from './writes.ts';

export interface BraidDriverOptions {
  /** The start of every stored key. Default: `unstorage/`. */
  readonly prefix?: string;
  /** The time to live of items that are set without their own `ttl`, in seconds as everywhere in unstorage. Default: 0, no expiry. */
  readonly ttl?: number;
  /** Called when a watch fails permanently or one of its listeners throws. Default: emit a process warning. */
  readonly onError?: (error: unknown) => void;
}

/** Use it as `createStorage({ driver: braidDriver(db) })`. Its watch reports the changes of all processes, and expired items. */
export function braidDriver(connection: Connection, options: BraidDriverOptions = {}): Driver {
  requireKnownOptions('braidDriver', options, ['prefix', 'ttl', 'onError']);
  const { ttl = 0, onError = warn } = options;
  requireSeconds(ttl);
  const view = openView('braidDriver', connection, options.prefix ?? 'unstorage/');
  const watches = new Set<Watch<string, Uint8Array>>();

  async function set(key: string, value: string | Uint8Array | ArrayBuffer, item?: { ttl?: unknown }): Promise<void> {
    const seconds = requireSeconds(item?.ttl ?? ttl);
    const content = types.isArrayBuffer(value) ? new Uint8Array(value) : value;
    await putFor(await view, key, content, seconds === 0 ? Infinity : seconds * 1000);
  }

  return {
    name: 'braid',
    flags: { ttl: true },
    options,
    hasItem: async (key) => (await view).has(key),
    getItem: async (key) => textOf(await (await view).get(key)),
    async getItems(items) {
      const values = await (await view).getMany(items.map(({ key }) => key));
      return items.map(({ key }, i) => ({ key, value: textOf(values[i]) }));
    },
    async getItemRaw(key) {
      const value = await (await view).get(key);
      return value === undefined ? null : Buffer.from(value.buffer, value.byteOffset, value.length);
    },
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => (await view).delete(key),
    getMeta: async (key) => metaOf(await view, key),
    async getKeys(base: string | undefined) {
      const scan = (await view).withCodec({ key: utf8Codec }).scan(prefix(base ?? ''), { keysOnly: true });
      return (await scan.toArray()).map(({ key }) => key);
    },
    async clear(base: string | undefined) {
      // A range deletion would not tell watchers which keys it has removed.
      const db = await view;
      await deleteEach(db, db.scan(prefix(base ?? ''), { keysOnly: true }));
    },
    async watch(listener) {
      const watch = (await view).withCodec({ key: utf8Codec }).watch(all());
      const stop = (): void => {
        watches.delete(watch);
        watch.close();
      };
      watches.add(watch);
      await watch.ready;
      void forward(watch, listener, onError);
      return stop;
    },
    dispose() {
      watches.forEach((watch) => watch.close());
      watches.clear();
    },
  };
}

const textOf = (bytes: Uint8Array | undefined): string | null => (bytes === undefined ? null : fromUtf8(bytes));

const warn = (error: unknown): void => process.emitWarning(error instanceof Error ? error : String(error));

function requireSeconds(ttl: unknown): number {
  if (typeof ttl !== 'number' || Number.isNaN(ttl)) {
    throw new InvalidArgumentError(`ttl must be a number of seconds, got the ${typeof ttl} ${String(ttl)}`);
  }
  return ttl;
}

async function metaOf(view: Braid, key: string): Promise<StorageMeta | null> {
  const [entry, ttlMs] = await Promise.all([view.get(key, { details: true }), view.ttl(key)]);
  if (entry === undefined || ttlMs === undefined) {
    return null;
  }
  return {
    size: entry.value.length,
    ...(entry.revision === undefined ? {} : { mtime: new Date(tsMs(entry.revision)) }),
    ...(ttlMs === Infinity ? {} : { ttl: Math.ceil(ttlMs / 1000) }),
  };
}

async function forward(
  watch: Watch<string, Uint8Array>,
  listener: WatchCallback,
  onError: (error: unknown) => void,
): Promise<void> {
  try {
    for await (const change of watch) {
      try {
        // unstorage has no event for a range.
        if (change.type !== 'deleteRange') {
          listener(change.type === 'put' ? 'update' : 'remove', change.key);
        }
      } catch (error) {
        onError(error);
      }
    }
  } catch (error) {
    if (!(error instanceof ClientClosedError)) {
      onError(error);
    }
  }
}
