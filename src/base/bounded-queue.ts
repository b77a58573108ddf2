/** A FIFO with a fixed limit. The caller names what happens on overflow by looking at the result of `push`. */
import { assert } from './assert.ts';
import { NO_ITEMS, withItem } from './short-list.ts';

export class BoundedQueue<T> {
  readonly #limit: number;
  #items: readonly (T | undefined)[] = NO_ITEMS;
  #head = 0;

  constructor(limit: number) {
    assert(Number.isSafeInteger(limit) && limit > 0, 'queue limit must be a positive integer', { limit });
    this.#limit = limit;
  }

  get length(): number {
    return this.#items.length - this.#head;
  }

  get isFull(): boolean {
    return this.length >= this.#limit;
  }

  /** Appends unless the queue is full; tells whether it did. */
  push(item: T): boolean {
    if (this.isFull) {
      return false;
    }
    this.#items = withItem(this.#items, item);
    return true;
  }

  /** Appends even beyond the limit. Only for messages that the protocol forbids to drop. */
  forcePush(item: T): void {
    this.#items = withItem(this.#items, item);
  }

  shift(): T | undefined {
    if (this.#head >= this.#items.length) {
      return undefined;
    }
    const item = this.#items[this.#head];
    (this.#items as unknown[])[this.#head] = undefined;
    this.#head++;
    if (this.#head === this.#items.length) {
      this.#items = NO_ITEMS;
      this.#head = 0;
    } else if (this.#head > 64 && this.#head * 2 > this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }

  /** Everything, until the queue changes. */
  peek(): readonly T[] {
    return (this.#head === 0 ? this.#items : this.#items.slice(this.#head)) as T[];
  }

  /** Removes and returns everything. */
  drain(): readonly T[] {
    const items = this.peek();
    this.#items = NO_ITEMS;
    this.#head = 0;
    return items;
  }
}
