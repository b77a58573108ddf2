/**
 * The snapshots that replicas of this store have accepted and not yet written down: each occupies its range, and regions
 * that lie in it because they were merged into it die with it, in one batch. That batch waits until their appliers stopped.
 */
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import type { Region } from '../../meta/region.ts';

export class Arrivals {
  readonly #regions: Map<RegionId, Region> = new Map();
  /** By region with a snapshot: the regions that die, and whether their appliers have stopped. */
  readonly #dying: Map<RegionId, Map<RegionId, boolean>> = new Map();
  /** Whether a dying region has to go in the batch of the snapshot; others may end by themselves before it. */
  readonly #isBound: Map<RegionId, boolean> = new Map();

  /** Regions as their snapshots describe them. */
  get regions(): IterableIterator<Region> {
    return this.#regions.values();
  }

  accept(region: Region): void {
    this.#regions.set(region.id, region);
  }

  /** The snapshot is written down, or will never be. */
  forget(region: RegionId): void {
    this.#regions.delete(region);
  }

  /** Another region whose snapshot occupies a part of the range. */
  occupant(range: KeyRange, except: RegionId): RegionId | undefined {
    for (const region of this.#regions.values()) {
      if (region.id !== except && rangesOverlap(region.range, range)) {
        return region.id;
      }
    }
    return undefined;
  }

  dieWith(target: RegionId, source: RegionId, isBound: boolean): void {
    this.#dying.getOrInsert(target, new Map()).set(source, false);
    this.#isBound.set(source, isBound);
  }

  isDying(source: RegionId): boolean {
    return this.#isBound.has(source);
  }

  /** Whether regions die with the snapshot of this one. */
  hasDying(target: RegionId): boolean {
    return this.#dying.has(target);
  }

  dyingWith(target: RegionId): readonly RegionId[] {
    return [...(this.#dying.get(target)?.keys() ?? [])];
  }

  /** Whether the snapshot has to wait for the applier of a dying region. */
  isWaiting(target: RegionId): boolean {
    const sources = this.#dying.get(target);
    return sources !== undefined && [...sources.values()].some((hasStopped) => !hasStopped);
  }

  /** The applier of a dying region has stopped; answers whose snapshot waits for it. */
  stopped(source: RegionId): RegionId | undefined {
    for (const [target, sources] of this.#dying) {
      if (sources.has(source)) {
        sources.set(source, true);
        return target;
      }
    }
    return undefined;
  }

  /** The batch of the snapshot is durable: answers the regions that died in it. */
  takeDead(target: RegionId): readonly RegionId[] {
    const dead = this.dyingWith(target);
    this.#dying.delete(target);
    for (const source of dead) {
      this.#isBound.delete(source);
    }
    return dead;
  }

  /**
   * A region is gone by itself; answers the regions whose snapshots should look again.
   * @returns undefined if it was not dying; `isBound` must not be, for a snapshot counts on its data
   */
  ended(source: RegionId): { readonly wasBound: boolean; readonly waiting: readonly RegionId[] } | undefined {
    const wasBound = this.#isBound.get(source);
    if (wasBound === undefined) {
      return undefined;
    }
    this.#isBound.delete(source);
    const waiting = [...this.#dying.keys()];
    for (const [target, sources] of this.#dying) {
      if (sources.delete(source) && sources.size === 0) {
        this.#dying.delete(target);
      }
    }
    return { wasBound, waiting };
  }

  /** How many there are of each; all zero when nothing is under way. */
  sizes(): { readonly snapshots: number; readonly awaited: number; readonly dying: number } {
    return { snapshots: this.#regions.size, awaited: this.#dying.size, dying: this.#isBound.size };
  }
}
