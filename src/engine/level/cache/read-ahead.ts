/**
 * Notices readers that walk a long range page by page, and reads their next page while they are busy with the last one. It only
 * fills the row cache, which decides as ever what a reader may see.
 */
import { compareBytes, copyBytes, equalBytes, keyAfter } from '../../../base/bytes.ts';
import type { KeyRange } from '../../../base/key-range.ts';
import type { ScanPage } from '../../../env/engine.ts';
import type { PageShape } from '../page.ts';

/** Shorter pages are those of lookups. */
const PAGE_ROWS_MIN = 256;
/** Behind so many rows a page that is read in vain adds little. */
export const WALKED_ROWS_MIN = 4096;
const WALKS_MAX = 8;

/** Brings a page into the cache, for views from the one with this mark on; undefined if there is no need. */
type Fetch = (range: KeyRange, shape: PageShape, mark: number) => Promise<void> | undefined;

export interface Walk {
  /** Where its next page begins. */
  readonly edge: Uint8Array;
  readonly reverse: boolean;
  readonly rows: number;
  /** Settles when that page has been read, if it is; never rejects. */
  readonly ahead: Promise<void> | undefined;
}

export class ReadAhead {
  readonly #fetch: Fetch;
  /** Oldest first. */
  readonly #walks: Walk[] = [];

  constructor(fetch: Fetch) {
    this.#fetch = fetch;
  }

  /** The walk that a page of this range continues. */
  take(range: KeyRange, reverse: boolean): Walk | undefined {
    const edge = reverse ? range.end : range.start;
    const at = this.#walks.findIndex((walk) => walk.reverse === reverse && equalBytes(walk.edge, edge));
    return at < 0 ? undefined : this.#walks.splice(at, 1)[0];
  }

  /** @param page one that the cache has, so that it is likely to take the next as well */
  noteRead(range: KeyRange, shape: PageShape, { entries, more }: ScanPage, mark: number, walk: Walk | undefined): void {
    const last = entries.at(-1)?.[0];
    if (!more || last === undefined || entries.length < PAGE_ROWS_MIN) {
      return;
    }
    const { reverse } = shape;
    const edge = reverse ? copyBytes(last) : keyAfter(last);
    const rest = reverse ? { start: range.start, end: edge } : { start: edge, end: range.end };
    const rows = (walk?.rows ?? 0) + entries.length;
    const isWorthIt = rows >= WALKED_ROWS_MIN && compareBytes(rest.start, rest.end) < 0;
    // Whoever asks for the page meets its fault again.
    const ahead = isWorthIt ? this.#fetch(rest, shape, mark)?.catch(() => {}) : undefined;
    if (this.#walks.push({ edge, reverse, rows, ahead }) > WALKS_MAX) {
      this.#walks.shift();
    }
  }
}
