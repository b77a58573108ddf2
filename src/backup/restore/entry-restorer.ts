/**
 * Compares the entries of a backup with those of a cluster, and writes the missing ones. Both are read in key order, so one pass
 * finds every difference, and a range that is still empty costs one request.
 *
 * Entries that the cluster already has are skipped. Repeating an interrupted restore therefore resumes it.
 */
import { equalBytes, keyAfter } from '../../base/bytes.ts';
import type { StoredEntry } from '../../client/kv/records.ts';
import { resultsOf } from '../../client/kv/batch.ts';
import type { EntryToWrite } from '../../client/kv/region-data.ts';
import type { ClusterWriter } from '../cluster.ts';
import type { BackupEntry } from '../format/entry-block.ts';
import type { RangeFile } from '../format/manifest.ts';
import type { BackupReader } from '../reader.ts';
import type { RetryBudget } from '../retry-budget.ts';
import { runWorkers, type Worker } from '../worker-pool.ts';
import { ClusterCursor } from './cluster-cursor.ts';
import type { KeyMapping } from './key-mapping.ts';
import type { TableMerge } from './table-merge.ts';

export const CONFLICT_POLICIES = ['refuse', 'keep', 'replace', 'newer'] as const;
/** `keep` keeps the cluster's value, `replace` writes the backup's, and `newer` writes it if its revision is higher. */
export type ConflictPolicy = (typeof CONFLICT_POLICIES)[number];

export interface RestoreCounts {
  /** The selected entries of the backup. */
  entries: number;
  /** The size of their keys and values. */
  bytes: number;
  /** Entries that were skipped because they have expired. */
  expired: number;
  /** Entries that the cluster already has, with the same value and expiry. */
  same: number;
  /** Entries that were written, or that would be in a dry run. */
  written: number;
  writtenBytes: number;
  /** Keys that have another value in the cluster. */
  conflicts: number;
  /** The conflicts in which the cluster's value stays. */
  kept: number;
  /** Keys of the cluster that an exact restore has deleted, or would delete in a dry run. */
  deleted: number;
}

export interface EntryRestorerOptions {
  readonly backup: Pick<BackupReader, 'blocks'>;
  readonly files: readonly RangeFile[];
  readonly cluster: ClusterWriter;
  readonly keys: KeyMapping;
  readonly onConflict: ConflictPolicy;
  /** Whether keys that only the cluster has are deleted. */
  readonly deletesOthers?: boolean;
  /** Without it, the keys of tables are treated like all others. */
  readonly tables?: TableMerge | undefined;
  /** Only compares. */
  readonly isDryRun: boolean;
  /** The number of files that are processed concurrently. */
  readonly concurrency: number;
  readonly retryBudget: RetryBudget;
  readonly signal: AbortSignal | undefined;
  /** Called after every block. */
  readonly onProgress: (counts: Readonly<RestoreCounts>) => Promise<void>;
}

const CONFLICT_KEYS_MAX = 10;
const WRITES_IN_FLIGHT_PER_FILE = 2;
/** The oldest value format stores an expiry in whole seconds. */
const EXPIRY_TOLERANCE_MS = 1000;

/** The condition that applies each policy to a value that was written after the comparison. */
const WRITE_CONDITIONS = { refuse: 'if-absent', keep: 'if-absent', replace: 'always', newer: 'if-older' } as const;

const sizeOf = ({ key, value }: EntryToWrite): number => key.length + value.length;

const isSame = (entry: BackupEntry, found: StoredEntry): boolean =>
  equalBytes(entry.value, found.value) && Math.abs(entry.expireAtMs - (found.expireAtMs ?? 0)) < EXPIRY_TOLERANCE_MS;

const toEntryToWrite = ({ key, value, expireAtMs, revision }: BackupEntry): EntryToWrite => ({
  key,
  value,
  expireAtMs: expireAtMs === 0 ? undefined : expireAtMs,
  revision: revision === 0n ? undefined : revision,
});

export class EntryRestorer {
  readonly counts: RestoreCounts = {
    entries: 0,
    bytes: 0,
    expired: 0,
    same: 0,
    written: 0,
    writtenBytes: 0,
    conflicts: 0,
    kept: 0,
    deleted: 0,
  };
  /** The first keys that have another value in the cluster. */
  readonly conflictKeys: Uint8Array[] = [];
  readonly #options: EntryRestorerOptions;
  /** An entry is compared again if its condition fails, and must not count as a second conflict then. */
  readonly #conflicting = new WeakSet<BackupEntry>();

  constructor(options: EntryRestorerOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    await runWorkers(this.#options.files, this.#options, (file, worker) => this.#restoreFile(file, worker));
    this.#countWritten((await this.#options.tables?.finish()) ?? [], -1);
  }

  async #restoreFile(file: RangeFile, { signal, fail }: Worker<RangeFile>): Promise<void> {
    const { backup, cluster, keys, retryBudget, isDryRun, deletesOthers, tables, onProgress } = this.#options;
    const range = keys.rangeOf(file.range);
    if (range === undefined) {
      return;
    }
    const cursor = new ClusterCursor(cluster, range, retryBudget);
    const writes = new Set<Promise<void>>();
    const others: Uint8Array[] | undefined = deletesOthers === true ? [] : undefined;
    try {
      for await (const block of backup.blocks(file)) {
        signal.throwIfAborted();
        const selected = this.#select(block);
        const missing = await this.#compare((await tables?.select(selected)) ?? selected, cursor, others);
        await tables?.requireWritable(missing);
        this.#countWritten(missing, 1);
        if (missing.length > 0 && !isDryRun) {
          const write = this.#write(missing, signal)
            .catch(fail)
            .finally(() => writes.delete(write));
          writes.add(write);
          if (writes.size >= WRITES_IN_FLIGHT_PER_FILE) {
            await Promise.race(writes);
          }
        }
        await onProgress(this.counts);
      }
      if (others !== undefined) {
        await this.#seek(cursor, undefined, others);
        await this.#delete(others);
      }
    } finally {
      cursor.close();
      await Promise.all(writes);
    }
  }

