/**
 * Keeps the order of writes that go two ways, to the journal and to the database.
 *
 * - The database writes nothing before all earlier batches of the journal are durable.
 * - The journal writes nothing before all earlier batches of the database are durable, except for those that yield.
 *
 * Batches that took turns would each need a sync of their own. So those that still wait for the journal when the next
 * ordered one comes go to the database with it.
 */
import type { WriteOrder } from '../../env/engine.ts';
import type { EngineWriteBatch } from '../write-batch.ts';

export interface LaneOptions {
  /** See `Limits`. */
  readonly leadBytesMax: number;
  readonly hasJournal: () => boolean;
  readonly toJournal: (batch: EngineWriteBatch) => Promise<void>;
  /** Has to wait for what the journal was given so far. */
  readonly toDatabase: (batch: EngineWriteBatch) => Promise<void>;
}

type Kind = WriteOrder | 'journal';

interface Held {
  readonly batch: EngineWriteBatch;
  readonly kind: Kind;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class Lanes {
  readonly #options: LaneOptions;
  /** Begins with a batch for the journal. */
  readonly #held: Held[] = [];
  /** For each batch on its way to the database, what the journal had been given before it. */
  readonly #marks: number[] = [];
  #journalBytes = 0;
  /** Batches on their way to the database that do not yield. */
  #ordered = 0;

  constructor(options: LaneOptions) {
    this.#options = options;
  }

  get held(): number {
    return this.#held.length;
  }

  write(batch: EngineWriteBatch, order: WriteOrder): Promise<void> {
    const kind = batch.isAppend && this.#options.hasJournal() ? 'journal' : batch.raftKeys > 0 ? 'ordered' : order;
    return new Promise((resolve, reject) => {
      this.#held.push({ batch, kind, resolve, reject });
      if (kind === 'ordered') {
        this.flush();
      } else {
        this.#release();
      }
    });
  }

  /** Nothing is held any more. */
  flush(): void {
    for (const held of this.#held.splice(0)) {
      this.#toDatabase(held);
    }
  }

  #release(): void {
    for (let held = this.#held[0]; held !== undefined; held = this.#held[0]) {
      const lead = this.#journalBytes - (this.#marks[0] ?? this.#journalBytes);
      if (held.kind === 'journal' && (this.#ordered > 0 || lead > this.#options.leadBytesMax)) {
        return;
      }
      this.#held.shift();
      if (held.kind === 'journal') {
        this.#journalBytes += held.batch.bytes;
        this.#options.toJournal(held.batch).then(held.resolve, held.reject);
      } else {
        this.#toDatabase(held);
      }
    }
  }

  #toDatabase({ batch, kind, resolve, reject }: Held): void {
    const written = this.#options.toDatabase(batch);
    const weight = kind === 'yields' ? 0 : 1;
    this.#ordered += weight;
    this.#marks.push(this.#journalBytes);
    // Behind a failure both ways refuse what is released.
    void written.then(resolve, reject).then(() => {
      this.#ordered -= weight;
      this.#marks.shift();
      this.#release();
    });
  }
}
