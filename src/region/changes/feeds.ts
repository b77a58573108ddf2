/** Wakes those who wait for changes of a region. Nobody who waits costs anything but an entry here. */
import type { RegionId } from '../../base/ids.ts';

export class Feeds {
  readonly #waiting: Map<RegionId, Set<() => void>> = new Map();

  /** `wake` is called once, when the region has new changes or is another one now. @returns forgets the wish */
  wait(region: RegionId, wake: () => void): () => void {
    const waiting = this.#waiting.get(region) ?? new Set();
    this.#waiting.set(region, waiting);
    waiting.add(wake);
    return () => {
      waiting.delete(wake);
      if (waiting.size === 0 && this.#waiting.get(region) === waiting) {
        this.#waiting.delete(region);
      }
    };
  }

  isAwaited(region: RegionId): boolean {
    return this.#waiting.has(region);
  }

  wake(region: RegionId): void {
    const waiting = this.#waiting.get(region);
    if (waiting !== undefined) {
      this.#waiting.delete(region);
      for (const wake of waiting) {
        wake();
      }
    }
  }
}
