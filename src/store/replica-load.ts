/** Tells leaders what the other replicas have read, so that those reads count for splits, merges and the statistics of PD. */
import { copyBytes } from '../base/bytes.ts';
import type { RegionId } from '../base/ids.ts';
import type { RegionReads } from '../codec/peer-message.ts';
import type { StoreContext } from '../region/context.ts';
import { storeMessage } from '../region/hibernation/liveness.ts';
import type { Mailboxes } from './mailboxes.ts';

const REPORT_MS = 1_000;
/** The leader chooses the key of a split by load from these samples. */
const SAMPLES_MAX = 16;

export class ReplicaLoad {
  readonly #ctx: StoreContext;
  readonly #mailboxes: Mailboxes;
  readonly #counted = new Map<RegionId, { keys: number; bytes: number; reads: number; samples: Uint8Array[] }>();
  #reportedAtMs = 0;

  constructor(ctx: StoreContext, mailboxes: Mailboxes) {
    this.#ctx = ctx;
    this.#mailboxes = mailboxes;
  }

  /** @param key one of the keys that were read */
  note(region: RegionId, keys: number, bytes: number, key: Uint8Array | undefined): void {
    const counted = this.#counted.getOrInsertComputed(region, () => ({ keys: 0, bytes: 0, reads: 0, samples: [] }));
    counted.keys += keys;
    counted.bytes += bytes;
    if (key !== undefined) {
      const at = counted.reads++ < SAMPLES_MAX ? counted.samples.length : this.#ctx.sampling.below(counted.reads);
      if (at < SAMPLES_MAX) {
        counted.samples[at] = copyBytes(key);
      }
    }
  }

  tick(nowMs: number): void {
    if (this.#counted.size === 0 || nowMs - this.#reportedAtMs < REPORT_MS) {
      return;
    }
    const { storeId, transport } = this.#ctx;
    const byStore = new Map<number, RegionReads[]>();
    for (const [regionId, { keys, bytes, samples }] of this.#counted) {
      const store = this.#mailboxes.replicaOf(regionId)?.leaderPeer()?.storeId;
      if (store !== undefined && store !== storeId) {
        byStore.getOrInsert(store, []).push({ regionId, keys, bytes, samples });
      }
    }
    this.#counted.clear();
    this.#reportedAtMs = nowMs;
    byStore.forEach((regions, store) =>
      transport.send(storeMessage(storeId, store, { type: 'replica-reads', regions })),
    );
    transport.flush();
  }
}
