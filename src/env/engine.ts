/**
 * The only storage interface. Semantics every implementation must have (and the contract suite checks):
 * - a batch is atomic and, once its promise resolves, durable against power loss;
 * - batches become visible and durable in the order of the `write` calls, however many are waiting, unless one yields;
 * - reads see every batch whose promise has resolved; a batch still in flight may or may not be visible;
 * - every value carries a checksum bound to its key, verified on every read;
 * - after any write, sync or open error the engine is poisoned: all later calls reject and `onPoisoned` fires once.
 */
import type { RegionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import { AppError, type RetryKind } from '../base/app-error.ts';
import type { LatencyHistogram } from '../base/histogram.ts';

export interface Emptied extends KeyRange {
  readonly keys: number;
}

export interface WriteBatch {
  /** The bytes are taken over, not copied: do not change them before the write resolved. */
  put(key: Uint8Array, value: Uint8Array): void;
  del(key: Uint8Array): void;
  /**
   * Promises that a range of user data holds no key after this batch, except for those that the batch puts. The engine may then
   * skip the range in scans, instead of stepping over every deleted key.
   * @param keys how many keys the batch deletes there
   */
  noteEmptied(range: KeyRange, keys: number): void;
  readonly emptied: readonly Emptied[];
  /** Operations so far. */
  readonly count: number;
  /** Sum of key and value lengths so far. */
  readonly bytes: number;
  /** It puts Raft entries or promises, and does nothing else. */
  readonly isAppend: boolean;
}

/** A batch that `yields` may become durable behind later appends; never before an earlier batch. */
export type WriteOrder = 'ordered' | 'yields';

/** How the disk keeps up. */
export interface WriteFigures {
  readonly syncs: LatencyHistogram;
  /** Age of the batch that is being synced; 0 without one. */
  readonly pendingMs: number;
  /** Accepted writes that are not durable yet. */
  readonly waiting: number;
}

/** What an engine does with the free space of its disk. */
export interface EngineSpace {
  /** The most that compaction, garbage collection and a restart take before they give anything back. */
  readonly workingBytes: number;
  /** The part of `workingBytes` that a restart takes. */
  readonly restartBytes: number;
  /** The size of all records on the disk. */
  readonly storedBytes: number;
  /** Space inside its files that later writes use, although the file system counts it as taken. */
  readonly reusableBytes: number;
}

/** A frozen view of all but Raft entries and promises. Must be closed; pins disk space until then. */
export interface EngineSnapshot {
  close(): void;
}

export interface ScanOptions {
  readonly range: KeyRange;
  /** Descending key order. Default false. */
  readonly reverse?: boolean;
  /** Page ends after this many entries (at least 1). */
  readonly limit: number;
  /** Page ends after the entry that reaches this many key and value bytes. Default 1 MiB. */
  readonly maxBytes?: number;
  /** Values come back empty and are not read. Default false. */
  readonly keysOnly?: boolean;
  /** With `keysOnly`: asks for {@link ScanPage.valueFileBytes}. Corrupt values are ignored. Default false. */
  readonly measuresValueFiles?: boolean;
  /** Values have their lengths, but may hold zeros. Default false. */
  readonly lengthsOnly?: boolean;
  /** Users' values have their expiry times, but may lack their contents and revisions. `maxBytes` counts them whole. Default false. */
  readonly expiriesOnly?: boolean;
  /** User data for a client: the page may come from memory, and stay there. Its bytes must not be changed. Default false. */
  readonly isCacheable?: boolean;
  readonly snapshot?: EngineSnapshot;
  /** An engine that knows the size of a page before it has read the large values asks this first. */
  readonly admit?: AdmitRead;
}

export interface ScanPage {
  readonly entries: readonly (readonly [Uint8Array, Uint8Array])[];
  /** Whether the page ended at `limit` or `maxBytes` with keys possibly left in the range. */
  readonly more: boolean;
  /** With `lengthsOnly`: the live bytes to report for these entries to {@link GarbageReports.measured}. */
  readonly footprint?: number;
  /** With `measuresValueFiles`: what these entries take in value files, if anything. */
  readonly valueFileBytes?: number;
}

/** What a store knows about deleted and replaced records. The engine decides whether and when to free their space. */
export interface GarbageReports {
  /** An earlier process may have left garbage. */
  storeStarted(): void;
  measured(range: KeyRange, liveBytes: number): void;
  /** Whether a measured range that overlaps this one still waits for its compaction. */
  isPending(range: KeyRange): boolean;
  /** The entries from `first` to `last` were deleted, which took so many bytes. */
  logTruncated(region: RegionId, first: number, last: number, bytes: number): void;
}

/** Stages the records of a snapshot where its large values can stay. Deleting the staging key of a block discards the block. */
export interface BlockStaging {
  /** Returns a batch that stages the records, and takes nothing else. No read sees them. */
  blockOf(stagingKey: Uint8Array, pairs: readonly (readonly [Uint8Array, Uint8Array])[]): WriteBatch;
  /** Returns about how many bytes the installation of a staged record writes. */
  installBytesOf(key: Uint8Array, value: Uint8Array): number;
  /**
   * Verifies a block, and returns the batches that install it, or undefined if the key has no block. Write them before the staging key is deleted.
   * @throws CorruptionError
   */
  load(stagingKey: Uint8Array): Promise<readonly WriteBatch[] | undefined>;
}

/** Keeps something in memory that is derived from the writes. */
export interface WriteObserver {
  /** Is called before any read can see the batch. An undefined value deletes its key. */
  onWrite(keys: readonly Uint8Array[], values: readonly (Uint8Array | undefined)[], written: Promise<void>): void;
  onSnapshot?(snapshot: EngineSnapshot): void;
}

/** Gets the total size of a read's values whenever the engine learns of more. It may throw {@link ReadRefusedError} to end the read. */
export type AdmitRead = (bytes: number) => void;

export class ReadRefusedError extends Error {
  /** The size of the read, if it will never be accepted. */
  readonly excessiveBytes: number | undefined;

  constructor(excessiveBytes?: number) {
    super('the read has waited too long for its turn or for memory (server.memory-budget)');
    this.excessiveBytes = excessiveBytes;
  }
}

/** What a caller wants to know of a record. */
export type RecordNeed = 'value' | 'expiry' | 'length';

export interface NeededRecord {
  readonly key: Uint8Array;
  readonly need: RecordNeed;
}

export interface FoundExpiry {
  /** It is 0 if the value never expires. */
  readonly expireAtMs: number;
  /** The length of the value, if it had to be read. */
  readonly bytesRead: number;
}

export type EngineHealth = { readonly type: 'ok' } | { readonly type: 'poisoned'; readonly reason: string };

export interface Engine {
  /** Add an observer only while no write is in flight. */
  readonly observers: WriteObserver[];
  createBatch(): WriteBatch;
  /** Enqueues a batch behind all earlier ones; resolves when it is durable. An empty batch resolves in order, too. */
  write(batch: WriteBatch, order?: WriteOrder): Promise<void>;
  /** Changes to a later format, by default the newest, which earlier versions refuse. Undefined if the engine has only one. */
  raiseFormat?(format?: 2 | 3): Promise<void>;
  /** Does work now that the next start would have to do. Reads and writes continue, and `close` waits for it. */
  prepareRestart?(): Promise<void>;
  /** Waits for the compactions that are due. Call it only while nothing is written. */
  finishCompactions?(): Promise<void>;
  /** Blocking read of one small record; about 6 µs when cached. Not for user-facing bulk reads. */
  getSync(key: Uint8Array): Uint8Array | undefined;
  /** Returns the length of a record, or 0 if there is none. It blocks like `getSync`, but does not read a large value. */
  lengthSync(key: Uint8Array): number;
  /** Looks up a user's value like `getSync`, but usually does not read a large one. An engine omits it if `getSync` costs no more. */
  expirySync?(key: Uint8Array): FoundExpiry | undefined;
  /** Returns the space that a record of this length needs, including its compaction. Undefined if that is its length. */
  diskBytesOf?(bytes: number, usesValueFiles: boolean): number;
  /** Whether blocking reads have recently waited for the disk. */
  isCold?(): boolean;
  /** Whether a blocking read would answer from memory. An engine has this if and only if it has `readAhead`. */
  isCached?(key: Uint8Array, need: RecordNeed): boolean;
  /** Reads values and key states into memory for the blocking reads that follow. It never rejects, because those meet the same failure. */
  readAhead?(records: readonly NeededRecord[]): Promise<void>;
  get(key: Uint8Array, snapshot?: EngineSnapshot): Promise<Uint8Array | undefined>;
  /** Reads as of the moment of the call; results in the order of `keys`. Without a snapshot user data may come from memory. */
  getMany(
    keys: readonly Uint8Array[],
    snapshot?: EngineSnapshot,
    admit?: AdmitRead,
  ): Promise<(Uint8Array | undefined)[]>;
  /** One bounded page in key order, a consistent view of the moment of the call or of the snapshot. */
  scan(options: ScanOptions): Promise<ScanPage>;
  snapshot(): EngineSnapshot;
  /**
   * Estimated bytes on disk in a key range; recent writes may be missing. A quick estimate counts value files only for the whole
   * key space, and a thorough one may walk the range.
   */
  approximateSize(range: KeyRange, effort?: 'quick' | 'thorough'): Promise<number>;
  /** Checks the values in value files against their checksums, and yields the bytes of each step. @throws CorruptionError */
  verifyBeside?(): AsyncIterable<number>;
  /**
   * Checks all records against their checksums, and yields the bytes of each step. Undefined if the engine's files have checksums
   * of their own.
   * @throws CorruptionError
   */
  verifyRecords?(): Iterable<number>;
  /** Undefined if the engine reuses the space of deleted records automatically. */
  readonly garbage?: GarbageReports;
  /** Undefined if the engine stores all values in its database. */
  readonly staging?: BlockStaging | undefined;
  /** Returns the regions whose oldest log entries the engine will soon have to copy, unless they are deleted. It tells of each entry once. */
  takeOldLogs?(): Iterable<RegionId>;
  /** Undefined without a real disk. */
  space?(): Promise<EngineSpace>;
  /**
   * Tells it how full its disk is. Near the reserve it works harder to free the space of deleted values.
   * @param capacityBytes the part of the file system that is meant for this store
   * @param isLow whether PD calls the store low on space
   */
  noteFreeSpace?(freeBytes: number, reserveBytes: number, capacityBytes?: number, isLow?: boolean): void;
  /** Tells it that records of a replica with so many bytes in value files have been deleted. */
  noteRemoved?(valueFileBytes: number): void;
  /** Estimates the space of deleted replicas that it is still going to free. */
  reclaimableBytes?(): Promise<number>;
  /** Key and value bytes of all batches accepted so far. */
  readonly bytesWritten: number;
  /** Undefined without a real disk. */
  readonly writes?: WriteFigures;
  /** Identifies the oldest get or scan that has not finished. An engine whose reads block the process has none. */
  readonly oldestRead?: object | undefined;
  /**
   * Number of the last acknowledged write, which grows over the whole life of the database: one that is opened later and begins
   * below has lost some. Undefined if the engine does not count them.
   */
  readonly lastWrite?: number;
  health(): EngineHealth;
  /** Called once, synchronously, when the engine becomes poisoned. */
  onPoisoned(listener: (reason: string, cause: unknown) => void): void;
  /** Waits for accepted writes, then closes. Idempotent. */
  close(): Promise<void>;
}

/** The part of an engine that readers use. */
export interface ReadEngine extends Pick<Engine, 'observers' | 'getSync' | 'get' | 'getMany' | 'scan' | 'snapshot'> {
  /** Tells an engine that charges its reader that so much of what it has returned is no longer in use. */
  release?(bytes: number): void;
}

export interface EngineOptions {
  /** Directory of the database. */
  readonly path: string;
  /** Only bootstrap may create a database; everything else must find one. */
  readonly createIfMissing: boolean;
}

export interface EngineFactory {
  open(options: EngineOptions): Promise<Engine>;
}

/** The directory is locked by another process, missing, damaged or of another cluster; details say which. */
export class EngineOpenError extends AppError {
  /** @param retry `backoff` if nothing is wrong with the database as far as is known, so that it may open later */
  constructor(message: string, hint: string, cause?: unknown, retry: RetryKind = 'never') {
    super('EngineOpen', message, { hint, cause, retry });
  }
}

/** A record cannot be read, or its checksum does not match its key and content. */
export class CorruptionError extends AppError {
  /** @param retry `backoff` if the disk refused to read and nothing was found damaged */
  constructor(message: string, details: Readonly<Record<string, unknown>>, retry: RetryKind = 'never') {
    super('Corruption', message, {
      details,
      retry,
      hint: 'the disk returned corrupt data: remove the store from the cluster so that its replicas are rebuilt elsewhere',
    });
  }
}

/** The engine stopped after an earlier fault. */
export class EnginePoisonedError extends AppError {
  constructor(reason: string, cause?: unknown) {
    super('EnginePoisoned', `storage stopped after a failure: ${reason}`, { outcome: 'unknown', cause });
  }
}

/** The engine could not read, for a reason other than damage. */
export class EngineReadError extends AppError {
  constructor(reason: string, cause?: unknown) {
    super('EngineRead', `storage cannot be read: ${reason}`, { cause });
  }
}

/** Whether the disk or what lies on it is at fault, rather than this program. */
export const isStorageFault = (error: unknown): boolean =>
  error instanceof CorruptionError || error instanceof EnginePoisonedError || error instanceof EngineReadError;

/** The engine was closed in an orderly way. */
export class EngineClosedError extends AppError {
  constructor() {
    super('EngineClosed', 'storage is closed', { hint: 'the process is stopping; call another store' });
  }
}
