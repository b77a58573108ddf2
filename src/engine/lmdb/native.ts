/** The door to the `lmdb` package: the part of its interface in use. No other file imports it. */
import { open } from 'lmdb';

/** A frozen view; as long as one is open, no page that it can see is used again. */
export interface NativeView {
  done(): void;
}

interface ReadOptions {
  readonly transaction?: NativeView;
}

export interface NativeRange extends ReadOptions {
  readonly start?: Uint8Array;
  readonly end?: Uint8Array;
  readonly reverse?: boolean;
  readonly exclusiveStart?: boolean;
  readonly inclusiveEnd?: boolean;
}

export interface TreeStats {
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
}

export interface NativeStats extends TreeStats {
  readonly pageSize: number;
  readonly lastPageNumber: number;
  readonly entryCount: number;
  readonly lastTxnId: number;
  /** Pages that hold nothing any more are listed here, by transaction. */
  readonly free: TreeStats;
}

/** All keys and values are byte strings. Reads are synchronous and see the newest commit or a view. */
export interface NativeDatabase {
  getBinary(key: Uint8Array, options?: ReadOptions): Uint8Array | undefined;
  /** The result is valid only until the next read. */
  getBinaryFast(key: Uint8Array): { readonly length: number } | undefined;
  getRange(options: NativeRange): Iterable<{ readonly key: Uint8Array; readonly value: Uint8Array }>;
  getKeys(options: NativeRange): Iterable<Uint8Array>;
  put(key: Uint8Array, value: Uint8Array): unknown;
  remove(key: Uint8Array): unknown;
  /** Everything that `action` puts and removes is one transaction; resolves when it is synced. */
  batch(action: () => void): Promise<boolean>;
  /** The end of the last transaction. */
  readonly committed: PromiseLike<unknown>;
  useReadTransaction(): NativeView;
  getStats(): NativeStats;
  close(): Promise<void>;
}

/** The largest page that keeps long keys short of overflow; it also sets the longest key, 4,026 bytes. */
export const PAGE_BYTES = 8192;
/** Views that may be open at once: transfers, scans, checks and backups of all regions of a store. */
const READERS_MAX = 2048;

export function openNative(path: string, readOnly: boolean): NativeDatabase {
  return open({
    path,
    readOnly,
    noSubdir: false,
    keyEncoding: 'binary',
    encoding: 'binary',
    pageSize: PAGE_BYTES,
    maxReaders: READERS_MAX,
    maxDbs: 1,
    // With it a commit would be reported before it is synced.
    overlappingSync: false,
  }) as unknown as NativeDatabase;
}

/**
 * Why a batch was rejected. The package says it in a promise of its own and rejects others that nobody was given, all in the
 * same turn; without a listener each would count as an error that was forgotten.
 */
export async function reasonOf(failure: unknown, database: Pick<NativeDatabase, 'committed'>): Promise<unknown> {
  let reason = failure;
  database.committed.then(undefined, () => undefined);
  (failure as { readonly commitError?: Promise<unknown> }).commitError?.catch((cause: unknown) => {
    reason = cause;
  });
  await Promise.resolve();
  await Promise.resolve();
  return reason;
}
