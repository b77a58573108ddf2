/** The range deletions of a log. It answers for keys in ascending order which deletion of a key came last. */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import { compareEnds, isBeforeEnd } from '../../base/key-range.ts';
import { type ArchivedChange, isLater } from './segment.ts';

export class Deletions {
  /** Those that begin after the last key that was asked for. They are sorted at the first question, with the lowest start last. */
  readonly #ahead: ArchivedChange[] = [];
  /** Those that may cover the last key. One that ends earlier than a later one is left out. */
  #open: ArchivedChange[] = [];
  #isSorted = false;

  add(deletion: ArchivedChange): void {
    this.#ahead.push({ ...deletion, key: copyBytes(deletion.key), value: copyBytes(deletion.value) });
  }

  lastOf(key: Uint8Array): ArchivedChange | undefined {
    if (!this.#isSorted) {
      this.#ahead.sort((a, b) => compareBytes(b.key, a.key));
      this.#isSorted = true;
    }
    for (
      let next = this.#ahead.at(-1);
      next !== undefined && compareBytes(next.key, key) <= 0;
      next = this.#ahead.at(-1)
    ) {
      this.#ahead.pop();
      this.#insert(next);
    }
    while (this.#open[0] !== undefined && !isBeforeEnd(key, this.#open[0].value)) {
      this.#open.shift();
    }
    return this.#open[0];
  }

  /** Keeps the open deletions ordered from the latest to the earliest. */
  #insert(deletion: ArchivedChange): void {
    const hides = (a: ArchivedChange, b: ArchivedChange): boolean =>
      !isLater(b, a) && compareEnds(a.value, b.value) >= 0;
    if (!this.#open.some((open) => hides(open, deletion))) {
      this.#open = [...this.#open.filter((open) => !hides(deletion, open)), deletion].sort((a, b) =>
        isLater(a, b) ? -1 : 1,
      );
    }
  }
}
