/** A watch reads one page of each part per round trip, so it asks distant stores for larger pages while it lags. */
import { KIB, MIB } from '../../base/units.ts';
import { CHANGE_PAGE_BYTES, CHANGE_PAGE_BYTES_MAX } from '../../meta/capture.ts';

/** The rate that the pages of one part should allow. A nearby store reaches it with the default size. */
const BYTES_PER_MS: number = 20 * KIB;
/** The limit of all enlarged pages of one watch together. */
const TOTAL_BYTES_MAX: number = 16 * MIB;
/** A page that takes longer shows a slow link or an idle part. */
const SLOW_MS = 2_000;
/** A page that was not full shrinks to this share, which leaves the budget to parts that lag. */
const DECAY = 0.9;

export class PageSizes {
  readonly #enlarged = new Map<string, { readonly bytes: number; readonly fastestMs: number }>();

  /** Returns undefined for the default size. */
  bytesOf(part: string): number | undefined {
    return this.#enlarged.get(part)?.bytes;
  }

  notePage(part: string, isFull: boolean, tookMs: number): void {
    const before = this.#enlarged.get(part) ?? { bytes: CHANGE_PAGE_BYTES, fastestMs: tookMs };
    this.forget(part);
    const fastestMs = Math.min(before.fastestMs, tookMs);
    const wanted = Math.min(before.bytes * (isFull ? 2 : DECAY), fastestMs * BYTES_PER_MS, CHANGE_PAGE_BYTES_MAX);
    const free = this.#enlarged.values().reduce((left, other) => left - other.bytes, TOTAL_BYTES_MAX);
    const bytes = Math.floor(Math.min(wanted, free));
    if (bytes > CHANGE_PAGE_BYTES && tookMs < SLOW_MS) {
      this.#enlarged.set(part, { bytes, fastestMs });
    }
  }

  forget(part: string): void {
    this.#enlarged.delete(part);
  }
}
