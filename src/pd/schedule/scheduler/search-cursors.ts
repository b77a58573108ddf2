/** Lets a bounded search continue where it stopped, so that regions which cannot move do not hide those that can. */
import type { RegionId } from '../../../base/ids.ts';

export class SearchCursors {
  readonly #offsets = new Map<string, number>();
  /** A round searches the regions of one store once for each other store, so they are copied only once. */
  readonly #lists = new Map<ReadonlySet<RegionId>, readonly RegionId[]>();

  /** Call this at the end of a round, because the sets may change after it. */
  endRound(): void {
    this.#lists.clear();
  }

  /** Yields each region once. It starts at the position at which the caller left the previous search of this name. */
  *resume(name: string, regions: ReadonlySet<RegionId>): Generator<RegionId, void, undefined> {
    const ids = this.#lists.get(regions) ?? [...regions];
    this.#lists.set(regions, ids);
    let offset = this.#offsets.get(name) ?? 0;
    try {
      for (let left = ids.length; left > 0; left--, offset++) {
        offset %= ids.length;
        yield ids[offset] as RegionId;
      }
    } finally {
      this.#offsets.set(name, offset);
    }
  }
}
