/**
 * `braidkv/level`: an abstract-level database.
 *
 * abstract-level takes snapshots synchronously, but the cluster needs a few round trips. So a write waits for the snapshots that
 * this database is still opening, and none of them sees a write that was started after it.
 */
import { type AbstractDatabaseOptions, AbstractLevel } from 'abstract-level';
import { copyBytes } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { Snapshot } from '../../client/txn/snapshot.ts';
import { type Connection, openView } from '../connection.ts';
import { deleteEach, requireWritten } from '../writes.ts';
import { type IteratorOptions, LevelIterator, type Source } from './iterator.ts';
import { type RangeOptions, rangeOf, scanOptionsOf } from './range.ts';
import { LevelSnapshot, release } from './snapshot.ts';

export interface BraidLevelOptions<K, V> extends AbstractDatabaseOptions<K, V> {
  /** The start of every stored key. Default: `level/`. */
  readonly prefix?: string;
  /** With false, an iterator is a plain scan, which starts faster but may see later writes. Default: true. */
  readonly implicitSnapshots?: boolean;
}

interface ReadOptions {
  readonly snapshot?: LevelSnapshot | null;
}

type Operation =
  | { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: Uint8Array };

/** Keeps `promise` in `pending` until it is settled. */
function track<T>(pending: Set<Promise<unknown>>, promise: Promise<T>): Promise<T> {
  const forget = (): boolean => pending.delete(promise);
  pending.add(promise);
  promise.then(forget, forget);
  return promise;
}

/** Use `new BraidLevel(db, options)` in place of `new Level(location, options)`. Closing it leaves the connection open. */
export class BraidLevel<K = string, V = string> extends AbstractLevel<string | Uint8Array, K, V> {
  readonly #view: Promise<Braid>;
  readonly #openingSnapshots = new Set<Promise<unknown>>();
  /** The writes and releases of snapshots that `close` waits for. */
  readonly #running = new Set<Promise<unknown>>();

  constructor(connection: Connection, options?: BraidLevelOptions<K, V>) {
    const { prefix = 'level/', implicitSnapshots = true, ...forwarded } = options ?? {};
    const view = openView('BraidLevel', connection, prefix);
    const manifest = {
      encodings: { view: true },
      has: true,
      implicitSnapshots,
      explicitSnapshots: true,
      signals: { iterators: true },
    };
    super(manifest, forwarded);
    this.#view = view;
  }

  protected async _open(): Promise<void> {
    await this.#view;
  }

  protected async _close(): Promise<void> {
    await Promise.allSettled(this.#running);
  }

  // Keys and values are copied before the first await, because classic-level lets callers reuse their buffers immediately.
  protected async _get(key: Uint8Array, options: ReadOptions): Promise<Uint8Array | undefined> {
    const copy = copyBytes(key);
    return (await this.#source(options)).get(copy);
  }

  protected async _getMany(keys: Uint8Array[], options: ReadOptions): Promise<(Uint8Array | undefined)[]> {
    const copies = keys.map(copyBytes);
    return (await this.#source(options)).getMany(copies);
  }

  protected async _has(key: Uint8Array, options: ReadOptions): Promise<boolean> {
    const copy = copyBytes(key);
    return (await this.#source(options)).has(copy);
  }

  protected _hasMany(keys: Uint8Array[], options: ReadOptions): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this._has(key, options)));
  }

  protected _put(key: Uint8Array, value: Uint8Array): Promise<void> {
    return this._batch([{ type: 'put', key, value }]);
  }

  protected _del(key: Uint8Array): Promise<void> {
    return this._batch([{ type: 'del', key }]);
  }

  protected _batch(operations: readonly Operation[]): Promise<void> {
    const writes = operations.map((operation) =>
      operation.type === 'put'
        ? { type: 'put' as const, key: copyBytes(operation.key), value: copyBytes(operation.value) }
        : { type: 'delete' as const, key: copyBytes(operation.key) },
    );
    // A single write is atomic without the cost of a transaction.
    return this.#write(async (view) => requireWritten(await view.writeMany(writes, { atomic: writes.length > 1 })));
  }

  protected async _clear(options: RangeOptions & ReadOptions): Promise<void> {
    const range = rangeOf(options);
    if (range === undefined) {
      return;
    }
    await this.#write(async (view) => {
      if (options.limit < 0 && !options.snapshot) {
        await view.deleteRange(range);
      } else {
        const source = await this.#source(options);
        await deleteEach(view, source.scan(range, { ...scanOptionsOf(options), keysOnly: true }));
      }
    });
  }

  protected _iterator(options: IteratorOptions & ReadOptions): LevelIterator {
    const range = rangeOf(options);
    if (range === undefined || options.snapshot || !this.supports.implicitSnapshots) {
      return new LevelIterator(this, options, this.#source(options));
    }
    const opened = this.#openSnapshot(range);
    // The reader has its entries and need not wait for the release.
    return new LevelIterator(this, options, opened, () => void track(this.#running, release(opened)));
  }

  protected _snapshot(options: object): LevelSnapshot {
    return new LevelSnapshot(options, this.#openSnapshot(FULL_RANGE));
  }

  #source({ snapshot }: ReadOptions): Promise<Source> {
    return snapshot?.opened ?? this.#view;
  }

  #openSnapshot(range: KeyRange): Promise<Snapshot> {
    const opened = this.#view.then((view) => view.snapshot({ range }));
    return track(this.#openingSnapshots, opened);
  }

  #write(write: (view: Braid) => Promise<void>): Promise<void> {
    const written = Promise.allSettled(this.#openingSnapshots).then(async () => write(await this.#view));
    return track(this.#running, written);
  }
}
