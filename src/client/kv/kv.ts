/**
 * The data interface of the SDK. A `Braid` is a cheap, immutable view. `sub`, `withCodec` and `with` create further views that share one
 * connection. Bytes passed in are read before the call returns, and returned bytes belong to the caller.
 */
import { brandClasses } from '../../base/brand.ts';
import { concatBytes, EMPTY_BYTES, keyAfter } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import type { Optional } from '../../base/optional.ts';
import type { Peer, Region } from '../../meta/region.ts';
import { tsAt } from '../../meta/timestamp.ts';
import { AdminClient } from '../admin/admin.ts';
import { Election } from '../coordination/election.ts';
import { guardOf } from '../coordination/guard.ts';
import { Lease, type LeaseOptions } from '../coordination/lease.ts';
import { acquire, Lock, lockArguments, type LockedWork, type LockOptions } from '../coordination/lock.ts';
import type { LockKey } from '../coordination/lock-feed.ts';
import { partAfter } from '../txn/calls.ts';
import {
  type IncrementOptions,
  type IncrementResult,
  increment,
  requireCounterCodec,
  type TouchResult,
  touch,
} from './adjust.ts';
import { encodeRawKey, type KeyPattern, type Leading, nestedCodec, type Prefix } from './array-key.ts';
import { type BatchWrite, type WriteResult, getMany, requireWritten, writeMany } from './batch.ts';
import { argumentText } from '../core/argument-text.ts';
import { type CallLimits, type ReadMode, keyText } from '../core/call.ts';
import { rethrowWithCaller } from '../core/caller-stack.ts';
import { type Codec, type KeyCodec, bytesCodec, encodeKey, requireCodec, utf8Codec } from './codecs.ts';
import { count } from './count.ts';
import { HAS } from './data-calls.ts';
import { deleteRange } from './delete-range.ts';
import { DELETE as RAW_DELETE, GET, PUT } from './raw-calls.ts';
import type { StoredEntry } from './records.ts';
import { readOne, reportedRevision, swapByValue, swapIf, updateEntry, writeIf } from './compare.ts';
import { type ClientCore, requireNotAborted } from '../core/client-core.ts';
import { DRAIN_MS_DEFAULT, REGIONS_PAGE, SCAN_ASK_MAX, SCAN_PAGE_DEFAULT, SCAN_PAGE_MAX } from '../core/defaults.ts';
import {
  type EntryCodecs,
  badEntryHandler,
  decodeEntry,
  decodeKey,
  decodePresent,
  decodeValue,
  detailed,
} from './entry-codec.ts';
import { BraidError, CodecError, InvalidArgumentError, briefOf } from '../core/errors.ts';
import { expiryTimeOf, isWholeSeconds, putEntries, remainingTtl, toSeconds, ttlMsOf } from './exact-ttl.ts';
import { type ChangesOptions, GroupChanges } from '../group/changes.ts';
import { SoloChanges, type SoloHost, type SoloOptions } from '../group/solo-changes.ts';
import {
  type ChangeHandler,
  type SubscribeOptions,
  Subscription,
  type SubscriptionHost,
} from '../group/subscription.ts';
import { KeyFilter } from './key-filter.ts';
import type {
  CompareAndSwapOptions,
  CompareAndSwapResult,
  CountResult,
  DeleteByRevisionOptions,
  DeleteByRevisionResult,
  DeleteRangeOptions,
  DeleteRangeResult,
  DetailedEntry,
  Input,
  KeyValue,
  PeerInfo,
  PutOptions,
  PutResult,
  ReadOptions,
  RegionInfo,
  ScanOptions,
  SwapByRevisionOptions,
  SwapByRevisionResult,
  UpdateOptions,
  UpdateResult,
  WithDetails,
  WriteManyOptions,
  WriteOp,
  WriteRevision,
} from './kv-types.ts';
import {
  type CallOptions,
  requireCount,
  requireKnownOptions,
  requireTimeoutMs,
  CALL_OPTIONS,
} from '../core/options.ts';
import type { NestedView } from './nested-view.ts';
import { type Page, type PageOptions, readPage } from './page.ts';
import { refusePromise, unconvertible } from './promises.ts';
import { requireLimit } from './ranges.ts';
import { RegionData } from './region-data.ts';
import { Scan, rangeAfter } from './scan.ts';
import { historyAccess } from '../watch/access.ts';
import { takeMark } from '../watch/take-mark.ts';
import { Watch, type WatchOptions } from '../watch/typed-watch.ts';
import type { WatchStart } from '../../changestream/watch.ts';
import { type MaintenancePolicy, POLICY_OPTIONS, requirePolicy } from '../core/maintenance-policy.ts';
import { refuseStrayFields, requireFlag, type Shape } from '../core/stray-fields.ts';
import { refuseStrayFunctions } from '../core/stray-functions.ts';
import { type TransactionResult, TransactionRun, writeAtomically } from '../txn/run.ts';
import { Snapshot, type SnapshotOptions, SnapshotSource } from '../txn/snapshot.ts';
import { isSerializable, Transaction, type TransactionOptions, type ViewCodecs } from '../txn/transaction.ts';
import { applyChange, type DELETE, isExpectedValue, requireReplaceable } from './update.ts';
import { boundedValue, entryKey, rawKeyOf, rawRange, rawValue, writtenKey } from './view.ts';
import { readChoiceOf } from './read-options.ts';

export interface ViewSettings<K, V> extends EntryCodecs<K, V> {
  readonly timeoutMs: number;
  readonly hasDefaultTimeout: boolean;
  readonly signal: AbortSignal | undefined;
  readonly read: ReadMode;
  readonly maxStaleMs?: number | undefined;
  readonly policy: MaintenancePolicy;
}

