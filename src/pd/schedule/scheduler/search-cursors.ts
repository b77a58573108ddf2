/** Lets a bounded search continue where it stopped, so that regions which cannot move do not hide those that can. */
import type { RegionId } from '../../../base/ids.ts';

export class SearchCursors {
  readonly #offsets = new Map<string, number>();

  /** Yields each region once. It starts at the position at which the caller left the previous search of this name. */
  *resume(name: string, regions: ReadonlySet<RegionId>): Generator<RegionId, void, undefined> {
    const ids = [...regions];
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
