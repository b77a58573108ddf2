/**
 * `braidkv/level`: an abstract-level database.
 *
 * abstract-level takes snapshots synchronously, but the cluster needs a few round trips. So opening a snapshot is a read of its
 * range in the order of calls: it waits for earlier writes, and later writes wait until it is open.
 */
import { type AbstractDatabaseOptions, AbstractLevel } from 'abstract-level';
import { copyBytes } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import { TIMEOUT_MS_MAX } from '../../client/core/defaults.ts';
import { InvalidArgumentError } from '../../client/core/errors.ts';
import type { Snapshot } from '../../client/txn/snapshot.ts';
import type { Scope } from '../call-order.ts';
import type { CallQueue } from '../call-queue.ts';
import { type Connection, openQueue } from '../connection.ts';
import { getEach, hasEach } from '../reads.ts';
import { deleteEach, queuePut } from '../writes.ts';
import { type ReadEach, readAtomically } from './atomic-read.ts';
import { type IteratorOptions, LevelIterator, type Source } from './iterator.ts';
import { type RangeOptions, rangeOf, scanOptionsOf } from './range.ts';
import { LevelSnapshot, release } from './snapshot.ts';

export interface BraidLevelOptions<K, V> extends AbstractDatabaseOptions<K, V> {
  /** The start of every stored key. Default: `level/`. */
  readonly prefix?: string | undefined;
  /** With false, iterators, `getMany` and `hasMany` are plain reads, which are faster but may see part of a batch. Default: true. */
  readonly implicitSnapshots?: boolean | undefined;
}

interface ReadOptions {
  readonly snapshot?: LevelSnapshot | null;
}

type Operation =
  | { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: Uint8Array };

/** A batch cannot be written in steps, so it gets the timeout once for this many operations. */
const OPERATIONS_PER_TIMEOUT = 10_000;

/** Use `new BraidLevel(db, options)` in place of `new Level(location, options)`. Closing it leaves the connection open. */
export class BraidLevel<K = string, V = string> extends AbstractLevel<string | Uint8Array, K, V> {
  readonly #calls: CallQueue;
  /** The releases of the iterators' snapshots, which `close` waits for. */
  readonly #releases = new Set<Promise<void>>();

  constructor(connection: Connection, options?: BraidLevelOptions<K, V>) {
    const { prefix = 'level/', implicitSnapshots = true, ...forwarded } = options ?? {};
    const calls = openQueue('BraidLevel', connection, prefix);
    const manifest = {
      encodings: { view: true },
      has: true,
      implicitSnapshots,
      explicitSnapshots: true,
      signals: { iterators: true },
    };
    super(manifest, forwarded);
    this.#calls = calls;
  }

  protected async _open(options: {
    readonly createIfMissing: boolean;
    readonly errorIfExists: boolean;
  }): Promise<void> {
    const view = await this.#calls.view;
    const exists = async (): Promise<boolean> =>
      (await view.page(FULL_RANGE, { limit: 1, keysOnly: true })).entries.length > 0;
    if (!options.createIfMissing && !(await exists())) {
      throw new InvalidArgumentError('the database does not exist: there are no entries under its prefix', {
        hint: 'check the prefix, or open it without createIfMissing: false',
      });
    }
    if (options.errorIfExists && (await exists())) {
      throw new InvalidArgumentError('the database already exists: there are entries under its prefix', {
        hint: 'choose another prefix, or open it without errorIfExists',
      });
    }
  }

  protected async _close(): Promise<void> {
    await Promise.all([this.#calls.settled(), ...this.#releases]);
  }

  // Keys and values are copied before the first await, because classic-level lets callers reuse their buffers immediately.
  protected _get(key: Uint8Array, options: ReadOptions): Promise<Uint8Array | undefined> {
    const copy = copyBytes(key);
    return this.#read([copy], options, (source) => source.get(copy));
  }

  protected _getMany(keys: Uint8Array[], options: ReadOptions): Promise<(Uint8Array | undefined)[]> {
    return this.#readMany(keys.map(copyBytes), options, getEach);
  }

  protected _has(key: Uint8Array, options: ReadOptions): Promise<boolean> {
    const copy = copyBytes(key);
    return this.#read([copy], options, (source) => source.has(copy));
  }

  protected _hasMany(keys: Uint8Array[], options: ReadOptions): Promise<boolean[]> {
    return this.#readMany(keys.map(copyBytes), options, hasEach);
  }

  protected _put(key: Uint8Array, value: Uint8Array): Promise<void> {
    return queuePut(this.#calls, copyBytes(key), copyBytes(value), Infinity);
  }

  protected _del(key: Uint8Array): Promise<void> {
    return queuePut(this.#calls, copyBytes(key), undefined, Infinity);
  }

  protected _batch(operations: readonly Operation[]): Promise<void> {
    const writes = operations.map((operation) =>
      operation.type === 'put'
        ? { type: 'put' as const, key: copyBytes(operation.key), value: copyBytes(operation.value) }
        : { type: 'delete' as const, key: copyBytes(operation.key) },
    );
    const keys = writes.map(({ key }) => key);
    return this.#calls.write(keys, async (view) => {
      const timeoutMs = Math.min(
        TIMEOUT_MS_MAX,
        view.internals.timeoutMs * Math.max(1, writes.length / OPERATIONS_PER_TIMEOUT),
      );
      // A single write is atomic without the cost of a transaction.
      await view.writeMany(writes, { atomic: writes.length > 1, timeoutMs });
    });
  }

  protected async _clear(options: RangeOptions & ReadOptions): Promise<void> {
    const range = rangeOf(options);
    if (range === undefined) {
      return;
    }
    await this.#calls.write(range, async (view) => {
      if (options.limit < 0 && !options.snapshot) {
        await view.deleteRange(range);
      } else {
        const source: Source = (await options.snapshot?.opened) ?? view;
        await deleteEach(view, source.scan(range, { ...scanOptionsOf(options), keysOnly: true }));
      }
    });
  }

  protected _iterator(options: IteratorOptions & ReadOptions): LevelIterator {
    const range = rangeOf(options);
    if (range === undefined || options.snapshot || !this.supports.implicitSnapshots) {
      return new LevelIterator(
        this,
        options,
        this.#read(range ?? [], options, async (source) => source),
      );
    }
    const opened = this.#openSnapshot(range);
    // The reader has its entries and need not wait for the release.
    return new LevelIterator(this, options, opened, () => {
      const released: Promise<void> = release(opened).finally(() => this.#releases.delete(released));
      this.#releases.add(released);
    });
  }

  protected _snapshot(options: object): LevelSnapshot {
    return new LevelSnapshot(options, this.#openSnapshot(FULL_RANGE));
  }

  /** A read from an explicit snapshot needs no place in the order, because no write can change its result. */
  #read<Result>(scope: Scope, { snapshot }: ReadOptions, read: (source: Source) => Promise<Result>): Promise<Result> {
    return snapshot ? snapshot.opened.then(read) : this.#calls.read(scope, read);
  }

  #readMany<Result>(keys: Uint8Array[], options: ReadOptions, read: ReadEach<Result>): Promise<Result[]> {
    return options.snapshot || !this.supports.implicitSnapshots
      ? this.#read(keys, options, (source) => read(source, keys))
      : this.#calls.read(keys, (view) => readAtomically(view, keys, read));
  }

  #openSnapshot(range: KeyRange): Promise<Snapshot> {
    return this.#calls.read(range, (view) => view.snapshot({ range }));
  }
}
