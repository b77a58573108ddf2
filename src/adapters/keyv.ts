/**
 * `braidkv/keyv`: a storage adapter for Keyv 5 and 6. Keyv 5 puts the namespace in front of each key, and Keyv 6 leaves that
 * to the adapter. The adapter then does it as Keyv 5 would, so that both versions read each other's entries.
 */
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { concatBytes, fromUtf8 } from '../base/bytes.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import { DELETE } from '../client/kv/update.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all, prefix } from '../client/kv/ranges.ts';
import type { CallQueue } from './call-queue.ts';
import { type Connection, keyOf, openQueue } from './connection.ts';
import { BridgedEntries } from './keyv-bridged.ts';
import { FEW_KEYS, getEach, hasEach } from './reads.ts';
import { deleteEach, queuePut } from './writes.ts';

export interface KeyvBraidOptions {
  /** The start of every stored key. Default: `keyv/`. */
  readonly prefix?: string | undefined;
  /** With Keyv 6, `false` shares the entries of a Keyv 5 that has `useKeyPrefix: false`. Keyv 5 ignores this option. */
  readonly useKeyPrefix?: boolean | undefined;
}

/** An entry of Keyv 6's `setMany`. `expires` is in Unix milliseconds. */
interface KeyvEntry {
  readonly key: string;
  readonly value: string;
  readonly expires?: number | undefined;
}

/** What a Keyv does to an adapter that it receives. */
type Step = 'capabilities' | 'listener' | 'namespace';

/** The namespace of a Keyv 5 without the option `namespace`. */
const DEFAULT_NAMESPACE = 'keyv';

/** Keyv's types let the caller choose the type of a result, although an adapter only ever sees serialized text. */
const serialized = <Value>(bytes: Uint8Array | undefined): Value | undefined =>
  bytes === undefined ? undefined : (fromUtf8(bytes) as Value);

async function deleteOne(view: Braid, key: Uint8Array): Promise<boolean> {
  let existed = false;
  await view.update(key, (current) => {
    existed = current !== undefined;
    return DELETE;
  });
  return existed;
}

async function deleteAll(view: Braid, keys: readonly Uint8Array[]): Promise<boolean[]> {
  const found = await hasEach(view, keys);
  await deleteEach(
    view,
    keys.map((key) => ({ key })),
  );
  return found;
}

const each =
  <T>(call: (view: Braid, key: Uint8Array) => Promise<T>) =>
  (view: Braid, keys: readonly Uint8Array[]): Promise<T[]> =>
    Promise.all(keys.map((key) => call(view, key)));

