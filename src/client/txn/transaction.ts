/** What the function of `db.transaction` works with, and the options of that call. */
import { brandClasses } from '../../base/brand.ts';
import type { Lease } from '../coordination/lease.ts';
import type { Lock } from '../coordination/lock.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { type CallOptions, requireKnownOptions } from '../core/options.ts';
import { requireAmount, requireCounterCodec } from '../kv/adjust.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import { ttlMsOf } from '../kv/exact-ttl.ts';
import type { Input, UpdateOptions } from '../kv/kv-types.ts';
import type { Braid } from '../kv/kv.ts';
import { applyChange, type DELETE } from '../kv/update.ts';
import { entryKey, rawRange, rawValue, writtenKey } from '../kv/view.ts';
import { refuseWriteBack } from '../kv/write-back.ts';
import type { Attempt } from './attempt.ts';
import { guarded, Reader } from './reader.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';

export interface TransactionOptions extends CallOptions {
  /** The timeout of all attempts together, in ms. Default: that of the view. */
  readonly timeoutMs?: number | undefined;
  /** After this many conflicts the transaction fails with a `ConflictError`. By default it is retried until the timeout. */
  readonly attemptsMax?: number | undefined;
  /**
   * With `serializable` (default), the transaction commits only if everything that it has read is unchanged. With `snapshot`, only
   * the keys that it writes are checked, which allows write skew and phantoms.
   */
  readonly isolation?: 'serializable' | 'snapshot' | undefined;
  /** The transaction commits only while this lock or lease is held, whatever the clocks do. Otherwise it fails with a `LeaseLostError`. */
  readonly ifHolding?: Lock | Omit<Lease<unknown, unknown>, 'put'>;
}

/** Returns the prefix and codecs of a view. It throws if the view belongs to another connection. */
export type ViewCodecs = <K, V>(view: Braid<K, V>) => EntryCodecs<K, V>;

/** When a value expires. `tx.expiryOf` returns it, and `tx.put` takes it. */
export class Expiry {
  /** The time to live of a value that the transaction has written. It counts only without `expireAtMs`. */
  readonly ttlMs: number;
  readonly expireAtMs: number | undefined;

  constructor(ttlMs: number, expireAtMs: number | undefined) {
    this.ttlMs = ttlMs;
    this.expireAtMs = expireAtMs;
  }
}

const TTL_OPTIONS = ['ttlMs'] as const;
const PUT_OPTIONS = [...TTL_OPTIONS, 'expiry'] as const;

/** One run of a transaction. Its reads see one consistent state and its own writes. It is valid only until its function ends. */
export class Transaction<K = Uint8Array, V = Uint8Array> extends Reader<K, V> {
  readonly #attempt: Attempt;
  readonly #view: EntryCodecs<K, V>;
  readonly #codecsOf: ViewCodecs;
  readonly #isSerializable: boolean;

  /** Applications get one from `db.transaction`. */
  constructor(attempt: Attempt, view: EntryCodecs<K, V>, codecsOf: ViewCodecs, serializable: boolean) {
    super(attempt, view);
    this.#attempt = attempt;
    this.#view = view;
    this.#codecsOf = codecsOf;
    this.#isSerializable = serializable;
  }

  get isolation(): 'serializable' | 'snapshot' {
    return this.#isSerializable ? 'serializable' : 'snapshot';
  }

