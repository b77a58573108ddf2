/**
 * Writes rows into the replicas of one store, bypassing the Raft log. What is written depends only on the rows and on the replica,
 * so that two stores with the same state and the same source still agree afterwards.
 */
import { equalBytes } from '../base/bytes.ts';
import { KeyMap } from '../base/key-map.ts';
import { intersectRanges, type KeyRange, rangeContains } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import { decodeDataValue, encodeDataValue, isExpired } from '../codec/data-value.ts';
import { CorruptionError, type Engine, type WriteBatch } from '../env/engine.ts';
import { nextRevision, type Revision, NO_REVISION, revisionMs } from '../meta/revision.ts';
import type { Region } from '../meta/region.ts';
import { applyStates, savedTtlFreeRanges } from '../storage/region-records.ts';
import type { RegionFacts } from '../storage/store-content.ts';
import { clearValues, valueCursor, WriteBuffer } from '../storage/values.ts';

export interface LoadRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Unix milliseconds; 0 or undefined means never. */
  readonly expireAtMs?: number;
}

export interface LoadSource extends AsyncDisposable {
  /** The key ranges that the source covers. A backup may contain only some prefixes. */
  readonly ranges: readonly KeyRange[];
  /**
   * Reads the source from its beginning each time it is called.
   * @throws InputFileError for anything that is not a valid row
   */
  rows(): AsyncIterable<readonly LoadRow[]>;
}

const BATCH_ROWS = 1024;
const BATCH_BYTES: number = 4 * MIB;

/** A replica that rows are loaded into, with the statistics of the load. */
export class LoadTarget {
  readonly facts: RegionFacts;
  readonly region: Region;
  /** The ranges in which the replica's existing rows are deleted. */
  readonly cleared: readonly KeyRange[];
  /** The number of source rows that belong to this replica, and their key and value bytes. */
  rows = 0;
  bytes = 0;
  written = 0;
  removed = 0;

  constructor(facts: RegionFacts, region: Region, replaced: readonly KeyRange[]) {
    this.facts = facts;
    this.region = region;
    this.cleared = replaced.flatMap((range) => intersectRanges(range, region.range) ?? []);
  }

  /**
   * The revision of loaded rows. It is later than every revision that a client has seen in the region, so a condition on an old one
   * fails.
   */
  get revision(): Revision {
    return nextRevision(this.facts.apply?.maxRevision ?? NO_REVISION, undefined);
  }

  /** Whether the row had expired by the time of the region's last commit. */
  hasExpired({ expireAtMs = 0 }: LoadRow): boolean {
    return isExpired(expireAtMs, revisionMs(this.revision));
  }
}

export class StoreLoad {
  readonly targets: readonly LoadTarget[];
  readonly skipped: Record<'expired' | 'unselected' | 'withoutReplica', number> = {
    expired: 0,
    unselected: 0,
    withoutReplica: 0,
  };
  readonly #engine: Engine;
  readonly #source: LoadSource;
  readonly #selected: KeyRange;
  readonly #signal: AbortSignal;
  readonly #byStart = new KeyMap<LoadTarget>();

  constructor(
    engine: Engine,
    source: LoadSource,
    selected: KeyRange,
    targets: readonly LoadTarget[],
    signal: AbortSignal,
  ) {
    this.#engine = engine;
    this.#source = source;
    this.#selected = selected;
    this.#signal = signal;
    this.targets = targets;
    targets.forEach((target) => this.#byStart.set(target.region.range.start, target));
  }

  /** Reads the whole source, which validates it, and counts the rows to load, skip and delete. Writes nothing. */
  async plan(): Promise<void> {
    for await (const rows of this.#source.rows()) {
      this.#signal.throwIfAborted();
      for (const row of rows) {
        const target = this.#targetOf(row);
        if (typeof target === 'string') {
          this.skipped[target]++;
        } else {
          target.rows++;
          target.bytes += row.key.length + row.value.length;
        }
      }
    }
    for (const target of this.targets) {
      for (const cursor = valueCursor(this.#engine, target.cleared); !cursor.isDone;) {
        this.#signal.throwIfAborted();
        target.removed += (await cursor.next({ limit: BATCH_ROWS, keysOnly: true })).entries.length;
      }
    }
  }

  /** Performs the load. It is not atomic, so it must be run again after an interruption. */
  async write(): Promise<void> {
    for (const target of this.targets) {
      this.#signal.throwIfAborted();
      await clearValues(this.#engine, target.cleared, this.#signal);
    }
    // Of several rows with one key the last one wins.
    let pending = new KeyMap<readonly [LoadTarget, LoadRow]>();
    let bytes = 0;
    for await (const rows of this.#source.rows()) {
      for (const row of rows) {
        const target = this.#targetOf(row);
        if (typeof target !== 'string') {
          pending.set(row.key, [target, row]);
          bytes += row.key.length + row.value.length;
        }
        if (pending.size >= BATCH_ROWS || bytes >= BATCH_BYTES) {
          await this.#writeRows(pending.values());
          [pending, bytes] = [new KeyMap(), 0];
        }
      }
    }
    await this.#writeRows(pending.values());
  }

  #targetOf(row: LoadRow): LoadTarget | keyof StoreLoad['skipped'] {
    if (!rangeContains(this.#selected, row.key)) {
      return 'unselected';
    }
    const target = this.#byStart.floor(row.key)?.[1];
    if (target === undefined || !rangeContains(target.region.range, row.key)) {
      return 'withoutReplica';
    }
    return target.hasExpired(row) ? 'expired' : target;
  }

  async #writeRows(rows: Iterable<readonly [LoadTarget, LoadRow]>): Promise<void> {
    this.#signal.throwIfAborted();
    const batch = this.#engine.createBatch();
    const writes = new WriteBuffer(this.#engine);
    for (const [target, row] of rows) {
      if (!this.#has(writes, row)) {
        if (target.written++ === 0) {
          noteRevision(batch, target);
        }
        writes.put(row.key, encodeDataValue(row.value, row.expireAtMs ?? 0, target.revision));
      }
    }
    writes.drainTo(batch);
    // The rows may have a TTL, so the store must search for such values again.
    savedTtlFreeRanges.delete(batch, undefined);
    await this.#engine.write(batch);
  }

  /** Whether an identical row is already stored. Such a row keeps its revision, so that the load does not make the replicas differ. */
  #has(writes: WriteBuffer, { key, value, expireAtMs = 0 }: LoadRow): boolean {
    try {
      const stored = writes.read(key);
      const found = stored && decodeDataValue(stored);
      return found?.expireAtMs === expireAtMs && equalBytes(found.value, value);
    } catch (error) {
      if (error instanceof CorruptionError) {
        return false;
      }
      throw error;
    }
  }
}

/** Later commits of the region must get higher revisions than the loaded rows. */
function noteRevision(batch: WriteBatch, { facts: { id, apply }, revision }: LoadTarget): void {
  if (apply !== undefined) {
    applyStates.put(batch, id, { ...apply, maxRevision: revision });
  }
}
