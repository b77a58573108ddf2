/** `braidkv/keyv`: a storage adapter for Keyv. */
import { EventEmitter } from 'node:events';
import { fromUtf8 } from '../base/bytes.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all } from '../client/kv/ranges.ts';
import { type Connection, openView } from './connection.ts';
import { putFor } from './writes.ts';

export interface KeyvBraidOptions {
  /** The start of every stored key. Default: `keyv/`. */
  readonly prefix?: string;
}

/** Keyv's types let the caller choose the type of a result, although an adapter only ever sees serialized text. */
const serialized = <Value>(bytes: Uint8Array | undefined): Value | undefined =>
  bytes === undefined ? undefined : (fromUtf8(bytes) as Value);

/** Use it as `new Keyv({ store: new KeyvBraid(db, options) })`. Each Keyv needs its own adapter, because it sets `namespace`. */
export class KeyvBraid extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for a fixed list of dialects, so the adapter names the closest one. */
  readonly opts: Record<string, unknown> = { dialect: 'etcd' };
  namespace: string | undefined;
  readonly #root: Promise<Braid>;

  constructor(connection: Connection, options: KeyvBraidOptions = {}) {
    super();
    requireKnownOptions('KeyvBraid', options, ['prefix']);
    this.#root = openView('KeyvBraid', connection, options.prefix ?? 'keyv/');
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    try {
      return serialized<Value>(await (await this.#view()).get(key));
    } catch (error) {
      // Keyv 5 turns a failed read into a miss without an event, which would hide an outage.
      this.emit('error', error);
      throw error;
    }
  }

  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    return (await (await this.#view()).getMany(keys)).map(serialized<Value>);
  }

  async has(key: string): Promise<boolean> {
    return (await this.#view()).has(key);
  }

  /** An entry without `ttlMs`, or with 0, never expires. */
  async set(key: string, value: string, ttlMs?: number): Promise<void> {
    await putFor(await this.#view(), key, utf8Codec.encode(value), ttlMs === 0 ? Infinity : (ttlMs ?? Infinity));
  }

  /** Returns whether the key had a value. Of several concurrent calls for one value, exactly one returns true. */
  async delete(key: string): Promise<boolean> {
    let existed = false;
    await (await this.#view()).update(key, (current) => {
      existed = current !== undefined;
      return undefined;
    });
    return existed;
  }

  /** Deletes the entries of this namespace. */
  async clear(): Promise<void> {
    await (await this.#view()).deleteRange(all());
  }

  async *iterator<Value>(): AsyncGenerator<[string, Awaited<Value> | undefined], void> {
    for await (const { key, value } of (await this.#view()).scan(all())) {
      yield [utf8Codec.decode(key), serialized(value)];
    }
  }

  /** Keyv's own key prefix is optional and does not separate `a` from `a:b`, so each namespace has its own range. */
  async #view(): Promise<Braid> {
    const name = encodeURIComponent(this.namespace ?? '');
    return (await this.#root).sub(`${name}/`);
  }
}
