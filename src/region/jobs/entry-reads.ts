/** The read-ahead for the entries of one fast path. Its reads overlap, and are reported in log order. */
import type { Engine, NeededRecord } from '../../env/engine.ts';
import { readAhead } from '../../storage/read-ahead.ts';

export class EntryReads {
  /** The last entry for which a read has started, and the last one up to which all reads have ended. */
  startedIndex = 0;
  endedIndex = 0;
  #last: Promise<void> | undefined;

  /** Reads the records of the entries up to `index`. `onEnd` runs outside a round, so it may only send messages. */
  start(engine: Engine, records: readonly NeededRecord[], index: number, onEnd: () => void): void {
    this.startedIndex = index;
    this.#last = Promise.all([this.#last, readAhead(engine, records)]).then(() => {
      this.endedIndex = index;
      onEnd();
    });
  }
}
