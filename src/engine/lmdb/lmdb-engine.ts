/**
 * The engine on LMDB, a B+ tree in a memory-mapped file: reads without a thread or a copy of the file's cache, and no
 * compaction, because freed pages are used again. Writes copy the pages on the way to the changed ones, so it writes
 * more than LevelDB, and a read of something that is not in memory holds up the process until the disk answers.
 *
 * Order of writes, group commit, fail-stop and checksums are those of every engine here. A batch is one transaction,
 * and the one before it stays readable until it is synced: a crash leaves either.
 */
import { assert } from '../../base/assert.ts';
import { compareBytes, concatBytes, EMPTY_BYTES } from '../../base/bytes.ts';
import { compareEnds, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import {
  type Engine,
  type EngineFactory,
  type EngineHealth,
  EngineReadError,
  type EngineSnapshot,
  type EngineSpace,
  type ScanOptions,
  type ScanPage,
  type WriteBatch,
  type WriteFigures,
  type WriteObserver,
  type AdmitRead,
} from '../../env/engine.ts';
import { corruption, seal, SEAL_BYTES, unseal } from '../checksum.ts';
import { EngineGate } from '../engine-gate.ts';
import { SCAN_BYTES_DEFAULT, userScanRange } from '../scan-range.ts';
import { EngineWriteBatch } from '../write-batch.ts';
import { WriteQueue, type WriteGroup } from '../write-queue.ts';
import {
  type Bucket,
  changeBucket,
  decodeBucket,
  encodeBucket,
  HEAD_BYTES,
  isLong,
  recordKey,
  tailOf,
} from './long-keys.ts';
import {
  type NativeDatabase,
  type NativeRange,
  type NativeView,
  PAGE_BYTES,
  reasonOf,
  type TreeStats,
} from './native.ts';
import { DATA_FILE, openChecked, type OpenedDatabase, openForReading } from './open.ts';
import { verifyRecords } from './verify.ts';

export const LMDB_FILE: string = DATA_FILE;

/** Bytes looked at to measure a range: more is not told apart from this much, and the process does nothing else meanwhile. */
const ESTIMATE_BYTES_MAX: number = 64 * 1024 * 1024;

/** A transaction copies the pages that it changes, even to delete, and can reuse the old ones only two transactions later. */
const WORKING_SHARE = 1 / 4;
const WORKING_BYTES_MAX: number = 64 * 1024 * 1024;

const pagesOf = (tree: TreeStats): number => tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages;

interface FileUse {
  readonly fileBytes: number;
  readonly freeBytes: number;
  readonly bytesWritten: number;
}

/** Pages that are freed while a snapshot is open stay pinned, so only older ones can be reused. A file that grows has none left. */
function reusableSince(start: FileUse, now: FileUse): number {
  const leftBytes = start.freeBytes - (now.bytesWritten - start.bytesWritten);
  return now.fileBytes > start.fileBytes ? 0 : Math.max(0, Math.min(now.freeBytes, leftBytes));
}

class LmdbSnapshot implements EngineSnapshot {
  /** The first measurement after the snapshot was taken. Most snapshots are closed before there is one. */
  firstUse: FileUse | undefined;
  readonly #onClose: (snapshot: LmdbSnapshot) => void;
  #view: NativeView | undefined;

  constructor(view: NativeView, onClose: (snapshot: LmdbSnapshot) => void) {
    this.#view = view;
    this.#onClose = onClose;
  }

  get view(): NativeView {
    assert(this.#view !== undefined, 'a snapshot is read after it was closed');
    return this.#view;
  }

  close(): void {
    this.#view?.done();
    this.#view = undefined;
    this.#onClose(this);
  }
}

const readOptions = (snapshot: EngineSnapshot | undefined): { transaction?: NativeView } => {
  if (snapshot === undefined) {
    return {};
  }
  assert(snapshot instanceof LmdbSnapshot, 'a snapshot of another engine');
  return { transaction: snapshot.view };
};

/** One transaction: collected while the one before it is being synced. */
class LmdbGroup implements WriteGroup {
  readonly #database: NativeDatabase;
  readonly #batches: EngineWriteBatch[] = [];

  constructor(database: NativeDatabase) {
    this.#database = database;
  }

  append(batch: EngineWriteBatch): void {
    this.#batches.push(batch);
  }

  async commit(): Promise<void> {
    const buckets = new Map<string, { readonly head: Uint8Array; bucket: Bucket }>();
    const written = this.#database.batch(() => {
      for (const { keys, values } of this.#batches) {
        for (const [i, key] of keys.entries()) {
          const value = values[i];
          if (isLong(key)) {
            this.#changeLong(buckets, key, value);
          } else if (value === undefined) {
            this.#database.remove(key);
          } else {
            this.#database.put(key, seal(key, value));
          }
        }
      }
      for (const { head, bucket } of buckets.values()) {
        if (bucket.length === 0) {
          this.#database.remove(head);
        } else {
          this.#database.put(head, seal(head, encodeBucket(bucket)));
        }
      }
    });
    const isWritten = await written.catch(async (failure: unknown) => {
      throw await reasonOf(failure, this.#database);
    });
    assert(isWritten, 'a transaction without a condition was refused');
  }

  #changeLong(
    buckets: Map<string, { readonly head: Uint8Array; bucket: Bucket }>,
    key: Uint8Array,
    value: Uint8Array | undefined,
  ): void {
    const head = recordKey(key);
    const name = Buffer.from(head).toString('latin1');
    // No other transaction is under way, so what can be read is what this one changes.
    const found = buckets.get(name) ?? { head, bucket: readBucket(this.#database, head, {}) };
    found.bucket = changeBucket(found.bucket, tailOf(key), value === undefined ? undefined : seal(key, value));
    buckets.set(name, found);
  }
}

function readBucket(database: NativeDatabase, head: Uint8Array, options: { transaction?: NativeView }): Bucket {
  const stored = database.getBinary(head, options);
  return stored === undefined ? [] : decodeBucket(unseal(head, plain(stored)));
}

/** The package hands out Buffers; callers get plain bytes of their own. */
const plain = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);

class LmdbEngine implements Engine {
  readonly observers: WriteObserver[] = [];
  /** Deleted data leaves nothing behind that would have to be compacted. */
  readonly #database: NativeDatabase;
  readonly #unlock: () => Promise<void>;
  readonly #gate = new EngineGate();
  readonly #queue: WriteQueue;
  readonly #snapshots = new Set<LmdbSnapshot>();
  #closing: Promise<void> | undefined;

  constructor({ database, unlock }: OpenedDatabase) {
    this.#database = database;
    this.#unlock = unlock;
    this.#queue = new WriteQueue(
      this.#gate,
      () => new LmdbGroup(database),
      () => performance.now(),
    );
  }

  createBatch(): WriteBatch {
    return new EngineWriteBatch();
  }

  write(batch: WriteBatch): Promise<void> {
    assert(batch instanceof EngineWriteBatch, 'a batch of another engine');
    return batch.announce(this.observers, this.#queue.write(batch));
  }

  getSync(key: Uint8Array): Uint8Array | undefined {
    this.#gate.check();
    return this.#find(key, {});
  }

  lengthSync(key: Uint8Array): number {
    this.#gate.check();
    return isLong(key)
      ? (this.#find(key, {})?.length ?? 0)
      : this.#reading(() => (this.#database.getBinaryFast(key)?.length ?? SEAL_BYTES) - SEAL_BYTES);
  }

  /** A page of small records may be half empty, and a large record takes whole pages. */
  diskBytesOf(bytes: number): number {
    return bytes + Math.min(bytes, PAGE_BYTES);
  }

  async get(key: Uint8Array, snapshot?: EngineSnapshot): Promise<Uint8Array | undefined> {
    this.#gate.check();
    return this.#find(key, readOptions(snapshot));
  }

  async getMany(
    keys: readonly Uint8Array[],
    snapshot?: EngineSnapshot,
    admit?: AdmitRead,
  ): Promise<(Uint8Array | undefined)[]> {
    this.#gate.check();
    const options = readOptions(snapshot);
    let bytes = 0;
    return keys.map((key) => {
      const value = this.#find(key, options);
      bytes += value?.length ?? 0;
      admit?.(bytes);
      return value;
    });
  }

  #find(key: Uint8Array, options: { transaction?: NativeView }): Uint8Array | undefined {
    return this.#reading(() => {
      if (isLong(key)) {
        const tail = tailOf(key);
        const found = readBucket(this.#database, recordKey(key), options).find(
          ([other]) => compareBytes(other, tail) === 0,
        );
        return found === undefined ? undefined : unseal(key, found[1]);
      }
      const stored = this.#database.getBinary(key, options);
      return stored === undefined ? undefined : unseal(key, plain(stored));
    });
  }

  async scan(options: ScanOptions): Promise<ScanPage> {
    this.#gate.check();
    assert(options.limit >= 1, 'a scan page needs room for one entry', { limit: options.limit });
    const range = userScanRange(options.range);
    if (isEmptyRange(range)) {
      return { entries: [], more: false };
    }
    const maxBytes = options.maxBytes ?? SCAN_BYTES_DEFAULT;
    const reverse = options.reverse ?? false;
    const keysOnly = options.keysOnly ?? false;
    return this.#reading(() => {
      const entries: [Uint8Array, Uint8Array][] = [];
      let bytes = 0;
      for (const [key, sealed] of this.#entries(range, reverse, keysOnly, readOptions(options.snapshot))) {
        const value = sealed === undefined ? EMPTY_BYTES : unseal(key, sealed);
        entries.push([key, value]);
        bytes += key.length + value.length;
        if (entries.length >= options.limit || bytes >= maxBytes) {
          return { entries, more: true };
        }
      }
      return { entries, more: false };
    });
  }

  /** Keys and sealed values of a range in order; without values if only keys are wanted. */
  *#entries(
    range: KeyRange,
    reverse: boolean,
    keysOnly: boolean,
    options: { transaction?: NativeView },
  ): Generator<[Uint8Array, Uint8Array | undefined]> {
    const bounds = nativeRange(range, reverse);
    const records: Iterable<{ readonly key: Uint8Array; readonly value: Uint8Array | undefined }> = keysOnly
      ? withoutValues(this.#database.getKeys({ ...bounds, ...options }))
      : this.#database.getRange({ ...bounds, ...options });
    for (const record of records) {
      const key = plain(record.key);
      if (key.length < HEAD_BYTES) {
        yield [key, record.value === undefined ? undefined : plain(record.value)];
        continue;
      }
      const bucket = readBucket(this.#database, key, options);
      for (const [tail, value] of reverse ? bucket.toReversed() : bucket) {
        const long = concatBytes(key, tail);
        if (compareBytes(long, range.start) >= 0 && (range.end.length === 0 || compareBytes(long, range.end) < 0)) {
          yield [long, keysOnly ? undefined : value];
        }
      }
    }
  }

  snapshot(): EngineSnapshot {
    this.#gate.check();
    const snapshot = new LmdbSnapshot(this.#database.useReadTransaction(), (closed) => this.#snapshots.delete(closed));
    this.#snapshots.add(snapshot);
    this.observers.forEach((observer) => observer.onSnapshot?.(snapshot));
    return snapshot;
  }

  /** The whole database by its file, a part of it by its entries, up to a limit. */
  async approximateSize(range: KeyRange): Promise<number> {
    this.#gate.check();
    const { start, end } = userScanRange(range);
    if (isEmptyRange({ start, end })) {
      return 0;
    }
    const { pageSize, lastPageNumber } = this.#database.getStats();
    if (start.length <= 1 && compareEnds(end, Uint8Array.of(0xff)) >= 0) {
      return pageSize * (lastPageNumber + 1);
    }
    return this.#reading(() => {
      let bytes = 0;
      for (const [key, value] of this.#entries({ start, end }, false, false, {})) {
        bytes += key.length + (value?.length ?? 0);
        if (bytes >= ESTIMATE_BYTES_MAX) {
          break;
        }
      }
      return bytes;
    });
  }

  verifyRecords(): Iterable<number> {
    return verifyRecords(this.#database, (body) => {
      this.#gate.check();
      return this.#reading(body);
    });
  }

  async space(): Promise<EngineSpace> {
    this.#gate.check();
    const stats = this.#database.getStats();
    const usedBytes = (pagesOf(stats) + pagesOf(stats.free)) * stats.pageSize;
    const fileBytes = (stats.lastPageNumber + 1) * stats.pageSize;
    const use: FileUse = { fileBytes, freeBytes: fileBytes - usedBytes, bytesWritten: this.bytesWritten };
    for (const snapshot of this.#snapshots) {
      snapshot.firstUse ??= use;
    }
    const [oldest] = this.#snapshots;
    return {
      workingBytes: Math.min(WORKING_BYTES_MAX, WORKING_SHARE * usedBytes),
      restartBytes: 0,
      storedBytes: usedBytes,
      reusableBytes: reusableSince(oldest?.firstUse ?? use, use),
    };
  }

  get writes(): WriteFigures {
    return this.#queue.figures;
  }

  get bytesWritten(): number {
    return this.#queue.bytesWritten;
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
    this.#gate.startClosing();
    await this.#queue.whenIdle();
    for (const snapshot of this.#snapshots) {
      snapshot.close();
    }
    await this.#database.close();
    await this.#unlock();
    this.#gate.finishClosing();
  }

  #reading<T>(body: () => T): T {
    try {
      return body();
    } catch (error) {
      throw readError(error);
    }
  }
}