const READ_OPTIONS = [...CALL_OPTIONS, 'read', 'maxStaleMs'] as const;
const VIEW_OPTIONS = [...READ_OPTIONS, ...POLICY_OPTIONS] as const;
const GET_OPTIONS = [...READ_OPTIONS, 'details'] as const;
const WRITE_OPTIONS = [...CALL_OPTIONS, 'details'] as const;
const DELETE_OPTIONS = [...WRITE_OPTIONS, 'ifRevision'] as const;
const INCREMENT_OPTIONS = [...WRITE_OPTIONS, 'ttlMs'] as const;
const PUT_OPTIONS = [...WRITE_OPTIONS, 'ttlMs', 'ifAbsent'] as const;
const CAS_OPTIONS = [...WRITE_OPTIONS, 'expected', 'ifRevision', 'value', 'ttlMs'] as const;
const WRITE_MANY_OPTIONS = [...WRITE_OPTIONS, 'atomic'] as const;
const TRANSACTION_OPTIONS = [...WRITE_OPTIONS, 'attemptsMax', 'isolation', 'ifHolding'] as const;
const LOCK_OPTIONS = [...CALL_OPTIONS, 'ttlMs'] as const;
const SNAPSHOT_OPTIONS = [...CALL_OPTIONS, 'range'] as const;
const DELETE_RANGE_OPTIONS = [...WRITE_OPTIONS, 'onProgress'] as const;
const SCAN_OPTIONS = [
  ...READ_OPTIONS,
  'reverse',
  'keysOnly',
  'limit',
  'pageSize',
  'resume',
  'details',
  'onBadEntry',
  'copy',
] as const;
const READ_PAGE_OPTIONS = [...SCAN_OPTIONS, 'cursor'] as const;
const WATCH_OPTIONS = [
  ...CALL_OPTIONS,
  'from',
  'initial',
  'previous',
  'resolved',
  'read',
  'onBadEntry',
  'onState',
] as const;
const REACHED_OPTIONS = [...CALL_OPTIONS, 'key'] as const;
const CLOSE_OPTIONS = ['drainMs'] as const;
const CODEC_OPTIONS = ['key', 'value'] as const;

const WRITE_OP: Shape = {
  fields: ['type', 'key', 'value', 'ttlMs', 'expireAtMs'],
  misplaced: [...CALL_OPTIONS, 'atomic', 'ifAbsent', 'ifRevision', 'expected'],
  unsupported: /^(if|unless|onlyIf|expect)([A-Z_]|$)|^(condition|[nx]x$|[ep]x$|[Ee]xpir)|^(ttl|TTL)|(Ttl|TTL)$/,
  hint: 'an operation takes type, key, value, and ttlMs or expireAtMs; for a condition, use put with ifAbsent or compareAndSwap',
};

const WRITTEN: PutResult = Object.freeze({ written: true });
const NOT_WRITTEN: PutResult = Object.freeze({ written: false });

/** `K` and `V` are the types of keys and values. */
export class Braid<K = Uint8Array, V = Uint8Array> implements AsyncDisposable {
  static {
    refuseStrayFunctions(this.prototype, {
      awaited: [
        'get',
        'getMany',
        'has',
        'ttl',
        'count',
        'page',
        'put',
        'delete',
        'compareAndSwap',
        'update',
        'increment',
        'touch',
        'writeMany',
        'transaction',
        'snapshot',
        'lease',
        'deleteRange',
        'locate',
        'regions',
        'close',
      ],
      iterated: ['scan', 'watch', 'watchKey', 'changes'],
      plain: ['election', 'sub', 'with', 'withCodec'],
    });
  }

  readonly #core: ClientCore;
  readonly #view: ViewSettings<K, V>;

  /** Used by `connect`. Applications create views with `sub`, `withCodec` and `with`. */
  constructor(core: ClientCore, view: ViewSettings<K, V>) {
    this.#core = core;
    this.#view = view;
  }

  /**
   * Returns the value of a key, or undefined if the key has none. The read is linearizable. With `details`, returns the whole entry.
   * @example
   * await db.put('greeting', 'hello');
   * console.log(await db.withCodec({ value: utf8 }).get('greeting')); // → hello
   */
  get(key: Input<K>, options: ReadOptions & WithDetails): Promise<DetailedEntry<K, V> | undefined>;
  get(key: Input<K>, options?: ReadOptions): Promise<V | undefined>;
  get(key: Input<K>, options?: ReadOptions & Optional<WithDetails>): Promise<DetailedEntry<K, V> | V | undefined> {
    const read = this.#attempt<DetailedEntry<K, V> | V | undefined>('get', () => {
      const rawKey = entryKey(this.#view, key);
      const limits = this.#limits(options, 'get', GET_OPTIONS);
      const { value: codec } = this.#view;
      if (requireFlag(options?.details, 'details')) {
        return readOne(this.#core, rawKey, limits).then((found) => this.#detailed(found));
      }
      const decode = (value: Uint8Array | undefined): V | undefined => value && decodePresent(codec, rawKey, value);
      // An answer arrives in the asynchronous context of a shared stream. The application's code needs that of its caller.
      return codec === (bytesCodec as unknown) || codec === (utf8Codec as unknown)
        ? this.#core.run(GET, { key: rawKey }, limits, decode)
        : this.#core.run(GET, { key: rawKey }, limits, (value) => value).then(decode);
    });
    return unconvertible(read);
  }

