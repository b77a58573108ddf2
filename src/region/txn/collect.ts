/**
 * Deletes the old values and outcomes that nobody may read any more. These records never change, and the safe points in the
 * descriptor already make them count as absent, so each replica deletes them by itself, outside the log.
 */
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, rangeContains, rangeCovers } from '../../base/key-range.ts';
import { FAMILIES, type Family } from '../../engine/families.ts';
import type { Region } from '../../meta/region.ts';
import { sleep } from '../../env/clock.ts';
import { familyCursor } from '../../storage/pages.ts';
import { regionStates } from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import { writeBatch } from '../jobs/engine-steps.ts';
import { JobQueue } from '../jobs/job-queue.ts';
import { isTakenAway } from '../maintenance/gate.ts';

const PAGE_KEYS = 1024;

type Context = Pick<StoreContext, 'engine' | 'meta' | 'clock' | 'abort' | 'write' | 'router'>;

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
      this.#queue.push(async () => {
        this.#waiting.shift();
        for (const family of FAMILIES.filter(({ isGarbage }) => isGarbage !== undefined)) {
          await this.#collect(family, range);
        }
      });
    }
  }

  stop(): Promise<void> {
    return this.#queue.stop();
  }

  async #collect(family: Family, range: KeyRange): Promise<void> {
    const { engine, clock } = this.#ctx;
    let liveBytes = 0;
    const collected = new Map<RegionId, number>();
    for (const cursor = familyCursor(engine, [family], range); !cursor.isDone; ) {
      this.#queue.checkpoint();
      const startedMs = clock.monoMs();
      const page = await cursor.next({ limit: PAGE_KEYS, lengthsOnly: true });
      const batch = engine.createBatch();
      let owner: readonly Region[] = [];
      for (const [stored, value] of page.entries) {
        const key = family.userKeyOf(stored);
        const owns = ({ range: owned }: Region): boolean => rangeContains(owned, key);
        owner = owner.length > 0 && owner.every(owns) ? owner : this.#descriptorsOf(key);
        if (
          owner.length > 0 &&
          owner.every((region) => owns(region) && family.isGarbage?.(stored, region.versioning))
        ) {
          batch.del(stored);
          const { id } = owner[0] as Region;
          collected.set(id, (collected.get(id) ?? 0) + stored.length + value.length);
        } else {
          liveBytes += stored.length + value.length;
        }
      }
      const workedMs = clock.monoMs() - startedMs;
      if (batch.count > 0) {
        await writeBatch(this.#ctx, batch);
      } else if (page.more) {
        await sleep(clock, workedMs, 'collect-versions');
      }
    }
    for (const [region, collectedBytes] of collected) {
      this.#ctx.router.toReplica(region, { type: 'split-check-tick', collectedBytes });
    }
    if (collected.size > 0) {
      engine.garbage?.measured(family.storedRange(range), liveBytes);
    }
  }

  /**
   * A record must be garbage by two descriptors. Reads are admitted by the one in memory, which may be older than the record.
   * The stored one is at least as new as a record that was read before it.
   */
  #descriptorsOf(key: Uint8Array): readonly Region[] {
    const { meta, engine } = this.#ctx;
    const region = meta.regionOfKey(key);
    const stored = region && regionStates.read(engine, region.id);
    const isServing = stored?.state === 'normal' || stored?.state === 'merging';
    return region !== undefined && isServing && !isTakenAway(region) ? [region, stored.region] : [];
  }
}
