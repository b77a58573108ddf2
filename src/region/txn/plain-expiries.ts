/** Remembers the cluster time at which each region last found a value expired while it was plain. `plain-time.ts` says why. */
import type { RegionId } from '../../base/ids.ts';
import type { Region } from '../../meta/region.ts';
import { isFullyVersioned } from '../../meta/versioning.ts';
import type { ExecResult } from '../messages.ts';

export class PlainExpiries {
  readonly #lastMs = new Map<RegionId, number>();

  /** Returns 0 if the region has found none. */
  lastMs(region: RegionId): number {
    return this.#lastMs.get(region) ?? 0;
  }

  note(region: RegionId, timeMs: number): void {
    if (timeMs > this.lastMs(region)) {
      this.#lastMs.set(region, timeMs);
    }
  }

  /** Call this after a restart or a snapshot. The last write of the region may have found one. */
  noteLoaded({ id, versioning }: Region, lastWriteMs: number): void {
    if (!isFullyVersioned(versioning)) {
      this.note(id, lastWriteMs);
    }
  }

  /** Carries the time through a split or a merge. */
  noteAdmin(region: RegionId, result: ExecResult | undefined): void {
    if (result?.type === 'split') {
      result.regions
        .filter(({ id }) => !result.skipped.has(id))
        .forEach(({ id }) => this.note(id, this.lastMs(region)));
    } else if (result?.type === 'commit-merge') {
      this.note(region, this.lastMs(result.source.id));
    }
  }

  forget(region: RegionId): void {
    this.#lastMs.delete(region);
  }
}
