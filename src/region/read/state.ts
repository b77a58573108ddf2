/** The reads of one replica that wait, and what it remembers of read indexes. */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { Rng } from '../../env/rng.ts';
import type { ReadRequest } from '../messages.ts';

/** A read waiting for a read index or for apply. */
export interface PendingRead {
  /** Beyond 32 bits. Not called `id`: V8 would then box the ids of all regions and peers, which share its shapes. */
  readonly question: number;
  readonly term: number;
  /** On the lease clock. */
  readonly sentAtMs: number;
  readonly requests: readonly ReadRequest[];
  /** 0 until confirmed. */
  index: number;
  /** When the leader was asked last. */
  askedAtMs: number;
}

/** What other subjects may see. */
export interface ReadsView {
  /** Came in this round and could not be served from the lease. */
  readonly fresh: readonly ReadRequest[];
  readonly pending: readonly Readonly<PendingRead>[];
}

export class Reads implements ReadsView {
  fresh: readonly ReadRequest[] = NO_ITEMS;
  pending: readonly PendingRead[] = NO_ITEMS;
  nextId: number;
  /** Monotonic time of the newest read index asked for only to renew the lease. */
  renewAskedAtMs = 0;
  /** A follower has failed to serve a read in time, and refuses reads until this monotonic time. */
  laggingUntilMs = 0;

  /**
   * @param firstId random: answers to an earlier life of this replica, or to another replica, must not look like answers to
   * this one's reads
   */
  constructor(firstId: number) {
    this.nextId = firstId;
  }
}

/** Shared by all replicas that have had nothing to note. */
export const NO_READS: ReadsView = Object.freeze(new Reads(0));

/** The state to write to; for this folder alone. */
export function readsOf(replica: { reads: ReadsView; readonly ctx: { readonly rng: Rng } }): Reads {
  if (replica.reads === NO_READS) {
    replica.reads = new Reads(replica.ctx.rng.below(2 ** 32) * 2 ** 20 + 1);
  }
  return replica.reads as Reads;
}
