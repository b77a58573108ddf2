/**
 * A timer wheel that counts ticks. A booking is never moved to a later tick, so it costs nothing that every message puts it off:
 * whoever is called too early books again.
 */

/** Longer than a region sleeps by default. */
export const WHEEL_TICKS = 1024;

export interface Booked {
  /** The tick of the next call; 0 without one. For the wheel alone. */
  bookedFor: number;
}

export class TickWheel<T extends Booked> {
  /** With those who have booked an earlier tick since. */
  readonly #spokes: (T[] | undefined)[] = Array.from({ length: WHEEL_TICKS });
  #now = 0;

  /** Ticks so far. */
  get now(): number {
    return this.#now;
  }

  /** @param ticks from now, at the latest */
  book(item: T, ticks: number): void {
    const tick = this.#now + Math.max(1, Math.min(ticks, WHEEL_TICKS));
    if (item.bookedFor === 0 || tick < item.bookedFor) {
      item.bookedFor = tick;
      (this.#spokes[tick % WHEEL_TICKS] ??= []).push(item);
    }
  }

  /** One tick. @returns who had booked it */
  advance(): T[] {
    const spoke = ++this.#now % WHEEL_TICKS;
    const due: T[] = [];
    for (const item of this.#spokes[spoke] ?? []) {
      if (item.bookedFor === this.#now) {
        item.bookedFor = 0;
        due.push(item);
      }
    }
    this.#spokes[spoke] = undefined;
    return due;
  }
}
