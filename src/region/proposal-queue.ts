/**
 * What this replica has proposed, as leader, and not handed to apply yet: writes and admin commands in the order of the log.
 * Whoever takes a proposal out completes it, or passes it to somebody who does.
 */
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import type { PendingProposal } from './messages.ts';

export interface QueuedProposal extends PendingProposal {
  /** On the lease clock. */
  readonly proposedAtMs: number;
}

export class Proposals {
  #queue: readonly QueuedProposal[] = NO_ITEMS;

  get count(): number {
    return this.#queue.length;
  }

  get all(): readonly QueuedProposal[] {
    return this.#queue;
  }

  add(proposal: QueuedProposal): void {
    this.#queue = withItem(this.#queue, proposal);
  }

  /**
   * Takes out what the log decides up to an entry. A proposal of an earlier leadership may have a higher index than those of
   * this one that queue behind it. Nothing of its term can follow an entry of a later term, so it is lost, and must not keep
   * the others from their entries.
   * @param term of the entry; 0 if that is not to count
   */
  takeUpTo(index: number, term: number): readonly QueuedProposal[] {
    const kept = this.#queue.findIndex((one) => one.index > index && one.term >= term);
    if (kept < 0) {
      return this.takeAll();
    }
    const taken = this.#queue.slice(0, kept);
    this.#queue = this.#queue.slice(kept);
    return taken;
  }

  takeAll(): readonly QueuedProposal[] {
    const all = this.#queue;
    this.#queue = NO_ITEMS;
    return all;
  }
}