  /**
   * Returns the values in the order of `keys`, with undefined for a key that has none. Each key is read linearizably, but the keys are not
   * read as one snapshot.
   * @example
   * await db.put('b', '2');
   * console.log(await db.withCodec({ value: utf8 }).getMany(['a', 'b'])); // → [ undefined, '2' ]
   */
  getMany(keys: readonly Input<K>[], options?: ReadOptions): Promise<(V | undefined)[]> {
    return this.#inSteps('getMany', async () => {
      const limits = this.#limits(options, 'getMany', READ_OPTIONS);
      this.#core.requireOpen('getMany', limits.signal);
      refusePromise(keys, 'the list of keys');
      const raw = keys.map((key) => entryKey(this.#view, key));
      const values = await getMany(this.#core, raw, limits);
      return values.map((value, i) =>
        value === undefined ? undefined : decodePresent(this.#view.value, raw[i] as Uint8Array, value),
      );
    });
  }

  /** Returns whether a key has a value, without transferring the value. */
  has(key: Input<K>, options?: ReadOptions): Promise<boolean> {
    return this.#attempt('has', () =>
      this.#core.run(HAS, { key: entryKey(this.#view, key) }, this.#limits(options, 'has', READ_OPTIONS), (has) => has),
    );
  }

  /** Returns the remaining time to live in milliseconds, Infinity if the entry never expires, or undefined if the key has no value. */
  ttl(key: Input<K>, options?: ReadOptions): Promise<number | undefined> {
    return this.#attempt('ttl', () =>
      remainingTtl(this.#core, entryKey(this.#view, key), this.#limits(options, 'ttl', READ_OPTIONS)),
    );
  }

  /**
   * Writes a value. Without `ttlMs`, it never expires, even if the previous value had a time to live.
   * @example
   * const lock = () => db.put('lock', 'mine', { ifAbsent: true, ttlMs: 60_000 });
   * console.log((await lock()).written, (await lock()).written); // → true false
   */
  put(key: Input<K>, value: Input<V>, options: PutOptions & WithDetails): Promise<PutResult & WriteRevision>;
  put(key: Input<K>, value: Input<V>, options?: PutOptions): Promise<PutResult>;
  put(key: Input<K>, value: Input<V>, options?: PutOptions): Promise<PutResult> {
    return this.#attempt('put', () => {
      const rawKey = entryKey(this.#view, key);
      const encoded = rawValue(this.#view, value, rawKey);
      const limits = this.#limits(options, 'put', PUT_OPTIONS);
      const ttlMs = ttlMsOf(options?.ttlMs);
      const hasDetails = wantsDetails(options);
      if (requireFlag(options?.ifAbsent, 'ifAbsent')) {
        const swap = { key: rawKey, expected: undefined, value: encoded, ttlMs, hasDetails };
        return swapByValue(this.#core, swap, undefined, limits).then(({ swapped, revision }) =>
          hasDetails ? { written: swapped, revision } : swapped ? WRITTEN : NOT_WRITTEN,
        );
      }
      this.#core.outsideWrites.announce([{ key: rawKey }]);
      if (hasDetails) {
        const write = { key: rawKey, value: encoded, ttlMs };
        return writeIf(this.#core, write, limits).then(({ written, revision }) => ({ written, revision }));
      }
      return isWholeSeconds(ttlMs)
        ? this.#core.run(PUT, { key: rawKey, value: encoded, ttlSeconds: toSeconds(ttlMs) }, limits, () => WRITTEN)
        : putEntries(this.#core, [{ key: rawKey, value: encoded, ttlMs }], limits).then(() => WRITTEN);
    });
  }

  /** Deletes a key. Deleting a key that has no value succeeds. With `ifRevision`, the key is deleted only if it has that revision. */
  delete(key: Input<K>, options: DeleteByRevisionOptions & Optional<WithDetails>): Promise<DeleteByRevisionResult>;
  delete(key: Input<K>, options: CallOptions & WithDetails): Promise<WriteRevision>;
  delete(key: Input<K>, options?: CallOptions): Promise<void>;
  delete(key: Input<K>, options?: CallOptions): Promise<DeleteByRevisionResult | WriteRevision | void> {
    return this.#attempt<DeleteByRevisionResult | WriteRevision | void>('delete', () => {
      const write = { key: entryKey(this.#view, key), value: undefined };
      const limits = this.#limits(options, 'delete', DELETE_OPTIONS);
      const hasDetails = wantsDetails(options);
      const ifRevision = revisionOf('delete', options);
      this.#core.outsideWrites.announce([{ key: write.key, condition: ifRevision ?? 'present' }]);
      if (ifRevision === undefined) {
        return hasDetails
          ? writeIf(this.#core, write, limits).then(({ revision }) => ({ revision }))
          : this.#core.run(RAW_DELETE, write, limits, () => undefined);
      }
      const condition = { type: 'revision', revision: ifRevision } as const;
      return writeIf(this.#core, { ...write, condition }, limits).then((outcome) => ({
        deleted: outcome.written,
        revision: outcome.written && !hasDetails ? undefined : reportedRevision(outcome),
      }));
    });
  }

  /**
   * Writes or deletes a key if it has the expected value or the expected revision. It is safe to use concurrently with all other kinds of
   * writes.
   * @example
   * await db.put('door', 'open');
   * console.log((await db.compareAndSwap('door', { expected: 'open', value: 'shut' })).swapped); // → true
   */
  compareAndSwap(
    key: Input<K>,
    options: SwapByRevisionOptions<V> & Optional<WithDetails>,
  ): Promise<SwapByRevisionResult<V>>;
  compareAndSwap(
    key: Input<K>,
    options: CompareAndSwapOptions<V> & WithDetails,
  ): Promise<CompareAndSwapResult<V> & WriteRevision>;
  compareAndSwap(key: Input<K>, options: CompareAndSwapOptions<V>): Promise<CompareAndSwapResult<V>>;
  compareAndSwap(
    key: Input<K>,
    options: CompareAndSwapOptions<V> | SwapByRevisionOptions<V>,
  ): Promise<CompareAndSwapResult<V>> {
    return this.#inSteps('compareAndSwap', async () => {
      const limits = this.#limits(options, 'compareAndSwap', CAS_OPTIONS);
      if (!('value' in ((options as object | undefined) ?? {}))) {
        throw new InvalidArgumentError('compareAndSwap needs the option value', {
          hint: 'pass the value to write, or value: undefined to delete the key',
        });
      }
      const rawKey = entryKey(this.#view, key);
      const value = options.value === undefined ? undefined : rawValue(this.#view, options.value, rawKey);
      const ttlMs = ttlMsOf(options.ttlMs);
      const hasDetails = wantsDetails(options);
      const revision = revisionOf('compareAndSwap', options);
      const previousOf = (swapped: boolean, previous: Uint8Array | undefined): V | undefined =>
        previous === undefined ? undefined : this.#previous(rawKey, previous, swapped);
      const { expected: wanted } = options as CompareAndSwapOptions<V>;
      const expected = wanted === undefined ? undefined : boundedValue(this.#view, wanted, rawKey);
      if (revision === undefined) {
        const swap = { key: rawKey, expected, value, ttlMs, hasDetails };
        const isExpected = (stored: Uint8Array): boolean => isExpectedValue(this.#view.value, swap, stored);
        return swapByValue(this.#core, swap, isExpected, limits).then((outcome) => ({
          swapped: outcome.swapped,
          previous: previousOf(outcome.swapped, outcome.previous),
          ...(hasDetails ? { revision: outcome.revision } : {}),
        }));
      }
      this.#core.outsideWrites.announce([{ key: rawKey, condition: revision }]);
      if (value !== undefined) {
        await requireReplaceable(this.#view.value, { key: rawKey, value }, async () => {
          const found = await readOne(this.#core, rawKey, limits);
          return found?.revision === revision ? found.value : undefined;
        });
      }
      const condition = { type: 'revision', revision } as const;
      return swapIf(this.#core, { key: rawKey, value, ttlMs, condition }, limits).then(
        (outcome): SwapByRevisionResult<V> => ({
          swapped: outcome.written,
          previous: previousOf(outcome.written, outcome.previous?.value),
          revision: outcome.written && value === undefined && !hasDetails ? undefined : reportedRevision(outcome),
        }),
      );
    });
  }

  /**
   * Reads a value, calls `change` with it, and writes the result unless the key was written in between. In that case it retries with the
   * newer value until the deadline, so `change` may be called several times. `change` may modify its argument and return it. Returning
   * `DELETE` deletes the key, and returning nothing is an error unless the key is absent. Nothing is written if `change` returns its
   * argument unchanged, unless there is a `ttlMs`, or the codec's `encode` stores the value in another shape.
   * @example
   * const counters = db.withCodec({ value: json<number>() });
   * console.log((await counters.update('visits', (count) => (count ?? 0) + 1)).value); // → 1
   */
  update(
    key: Input<K>,
    change: (
      current: V | undefined,
    ) => Input<V> | typeof DELETE | undefined | Promise<Input<V> | typeof DELETE | undefined>,
    options?: UpdateOptions & Optional<WithDetails>,
  ): Promise<UpdateResult<V>> {
    return this.#inSteps('update', async () => {
      const limits = this.#limits(options, 'update', INCREMENT_OPTIONS);
      const rawKey = entryKey(this.#view, key);
      const ttlMs = ttlMsOf(options?.ttlMs);
      const hasDetails = wantsDetails(options);
      let result: V | undefined;
      const { value, revision } = await updateEntry(
        this.#core,
        rawKey,
        async (found) => {
          const changed = await applyChange(this.#view, found?.value, change, { key: rawKey, ttlMs });
          ({ result } = changed);
          return changed;
        },
        { ttlMs, limits },
      );
      return value === undefined ? { value, revision: hasDetails ? revision : undefined } : { value: result, revision };
    });
  }

  /**
   * Atomically adds to a counter, and returns its new value. A key without a value counts as 0. The counter is stored as decimal text,
   * which the view's codec must read. If the error's `outcome` is `unknown`, the amount was added once or not at all.
   * @example
   * console.log(await db.increment('hits'), await db.increment('hits', 10)); // → 1 11
   */
  increment(key: Input<K>, by: number, options: IncrementOptions & WithDetails): Promise<IncrementResult>;
  increment(key: Input<K>, by?: number, options?: IncrementOptions): Promise<number>;
  increment(key: Input<K>, by: number = 1, options?: IncrementOptions): Promise<IncrementResult | number> {
    return this.#attempt('increment', () => {
      requireCounterCodec(this.#view.value);
      const args = { key: writtenKey(this.#view, key), by, ttlMs: ttlMsOf(options?.ttlMs) };
      return increment(this.#core, args, this.#limits(options, 'increment', INCREMENT_OPTIONS), wantsDetails(options));
    });
  }

  /** Sets the time to live of a value, counted from now. `Infinity` removes its expiry. Returns false if the key has no value. */
  touch(key: Input<K>, ttlMs: number, options: CallOptions & WithDetails): Promise<TouchResult>;
  touch(key: Input<K>, ttlMs: number, options?: CallOptions): Promise<boolean>;
  touch(key: Input<K>, ttlMs: number, options?: CallOptions): Promise<TouchResult | boolean> {
    return this.#attempt('touch', () => {
      const args = { key: entryKey(this.#view, key), ttlMs };
      return touch(this.#core, args, this.#limits(options, 'touch', WRITE_OPTIONS), wantsDetails(options));
    });
  }

  /**
   * Performs many writes and returns one result for each, in the order of `ops`. If a key occurs more than once, its last write wins and
   * the others share that result. If any write fails, the promise rejects with a `BatchError`, which has the results. With
   * `atomic: true`, the writes are one transaction and all have the same result.
   * @example
   * const results = await db.writeMany([{ type: 'put', key: 'a', value: '1' }, { type: 'delete', key: 'b' }]);
   * console.log(results.map(({ type }) => type)); // → [ 'written', 'written' ]
   */
  writeMany(
    ops: readonly WriteOp<K, V>[],
    options?: WriteManyOptions & Optional<WithDetails>,
  ): Promise<readonly WriteResult[]> {
    return this.#inSteps('writeMany', async () => {
      const limits = this.#limits(options, 'writeMany', WRITE_MANY_OPTIONS);
      this.#core.requireOpen('writeMany', limits.signal);
      const atomic = options?.atomic ?? 'none';
      if (atomic !== 'region' && atomic !== 'none' && typeof atomic !== 'boolean') {
        throw new InvalidArgumentError(
          `atomic must be true, false, 'region' or 'none', got ${JSON.stringify(atomic)}`,
          {
            hint: 'with atomic: true, all writes succeed or fail together',
          },
        );
      }
      if (atomic === true && wantsDetails(options)) {
        throw new InvalidArgumentError('writeMany cannot report revisions with atomic: true', {
          hint: 'omit details, and read the keys with details if you need their revisions',
        });
      }
      refusePromise(ops, 'the list of operations');
      const writes = ops.map((op): BatchWrite => {
        refusePromise(op, 'an operation of writeMany');
        refuseStrayFields('an operation of writeMany', op, WRITE_OP);
        const key = entryKey(this.#view, op.key);
        switch (op.type) {
          case 'put':
            return {
              key,
              value: rawValue(this.#view, op.value, key),
              ttlMs: ttlMsOf(op.ttlMs),
              expireAtMs: op.ttlMs === undefined ? expiryTimeOf(op.expireAtMs) : undefined,
            };
          case 'delete':
            return { key, value: undefined, ttlMs: 0 };
          default:
            throw new InvalidArgumentError(
              `the type of a writeMany operation must be 'put' or 'delete', got ${JSON.stringify(op)}`,
            );
        }
      });
      const written =
        atomic === true
          ? writeAtomically(this.#core, writes, limits)
          : writeMany(
              this.#core,
              writes,
              { atomic: atomic === 'region' ? atomic : 'none', hasDetails: wantsDetails(options) },
              limits,
            );
      return requireWritten(await written);
    });
  }

  /**
   * Runs `body` as a strictly serializable transaction over any keys, and returns its result. After a conflict `body` runs again, so
   * it should have no other effects. If it throws, nothing is written and the call rejects with that error.
   * @example
   * const accounts = db.sub('accounts/').withCodec({ value: json<number>() });
   * await accounts.put('ann', 100);
   * await accounts.transaction(async (tx) => {
   *   const [ann = 0, bob = 0] = await tx.getMany(['ann', 'bob']);
   *   tx.put('ann', ann - 10);
   *   tx.put('bob', bob + 10);
   * });
   * console.log(await accounts.getMany(['ann', 'bob'])); // → [ 90, 10 ]
   */
  transaction<R>(
    body: (tx: Transaction<K, V>) => R | Promise<R>,
    options: TransactionOptions & WithDetails,
  ): Promise<TransactionResult<R>>;
  transaction<R>(body: (tx: Transaction<K, V>) => R | Promise<R>, options?: TransactionOptions): Promise<R>;
  transaction<R>(
    body: (tx: Transaction<K, V>) => R | Promise<R>,
    options?: TransactionOptions,
  ): Promise<TransactionResult<R> | R> {
    return this.#attempt<TransactionResult<R> | R>('transaction', () => {
      if (typeof body !== 'function') {
        throw new InvalidArgumentError('transaction needs a function', {
          hint: "for example db.transaction(async (tx) => tx.put('a', '1'))",
        });
      }
      const how = {
        limits: this.#limits(options, 'transaction', TRANSACTION_OPTIONS),
        attemptsMax: requireCount(options?.attemptsMax, 'attemptsMax') ?? Infinity,
        isSerializable: isSerializable(options?.isolation),
        hasDefaultTimeout: options?.timeoutMs === undefined && this.#view.hasDefaultTimeout,
        guard: options !== undefined && 'ifHolding' in options ? guardOf(options.ifHolding) : undefined,
        hasDetails: wantsDetails(options),
      };
      const run = new TransactionRun(this.#core, how, (attempt) =>
        body(new Transaction(attempt, this.#view, this.#codecsOf, how.isSerializable)),
      );
      return how.hasDetails ? run.run() : run.run().then(({ value }) => value);
    });
  }

  /**
   * Returns the keys of this view, or of a range, as of this moment. Later writes do not change what the snapshot reads.
   * @example
   * await db.put('stock', '5');
   * const snapshot = await db.withCodec({ value: utf8 }).snapshot();
   * await db.put('stock', '4');
   * console.log(await snapshot.get('stock')); // → 5
   * await snapshot.close();
   */
  snapshot(options?: SnapshotOptions): Promise<Snapshot<K, V>> {
    return this.#inSteps('snapshot', async () => {
      const limits = (): CallLimits => ({ ...this.#limits(options, 'snapshot', SNAPSHOT_OPTIONS), read: 'leader' });
      const range = options?.range ?? FULL_RANGE;
      const raw = rawRange(this.#view, range, 'snapshot');
      return new Snapshot(await SnapshotSource.open(this.#core, [raw], limits, true), this.#view, this.#codecsOf);
    });
  }

  /**
   * Waits for a lock. Contenders get it in the order of their arrival. The lock is stored under the key `name`, and is not reentrant.
   * @example
   * const lock = await db.lock('locks/report');
   * console.log(await db.tryLock('locks/report')); // → undefined
   * await db.transaction((tx) => tx.put('report', 'done'), { ifHolding: lock });
   * await lock.release();
   */
  lock(name: Input<K>, options?: LockOptions): Promise<Lock>;
  /** Runs `work` under the lock, releases it, and returns the result. It rejects with `LeaseLostError` if the lock was lost meanwhile. */
  lock<R>(name: Input<K>, options: LockOptions | undefined, work: LockedWork<R>): Promise<R>;
  lock<R>(name: Input<K>, work: LockedWork<R>, options?: LockOptions): Promise<R>;
  lock(name: Input<K>, second?: unknown, third?: unknown): Promise<unknown> {
    return this.#lock('lock', name, second, third);
  }

  /** Takes a lock if it is free, and otherwise returns undefined. */
  tryLock(name: Input<K>, options?: LockOptions): Promise<Lock | undefined>;
  /** Runs `work` as {@link lock} does if the lock is free, and otherwise returns undefined. */
  tryLock<R>(name: Input<K>, options: LockOptions | undefined, work: LockedWork<R>): Promise<R | undefined>;
  tryLock<R>(name: Input<K>, work: LockedWork<R>, options?: LockOptions): Promise<R | undefined>;
  tryLock(name: Input<K>, second?: unknown, third?: unknown): Promise<unknown> {
    return this.#lock('tryLock', name, second, third);
  }

  /** Returns the election that is stored under the key `name`. The values of its candidates use the codec of this view. */
  election(name: Input<K>): Election<V> {
    return new Election(this.#lockKey(name), this.#view.value, this.#limits.bind(this));
  }

  /**
   * Starts a lease. Its keys are renewed while this process lives, and expire together when it does not.
   * @example
   * const lease = await db.lease({ ttlMs: 5_000 });
   * await lease.put('services/web/1', 'host-1:8080');
   * await lease.revoke();
   * console.log(await db.has('services/web/1')); // → false
   */
  lease(options?: LeaseOptions): Promise<Lease<K, V>> {
    return this.#attempt('lease', () => Lease.open<K, V>(this.#core, this.#view, this.#limits.bind(this), options));
  }

  async #lock(call: 'lock' | 'tryLock', name: Input<K>, second: unknown, third: unknown): Promise<unknown> {
    const { options, work } = lockArguments(call, second, third);
    const lock = await this.#attempt(call, () => {
      const limits = this.#limits(options, call, LOCK_OPTIONS);
      return acquire(this.#lockKey(name), { options, limits, waits: call === 'lock', isScoped: work !== undefined });
    });
    return lock === undefined || work === undefined ? lock : this.#core.track(Lock.run(lock, work));
  }

  #lockKey(name: Input<K>): LockKey {
    const key = writtenKey(this.#view, name);
    return { core: this.#core, key, watch: () => rootView(this.#core).watchKey(key) };
  }

  /**
   * Deletes every key in a range, in steps of some thousand keys. The timeout applies to each step. The deletion is not atomic, so
   * readers may see a partly deleted range. After a failure, call it again.
   * @example
   * await db.put('cache/1', 'x');
   * await db.deleteRange(prefix('cache/'));
   * console.log(await db.has('cache/1')); // → false
   */
  deleteRange(range: KeyRange, options: DeleteRangeOptions & WithDetails): Promise<DeleteRangeResult & WriteRevision>;
  deleteRange(range: KeyRange, options?: DeleteRangeOptions): Promise<DeleteRangeResult>;
  deleteRange(range: KeyRange, options?: DeleteRangeOptions): Promise<DeleteRangeResult> {
    return this.#inSteps('deleteRange', async () => {
      const raw = rawRange(this.#view, range, 'deleteRange');
      requireKnownOptions('deleteRange', options, DELETE_RANGE_OPTIONS);
      const hasDetails = wantsDetails(options);
      const result = await deleteRange({
        core: this.#core,
        range: raw,
        limits: () => this.#limits(options, 'deleteRange', DELETE_RANGE_OPTIONS),
        onProgress: options?.onProgress,
      });
      return hasDetails ? result : { regionsDone: result.regionsDone };
    });
  }

  /**
   * Counts the live entries of a range at the stores. Like a scan, it is not a snapshot, and the timeout applies to each page.
   * @example
   * await db.put('cart/1', 'tea');
   * console.log(await db.count(prefix('cart/'))); // → { keys: 1, bytes: 9 }
   */
  count(range: KeyRange, options?: ReadOptions): Promise<CountResult> {
    return this.#inSteps('count', () => {
      const raw = rawRange(this.#view, range, 'count');
      return count(this.#core, raw, () => this.#limits(options, 'count', READ_OPTIONS));
    });
  }

  /**
   * Returns the entries of a range in key order. They are fetched page by page during iteration, and nothing is read before iteration
   * starts. With `details`, each entry includes its revision and expiry.
   * @example
   * await Promise.all([db.put('log/1', 'a'), db.put('log/2', 'b')]);
   * const [last] = await db.withCodec({ key: utf8 }).scan(prefix('log/'), { reverse: true, limit: 1 }).toArray();
   * console.log(last?.key); // → log/2
   */
  scan(
    range: KeyRange,
    options: ScanOptions<K> & WithDetails & { readonly keysOnly: true },
  ): Scan<DetailedEntry<K, undefined>, K>;
  scan(range: KeyRange, options: ScanOptions<K> & WithDetails): Scan<DetailedEntry<K, V>, K>;
  scan(range: KeyRange, options: ScanOptions<K> & { readonly keysOnly: true }): Scan<KeyValue<K, undefined>, K>;
  scan(range: KeyRange, options?: ScanOptions<K>): Scan<KeyValue<K, V>, K>;
  scan(range: KeyRange, options: ScanOptions<K> & Optional<WithDetails> = {}): Scan<KeyValue<K, V | undefined>, K> {
    const whole = rawRange(this.#view, range, 'scan');
    requireKnownOptions('scan', options, SCAN_OPTIONS);
    const reverse = options.reverse ?? false;
    const keysOnly = options.keysOnly ?? false;
    const view = this.#view;
    return new Scan({
      core: this.#core,
      range: options.resume === undefined ? whole : rangeAfter(whole, rawKeyOf(this.#view, options.resume), reverse),
      reverse,
      keysOnly,
      hasDetails: requireFlag(options.details, 'details'),
      copies: options.copy !== false,
      limit: options.limit === 0 ? 0 : requireCount(options.limit, 'limit'),
      pageSize: requireCount(options.pageSize, 'pageSize', SCAN_PAGE_MAX) ?? SCAN_PAGE_DEFAULT,
      askMax: options.pageSize ?? SCAN_ASK_MAX,
      limits: () => this.#limits(options, 'scan', SCAN_OPTIONS),
      decode: (entry) => decodeEntry(view, entry, keysOnly),
      onBadEntry: options.onBadEntry === undefined ? undefined : badEntryHandler(view.prefix, options.onBadEntry),
    });
  }

  /**
   * Returns exactly `limit` entries of a range, or the rest, and a cursor if more follow. The cursor may come from an untrusted client:
   * it never leads outside `range`, and a malformed one is an `InvalidArgumentError`. It is not secret, because it contains a key.
   * @example
   * await Promise.all([db.put('log/1', 'a'), db.put('log/2', 'b'), db.put('log/3', 'c')]);
   * const first = await db.page(prefix('log/'), { limit: 2 });
   * const second = await db.page(prefix('log/'), { limit: 2, cursor: first.cursor });
   * console.log(first.entries.length, second.entries.length, second.cursor); // → 2 1 undefined
   */
  page(
    range: KeyRange,
    options: PageOptions & ScanOptions<K> & WithDetails & { readonly keysOnly: true },
  ): Promise<Page<K, undefined, DetailedEntry<K, undefined>>>;
  page(range: KeyRange, options: PageOptions & ScanOptions<K> & WithDetails): Promise<Page<K, V, DetailedEntry<K, V>>>;
  page(
    range: KeyRange,
    options: PageOptions & ScanOptions<K> & { readonly keysOnly: true },
  ): Promise<Page<K, undefined>>;
  page(range: KeyRange, options: PageOptions & ScanOptions<K>): Promise<Page<K, V>>;
  page(
    range: KeyRange,
    options: PageOptions & ScanOptions<K> & Optional<WithDetails>,
  ): Promise<Page<K, V | undefined>> {
    return this.#inSteps('page', () => {
      const limits = this.#limits(options, 'page', READ_PAGE_OPTIONS);
      const askMax = requireCount(options?.pageSize, 'pageSize', SCAN_PAGE_MAX) ?? SCAN_ASK_MAX;
      return readPage(this.#view, range, options, async (rest, how) => {
        const found = await new Scan({
          ...how,
          core: this.#core,
          range: rest,
          hasDetails: wantsDetails(options),
          copies: options.copy !== false,
          pageSize: Math.min(how.limit, askMax),
          askMax,
          limits: () => limits,
          decode: (entry) => ({ key: entry[0], entry }),
          onBadEntry: undefined,
        }).toArray();
        return found.map(({ entry }) => entry);
      });
    });
  }

  /**
   * Returns the changes in a range as they happen, in commit order for each key. The watch survives cluster failures, splits, merges and
   * moves. After a restart, it can resume from the position of the last change that was handled. A pattern such as
   * `['tracker', ANY, 'issues']` selects the array keys that start with these elements.
   */
  watch(range: KeyRange | KeyPattern<K>, options: WatchOptions = {}): Watch<K, V> {
    const view = this.#filtered(Array.isArray(range) ? range : undefined);
    return this.#watch(view.filter?.range ?? rawRange(view, range as KeyRange, 'watch'), view, options);
  }

  #filtered(pattern: unknown): EntryCodecs<K, V> {
    const view = this.#view;
    return pattern === undefined ? view : { ...view, filter: new KeyFilter(view.prefix, view.key, pattern) };
  }

  /** Watches a single key, as {@link watch} does a range. */
  watchKey(key: Input<K>, options: WatchOptions = {}): Watch<K, V> {
    const start = entryKey(this.#view, key);
    return this.#watch({ start, end: keyAfter(start) }, this.#view, options);
  }

  #watch(whole: KeyRange, view: EntryCodecs<K, V>, options: WatchOptions): Watch<K, V> {
    const { timeoutMs, signal, read } = this.#limits(options, 'watch', WATCH_OPTIONS);
    this.#core.requireOpen('watch', signal);
    const core = this.#core;
    const onState = requireCallback(options.onState, 'onState');
    // Watches share their requests, so the state can change in the asynchronous context of another one.
    const scope = onState && core.env.telemetry?.scope();
    return new Watch({
      access: historyAccess(core, timeoutMs, read),
      range: whole,
      start: watchStart(options.from),
      keepsPrevious: options.previous ?? false,
      signal,
      view,
      onBadEntry: requireCallback(options.onBadEntry, 'onBadEntry'),
      onState: scope ? (state, cause) => scope.runInAsyncScope(() => onState?.(state, cause)) : onState,
      rawKey: (key) => rawKeyOf(this.#view, key),
      limits: (given) =>
        this.#limits({ ...given, timeoutMs: given?.timeoutMs ?? timeoutMs }, 'reached', REACHED_OPTIONS),
      takeMark: requireFlag(options.resolved, 'resolved')
        ? (ended) => takeMark(core, whole, timeoutMs, ended)
        : undefined,
      initial: requireFlag(options.initial, 'initial')
        ? (rest, ended) => new RegionData(core, { timeoutMs, signal: ended }).parts(rest)
        : undefined,
    });
  }

  /**
   * Joins a group as one of its tasks. The task receives the changes in its share of a stream, at least once and in order for each key.
   * When tasks join or leave, the group continues after the acknowledged changes.
   */
  changes(options: ChangesOptions<K>): GroupChanges<K, V>;
  /** Without a group, the caller receives all changes, and `position` tracks the changes that it has acknowledged. */
  changes(options: SoloOptions<K>): SoloChanges<K, V>;
  changes(options: ChangesOptions<K> | SoloOptions<K>): GroupChanges<K, V> | SoloChanges<K, V> {
    return this.#changes({ ...options, signal: options?.signal ?? this.#view.signal });
  }

  #changes(options: ChangesOptions<K> | SoloOptions<K>): GroupChanges<K, V> | SoloChanges<K, V> {
    const { groups, streams } = this.admin();
    const view = this.#filtered(options.pattern);
    if (options.group !== undefined) {
      return new GroupChanges(this.#core, groups, view, options);
    }
    const host: SoloHost<K, V> = {
      view,
      streams,
      rawRange: (range) => rawRange(this.#view, range, 'changes'),
      watch: (raw, codecs, how) => this.#watch(raw, codecs, how),
    };
    return new SoloChanges(host, options);
  }

  /**
   * Calls `handler` for each of the {@link changes}: in order for the same key, and concurrently for different keys. Await `ready`
   * before writing what it must receive. If the handler throws, the subscription ends, unless it has `retries` or `deadLetter`.
   * @example
   * const subscription = db.withCodec({ key: utf8 }).subscribe({ prefix: 'job/' }, (change) => {
   *   console.log(change.type, change.key); // → put job/1
   *   void subscription.close();
   * });
   * await subscription.ready;
   * await db.put('job/1', 'send mail');
   * await subscription.done;
   */
  subscribe(options: SubscribeOptions<K, V>, handler: ChangeHandler<K, V>): Subscription<K, V> {
    const host: SubscriptionHost<K, V> = {
      core: this.#core,
      open: (reading, keepsRaw) => new Braid(this.#core, { ...this.#view, keepsRaw }).#changes(reading),
      rawKey: (key) => encodeKey(this.#view.key, key),
    };
    return new Subscription(host, { ...options, signal: options?.signal ?? this.#view.signal }, handler);
  }

  /** Returns the region that contains a key, from the client's cache. PD is asked only on a cache miss. */
  locate(key: Input<K>, options?: CallOptions): Promise<RegionInfo> {
    return this.#attempt('locate', () =>
      this.#core
        .locate(rawKeyOf(this.#view, key), this.#limits(options, 'locate', CALL_OPTIONS))
        .then((entry) => regionInfo(entry.region, entry.leader)),
    );
  }

  /** Returns the regions of a range in key order. They are fetched from PD, not from the cache. */
  regions(range: KeyRange, options?: CallOptions): Promise<readonly RegionInfo[]> {
    return this.#inSteps('regions', async () => {
      let rest: KeyRange | undefined = rawRange(this.#view, range, 'regions');
      const found: RegionInfo[] = [];
      while (rest !== undefined) {
        const limits = this.#limits(options, 'regions', CALL_OPTIONS);
        requireNotAborted('regions', limits.signal);
        const { start, end }: KeyRange = rest;
        const routes = await this.#core.pd.scanRegions(start, end, REGIONS_PAGE, limits.timeoutMs);
        found.push(...routes.map(({ region, leader }) => regionInfo(region, leader)));
        const last = routes.at(-1);
        rest = last === undefined || routes.length < REGIONS_PAGE ? undefined : partAfter(rest, last.region.range);
      }
      return found;
    });
  }

  /**
   * Returns a view of the array keys that start with these elements. Its keys are the remaining elements. It also accepts whole keys,
   * which it stores after the prefix, so its keys are checked only at run time. `withCodec` gives them a type again.
   */
  sub<P extends Leading<K>>(prefix: P): NestedView<K, V>;
  /**
   * Returns a view of the keys that start with `prefix`. The view prepends the prefix to every key and strips it from every returned key.
   * An array stands for the first elements of array keys.
   * @example
   * await db.sub('users/').put('ann', 'Ann');
   * console.log(await db.has('users/ann')); // → true
   */
  sub(prefix: Prefix): Braid<K, V>;
  sub(prefix: Prefix): unknown {
    const view = this.#view;
    return new Braid(this.#core, {
      ...view,
      prefix: concatBytes(
        view.prefix,
        requireLimit(encodeRawKey(prefix), 'the prefix of a view', 'to use all keys, omit sub()'),
      ),
      key: Array.isArray(prefix) ? nestedCodec(view.key, prefix) : view.key,
    });
  }

  /** Returns a view that uses other codecs for keys or values. */
  withCodec<K2 = K, V2 = V>(codecs: {
    readonly key?: KeyCodec<K2> | undefined;
    readonly value?: Codec<V2> | undefined;
  }): Braid<K2, V2> {
    requireKnownOptions('withCodec', codecs, CODEC_OPTIONS);
    const { key, value } = this.#view;
    return new Braid<K2, V2>(this.#core, {
      ...this.#view,
      key: requireCodec(codecs.key, 'key') ?? (key as unknown as Codec<K2>),
      value: requireCodec(codecs.value, 'value') ?? (value as unknown as Codec<V2>),
    });
  }

  /** Returns a view with other default options for its calls. */
  with(options: ReadOptions & MaintenancePolicy): Braid<K, V> {
    requireKnownOptions('with', options, VIEW_OPTIONS);
    return new Braid(this.#core, {
      ...this.#view,
      timeoutMs: requireTimeoutMs(options.timeoutMs, 'timeoutMs') ?? this.#view.timeoutMs,
      hasDefaultTimeout: options.timeoutMs === undefined && this.#view.hasDefaultTimeout,
      signal: options.signal ?? this.#view.signal,
      ...readChoiceOf(options, this.#view, true),
      policy: requirePolicy(options, this.#view.policy),
    });
  }

  /** @internal The adapters queue their calls in front of the connection, and need its limits. A table is known by its prefix. */
  get internals(): {
    readonly core: ClientCore;
    readonly timeoutMs: number;
    readonly read: ReadMode;
    readonly prefix: Uint8Array;
  } {
    const { timeoutMs, read, prefix } = this.#view;
    return { core: this.#core, timeoutMs, read, prefix };
  }

  /** Returns a client for cluster administration that uses this connection. Closing that client leaves the connection open. */
  admin(): AdminClient {
    return new AdminClient(this.#core, { owns: false });
  }

  /**
   * Closes the connection and all its views. Rejects new calls, waits up to `drainMs` (default 5000) for running calls, and then cancels
   * the rest.
   */
  close(options: { readonly drainMs?: number | undefined } = {}): Promise<void> {
    requireKnownOptions('close', options, CLOSE_OPTIONS);
    return this.#core.close(options.drainMs ?? DRAIN_MS_DEFAULT);
  }

  /** Closes the connection immediately. Running calls fail with `ClientClosedError`. */
  destroy(): void {
    this.#core.destroy();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Runs an operation so that invalid arguments reject the promise, like any other failure, instead of throwing synchronously. */
  #attempt<R>(operation: string, start: () => Promise<R>): Promise<R> {
    try {
      this.#core.requireOpen(operation, undefined);
      return this.#core.request(operation, start).then(undefined, rethrowWithCaller);
    } catch (error) {
      return Promise.reject(error instanceof Error ? error : new BraidError('Internal', String(error)));
    }
  }

  #inSteps<R>(operation: string, start: () => Promise<R>): Promise<R> {
    return this.#core.track(this.#attempt(operation, start));
  }

  #detailed(found: StoredEntry | undefined): DetailedEntry<K, V> | undefined {
    const { value } = this.#view;
    return found === undefined
      ? undefined
      : detailed(decodeKey(this.#view, found.key), decodeValue(value, found.key, found.value), found);
  }

  /** Decodes the previous value that a conditional write found. If decoding fails after a successful write, the error reports the write. */
  #previous(key: Uint8Array, previous: Uint8Array, written: boolean): V {
    try {
      return decodePresent(this.#view.value, key, previous);
    } catch (cause) {
      if (!written) {
        throw cause;
      }
      throw new CodecError(`${keyText(key)} was written, but its previous value cannot be read: ${briefOf(cause)}`, {
        cause,
        outcome: 'unknown',
      });
    }
  }

  get #codecsOf(): ViewCodecs {
    return (view) => this.#viewOf(view);
  }

  #viewOf<K2, V2>(view: Braid<K2, V2>): EntryCodecs<K2, V2> {
    if (!(#core in Object(view)) || view.#core !== this.#core) {
      throw new InvalidArgumentError('use needs a view of the same connection', {
        hint: 'create the view with sub or withCodec from the object that connect returned',
      });
    }
    return view.#view;
  }

  /** A closing client refuses a call when it begins, so all of its requests count as steps. */
  #limits(options: ReadOptions | undefined, call: string, known: readonly string[]): CallLimits {
    const view = this.#view;
    const nowMs = this.#core.env.clock.monoMs();
    if (options === undefined && view.read !== 'nearest') {
      return {
        dueMs: nowMs + view.timeoutMs,
        timeoutMs: view.timeoutMs,
        signal: view.signal,
        read: view.read,
        policy: view.policy,
        isStep: true,
      };
    }
    requireKnownOptions(call, options, known);
    const timeoutMs = requireTimeoutMs(options?.timeoutMs, 'timeoutMs') ?? view.timeoutMs;
    // Only the calls that have the option take it from their view.
    const { read, maxStaleMs } = readChoiceOf(options, view, known.includes('maxStaleMs'));
    return {
      dueMs: nowMs + timeoutMs,
      timeoutMs,
      signal: options?.signal ?? view.signal,
      read,
      maxStaleMs,
      policy: view.policy,
      isStep: true,
    };
  }
}

/** Returns the root view of a connection: it has no prefix, and its keys and values are bytes. */
export function rootView(core: ClientCore): Braid {
  return new Braid(core, {
    prefix: EMPTY_BYTES,
    key: bytesCodec,
    value: bytesCodec,
    timeoutMs: core.options.timeoutMs,
    hasDefaultTimeout: core.options.hasDefaultTimeout,
    signal: undefined,
    read: 'leader',
    policy: core.options.policy,
  });
}

const wantsDetails = (options: (CallOptions & Optional<WithDetails>) | undefined): boolean =>
  requireFlag(options?.details, 'details');

function watchStart(from: WatchOptions['from']): WatchStart {
  if (from === undefined || from === 'now' || from === 'earliest') {
    return { type: from ?? 'now' };
  }
  if (typeof from === 'string') {
    return { type: 'position', position: from };
  }
  if (typeof from === 'bigint' && from >= 0n && from < 2n ** 63n) {
    return { type: 'time', ts: from };
  }
  const ms = typeof from !== 'bigint' && typeof from?.getTime === 'function' ? from.getTime() : Number.NaN;
  if (!(ms >= 0)) {
    throw new InvalidArgumentError(
      `watch: from must be 'now', 'earliest', a position, a revision or a Date, got ${argumentText(from)}`,
    );
  }
  return { type: 'time', ts: tsAt(ms) };
}

function requireCallback<F>(callback: F | undefined, name: string): F | undefined {
  if (callback !== undefined && typeof callback !== 'function') {
    throw new InvalidArgumentError(`${name} must be a function, got ${typeof callback}`);
  }
  return callback;
}

/** Returns the validated `ifRevision` option, or undefined if the option is absent. */
function revisionOf(call: string, options: object | undefined): bigint | undefined {
  if (options === undefined || !('ifRevision' in options)) {
    return undefined;
  }
  const { ifRevision, expected } = options as { readonly ifRevision: unknown; readonly expected?: unknown };
  if (typeof ifRevision !== 'bigint' || ifRevision <= 0n || ifRevision >= 2n ** 63n) {
    // An undefined revision must not turn into "no condition".
    throw new InvalidArgumentError(
      `${call}: ifRevision must be the revision of a value, got ${argumentText(ifRevision)}`,
      {
        hint: 'a value written by an older version has no revision: change it with update(), or compareAndSwap with expected',
      },
    );
  }
  if (expected !== undefined) {
    throw new InvalidArgumentError(`${call}: ifRevision and expected cannot be used together`, {
      hint: 'pass only ifRevision: each value of a key has a unique revision',
    });
  }
  return ifRevision;
}

const peerInfo = ({ id, storeId, role }: Peer): PeerInfo => ({ id, storeId, role });

function regionInfo(region: Region, leader: Peer | undefined): RegionInfo {
  return {
    id: region.id,
    range: region.range,
    epoch: region.epoch,
    peers: region.peers.map(peerInfo),
    leader: leader === undefined ? undefined : peerInfo(leader),
  };
}

brandClasses({ Braid });
