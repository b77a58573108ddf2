/**
 * The door to the `level` package: the part of its interface in use, and what its error codes mean. No other file
 * imports it. All keys and values are byte strings.
 */
import { Level } from 'level';
import type { KeyRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { verifyingBinding } from '../level-binding.ts';

const WALK_PAGE_ENTRIES = 1000;

/** Options of the embedded LevelDB that matter here; sizes in bytes. */
export interface NativeOptions {
  readonly createIfMissing: boolean;
  /** Fails if there is a database, before anything in it is touched. Default false. */
  readonly errorIfExists?: boolean;
  readonly writeBufferSize: number;
  readonly cacheSize: number;
  readonly maxFileSize: number;
  readonly maxOpenFiles: number;
}

export interface NativeSnapshot {
  close(): Promise<void>;
}

export interface NativeReadOptions {
  readonly snapshot?: NativeSnapshot;
}

export interface NativeIteratorOptions extends NativeReadOptions {
  readonly gte?: Uint8Array;
  readonly lt?: Uint8Array;
  readonly lte?: Uint8Array;
  readonly reverse: boolean;
  readonly values: boolean;
  /** Set this without `values`. The package would otherwise allocate an empty buffer for each key, which costs as much as the key. */
  readonly valueEncoding?: 'utf8';
  /** A page of `nextv` ends after the entry that exceeds it; default 16 KiB. */
  readonly highWaterMarkBytes: number;
  readonly fillCache: boolean;
  /** Its event `abort` ends the iterator. */
  readonly signal?: EventTarget;
}

export interface NativeIterator {
  /** Up to `size` entries; empty at the end of the range. Fewer entries do not mean the end. */
  nextv(size: number): Promise<[Uint8Array, Uint8Array][]>;
  /**
   * Ends the iterator before the end of its range, and rejects if it has skipped a block that it could not read. It is undefined
   * if `nextv` reports that immediately.
   */
  finish?(): Promise<void>;
  close(): Promise<void>;
}

export interface NativeChainedBatch {
  put(key: Uint8Array, value: Uint8Array): void;
  del(key: Uint8Array): void;
  write(options: { readonly sync: boolean }): Promise<void>;
  close(): Promise<void>;
}

/** Reads see the database as of the moment of the call. Writes that overlap are applied in any order. */
export interface NativeDatabase {
  close(): Promise<void>;
  get(key: Uint8Array, options?: NativeReadOptions): Promise<Uint8Array | undefined>;
  getSync(key: Uint8Array): Uint8Array | undefined;
  getMany(keys: readonly Uint8Array[], options?: NativeReadOptions): Promise<(Uint8Array | undefined)[]>;
  iterator(options: NativeIteratorOptions): NativeIterator;
  snapshot(): NativeSnapshot;
  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number>;
  /** Reports no error: a failed compaction makes later writes fail. */
  compactRange(start: Uint8Array, end: Uint8Array): Promise<void>;
  batch(): NativeChainedBatch;
  getProperty?(name: string): string;
}

/** Returns at least the size of the tables in levels 0 and 1. Each row of the statistics has a level, its files and its rounded MiB. */
export function topLevelBytes(database: NativeDatabase): number {
  const rows = (database.getProperty?.('leveldb.stats') ?? '').matchAll(/^ +[01] +\d+ +(\d+) /gm);
  return [...rows].reduce((sum, [, mib]) => sum + (Number(mib) + 0.5) * MIB, 0);
}

/** Stays open when it is written. */
export interface ReusableBatch extends NativeChainedBatch {
  clear(): void;
}

/** What `abstract-level` asks of every implementation. Its public `write` closes the batch. */
interface BatchImplementation extends NativeChainedBatch {
  readonly _put: ReusableBatch['put'];
  readonly _del: ReusableBatch['del'];
  readonly _write: ReusableBatch['write'];
  readonly _clear: ReusableBatch['clear'];
}

/** Checks nothing: it must be left alone while it is written, and once the database closes. */
export function reusableBatch(database: NativeDatabase): ReusableBatch {
  const batch = database.batch() as BatchImplementation;
  return {
    put: (key, value) => batch._put(key, value),
    del: (key) => batch._del(key),
    write: (options) => batch._write(options),
    clear: () => batch._clear(),
    close: () => batch.close(),
  };
}

/** Shows all records of a range in order, and leaves the cache alone. */
export async function walk(
  database: NativeDatabase,
  { start, end }: KeyRange,
  visit: (key: Uint8Array, stored: Uint8Array) => void,
): Promise<void> {
  const bounds = end.length === 0 ? { gte: start } : { gte: start, lt: end };
  const iterator = database.iterator({
    ...bounds,
    reverse: false,
    values: true,
    highWaterMarkBytes: MIB,
    fillCache: false,
  });
  try {
    for (let more = true; more;) {
      const page = await iterator.nextv(WALK_PAGE_ENTRIES);
      page.forEach(([key, stored]) => visit(key, stored));
      more = page.length > 0;
    }
  } finally {
    await iterator.close();
  }
}

/**
 * Gives iterators `finish`. The binding that `level` ships reports a skipped block only in the read that ends the iterator.
 * A seek past the range would end it too, but steps over every deleted or newer key at the end of the database, on the event loop.
 */
function addFinish(database: NativeDatabase): void {
  const create = database.iterator.bind(database);
  database.iterator = (options) => {
    // This stops only the native iterator. After a real AbortSignal, the package would refuse to read once more.
    const signal = new EventTarget();
    const iterator = create({ ...options, signal });
    iterator.finish = async () => {
      signal.dispatchEvent(new Event('abort'));
      await iterator.nextv(1).catch((error: unknown) => {
        // Under Jest, an error of the binding is no instance of `Error`, which `nativeErrorCode` needs.
        if ((error as { readonly code?: unknown }).code !== 'LEVEL_ABORTED') {
          throw error;
        }
      });
    };
    return iterator;
  };
}

/** Opens a database. Rejects with the package's own error; see {@link nativeErrorCode}. */
export async function openNative(path: string, options: NativeOptions): Promise<NativeDatabase> {
  const Database = (verifyingBinding().Level ?? Level) as typeof Level;
  const level = new Database<Uint8Array, Uint8Array>(path, { keyEncoding: 'view', valueEncoding: 'view', ...options });
  // Called in the same turn as the constructor, which would otherwise open it by itself and swallow the error.
  await level.open();
  const database = level as unknown as NativeDatabase;
  if (Database === Level) {
    addFinish(database);
  }
  return database;
}

/** The most specific `LEVEL_…` code of an error; the code of a failed open is in its cause. */
export function nativeErrorCode(error: unknown): string | undefined {
  let code: string | undefined;
  for (let e = error, depth = 0; e instanceof Error && depth < 4; e = e.cause, depth++) {
    const own = (e as { code?: unknown }).code;
    if (typeof own === 'string') {
      code = own;
    }
  }
  return code ?? codeOfText(nativeErrorMessage(error));
}

/** Synchronous calls throw errors without a code; LevelDB's own words say what they are. */
function codeOfText(message: string): string | undefined {
  if (message.startsWith('IO error')) {
    return 'LEVEL_IO_ERROR';
  }
  return message.startsWith('Corruption') ? 'LEVEL_CORRUPTION' : undefined;
}

/** The message of the innermost cause, where LevelDB says what happened. */
export function nativeErrorMessage(error: unknown): string {
  let message = String(error);
  for (let e = error, depth = 0; e instanceof Error && depth < 4; e = e.cause, depth++) {
    message = e.message;
  }
  return message;
}
