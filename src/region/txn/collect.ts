/**
 * Deletes the old values and outcomes that nobody may read any more. These records never change, and the safe points in the
 * descriptor already make them count as absent, so each replica deletes them by itself, outside the log.
 */
import { compareBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { intersectRanges, type KeyRange, rangeContains, rangeCovers } from '../../base/key-range.ts';
import { FAMILIES, type Family } from '../../engine/families.ts';
import type { Region } from '../../meta/region.ts';
import { sleep } from '../../env/clock.ts';
import { familyCursor } from '../../storage/pages.ts';
import { regionStates } from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import { writeBatch } from '../jobs/engine-steps.ts';
import { JobQueue } from '../jobs/job-queue.ts';
import { yielding } from '../jobs/yielding.ts';
import { isTakenAway } from '../maintenance/gate.ts';

const PAGE_KEYS = 1024;
/** A walk releases the garbage of minutes in all regions together. A busy store deletes it in a quarter of its time. */
const PAUSE_FACTOR = 3;
/** A range that has waited this long is collected without pauses, so that garbage cannot pile up from walk to walk. */
const DELAY_MS_MAX = 150_000;

type Context = Pick<StoreContext, 'engine' | 'meta' | 'clock' | 'abort' | 'write' | 'router' | 'cluster'>;

/** The two descriptors of a region. Both own the records up to the stored key `end`. */
interface Owner {
  readonly inMemory: Region;
  readonly stored: Region;
  readonly end: Uint8Array;
}

export class VersionCollector {
  readonly #ctx: Context;
  readonly #queue: JobQueue;
  readonly #waiting: KeyRange[] = [];

  constructor(ctx: Context) {
    this.#ctx = ctx;
    this.#queue = new JobQueue(ctx, 'collecting old versions');
  }

  /** Call this when records in the range may have become garbage. */
  add(range: KeyRange): void {
    if (!this.#waiting.some((other) => rangeCovers(other, range))) {
      this.#waiting.push(range);
      const { clock, router } = this.#ctx;
      const dueMs = clock.monoMs() + DELAY_MS_MAX;
      this.#queue.push(async () => {
        this.#waiting.shift();
        const collected = new Map<RegionId, number>();
        for (const family of FAMILIES.filter(({ isGarbage }) => isGarbage !== undefined)) {
          await this.#collect(family, range, collected, () => clock.monoMs() < dueMs);
        }
        // Each report may cause a size scan, so there is one for all families.
        for (const [region, collectedBytes] of collected) {
          router.toReplica(region, { type: 'split-check-tick', collectedBytes });
        }
      });
    }
  }

  stop(): Promise<void> {
    return this.#queue.stop();
  }

  async #collect(
    family: Family,
    range: KeyRange,
    collected: Map<RegionId, number>,
    canWait: () => boolean,
  ): Promise<void> {
    const { engine, clock } = this.#ctx;
    let liveBytes = 0;
    let hasDeleted = false;
    for (const cursor = familyCursor(engine, [family], range); !cursor.isDone;) {
      this.#queue.checkpoint();
      const startedMs = clock.monoMs();
      const pause = yielding(this.#ctx, canWait, PAUSE_FACTOR);
      const page = await cursor.next({ limit: PAGE_KEYS, lengthsOnly: true });
      const batch = engine.createBatch();
      let owner: Owner | undefined;
      for (const { 0: key, 1: value } of page.entries) {
        if (owner === undefined || compareBytes(key, owner.end) >= 0) {
          owner = this.#ownerOf(family, family.userKeyOf(key));
        }
        if (
          owner !== undefined &&
          family.isGarbage?.(key, owner.inMemory.versioning) === true &&
          family.isGarbage(key, owner.stored.versioning)
        ) {
          batch.del(key);
          const { id } = owner.stored;
          collected.set(id, (collected.get(id) ?? 0) + key.length + value.length);
        } else {
          liveBytes += key.length + value.length;
        }
      }
      const workedMs = clock.monoMs() - startedMs;
      if (batch.count > 0) {
        hasDeleted = true;
        await writeBatch(this.#ctx, batch);
        await pause();
      } else if (page.more) {
        await sleep(clock, workedMs, 'collect-versions');
      }
    }
    if (hasDeleted) {
      engine.garbage?.measured(family.storedRange(range), liveBytes);
    }
  }

  /**
   * A record must be garbage by two descriptors. Reads are admitted by the one in memory, which may be older than the record.
   * The stored one is at least as new as a record that was read before it.
   */
  #ownerOf(family: Family, key: Uint8Array): Owner | undefined {
    const { meta, engine } = this.#ctx;
    const inMemory = meta.regionOfKey(key);
    const record = inMemory && regionStates.read(engine, inMemory.id);
    const isServing = record?.state === 'normal' || record?.state === 'merging';
    if (inMemory === undefined || !isServing || isTakenAway(inMemory)) {
      return undefined;
    }
    const owned = intersectRanges(inMemory.range, record.region.range);
    return owned !== undefined && rangeContains(owned, key)
      ? { inMemory, stored: record.region, end: family.storedRange(owned).end }
      : undefined;
  }
}