  /** Buffers a write until the commit. The time to live counts from the commit. With `expiry`, the value expires with another one. */
  put(
    key: Input<K>,
    value: Input<V>,
    options?: { readonly ttlMs?: number | undefined; readonly expiry?: Expiry | undefined },
  ): void {
    requireKnownOptions('put in a transaction', options, PUT_OPTIONS);
    const expiry = options?.expiry;
    if (expiry !== undefined && !(expiry instanceof Expiry && options?.ttlMs === undefined)) {
      throw new InvalidArgumentError(
        'expiry must be the result of tx.expiryOf, and cannot be used together with ttlMs',
        {
          hint: 'for example tx.put(key, value, { expiry: await tx.expiryOf(otherKey) })',
        },
      );
    }
    const raw = entryKey(this.#view, key);
    refuseWriteBack(raw, this.#attempt.changedBySchema?.get(raw));
    this.#attempt.write(
      raw,
      rawValue(this.#view, value, raw),
      expiry?.ttlMs ?? ttlMsOf(options?.ttlMs),
      expiry?.expireAtMs,
    );
  }

  /** Returns when a value expires, also if this transaction has written it. It is undefined for a permanent or absent value. */
  expiryOf(key: Input<K>): Promise<Expiry | undefined> {
    const reading = this.#attempt.currentWithTtl(entryKey(this.#view, key));
    return guarded(
      reading.then((found) =>
        found?.ttlMs || found?.expireAtMs ? new Expiry(found.ttlMs ?? 0, found.expireAtMs) : undefined,
      ),
    );
  }

  /**
   * Runs `work` when the earlier calls of `inOrder` in this transaction have ended, through any view. A helper that reads and then
   * writes needs this if its callers may run it concurrently. `work` must not await another such call.
   */
  inOrder<R>(work: () => R | Promise<R>): Promise<R> {
    return this.#attempt.inOrder(work);
  }

  /** @internal Used by tables. The next read also fetches this key if that is cheap. It counts as read only if the function asks for it. */
  readAhead(key: Input<K>): void {
    this.#attempt.oneRegion.readAhead(entryKey(this.#view, key));
  }

  /** Throws the error, and makes the transaction fail with it even if the function catches it. Call it if a helper is left half done. */
  abort(error: unknown): never {
    this.#attempt.lifetime.abort(error);
    throw error;
  }

  /**
   * Changes a value as `db.update` does. Await it, because it reads the key. Without `ttlMs`, a value that expires keeps its expiry
   * time. `change` must not write the same key itself.
   */
  update(
    key: Input<K>,
    change: (
      current: V | undefined,
    ) => Input<V> | typeof DELETE | undefined | Promise<Input<V> | typeof DELETE | undefined>,
    options?: Pick<UpdateOptions, 'ttlMs'>,
  ): Promise<{ readonly value: V | undefined }> {
    requireKnownOptions('update in a transaction', options, TTL_OPTIONS);
    const view = this.#view;
    const how = { key: entryKey(view, key), ttlMs: ttlMsOf(options?.ttlMs) };
    const updated = this.#attempt.update(how.key, how.ttlMs, (stored) => applyChange(view, stored, change, how));
    return guarded(updated.then(({ result }) => ({ value: result })));
  }

  /**
   * Adds to a counter, and returns its new value. Await it, because it reads the key. Unlike {@link add}, it conflicts with other
   * writers of the counter. A counter that expires keeps its expiry time.
   */
  increment(key: Input<K>, by: number = 1, options?: { readonly ttlMs?: number | undefined }): Promise<number> {
    requireKnownOptions('increment in a transaction', options, TTL_OPTIONS);
    requireCounterCodec(this.#view.value);
    requireAmount(by);
    return guarded(this.#attempt.increment(writtenKey(this.#view, key), by, ttlMsOf(options?.ttlMs)));
  }

  /**
   * Adds to a counter at the commit, without reading it. It does not conflict with other additions to the counter. If the
   * value is not a counter, the transaction fails and writes nothing. `ttlMs` applies only to a counter that has no expiry yet.
   */
  add(key: Input<K>, by: number = 1, options?: { readonly ttlMs?: number | undefined }): void {
    requireKnownOptions('add in a transaction', options, TTL_OPTIONS);
    requireCounterCodec(this.#view.value);
    requireAmount(by);
    this.#attempt.add(writtenKey(this.#view, key), by, ttlMsOf(options?.ttlMs));
  }

  /** Buffers a delete until the commit. Deleting a key that has no value succeeds. */
  delete(key: Input<K>): void;
  delete(key: Input<K>, options?: object): void {
    // JavaScript callers may pass the conditions of `db.delete`, which must not be dropped silently.
    const [name] = Object.keys(options ?? {});
    if (name !== undefined) {
      throw new InvalidArgumentError(`delete in a transaction has no option ${JSON.stringify(name)}`, {
        hint: 'read the key in the transaction, and delete it only if your condition holds',
      });
    }
    this.#attempt.write(entryKey(this.#view, key), undefined, 0);
  }

  /** Buffers the deletion of a range until the commit. Each of its keys then counts towards the limits of the transaction. */
  deleteRange(range: KeyRange): void {
    const raw = rawRange(this.#view, range, 'deleteRange');
    if (!isEmptyRange(raw)) {
      this.#attempt.deleteRange(raw);
    }
  }

  /** Returns the same transaction with the prefix and codecs of another view of this connection. */
  use<K2, V2>(view: Braid<K2, V2>): Transaction<K2, V2> {
    return new Transaction(this.#attempt, this.#codecsOf(view), this.#codecsOf, this.#isSerializable);
  }
}

export function isSerializable(isolation: TransactionOptions['isolation']): boolean {
  if (isolation !== undefined && isolation !== 'serializable' && isolation !== 'snapshot') {
    throw new InvalidArgumentError(`isolation must be 'serializable' or 'snapshot', got ${JSON.stringify(isolation)}`);
  }
  return isolation !== 'snapshot';
}

brandClasses({ Transaction });
