/** `braidkv/unstorage`: a driver for unstorage. */
import { types } from 'node:util';
import type { Driver, StorageMeta, WatchCallback } from 'unstorage';
import { copyBytes, fromUtf8 } from '../base/bytes.ts';
import { type KeyRange, rangeContains } from '../base/key-range.ts';
import { ClientClosedError, InvalidArgumentError } from '../client/core/errors.ts';
import {
  CONNECT_OPTION_NAMES,
  type ConnectOptions,
  requireKnownOptions,
  resolveOptions,
} from '../client/core/options.ts';
import { bytesCodec, utf8Codec } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all, prefix } from '../client/kv/ranges.ts';
import { connect } from '../client/real.ts';
import type { Watch } from '../client/watch/typed-watch.ts';
import { tsMs } from '../meta/timestamp.ts';
import { type Connection, isConnection, keyOf, openQueue } from './connection.ts';
import { getEach } from './reads.ts';
import { deleteEach, putFor } from './writes.ts';

export interface BraidDriverOptions {
  /** The start of every stored key. Default: `unstorage/`. */
  readonly prefix?: string | undefined;
  /** The time to live of items that are set without their own `ttl`, in seconds as everywhere in unstorage. Default: 0, no expiry. */
  readonly ttl?: number | undefined;
  /** Called when a watch fails permanently or one of its listeners throws. Default: emit a process warning. */
  readonly onError?: ((error: unknown) => void) | undefined;
}

/** The options of a driver that opens its own connection. They can be written as JSON, as in Nitro's configuration. */
export interface BraidMountOptions extends BraidDriverOptions, ConnectOptions {
  /** Nitro passes the name of the driver along with its options. It is ignored. */
  readonly driver?: string;
}

const PREFIX = 'unstorage/';
const DRIVER_OPTIONS = ['prefix', 'ttl', 'onError'];

/**
 * Use it as `createStorage({ driver: braidDriver(db) })`. With options in place of `db`, the driver connects at its first call, and
 * `dispose` closes that connection. Its watch reports the changes of all processes, and expired items. It is also the default export.
 */
export function braidDriver(options: BraidMountOptions): Driver;
export function braidDriver(connection: Connection, options?: BraidDriverOptions): Driver;
export function braidDriver(source: Connection | BraidMountOptions, options: BraidDriverOptions = {}): Driver {
  requireKnownOptions('braidDriver', options, DRIVER_OPTIONS);
  if (typeof source !== 'object' || isConnection(source)) {
    return driverOn(source, options);
  }
  requireKnownOptions('braidDriver', source, [...DRIVER_OPTIONS, ...CONNECT_OPTION_NAMES, 'driver']);
  const { driver: _, prefix: start = PREFIX, ttl = 0, onError = warn, ...connectOptions } = { ...source, ...options };
  // A wrong configuration is reported at the start. The cluster is not contacted yet, because Nitro also mounts drivers during a build.
  resolveOptions(connectOptions);
  const connection = connect({ lazy: true, ...connectOptions });
  const opened = connection.catch(() => undefined);
  const driver = driverOn(connection, { prefix: start, ttl, onError });
  return {
    ...driver,
    async dispose() {
      await driver.dispose?.();
      await (await opened)?.close();
    },
  };
}

export default braidDriver;

function driverOn(connection: Connection, options: BraidDriverOptions): Driver {
  const { ttl = 0, onError = warn } = options;
  requireSeconds(ttl);
  const calls = openQueue('braidDriver', connection, options.prefix ?? PREFIX);
  const watches = new Set<Watch<string, Uint8Array>>();

  async function set(key: string, value: string | Uint8Array | ArrayBuffer, item?: { ttl?: unknown }): Promise<void> {
    const seconds = requireSeconds(item?.ttl ?? ttl);
    const content = copyBytes(
      bytesCodec.encode(types.isArrayBuffer(value) ? new Uint8Array(value) : (value as Uint8Array)),
    );
    const stored = keyOf(key);
    // Writes are not combined, because watchers expect an event for each of them.
    await calls.write([stored], (view) => putFor(view, stored, content, seconds === 0 ? Infinity : seconds * 1000));
  }

  const get = (key: string): Promise<Uint8Array | undefined> => calls.read([keyOf(key)], (view) => view.get(key));

  return {
    name: 'braid',
    flags: { ttl: true },
    options,
    hasItem: async (key) => calls.read([keyOf(key)], (view) => view.has(key)),
    getItem: async (key) => textOf(await get(key)),
    async getItems(items) {
      const keys = items.map(({ key }) => keyOf(key));
      const values = await calls.read(keys, (view) => getEach(view, keys));
      return items.map(({ key }, i) => ({ key, value: textOf(values[i]) }));
    },
    async getItemRaw(key) {
      const value = await get(key);
      return value === undefined ? null : Buffer.from(value.buffer, value.byteOffset, value.length);
    },
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => calls.write([keyOf(key)], (view) => view.delete(key)),
    getMeta: async (key) => calls.read([keyOf(key)], (view) => metaOf(view, key)),
    async getKeys(base: string | undefined) {
      const range = rangeOf(base);
      const entries = await calls.read(range, (view) =>
        view.withCodec({ key: utf8Codec }).scan(range, { keysOnly: true }).toArray(),
      );
      return entries.map(({ key }) => key);
    },
    async clear(base: string | undefined) {
      // A range deletion would not tell the SDK's watchers which keys it has removed.
      const range = rangeOf(base);
      await calls.write(range, (view) => deleteEach(view, view.scan(range, { keysOnly: true })));
    },
    async watch(listener) {
      const view = (await calls.view).withCodec({ key: utf8Codec });
      const watch = view.watch(all());
      const stop = (): void => {
        watches.delete(watch);
        watch.close();
      };
      watches.add(watch);
      // A deleted range does not list its keys, but unstorage needs an event for each. The watch covers what changes during the scan.
      const keys = new Set<string>();
      try {
        await watch.ready;
        for await (const { key } of view.scan(all(), { keysOnly: true, onBadEntry: () => {} })) {
          keys.add(key);
        }
      } catch (error) {
        stop();
        throw error;
      }
      void forward(watch, keys, listener, onError);
      return stop;
    },
    async dispose() {
      await calls.settled();
      watches.forEach((watch) => watch.close());
      watches.clear();
    },
  };
}

/** unstorage passes an empty base for the whole mount. */
const rangeOf = (base: string | undefined): KeyRange => (base ? prefix(base) : all());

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

/** @param keys the keys that exist, which this function keeps up to date */
async function forward(
  watch: Watch<string, Uint8Array>,
  keys: Set<string>,
  listener: WatchCallback,
  onError: (error: unknown) => void,
): Promise<void> {
  try {
    for await (const change of watch) {
      const changed =
        change.type === 'deleteRange'
          ? [...keys].filter((key) => rangeContains(change.range, keyOf(key)))
          : [change.key];
      for (const key of changed) {
        keys[change.type === 'put' ? 'add' : 'delete'](key);
        try {
          listener(change.type === 'put' ? 'update' : 'remove', key);
        } catch (error) {
          onError(error);
        }
      }
    }
  } catch (error) {
    if (!(error instanceof ClientClosedError)) {
      onError(error);
    }
  }
}

export type { AnyView, Connection } from './connection.ts';
