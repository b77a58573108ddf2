/** The bytes of the replicas that operators copy to each store, and that its last heartbeat may therefore lack. */
import type { RegionId, StoreId } from '../../base/ids.ts';
import { isPending, peerOn, type RegionInfo } from './region-info.ts';

export class IncomingBytes {
  /** The size of each running copy. */
  readonly #copies: Map<StoreId, Map<RegionId, number>> = new Map();
  readonly #missing: Map<StoreId, number> = new Map();

  of(store: StoreId): number {
    return this.#missing.get(store) ?? 0;
  }

  /** @param change 1 when a copy starts, and -1 when it ends. It still counts until the next heartbeat. */
  add(store: StoreId, region: RegionId, bytes: number, change: 1 | -1): void {
    if (change < 0) {
      this.#copies.get(store)?.delete(region);
      return;
    }
    this.#copies.set(store, (this.#copies.get(store) ?? new Map<RegionId, number>()).set(region, bytes));
    this.#missing.set(store, this.of(store) + bytes);
  }

  /** The free space in the heartbeat already lacks what has arrived of a long copy. */
  noteHeartbeat(store: StoreId, regionOf: (id: RegionId) => RegionInfo | undefined): void {
    let missing = 0;
    for (const [id, bytes] of this.#copies.get(store) ?? []) {
      missing += Math.max(0, bytes - arrivedBytes(regionOf(id), store));
    }
    this.#missing.set(store, missing);
  }
}

function arrivedBytes(info: RegionInfo | undefined, store: StoreId): number {
  const peer = info && peerOn(info, store);
  if (info === undefined || peer === undefined) {
    return 0;
  }
  const copy = info.copies?.find(({ storeId }) => storeId === store);
  if (!isPending(info, peer) || copy?.phase === 'installing' || copy?.phase === 'replaying') {
    return Infinity;
  }
  return copy?.phase === 'receiving' ? copy.doneBytes : 0;
}
