/** `braidkv/keyv`: a storage adapter for Keyv. */
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { concatBytes, fromUtf8 } from '../base/bytes.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import { all, prefix } from '../client/kv/ranges.ts';
import type { CallQueue } from './call-queue.ts';
import { type Connection, keyOf, openQueue } from './connection.ts';
import { FEW_KEYS, getEach, hasEach } from './reads.ts';
import { deleteEach, queuePut } from './writes.ts';

export interface KeyvBraidOptions {
  /** The start of every stored key. Default: `keyv/`. */
  readonly prefix?: string | undefined;
}

/** Keyv's types let the caller choose the type of a result, although an adapter only ever sees serialized text. */
const serialized = <Value>(bytes: Uint8Array | undefined): Value | undefined =>
  bytes === undefined ? undefined : (fromUtf8(bytes) as Value);

/** Use it as `new Keyv({ store: new KeyvBraid(db, options) })`. Each Keyv needs its own adapter, because it sets `namespace`. */
export class KeyvBraid extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for a fixed list of dialects, so the adapter names the closest one. */
  readonly opts: Record<string, unknown> = { dialect: 'etcd' };
  namespace: string | undefined;
  readonly #calls: CallQueue;

  constructor(connection: Connection, options: KeyvBraidOptions = {}) {
    super();
    requireKnownOptions('KeyvBraid', options, ['prefix']);
    this.#calls = openQueue('KeyvBraid', connection, options.prefix ?? 'keyv/');
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    try {
      const stored = this.#key(key);
      return serialized<Value>(await this.#calls.read([stored], (view) => view.get(stored)));
    } catch (error) {
      // Keyv 5 turns a failed read into a miss without an event, which would hide an outage.
      this.emit('error', error);
      throw error;
    }
  }

  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    const stored = keys.map((key) => this.#key(key));
    return (await this.#calls.read(stored, (view) => getEach(view, stored))).map(serialized<Value>);
  }

  async has(key: string): Promise<boolean> {
    const stored = this.#key(key);
    return this.#calls.read([stored], (view) => view.has(stored));
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    const stored = keys.map((key) => this.#key(key));
    return this.#calls.read(stored, (view) => hasEach(view, stored));
  }

  // There is no setMany, because Keyv would call it so late that a following set could overtake it. Keyv calls set instead.
  /** An entry without `ttlMs`, or with 0, never expires. */
  async set(key: string, value: string, ttlMs?: number): Promise<void> {
    await queuePut(this.#calls, this.#key(key), utf8Codec.encode(value), ttlMs === 0 ? Infinity : (ttlMs ?? Infinity));
  }

  /** Returns whether the key had a value. Of several concurrent calls for one value, exactly one returns true. */
  async delete(key: string): Promise<boolean> {
    const stored = this.#key(key);
    return this.#calls.write([stored], async (view) => {
      let existed = false;
      await view.update(stored, (current) => {
        existed = current !== undefined;
        return undefined;
      });
      return existed;
    });
  }

  /** Returns whether every key had a value. With more than 256 keys, concurrent calls of several clients may all return true. */
  async deleteMany(keys: string[]): Promise<boolean> {
    if (keys.length <= FEW_KEYS) {
      return (await Promise.all(keys.map((key) => this.delete(key)))).every(Boolean);
    }
    const stored = keys.map((key) => this.#key(key));
    const areDistinct = new Set(keys).size === keys.length;
    return this.#calls.write(stored, async (view) => {
      const existed = areDistinct && (await hasEach(view, stored)).every(Boolean);
      await deleteEach(
        view,
        stored.map((key) => ({ key })),
      );
      return existed;
    });
  }

  /** Deletes the entries of this namespace. */
  async clear(): Promise<void> {
    const range = prefix(this.#prefix());
    await this.#calls.write(range, (view) => view.deleteRange(range));
  }

  /** The iterator sees all earlier writes. It does not delay later ones, so the loop over it may write. */
  async *iterator<Value>(): AsyncGenerator<[string, Awaited<Value> | undefined], void> {
    const start = this.#prefix();
    const entries = await this.#calls.read(prefix(start), async (view) => view.sub(start).scan(all()));
    for await (const { key, value } of entries) {
      yield [utf8Codec.decode(key), serialized(value)];
    }
  }

  /** Waits for the calls in flight. The connection stays open. */
  async disconnect(): Promise<void> {
    // Keyv may still be serializing the value of an earlier set.
    await setImmediate();
    await this.#calls.settled();
  }

  /** Keyv's own key prefix is optional and does not separate `a` from `a:b`, so each namespace has its own range. */
  #prefix(): Uint8Array {
    return keyOf(`${encodeURIComponent(this.namespace ?? '')}/`);
  }

  #key(key: string): Uint8Array {
    return concatBytes(this.#prefix(), keyOf(key));
  }
}
