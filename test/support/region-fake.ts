/** Regions in memory for backups and restores. Each read is a snapshot of one region, and a hook can move the boundaries meanwhile. */
import { compareBytes } from '../../src/base/bytes.ts';
import { KeyMap } from '../../src/base/key-map.ts';
import { FULL_RANGE, type KeyRange, compareEnds, intersectRanges, rangeContains } from '../../src/base/key-range.ts';
import { type BraidError, TooOldError, UnavailableError } from '../../src/client/core/errors.ts';
import type { BackupEntry } from '../../src/backup/format/entry-block.ts';
import type { ClusterWriter } from '../../src/backup/cluster.ts';
import type { RegionId } from '../../src/base/ids.ts';
import type { StoredEntry } from '../../src/client/kv/records.ts';
import type {
  EntryOutcome,
  EntryToWrite,
  ReadRegionOptions,
  RegionPart,
  WriteEntriesOptions,
} from '../../src/client/kv/region-data.ts';
import type { RangesSnapshot, SnapshotTimestamps } from '../../src/client/txn/ranges-snapshot.ts';

export interface RegionFakeOptions {
  /** Called before every page and every write; throws to break a connection, moves borders, writes entries. */
  readonly onStep?: (fake: RegionFake) => void;
  readonly pageEntries?: number;
}

/** The entries of each snapshot that is open or was left, by its timestamp. Tests model one cluster with several fakes. */
const held = new Map<bigint, readonly StoredEntry[]>();
let lastTs = 100n;

export class RegionFake implements ClusterWriter {
  readonly entries: KeyMap<StoredEntry> = new KeyMap<StoredEntry>();
  /** Keys at which a region begins, besides the first one. */
  borders: readonly Uint8Array[] = [];
  nowMs: number | undefined = 1_000_000;
  reads = 0;
  writes = 0;
  readonly #options: RegionFakeOptions;
  #revision = 1_000n;

  constructor(options: RegionFakeOptions = {}) {
    this.#options = options;
  }

  put(key: Uint8Array, value: Uint8Array, expireAtMs?: number): void {
    this.entries.set(key, { key, value, expireAtMs, revision: this.#revision++ });
  }

  /** What is alive, in key order. */
  content(): BackupEntry[] {
    return [...this.entries.values()]
      .filter((entry) => this.#isAlive(entry))
      .map(({ key, value, expireAtMs, revision }) => ({
        key,
        value,
        expireAtMs: expireAtMs ?? 0,
        revision: revision ?? 0n,
      }));
  }

  /** A read of the first key alone is how a backup finds the regions, which counts as no step. */
  read(asked: KeyRange, { firstOnly }: ReadRegionOptions = {}): Promise<RegionPart> {
    if (firstOnly !== true) {
      this.#beginRead();
    }
    const range = intersectRanges(this.#regionOf(asked.start), asked) as KeyRange;
    const found = [...this.entries.values()].filter((entry) => rangeContains(range, entry.key) && this.#isAlive(entry));
    return Promise.resolve({
      regionId: (1 + this.borders.filter((border) => compareBytes(border, asked.start) <= 0).length) as RegionId,
      range,
      nowMs: this.nowMs,
      revision: this.#revision - 1n,
      close: () => {},
      [Symbol.asyncIterator]: () => this.#pages(found),
    });
  }

  async snapshot(_: readonly KeyRange[], earlier?: SnapshotTimestamps): Promise<RangesSnapshot> {
    const ts = earlier?.ts ?? ++lastTs;
    const entries = earlier ? held.get(ts) : [...this.entries.values()].filter((entry) => this.#isAlive(entry));
    if (entries === undefined) {
      throw new TooOldError('the safe point has passed');
    }
    held.set(ts, entries);
    let isLeft = false;
    return {
      heldTs: ts,
      ts,
      pages: (range) => {
        this.#beginRead();
        return this.#pages(entries.filter(({ key }) => rangeContains(range, key)));
      },
      release: async () => {},
      leave: () => void (isLeft = true),
      close: async () => void (isLeft || held.delete(ts)),
    };
  }

  write(entries: readonly EntryToWrite[], { when }: WriteEntriesOptions = {}): Promise<readonly EntryOutcome[]> {
    this.writes++;
    try {
      this.#options.onStep?.(this);
    } catch (error) {
      return Promise.resolve(entries.map(() => ({ type: 'failed', error: error as BraidError })));
    }
    return Promise.resolve(
      entries.map(({ key, value, expireAtMs, revision }) => {
        const there = this.entries.get(key);
        const isProtected =
          there !== undefined &&
          this.#isAlive(there) &&
          (when === 'if-absent' || (when === 'if-older' && (there.revision ?? 0n) >= (revision ?? 0n)));
        if (isProtected) {
          return { type: 'kept' };
        }
        this.put(key, value, expireAtMs);
        return { type: 'written' };
      }),
    );
  }

  async delete(keys: readonly Uint8Array[]): Promise<void> {
    this.#options.onStep?.(this);
    keys.forEach((key) => this.entries.delete(key));
  }

  #beginRead(): void {
    this.reads++;
    this.#options.onStep?.(this);
  }

  async *#pages(found: readonly StoredEntry[]): AsyncGenerator<readonly StoredEntry[], void, undefined> {
    const size = this.#options.pageEntries ?? 3;
    for (let at = 0; at < found.length; at += size) {
      this.#options.onStep?.(this);
      yield found.slice(at, at + size);
    }
  }

  #isAlive({ expireAtMs }: StoredEntry): boolean {
    return expireAtMs === undefined || this.nowMs === undefined || expireAtMs > this.nowMs;
  }

  #regionOf(key: Uint8Array): KeyRange {
    let { start, end } = FULL_RANGE;
    for (const border of this.borders) {
      if (compareBytes(border, key) <= 0) {
        start = compareBytes(border, start) > 0 ? border : start;
      } else if (compareEnds(border, end) < 0) {
        end = border;
      }
    }
    return { start, end };
  }
}

export const brokenOff = (): UnavailableError => new UnavailableError('the store went away');