/** Use it as `new Keyv({ store: new KeyvBraid(db, options) })`. A second Keyv is refused, because each one sets `namespace`. */
export class KeyvBraid extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for a fixed list of dialects, so the adapter names the closest one. */
  readonly opts: Record<string, unknown> = { dialect: 'etcd' };
  declare namespace: string | undefined;
  readonly #calls: CallQueue;
  readonly #useKeyPrefix: boolean;
  readonly #bridgedEntries = new BridgedEntries();
  #isKeyv6 = false;
  #hasKeyv = false;
  /** What has just happened, in the same synchronous run. */
  #lastStep: Step | undefined;

  constructor(connection: Connection, options: KeyvBraidOptions = {}) {
    super();
    requireKnownOptions('KeyvBraid', options, ['prefix', 'useKeyPrefix']);
    this.#useKeyPrefix = options.useKeyPrefix ?? true;
    this.#calls = openQueue('KeyvBraid', connection, options.prefix ?? 'keyv/');
    this.on('newListener', (event) => event === 'error' && this.#noteStep('listener'));
    // The accessor is defined here so that the type still has a property, which a subclass may declare again.
    let namespace: string | undefined;
    const set = (value: string | undefined): void => {
      this.#noteStep('namespace');
      namespace = value;
    };
    Object.defineProperty(this, 'namespace', { get: () => namespace, set, enumerable: true, configurable: true });
  }

  /**
   * A Keyv does not identify itself, so it is recognized by two consecutive steps. Keyv 6 reads `capabilities` and adds an error
   * listener, and Keyv 5 adds the listener and sets the namespace. A refused Keyv has changed nothing yet.
   */
  #noteStep(step: Step): void {
    const isArrival =
      (this.#lastStep === 'capabilities' && step === 'listener') ||
      (this.#lastStep === 'listener' && step === 'namespace');
    this.#lastStep = isArrival ? undefined : step;
    queueMicrotask(() => (this.#lastStep = undefined));
    if (isArrival && this.#hasKeyv) {
      throw new InvalidArgumentError('this KeyvBraid already belongs to a Keyv, and two Keyvs would clear each other', {
        hint: 'give each Keyv its own KeyvBraid; they can share the connection',
      });
    }
    this.#hasKeyv ||= isArrival;
  }

  /** Keyv 6 reads this when it receives the adapter, and Keyv 5 never does. Nothing else tells the adapter which version calls it. */
  get capabilities(): { readonly expires: true } {
    this.#noteStep('capabilities');
    if (!this.#hasKeyv) {
      this.#isKeyv6 = true;
      // Only Keyv 6 gets setMany, which it requires. Keyv 5 would call it so late that a following set could overtake it.
      Object.assign(this, { setMany: this.#setMany.bind(this) });
    }
    return { expires: true };
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    try {
      const [value] = await this.#run(
        'read',
        [key],
        each((view, stored) => view.get(stored)),
      );
      return serialized<Value>(value);
    } catch (error) {
      // Keyv 5 turns a failed read into a miss without an event, which would hide an outage.
      if (!this.#isKeyv6) {
        this.emit('error', error);
      }
      throw error;
    }
  }

  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    return (await this.#run('read', keys, getEach)).map(serialized<Value>);
  }

  async has(key: string): Promise<boolean> {
    return (await this.#run('read', [key], hasEach))[0] === true;
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    return this.#run('read', keys, hasEach);
  }

  /** @param expiry a TTL in milliseconds, or from Keyv 6 a time in Unix milliseconds. Without it, or with 0, the entry never expires. */
  set<Result extends boolean | void = void>(key: string, value: string, expiry?: number): Promise<Result>;
  // The second signature lets a subclass override the method without a type parameter.
  set(key: string, value: string, expiry?: number): Promise<void>;
  async set(key: string, value: string, expiry?: number): Promise<boolean | void> {
    const ttlMs = expiry === undefined || expiry === 0 ? Infinity : expiry - (this.#isKeyv6 ? Date.now() : 0);
    await queuePut(this.#calls, this.#key(key), utf8Codec.encode(value), ttlMs, async (view) =>
      (await this.#bridged(view))?.delete(key),
    );
    return this.#isKeyv6 ? true : undefined;
  }

  #setMany(entries: readonly KeyvEntry[]): Promise<boolean[]> {
    return Promise.all(entries.map(({ key, value, expires }) => this.set<boolean>(key, value, expires)));
  }

  /** Returns whether the key had a value. Of several concurrent calls for one value, exactly one returns true. */
  async delete(key: string): Promise<boolean> {
    return (await this.#run('write', [key], each(deleteOne)))[0] === true;
  }

  /**
   * Returns whether every key had a value, or to Keyv 6 whether each one had. With more than 256 keys, concurrent calls of several
   * clients may all find the same value.
   */
  deleteMany<Result extends boolean | boolean[] = boolean>(keys: string[]): Promise<Result>;
  deleteMany(keys: string[]): Promise<boolean>;
  async deleteMany(keys: string[]): Promise<boolean | boolean[]> {
    const existed = await (keys.length <= FEW_KEYS
      ? Promise.all(keys.map((key) => this.delete(key)))
      : this.#deleteInBulk(keys));
    return this.#isKeyv6 ? existed : existed.every(Boolean);
  }

  async #deleteInBulk(keys: readonly string[]): Promise<boolean[]> {
    const found = await this.#run('write', keys, deleteAll);
    // A repeated key had a value only the first time.
    const seen = new Set<string>();
    return keys.map((key, i) => seen.size < seen.add(key).size && found[i] === true);
  }

  /** Deletes the entries of this namespace. */
  async clear(): Promise<void> {
    const range = prefix(this.#prefix());
    await this.#calls.write(range, async (view) => {
      await (await this.#bridged(view))?.deleteRange(all());
      await view.deleteRange(range);
    });
  }

  /** The iterator sees all earlier writes. It does not delay later ones, so the loop over it may write. */
  async *iterator<Value>(): AsyncGenerator<[string, Awaited<Value> | undefined], void> {
    const start = concatBytes(this.#prefix(), utf8Codec.encode(this.#keyPrefix()));
    const entries = await this.#calls.read(prefix(start), async (view) => view.sub(start).scan(all()));
    for await (const { key, value } of entries) {
      yield [utf8Codec.decode(key), serialized(value)];
    }
    const view = await this.#calls.view;
    for await (const page of (await this.#bridged(view))?.withCodec({ key: utf8Codec }).scan(all()).pages() ?? []) {
      const isReplaced = await hasEach(
        view,
        page.entries.map(({ key }) => this.#key(key)),
      );
      for (const { key, value } of page.entries.filter((_, i) => isReplaced[i] !== true)) {
        yield [key, serialized(value)];
      }
    }
  }

  /** Waits for the calls in flight. The connection stays open. */
  async disconnect(): Promise<void> {
    // Keyv may still be serializing the value of an earlier set.
    await setImmediate();
    await this.#calls.settled();
  }

  /** Without a namespace, bridged entries cannot be told from those of other programs, so they need `namespace: ''`. */
  #bridged(view: Braid): Promise<Braid | undefined> | undefined {
    const { namespace = '' } = this;
    return this.#isKeyv6 && namespace !== '' ? this.#bridgedEntries.of(view, namespace) : undefined;
  }

  /** Runs a call on the bridged entries and then on the present ones, whose results win. In this order, a concurrent `set` hides no key. */
  #run<T extends Uint8Array | boolean | undefined>(
    access: 'read' | 'write',
    keys: readonly string[],
    call: (view: Braid, stored: readonly Uint8Array[]) => Promise<T[]>,
  ): Promise<T[]> {
    const stored = keys.map((key) => this.#key(key));
    return this.#calls[access](stored, async (view) => {
      const bridged = await this.#bridged(view);
      const older = bridged === undefined ? [] : await call(bridged, keys.map(keyOf));
      return (await call(view, stored)).map((result, i) =>
        result === undefined || result === false ? (older[i] ?? result) : result,
      );
    });
  }

  /** Keyv's own key prefix is optional and does not separate `a` from `a:b`, so each namespace has its own range. */
  #prefix(): Uint8Array {
    return keyOf(`${encodeURIComponent(this.#namespace())}/`);
  }

  #namespace(): string {
    return this.namespace ?? (this.#isKeyv6 ? DEFAULT_NAMESPACE : '');
  }

  /** What Keyv 5 would have put in front of the keys that Keyv 6 passes. */
  #keyPrefix(): string {
    return this.#isKeyv6 && this.#useKeyPrefix && this.#namespace() !== '' ? `${this.#namespace()}:` : '';
  }

  /** Keyv 5 does not repeat a prefix that the key already has. */
  #key(key: string): Uint8Array {
    const start = this.#keyPrefix();
    return concatBytes(this.#prefix(), keyOf(start === '' || key.startsWith(start) ? key : start + key));
  }
}
