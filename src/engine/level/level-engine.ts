/**
 * The engine on LevelDB. Owns the database handle, its iterators and snapshots; adds what LevelDB lacks: order of
 * writes, group commit, fail-stop, checksums and a check of the log at open. In the second format Raft's entries and
 * promises lie in a journal beside the database, and large values in files of their own.
 *
 * LevelDB runs on libuv's thread pool, four threads by default and shared with file system and name lookups. The
 * process should start with `UV_THREADPOOL_SIZE` at {@link THREAD_POOL_SIZE_RECOMMENDED} or set the variable before
 * the first asynchronous call; otherwise readers queue behind synced writes.
 */
import type { RegionId } from '../../base/ids.ts';
import { statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { AppError } from '../../base/app-error.ts';
import { assert } from '../../base/assert.ts';
import { FULL_RANGE, isEmptyRange, type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { expiryOf } from '../../codec/data-value.ts';
import {
  type BlockStaging,
  type Engine,
  type EngineFactory,
  type EngineHealth,
  type EngineOptions,
  EngineReadError,
  type EngineSnapshot,
  type EngineSpace,
  type FoundExpiry,
  type NeededRecord,
  type ScanOptions,
  type ScanPage,
  type WriteBatch,
  type WriteFigures,
  type WriteObserver,
  type WriteOrder,
  type AdmitRead,
  ReadRefusedError,
  type RecordNeed,
} from '../../env/engine.ts';
import { corruption, keyForNativeCall, SEAL_BYTES, unseal } from '../checksum.ts';
import { EngineGate } from '../engine-gate.ts';
import { SCAN_BYTES_DEFAULT, userScanRange } from '../scan-range.ts';
import { EngineWriteBatch } from '../write-batch.ts';
import { dataRange, regionLocalRoom } from '../keyspace.ts';
import { CachedReads } from './cache/cached-reads.ts';
import { UNKNOWN } from './cache/point-cache.ts';
import { ReadAhead } from './cache/read-ahead.ts';
import { Compactor } from './compaction.ts';
import { LevelWriter } from './level-writer.ts';
import { type Limits, limitsForDisk, spaceOf } from './limits.ts';
import {
  nativeErrorCode,
  nativeErrorMessage,
  type NativeDatabase,
  type NativeReadOptions,
  topLevelBytes,
} from './native.ts';
import { openChecked } from './open.ts';
import { journalPage, mergePages, type PageShape, readPage } from './page.ts';
import type { OpenedDatabase } from './recovery.ts';
import { UnusedFamilies } from './unused-families.ts';
import { LevelSnapshot, readOptions } from './snapshot.ts';
import { answers, decodePointer, pointedBytes, type Pointer, POINTER_BYTES_MAX } from './values/pointer.ts';
import type { ValueReaders } from './values/readers.ts';
import { loadBlock } from './values/staged.ts';
import { verifyValues } from './values/verify.ts';
import { BLOCK_CACHE_BYTES_DEFAULT, BLOCK_CACHE_BYTES_MAX } from '../settings.ts';
import type { Platform } from './platform.ts';
import { ColdReads } from './cold-reads.ts';

const DATA_ROOM: KeyRange = dataRange(FULL_RANGE);
const ONE_KEY = { limit: 1, maxBytes: 1, keysOnly: true, lengthsOnly: false };
const BLOCKING_KEYS_MAX = 8;
const COMPACTIONS_AWAITED_MAX = 100;
const PAGE_BYTES_MAX = 1024 * 1024;
/** A start replays the log of a memtable of this size in a fraction of a second. */
const QUICK_REPLAY_BYTES = 8 * 1024 * 1024;
/** Above every key: keys of users are compared with it only for size estimates. */
const LAST_KEY: Uint8Array = new Uint8Array(64).fill(0xff);

export interface LevelEngineConfig extends Partial<Limits> {
  /** Bytes of cached table blocks per database. Default {@link BLOCK_CACHE_BYTES_DEFAULT}. */
  readonly blockCacheBytes?: number;
  /** The size of a memtable, unless the disk is too small for it. */
  readonly memtableBytesMax?: number;
}

export class LevelEngine implements Engine {
  readonly observers: WriteObserver[] = [];
  readonly garbage: Compactor;
  readonly #staging: BlockStaging = {
    blockOf: (key, pairs) => this.#writer.blockOf(key, pairs),
    installBytesOf: (key, value) => key.length + (this.#writer.isLarge(key, value) ? POINTER_BYTES_MAX : value.length),
    load: (key) =>
      this.#read(() => this.#watched(loadBlock(this.#database, this.#writer.values, key))).catch((error: unknown) => {
        throw readError(key, error);
      }),
  };
  readonly #database: NativeDatabase;
  readonly #limits: Limits;
  readonly #gate = new EngineGate();
  readonly #writer: LevelWriter;
  readonly #readers: ValueReaders;
  readonly #cached: CachedReads;
  readonly #ahead: ReadAhead;
  readonly #unused = new UnusedFamilies();
  readonly #snapshots = new Set<LevelSnapshot>();
  /** The gets and scans that wait for the disk, oldest first. */
  readonly #diskReads = new Set<object>();
  readonly #platform: Platform;
  readonly #coldReads = new ColdReads(() => this.#platform.diskBlocksRead?.());
  #running = 0;
  #onIdle: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(opened: OpenedDatabase, limits: Limits, blockCacheBytes: number) {
    this.#cached = new CachedReads(
      (keys, admit) => this.#values(keys, undefined, admit, this.#tryBlocking(keys)),
      (range, reverse) =>
        this.#read(async () => (await this.#page(range, { ...ONE_KEY, reverse }, undefined)).entries[0]?.[0]),
      blockCacheBytes,
    );
    this.#ahead = new ReadAhead(
      {
        isCold: () => this.isCold(),
        reading: (body) => this.#read(body),
        lookUp: async (keys) =>
          (this.isCold() ? undefined : this.#tryBlocking(keys)) ?? this.#watched(this.#database.getMany(keys)),
        readValues: (pointers) => this.#watched(this.#readers.readMany(pointers)),
      },
      this.#cached,
    );
    this.#database = opened.database;
    this.#limits = limits;
    this.#platform = opened.platform;
    this.#writer = new LevelWriter(opened, this.#gate, limits, this.#cached);
    this.#readers = this.#writer.values.readers;
    this.garbage = new Compactor(
      this,
      opened.platform.clock,
      (error) => this.#gate.poison(`a compaction failed: ${nativeErrorMessage(error)}`, error),
      limits.garbageBytesMin,
    );
  }

  createBatch(): WriteBatch {
    return new EngineWriteBatch();
  }

  write(batch: WriteBatch, order: WriteOrder = 'ordered'): Promise<void> {
    assert(batch instanceof EngineWriteBatch, 'a batch of another engine');
    for (const emptied of batch.emptied) {
      this.garbage.emptied(emptied);
    }
    this.#unused.noteWrite(batch);
    const refusal = this.#gate.refusal();
    return refusal === undefined
      ? batch.announce(this.observers, this.#writer.write(batch, order))
      : Promise.reject(refusal);
  }

  get staging(): BlockStaging | undefined {
    return this.#writer.journal && this.#staging;
  }

  raiseFormat(format: 2 | 3 = 3): Promise<void> {
    return this.#writer.raiseFormat(format);
  }

  async prepareRestart(): Promise<void> {
    if (Math.min(this.#limits.memtableBytes, this.bytesWritten) > QUICK_REPLAY_BYTES) {
      // A compaction first writes the memtable to a table, and this range gives it nothing else to do.
      await this.#read(() => this.#database.compactRange(LAST_KEY, LAST_KEY));
    }
  }

  finishCompactions(): Promise<void> {
    return this.#read(async () => {
      const tables = (): string | undefined => this.#database.getProperty?.('leveldb.sstables');
      for (let round = 0, before: string | undefined; round < COMPACTIONS_AWAITED_MAX && before !== tables(); round++) {
        before = tables();
        // This request has nothing to do, but waits for the running compaction.
        await this.#database.compactRange(LAST_KEY, LAST_KEY);
      }
    });
  }

  isCold(): boolean {
    return this.#coldReads.isCold(this.#platform.clock.monoMs());
  }

  isCached(key: Uint8Array, need: RecordNeed): boolean {
    return this.#cached.has(key, need);
  }

  readAhead(records: readonly NeededRecord[]): Promise<void> {
    return this.#ahead.read(records);
  }

  getSync(key: Uint8Array): Uint8Array | undefined {
    return this.#readSync(key, 'value') as Uint8Array | undefined;
  }

  lengthSync(key: Uint8Array): number {
    const found = this.#readSync(key, 'length');
    return found === undefined ? 0 : found.length - (found instanceof Uint8Array ? 0 : SEAL_BYTES);
  }

  expirySync(key: Uint8Array): FoundExpiry | undefined {
    const found = this.#readSync(key, 'expiry');
    return found instanceof Uint8Array
      ? { expireAtMs: expiryOf(found), bytesRead: found.length }
      : found && { expireAtMs: found.expireAtMs as number, bytesRead: 0 };
  }

  /** A record in a table is copied by a compaction before it is deleted, and the ballast holds that space again. */
  diskBytesOf(bytes: number, usesValueFiles: boolean): number {
    return usesValueFiles && bytes >= this.#limits.largeValueBytes ? bytes : 3 * bytes;
  }

  /** Returns the value, or only its pointer if that has what is needed. */
  #readSync(key: Uint8Array, need: RecordNeed): Uint8Array | Pointer | undefined {
    this.#gate.check();
    const cached = this.#cached.peek(key, need);
    if (cached !== UNKNOWN) {
      return cached;
    }
    const startMs = this.#platform.clock.monoMs();
    try {
      const stored = this.#writer.journal?.read(key) ?? this.#database.getSync(keyForNativeCall(key));
      const pointer = stored && decodePointer(key, stored);
      const sealed =
        pointer === undefined ? stored : answers(pointer, need) ? undefined : this.#readers.readSync(pointer);
      this.#coldReads.note(startMs, this.#platform.clock.monoMs(), sealed?.length ?? 0);
      return sealed === undefined ? pointer : unseal(key, sealed);
    } catch (error) {
      throw readError(key, error);
    }
  }

  async get(key: Uint8Array, snapshot?: EngineSnapshot): Promise<Uint8Array | undefined> {
    return (await this.#lookUp([key], snapshot, false))[0];
  }

  getMany(
    keys: readonly Uint8Array[],
    snapshot?: EngineSnapshot,
    admit?: AdmitRead,
  ): Promise<(Uint8Array | undefined)[]> {
    return this.#lookUp(keys, snapshot, snapshot === undefined, admit);
  }

  #lookUp(
    keys: readonly Uint8Array[],
    snapshot: EngineSnapshot | undefined,
    isCacheable: boolean,
    admit?: AdmitRead,
  ): Promise<(Uint8Array | undefined)[]> {
    return this.#read(async () => {
      if (keys.length === 0) {
        return [];
      }
      const options = readOptions(snapshot);
      try {
        return await (isCacheable ? this.#cached.values(keys, admit) : this.#values(keys, options, admit));
      } catch (error) {
        throw readError(keys[0] as Uint8Array, error);
      }
    }, snapshot);
  }

  /** Reads a few keys on the event loop, while that costs less than a trip to the thread pool. */
  #tryBlocking(keys: readonly Uint8Array[]): (Uint8Array | undefined)[] | undefined {
    const { blockingGets, clock } = this.#platform;
    // The keys must be read as of one moment, and a batch in flight could appear between two of them.
    const keysMax = this.#writer.isChangingDatabase ? 1 : BLOCKING_KEYS_MAX;
    if (keys.length > keysMax || blockingGets?.mayBlock() !== true) {
      return undefined;
    }
    const startMs = clock.monoMs();
    const sealed = keys.map((key) => this.#database.getSync(keyForNativeCall(key)));
    blockingGets.noteBlocked(clock.monoMs() - startMs, keys.length);
    return sealed;
  }

  async #values(
    keys: readonly Uint8Array[],
    options: NativeReadOptions | undefined,
    admit?: AdmitRead,
    known?: (Uint8Array | undefined)[],
  ): Promise<(Uint8Array | undefined)[]> {
    const { journal } = this.#writer;
    const newer = keys.map((key) => journal?.read(key));
    const sealed = known ?? (await this.#watched(this.#database.getMany(keys, options)));
    const places: number[] = [];
    const pointers: Pointer[] = [];
    keys.forEach((key, i) => {
      const stored = newer[i] ?? sealed[i];
      const pointer = stored && decodePointer(key, stored);
      sealed[i] = stored;
      if (pointer !== undefined) {
        places.push(i);
        pointers.push(pointer);
      }
    });
    if (pointers.length > 0) {
      admit?.(pointers.reduce((sum, { length }) => sum + length, 0));
      (await this.#watched(this.#readers.readMany(pointers))).forEach(
        (bytes, i) => (sealed[places[i] as number] = bytes),
      );
    }
    return sealed.map((value, i) => value && unseal(keys[i] as Uint8Array, value));
  }

  scan(options: ScanOptions): Promise<ScanPage> {
    return this.#read(async () => {
      const { limit, maxBytes = SCAN_BYTES_DEFAULT, keysOnly = false, lengthsOnly = false, reverse = false } = options;
      assert(limit >= 1, 'a scan page needs room for one entry', { limit });
      const { snapshot, admit, expiriesOnly = false } = options;
      const { mark } = snapshot instanceof LevelSnapshot ? snapshot : this.#cached;
      const range = this.#cached.empty.trim(userScanRange(options.range), mark);
      if (range === undefined || isEmptyRange(range) || this.#unused.covers(range)) {
        return { entries: [], more: false };
      }
      const measuresValueFiles = options.measuresValueFiles === true && this.#writer.values.lengths.size > 0;
      const shape = { limit, maxBytes, keysOnly, measuresValueFiles, lengthsOnly, expiriesOnly, reverse, admit };
      const view = readOptions(snapshot);
      const read = (): Promise<ScanPage> => this.#page(range, shape, view);
      if (!rangeCovers(DATA_ROOM, range)) {
        const page = await read();
        if (page.entries.length === 0 && !page.more && admit === undefined && !expiriesOnly) {
          this.#unused.noteEmpty(range);
        }
        return page;
      }
      const isCacheable = options.isCacheable === true && !keysOnly && !lengthsOnly && !expiriesOnly;
      const page = await (isCacheable ? this.#cached.page(range, shape, mark, read) : read());
      this.#cached.noteScan(range, reverse, page, mark);
      return page;
    }, options.snapshot);
  }

  async #page(range: KeyRange, shape: PageShape, view: NativeReadOptions | undefined): Promise<ScanPage> {
    const iterator = this.#database.iterator({
      gte: range.start,
      reverse: shape.reverse,
      highWaterMarkBytes: Math.min(shape.maxBytes, PAGE_BYTES_MAX),
      fillCache: true,
      values: true,
      ...(range.end.length === 0 ? undefined : upperBound(range.end)),
      ...(shape.keysOnly && shape.measuresValueFiles !== true ? WITHOUT_VALUES : undefined),
      ...view,
    });
    try {
      const { journal } = this.#writer;
      const journaled = journal?.keysOf(range) ?? [];
      const newer =
        journal === undefined || journaled.length === 0 ? undefined : journalPage(journal, journaled, shape);
      const page = await this.#watched(readPage(iterator, shape, this.#writer.values));
      return newer === undefined ? page : mergePages(newer, page, shape);
    } catch (error) {
      throw readError(range.start, error);
    } finally {
      await iterator.close();
    }
  }

  snapshot(): EngineSnapshot {
    this.#gate.check();
    const snapshot = new LevelSnapshot(
      this.#database.snapshot(),
      this.#readers.enter(),
      this.#cached.mark,
      this.lastWrite,
      (closed) => {
        this.#snapshots.delete(closed);
        this.#readers.leave(closed.generation);
      },
    );
    this.#snapshots.add(snapshot);
    this.observers.forEach((observer) => observer.onSnapshot?.(snapshot));
    return snapshot;
  }

  approximateSize(range: KeyRange, effort: 'quick' | 'thorough' = 'quick'): Promise<number> {
    return this.#read(async () => {
      const { start, end } = userScanRange(range);
      if (isEmptyRange({ start, end })) {
        return 0;
      }
      const { journal, values } = this.#writer;
      const isWhole = rangeCovers(range, regionLocalRoom()) && rangeCovers(range, DATA_ROOM);
      const pointed = effort === 'thorough' && !isWhole ? await this.bytesInValueFiles(range) : 0;
      const beside = isWhole ? (journal?.fileBytes ?? 0) + values.bytes : pointed;
      return beside + (await this.#database.approximateSize(start, end.length === 0 ? LAST_KEY : end));
    });
  }

  space(): Promise<EngineSpace> {
    return this.#read(async () => {
      const tables = await this.#database.approximateSize(Uint8Array.of(0), LAST_KEY);
      const { journal, values } = this.#writer;
      const stored = {
        tables,
        topLevels: topLevelBytes(this.#database),
        journal: journal?.fileBytes ?? 0,
        values: values.bytes,
      };
      return spaceOf(this.#limits, stored);
    });
  }

  takeOldLogs(): Iterable<RegionId> {
    return this.#writer.journal?.takeOldLogs() ?? [];
  }

  noteFreeSpace(freeBytes: number, reserveBytes: number, capacityBytes?: number, isLow: boolean = false): void {
    this.#writer.collector?.noteFreeSpace(freeBytes, reserveBytes, capacityBytes, isLow);
    this.garbage.needsSpace = isLow || freeBytes < reserveBytes;
  }

  noteRemoved(valueFileBytes: number): void {
    this.#writer.collector?.noteRemoved(valueFileBytes);
  }

  async reclaimableBytes(): Promise<number> {
    return (await this.garbage.removedBytes()) + (this.#writer.collector?.reclaimableBytes ?? 0);
  }

  bytesInValueFiles(range: KeyRange): Promise<number> {
    return this.#read(async () => (this.#writer.values.lengths.size === 0 ? 0 : pointedBytes(this.#database, range)));
  }

  async *verifyBeside(): AsyncGenerator<number> {
    try {
      yield* verifyValues({ database: this.#database, files: this.#writer.values }, (body) => this.#read(body));
    } catch (error) {
      throw readError(DATA_ROOM.start, error);
    }
  }

  compact(range: KeyRange, deletedBy: number = Infinity): Promise<boolean> {
    return this.#read(async () => {
      const { start, end } = userScanRange(range);
      if ([...this.#snapshots].some(({ lastWrite }) => lastWrite < deletedBy)) {
        // LevelDB would copy what the snapshot sees to the lowest level, where no later compaction finds it.
        return false;
      }
      if (!isEmptyRange({ start, end })) {
        await this.#database.compactRange(start, end.length === 0 ? LAST_KEY : end);
        // LevelDB decides at the start how deep it goes, and may move a table below that meanwhile. Else this finds no work.
        await this.#database.compactRange(start, end.length === 0 ? LAST_KEY : end);
      }
      return true;
    });
  }

  get writes(): WriteFigures {
    return this.#writer.figures;
  }

  get oldestRead(): object | undefined {
    return this.#diskReads.values().next().value;
  }

  #watched<T>(read: Promise<T>): Promise<T> {
    const forget = (): boolean => this.#diskReads.delete(read);
    this.#diskReads.add(read);
    read.then(forget, forget);
    return read;
  }

  get bytesWritten(): number {
    return this.#writer.bytesWritten;
  }

  get lastWrite(): number {
    return this.#writer.lastWrite;
  }

  health(): EngineHealth {
    return this.#gate.health();
  }

  onPoisoned(listener: (reason: string, cause: unknown) => void): void {
    this.#gate.onPoisoned(listener);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await Promise.all([this.garbage.stop(), this.#writer.stop()]);
    if (this.#running > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    for (const snapshot of this.#snapshots) {
      snapshot.close();
    }
    await this.#writer.close();
    await this.#database.close();
    this.#gate.finishClosing();
  }

  /** Runs a read and counts it, so that close can wait. The call into the database happens before this returns. */
  async #read<T>(body: () => Promise<T>, snapshot?: EngineSnapshot): Promise<T> {
    this.#gate.check();
    this.#running++;
    const view = snapshot instanceof LevelSnapshot ? snapshot : undefined;
    const generation = this.#readers.enter(view?.generation);
    view?.hold();
    try {
      return await body();
    } finally {
      view?.release();
      this.#readers.leave(generation);
      this.#running--;
      if (this.#running === 0) {
        this.#onIdle?.();
      }
    }
  }
}

