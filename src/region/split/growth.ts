/**
 * Estimates how large regions grow and shrink between their scans. A write does not know what it replaces, so a few writes
 * are drawn at random and compared with the stored records. Every replica does this, so a new leader knows the size too.
 */
import { equalBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { rangeContains } from '../../base/key-range.ts';
import { familyOf } from '../../engine/families.ts';
import { isStorageFault, type WriteObserver } from '../../env/engine.ts';
import type { StoreContext } from '../context.ts';
import type { Replica } from '../replica.ts';
import { isLarge } from './limits.ts';

/** Rewriting a whole region draws twice this many samples. The standard error stays near 2 % of its size. */
const SAMPLES = 2048;

interface Batch {
  readonly keys: readonly Uint8Array[];
  readonly values: readonly (Uint8Array | undefined)[];
}

class GrowthSampler implements WriteObserver {
  /** The replicas that were large when they were last seen. Without any, writes are not inspected. */
  readonly replicas = new Map<RegionId, Replica>();
  readonly #ctx: StoreContext;
  /** The batches that reads may not see yet, oldest first. */
  readonly #inFlight = new Set<Batch>();

  constructor(ctx: StoreContext) {
    this.#ctx = ctx;
  }

  onWrite(keys: Batch['keys'], values: Batch['values'], written: Promise<void>): void {
    if (!this.#hasLargeRegion()) {
      return;
    }
    const { meta, sampling } = this.#ctx;
    let replica: Replica | undefined;
    for (const [i, key] of keys.entries()) {
      const family = familyOf(key);
      if (family?.isCounted !== true) {
        continue;
      }
      const userKey = family.userKeyOf(key);
      if (replica === undefined || !rangeContains(replica.region.range, userKey)) {
        const region = meta.regionOfKey(userKey);
        replica = region && this.replicas.get(region.id);
      }
      if (replica === undefined || !isLarge(replica)) {
        continue;
      }
      const { size } = replica;
      const after = values[i]?.length ?? 0;
      // The chance follows the change that a write may make: its own bytes, and those of an average record.
      const chance = Math.min(1, SAMPLES * (after / size.bytes + 1 / Math.max(1, size.keys)));
      const before = sampling.chance(chance) ? this.#lengthBefore({ keys: keys.slice(0, i), values }, key) : undefined;
      if (before !== undefined) {
        const keysOf = (length: number): number => Number(length > 0 && family.isKey?.(length) === true);
        const bytesOf = (length: number): number => (length === 0 ? 0 : key.length + length);
        const live = keysOf(after) * bytesOf(after) - keysOf(before) * bytesOf(before);
        size.noteGrowth(live / chance, (keysOf(after) - keysOf(before)) / chance);
        size.oldBytes = Math.max(0, size.oldBytes + Math.round((bytesOf(after) - bytesOf(before) - live) / chance));
      }
    }
    const batch = { keys, values };
    const forget = (): boolean => this.#inFlight.delete(batch);
    this.#inFlight.add(batch);
    written.then(forget, forget);
  }

  #hasLargeRegion(): boolean {
    for (const [id, replica] of this.replicas) {
      if (this.#ctx.router.replicaOf(id) === replica && isLarge(replica)) {
        return true;
      }
      this.replicas.delete(id);
    }
    return false;
  }

  /** Returns undefined if the record cannot be read. A sample must not fail the write. */
  #lengthBefore(current: Batch, key: Uint8Array): number | undefined {
    for (const { keys, values } of [...this.#inFlight, current].toReversed()) {
      const index = keys.findLastIndex((other) => equalBytes(other, key));
      if (index >= 0) {
        return values[index]?.length ?? 0;
      }
    }
    try {
      return this.#ctx.engine.lengthSync(key);
    } catch (error) {
      if (isStorageFault(error)) {
        return undefined;
      }
      throw error;
    }
  }
}

/** Call this when the replica may have become large. */
export function sampleGrowth(replica: Replica): void {
  if (isLarge(replica)) {
    const { observers } = replica.ctx.engine;
    const sampler = observers.find((one) => one instanceof GrowthSampler) ?? new GrowthSampler(replica.ctx);
    if (!observers.includes(sampler)) {
      observers.push(sampler);
    }
    sampler.replicas.delete(replica.regionId);
    // Replicas that are no longer seen drift to the front, where they are dropped.
    sampler.replicas.set(replica.regionId, replica);
  }
}
