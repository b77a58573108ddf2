/**
 * Compares the entries of a backup with what a cluster holds, and writes those that it lacks. Both come in key order, so
 * one pass over the two finds every difference, and a range that is still empty costs one question.
 *
 * Entries that are there already are left alone. So a restore that was interrupted goes on when it is run again, and a
 * third run writes nothing.
 */
import { setMaxListeners } from 'node:events';
import { equalBytes } from '../../base/bytes.ts';
import { ClusterCursor } from './cluster-cursor.ts';
import type { BackupEntry } from './format/entry-block.ts';
import type { RangeFile } from './format/manifest.ts';
import { type BackupInput, requireSameRange } from './input.ts';
import type { KeyMapping } from './key-mapping.ts';
import type { Patience } from './patience.ts';
import type { ClusterReader, StoredEntry } from './take.ts';

export const CONFLICT_POLICIES = ['refuse', 'keep', 'replace', 'newer'] as const;
export type ConflictPolicy = (typeof CONFLICT_POLICIES)[number];

export interface EntryToWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly expireAtMs: number | undefined;
  readonly revision: bigint | undefined;
}

export type EntryOutcome =
  | { readonly type: 'written' }
  | { readonly type: 'kept' }
  | { readonly type: 'failed'; readonly error: Error };

export interface ClusterWriter extends ClusterReader {
  write(
    entries: readonly EntryToWrite[],
    options: { readonly when: 'always' | 'if-absent' | 'if-older' },
  ): Promise<readonly EntryOutcome[]>;
}

export interface RestoreCounts {
  /** Entries of the backup that were looked at. */
  entries: number;
  bytes: number;
  /** Their time to live is over. */
  expired: number;
  /** In the cluster already, with the same value and expiry. */
  same: number;
  /** Written, or to be written. */
  written: number;
  writtenBytes: number;
  /** The cluster has another value. */
  conflicts: number;
  /** Of the conflicts: those where the cluster's value stays. */
  kept: number;
}

export interface PutBackOptions {
  readonly input: BackupInput;
  readonly files: readonly RangeFile[];
  readonly cluster: ClusterWriter;
  readonly keys: KeyMapping;
  readonly onConflict: ConflictPolicy;
  /**
   * The cluster takes many entries at once on the condition that nobody has written them meanwhile; without that, who
   * writes a key right after it was compared may lose.
   */
  readonly isGuarded: boolean;
  /** Only compare. */
  readonly isDryRun: boolean;
  readonly concurrency: number;
  readonly patience: Patience;
  readonly signal: AbortSignal;
  readonly onProgress: () => Promise<void>;
}

/** Keys of conflicts that are told. */
const CONFLICT_KEYS_MAX = 10;
/** Requests under way for every file. */
const WRITES_MAX = 2;
/** Expiry that was stored in whole seconds is the same moment. */
const EXPIRY_TOLERANCE_MS = 1000;

/** If somebody writes the key after it was compared, the policy holds for what is there then. */
const WHEN = { refuse: 'if-absent', keep: 'if-absent', replace: 'always', newer: 'if-older' } as const;

export class PuttingBack {
  readonly #options: PutBackOptions;
  readonly #stop = new AbortController();
  readonly #signal: AbortSignal;
  readonly #todo: RangeFile[];
  /** An entry is compared again if the cluster refuses its write, and must not count twice then. */
  readonly #conflicting = new WeakSet<BackupEntry>();
  readonly conflictKeys: Uint8Array[] = [];
  readonly counts: RestoreCounts = {
    entries: 0,
    bytes: 0,
    expired: 0,
    same: 0,
    written: 0,
    writtenBytes: 0,
    conflicts: 0,
    kept: 0,
  };

  constructor(options: PutBackOptions) {
    this.#options = options;
    this.#todo = [...options.files];
    this.#signal = AbortSignal.any([options.signal, this.#stop.signal]);
    // Every worker may wait for it.
    setMaxListeners(0, this.#signal);
  }

  async run(): Promise<void> {
    const workers = Array.from({ length: this.#options.concurrency }, async () => {
      try {
        for (let file = this.#todo.shift(); file !== undefined; file = this.#todo.shift()) {
          await this.#putFile(file);
        }
      } catch (error) {
        // The first failure is the one that is told.
        this.#stop.abort(error);
        throw error;
      }
    });
    await Promise.allSettled(workers);
    this.#stop.signal.throwIfAborted();
  }

  async #putFile(file: RangeFile): Promise<void> {
    const { input, cluster, keys, patience, onProgress } = this.#options;
    const range = keys.rangeOf(file.range);
    if (range === undefined) {
      return;
    }
    await using reader = await input.openRange(file);
    const there = new ClusterCursor(cluster, range, patience);
    const writes = new Set<Promise<void>>();
    try {
      for await (const block of reader.blocks()) {
        this.#signal.throwIfAborted();
        const wanted = await this.#missing(this.#taken(block), there);
        if (wanted.length > 0 && !this.#options.isDryRun) {
          const write = this.#write(wanted)
            .catch((error: unknown) => this.#stop.abort(error))
            .finally(() => writes.delete(write));
          writes.add(write);
          if (writes.size >= WRITES_MAX) {
            await Promise.race(writes);
          }
        }
        await onProgress();
      }
      requireSameRange(reader, file);
    } finally {
      there.close();
      await Promise.all(writes);
    }
    this.#signal.throwIfAborted();
  }

  /** What of a block is restored, under its new keys. */
  #taken(block: readonly BackupEntry[]): BackupEntry[] {
    const taken: BackupEntry[] = [];
    for (const entry of block) {
      const key = this.#options.keys.keyOf(entry.key);
      if (key !== undefined) {
        taken.push(key === entry.key ? entry : { ...entry, key });
        this.counts.entries++;
        this.counts.bytes += key.length + entry.value.length;
      }
    }
    return taken;
  }