const WITHOUT_VALUES = { values: false, valueEncoding: 'utf8' } as const;

/** A reverse scan seeks the first live key at or after its bound, so an inclusive bound saves it the deleted keys that follow. */
const upperBound = (end: Uint8Array): { lt: Uint8Array } | { lte: Uint8Array } =>
  end.at(-1) === 0 ? { lte: end.subarray(0, -1) } : { lt: end };

/** Read faults do not poison the engine: only the replica that owns the key has to stop. */
function readError(key: Uint8Array, error: unknown): unknown {
  const code = nativeErrorCode(error);
  const isRefused = code === 'LEVEL_IO_ERROR' || code === 'EIO';
  if (isRefused || code === 'LEVEL_CORRUPTION' || code === 'ENOENT') {
    const what = `the database cannot read its files: ${nativeErrorMessage(error)}`;
    return corruption(key, what, isRefused ? 'backoff' : 'never');
  }
  return error instanceof AppError || error instanceof ReadRefusedError
    ? error
    : new EngineReadError(nativeErrorMessage(error), error);
}

/** The size of the file system that has the directory, or will have it. Infinity if that is not known. */
const capacityAt = (path: string): Promise<number> =>
  statfs(path)
    .catch(() => statfs(dirname(path)))
    .then(
      ({ bsize, blocks }) => bsize * blocks || Infinity,
      () => Infinity,
    );

/** Engines on LevelDB directories. */
export function createLevelEngineFactory(config: LevelEngineConfig = {}): EngineFactory {
  const blockCacheBytes = config.blockCacheBytes ?? BLOCK_CACHE_BYTES_DEFAULT;
  assert(blockCacheBytes >= 0 && blockCacheBytes <= BLOCK_CACHE_BYTES_MAX, 'block cache out of range', {
    blockCacheBytes,
  });
  return {
    async open(options: EngineOptions): Promise<Engine> {
      const limits = { ...limitsForDisk(await capacityAt(options.path), config.memtableBytesMax), ...config };
      return new LevelEngine(await openChecked(options, limits, blockCacheBytes), limits, blockCacheBytes);
    },
  };
}