  /** Returns the entries of a block that are restored, under their new keys. */
  #select(block: readonly BackupEntry[]): BackupEntry[] {
    const selected: BackupEntry[] = [];
    for (const entry of block) {
      const key = this.#options.keys.keyOf(entry.key);
      if (key !== undefined) {
        selected.push(key === entry.key ? entry : { ...entry, key });
        this.counts.entries++;
        this.counts.bytes += key.length + entry.value.length;
      }
    }
    return selected;
  }

  /**
   * Returns the entries that must be written, and counts the rest.
   * @param others receives the keys that only the cluster has
   */
  async #compare(
    entries: readonly BackupEntry[],
    cursor: ClusterCursor,
    others?: Uint8Array[],
  ): Promise<BackupEntry[]> {
    const missing: BackupEntry[] = [];
    for (const entry of entries) {
      if (!cursor.seek(entry.key, others)) {
        await this.#seek(cursor, entry.key, others);
      }
      const found = cursor.take(entry.key);
      if (entry.expireAtMs !== 0 && cursor.nowMs !== undefined && entry.expireAtMs <= cursor.nowMs) {
        this.counts.expired++;
        others?.push(...(found === undefined ? [] : [found.key]));
      } else if (found !== undefined && isSame(entry, found)) {
        this.counts.same++;
      } else if (found === undefined || this.#winsConflict(entry, found)) {
        missing.push(entry);
      } else {
        this.counts.kept++;
      }
    }
    return missing;
  }

  /** Deletes the other keys page by page, because there may be any number of them between two entries. */
  async #seek(cursor: ClusterCursor, key: Uint8Array | undefined, others: Uint8Array[] | undefined): Promise<void> {
    while (!cursor.seek(key, others)) {
      await this.#delete(others ?? []);
      await cursor.read();
    }
  }

  /** Empties the list. */
  async #delete(others: Uint8Array[]): Promise<void> {
    const { cluster, retryBudget, isDryRun } = this.#options;
    const keys = others.splice(0);
    if (keys.length > 0 && !isDryRun) {
      await retryBudget.retrying(() => cluster.delete(keys));
    }
    this.counts.deleted += keys.length;
  }

  /** Counts the conflict, and returns whether the policy replaces the cluster's value. */
  #winsConflict(entry: BackupEntry, found: StoredEntry): boolean {
    if (!this.#conflicting.has(entry)) {
      this.#conflicting.add(entry);
      this.counts.conflicts++;
      if (this.conflictKeys.length < CONFLICT_KEYS_MAX) {
        this.conflictKeys.push(entry.key);
      }
    }
    const { onConflict } = this.#options;
    return onConflict === 'replace' || (onConflict === 'newer' && entry.revision > (found.revision ?? 0n));
  }

  /** Repeats failed writes until every entry is either written or excluded by its condition. */
  async #write(entries: readonly BackupEntry[], signal: AbortSignal): Promise<void> {
    const { cluster, tables, retryBudget, onConflict } = this.#options;
    const when = WRITE_CONDITIONS[onConflict];
    let pending = entries;
    for (let failures = 0; ; failures++) {
      signal.throwIfAborted();
      const outcomes = await resultsOf((tables ?? cluster).write(pending.map(toEntryToWrite), { when }));
      const failed = pending.filter((_, i) => outcomes[i]?.type === 'failed');
      if (failed.length < pending.length) {
        retryBudget.succeeded();
      }
      await this.#recount(pending.filter((_, i) => outcomes[i]?.type === 'kept'));
      const failure = outcomes.find((outcome) => outcome.type === 'failed');
      if (failure === undefined) {
        return;
      }
      try {
        await retryBudget.afterFailure(failure.error, failures);
      } catch (error) {
        this.#countWritten(failed, -1);
        throw error;
      }
      pending = failed;
    }
  }

  /**
   * Corrects the counts for entries whose condition failed. Either another client wrote the key after the comparison, or an earlier
   * attempt with an unknown outcome did. A key that has been deleted since is not written, because the deletion is newer.
   */
  async #recount(entries: readonly BackupEntry[]): Promise<void> {
    const [first, last] = [entries[0], entries.at(-1)];
    if (first === undefined || last === undefined) {
      return;
    }
    this.#countWritten(entries, -1);
    const { cluster, retryBudget } = this.#options;
    const cursor = new ClusterCursor(cluster, { start: first.key, end: keyAfter(last.key) }, retryBudget);
    try {
      await this.#compare(entries, cursor);
    } finally {
      cursor.close();
    }
  }

  #countWritten(entries: readonly EntryToWrite[], sign: 1 | -1): void {
    this.counts.written += sign * entries.length;
    this.counts.writtenBytes += sign * entries.reduce((sum, entry) => sum + sizeOf(entry), 0);
  }
}