  /** The entries to be written. */
  async #missing(entries: readonly BackupEntry[], there: ClusterCursor): Promise<BackupEntry[]> {
    const wanted: BackupEntry[] = [];
    for (const entry of entries) {
      while (!there.seek(entry.key)) {
        await there.read();
      }
      const { nowMs } = there;
      if (entry.expireAtMs !== 0 && nowMs !== undefined && entry.expireAtMs <= nowMs) {
        this.counts.expired++;
      } else if (this.#isWanted(entry, there.entryAt(entry.key))) {
        wanted.push(entry);
        this.counts.written++;
        this.counts.writtenBytes += entry.key.length + entry.value.length;
      }
    }
    return wanted;
  }

  #isWanted(entry: BackupEntry, found: StoredEntry | undefined): boolean {
    if (found === undefined) {
      return true;
    }
    if (isSame(entry, found)) {
      this.counts.same++;
      return false;
    }
    this.#countConflict(entry);
    const { onConflict } = this.#options;
    if (onConflict === 'replace' || (onConflict === 'newer' && entry.revision > (found.revision ?? 0n))) {
      return true;
    }
    this.counts.kept++;
    return false;
  }

  #countConflict(entry: BackupEntry): void {
    if (this.#conflicting.has(entry)) {
      return;
    }
    this.#conflicting.add(entry);
    this.counts.conflicts++;
    if (this.conflictKeys.length < CONFLICT_KEYS_MAX) {
      this.conflictKeys.push(entry.key);
    }
  }

  /** Writes until every entry has an outcome. After a failure whose effect is unknown, the cluster is looked at again. */
  async #write(entries: readonly BackupEntry[]): Promise<void> {
    const { cluster, patience, onConflict, isGuarded } = this.#options;
    const when = isGuarded ? WHEN[onConflict] : 'always';
    let left = entries;
    for (let tries = 0; left.length > 0; tries++) {
      this.#signal.throwIfAborted();
      const outcomes = await cluster.write(left.map(toWrite), { when });
      const failed = left.filter((_, i) => outcomes[i]?.type === 'failed');
      const kept = left.filter((_, i) => outcomes[i]?.type === 'kept');
      if (failed.length < left.length) {
        patience.succeeded();
      }
      this.#uncount(kept);
      // Written by somebody else since it was compared, or by a try that seemed to have failed.
      await this.#settle(kept);
      const failure = outcomes.find((outcome) => outcome.type === 'failed');
      if (failure === undefined) {
        return;
      }
      try {
        await patience.afterFailure(failure.error, tries);
      } catch (error) {
        this.#uncount(failed);
        throw error;
      }
      left = failed;
    }
  }

  #uncount(entries: readonly BackupEntry[]): void {
    for (const { key, value } of entries) {
      this.counts.written--;
      this.counts.writtenBytes -= key.length + value.length;
    }
  }

  /** Says of entries that the cluster kept its value for what they are now. */
  async #settle(entries: readonly BackupEntry[]): Promise<void> {
    const [first, last] = [entries[0], entries.at(-1)];
    if (first === undefined || last === undefined) {
      return;
    }
    const range = { start: first.key, end: Uint8Array.of(...last.key, 0) };
    const there = new ClusterCursor(this.#options.cluster, range, this.#options.patience);
    try {
      const wanted = await this.#missing(entries, there);
      // Deleted in between: whoever did that was later than the backup.
      this.#uncount(wanted);
    } finally {
      there.close();
    }
  }
}

const toWrite = ({ key, value, expireAtMs, revision }: BackupEntry): EntryToWrite => ({
  key,
  value,
  expireAtMs: expireAtMs === 0 ? undefined : expireAtMs,
  revision: revision === 0n ? undefined : revision,
});

const isSame = (entry: BackupEntry, found: StoredEntry): boolean =>
  equalBytes(entry.value, found.value) && Math.abs(entry.expireAtMs - (found.expireAtMs ?? 0)) < EXPIRY_TOLERANCE_MS;
