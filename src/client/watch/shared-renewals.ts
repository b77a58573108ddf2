/** Watches of one client that lie in the same region renew its recording together. */
import { rangeContains } from '../../base/key-range.ts';
import type { HistoryPart } from '../../changestream/history.ts';
import type { Clock } from '../../env/clock.ts';

/** A renewal serves other watches for this long, which is a small part of the time that it asks for. */
const SHARED_MS = 30_000;

export class SharedRenewals {
  readonly #recent: Map<string, Promise<HistoryPart | undefined>> = new Map();
  #sinceMs = Number.NEGATIVE_INFINITY;

  /** @param name identifies the region and the terms of the recording */
  async join(clock: Clock, name: string, key: Uint8Array, renew: () => Promise<HistoryPart>): Promise<HistoryPart> {
    if (clock.monoMs() - this.#sinceMs > SHARED_MS) {
      this.#sinceMs = clock.monoMs();
      this.#recent.clear();
    }
    const recent = this.#recent.get(name);
    const shared = recent && (await recent);
    if (shared !== undefined && rangeContains(shared, key)) {
      return shared;
    }
    const own = renew();
    // The failure of one watch, which may simply have been closed, is not the failure of the others.
    this.#recent.set(
      name,
      own.catch(() => undefined),
    );
    return own;
  }
}
