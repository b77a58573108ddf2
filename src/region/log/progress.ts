/**
 * How far a replica has come with its log. Read this file first.
 *
 * ```text
 * proposals ─► gate.ts ─► Raft ─► storage.ts: the round's log batch ─ persisted ─► others hear of it
 *                                 committed ─ apply ─► applier ─ applied ─► the core hears of it
 * leader, at times: compaction.ts ─► CompactLog ─► applied by every replica ─► entries deleted here
 * ```
 */
import { assert } from '../../base/assert.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { Entry, Message } from '../../raft/types.ts';

export class LogProgress {
  /** The index of the last CompactLog that this replica has proposed. */
  compactionIndex = 0;
  #committed = 0;
  #handedTo: number;
  #storedFrom: number;
  /** What the core is told when the entries up to an index are applied. */
  #unacknowledged: readonly { readonly lastIndex: number; readonly response: Message }[] = NO_ITEMS;

  constructor({ appliedIndex, truncatedIndex }: { readonly appliedIndex: number; readonly truncatedIndex: number }) {
    this.#handedTo = appliedIndex;
    this.#storedFrom = truncatedIndex + 1;
  }

  /** The highest commit index that a message of this replica may have carried. The core's is ahead of it within a round. */
  get announcedCommit(): number {
    return this.#committed;
  }

  /** Last index handed to the applier. */
  get handedTo(): number {
    return this.#handedTo;
  }

  /** First entry that may still be on disk; those below the first index of the log are being deleted. */
  get storedFrom(): number {
    return this.#storedFrom;
  }

  get unacknowledged(): number {
    return this.#unacknowledged.length;
  }

  /** Notes a new commit index. @returns the one before, if there is news */
  commit(index: number): number | undefined {
    const before = this.#committed;
    this.#committed = Math.max(before, index);
    return index > before ? before : undefined;
  }

  /** Committed entries go to the applier. */
  handOver({ entries, responses }: Message): Entry {
    const last = entries[entries.length - 1];
    assert(last !== undefined && entries[0]?.index === this.#handedTo + 1, 'entries handed to apply leave a hole', {
      first: entries[0]?.index,
      handedTo: this.#handedTo,
    });
    this.#handedTo = last.index;
    for (const response of responses) {
      this.#unacknowledged = withItem(this.#unacknowledged, { lastIndex: last.index, response });
    }
    return last;
  }

  /** The fast path has executed the entries up to `index`. @param response for the core, once they are applied */
  passTo(index: number, response?: Message): void {
    this.#handedTo = index;
    this.#unacknowledged = response === undefined ? NO_ITEMS : [{ lastIndex: index, response }];
  }

  /** What the core is to be told now that everything up to `index` is applied. */
  takeApplied(index: number): Message[] {
    const all = this.#unacknowledged;
    const count = all.findIndex(({ lastIndex }) => lastIndex > index);
    this.#unacknowledged = count < 0 ? NO_ITEMS : all.slice(count);
    return (count < 0 ? all : all.slice(0, count)).map(({ response }) => response);
  }

  deletedTo(index: number): void {
    this.#storedFrom = Math.max(this.#storedFrom, index + 1);
  }

  /** A snapshot took the place of everything up to `index`. */
  restartBehind(index: number): void {
    this.#handedTo = index;
    this.#storedFrom = index + 1;
    this.#unacknowledged = NO_ITEMS;
  }
}
