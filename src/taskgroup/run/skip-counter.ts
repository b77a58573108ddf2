/** Counts in the checkpoints the refused records that a task continues without, so that `group describe` shows them. */
import type { DeliveryFailure } from '../../meta/delivery-failure.ts';
import { SKIPPED_KEY, skippedIn } from '../../meta/skipped-records.ts';
import type { CheckpointStore } from '../checkpoint-store.ts';

/** Delivery does not wait for the count, and a write that fails is not repeated. The log of the task names every record. */
export class SkipCounter {
  readonly #store: CheckpointStore;
  #unstored: DeliveryFailure[] = [];
  #storing: Promise<void> | undefined;

  constructor(store: CheckpointStore) {
    this.#store = store;
  }

  /** The write in progress, if any. It never rejects. */
  get storing(): Promise<void> | undefined {
    return this.#storing;
  }

  add(refusal: DeliveryFailure): void {
    this.#unstored.push(refusal);
    this.#storing ??= this.#drain();
  }

  async #drain(): Promise<void> {
    while (this.#unstored.length > 0) {
      const refusals = this.#unstored.splice(0);
      if (!(await this.#swap(refusals).catch(() => true))) {
        this.#unstored = [...refusals, ...this.#unstored];
      }
    }
    this.#storing = undefined;
  }

  /** Returns false if another task has changed the count meanwhile. */
  async #swap(refusals: readonly DeliveryFailure[]): Promise<boolean> {
    const entries = await this.#store.read([SKIPPED_KEY]);
    const value = JSON.stringify({ count: (skippedIn(entries)?.count ?? 0) + refusals.length, last: refusals.at(-1) });
    const [version] = await this.#store.write([[{ key: SKIPPED_KEY, expect: entries[0]?.version ?? 0, value }]]);
    return version !== 0;
  }
}