function* withoutValues(
  keys: Iterable<Uint8Array>,
): Generator<{ readonly key: Uint8Array; readonly value: undefined }> {
  for (const key of keys) {
    yield { key, value: undefined };
  }
}

/** The records that may hold keys of the range. Backwards, LMDB begins at the upper end. */
function nativeRange({ start, end }: KeyRange, reverse: boolean): NativeRange {
  const lower = recordKey(start);
  // The bucket of a long end holds keys before it, too.
  const upper = end.length === 0 ? undefined : recordKey(end);
  const includesUpper = end.length > HEAD_BYTES;
  if (reverse) {
    return {
      ...(upper === undefined ? {} : { start: upper, exclusiveStart: !includesUpper }),
      end: lower,
      inclusiveEnd: true,
      reverse: true,
    };
  }
  return { start: lower, ...(upper === undefined ? {} : { end: upper, inclusiveEnd: includesUpper }) };
}

/** Read faults do not poison the engine: only the replica that owns the key has to stop. */
function readError(error: unknown): unknown {
  if (error instanceof Error && 'code' in error && typeof error.code === 'number') {
    return /corrupt|invalid|page/i.test(error.message)
      ? corruption(EMPTY_BYTES, `the database cannot read its file: ${error.message}`)
      : new EngineReadError(error.message, error);
  }
  return error;
}

/** An engine that changes nothing and must not be written to; the caller holds the lock. @throws EngineOpenError */
export const openLmdbForReading = async (path: string): Promise<Engine> => new LmdbEngine(await openForReading(path));

/** Engines on LMDB directories. */
export const createLmdbEngineFactory = (): EngineFactory => ({
  open: async (options) => new LmdbEngine(await openChecked(options)),
});
