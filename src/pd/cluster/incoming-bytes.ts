/** The bytes of the replicas that operators copy to each store, and that its last heartbeat may therefore lack. */
import type { StoreId } from '../../base/ids.ts';

export class IncomingBytes {
  readonly #running: Map<StoreId, number> = new Map();
  readonly #ended: Map<StoreId, number> = new Map();

  of(store: StoreId): number {
    return (this.#running.get(store) ?? 0) + (this.#ended.get(store) ?? 0);
  }

  /** @param change 1 when a copy starts, and -1 when it ends */
  add(store: StoreId, bytes: number, change: 1 | -1): void {
    this.#running.set(store, (this.#running.get(store) ?? 0) + change * bytes);
    if (change < 0) {
      this.#ended.set(store, (this.#ended.get(store) ?? 0) + bytes);
    }
  }

  noteHeartbeat(store: StoreId): void {
    this.#ended.delete(store);
  }
}
