/**
 * All regions in key order, kept current at a cost that does not grow with their number: those that events name are read
 * at once, the others a page at a time, round and round.
 */
import { fromHex } from '../../base/bytes.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import { RefusedError } from '../../client/core/errors.ts';
import { END_OF_KEYS, type RegionRow, type Span } from '../model.ts';
import { overlapping } from '../spans.ts';
import { regionRow } from './rows.ts';
import { Tracked } from './tracked.ts';

const PAGE = 256;
/** Pages of one look while the mirror is known to be behind. */
const PAGES_IN_HASTE = 8;
/** More changed regions than this are cheaper to read by the page. */
const SINGLY_MAX = 32;

export type RegionSource = Pick<AdminClient, 'regions' | 'region'>;

export class RegionMirror {
  readonly rows: Tracked<RegionRow> = new Tracked();
  readonly #source: RegionSource;
  #ordered: RegionRow[] = [];
  #cursor = '';
  /** How often the end of the keys has to be passed until nothing is left that is known to be old. */
  #roundsBehind = 1;

  constructor(source: RegionSource) {
    this.#source = source;
  }

  get ordered(): readonly RegionRow[] {
    return this.#ordered;
  }

  /** @param changed regions that something happened to, the most urgent last */
  async refresh(changed: readonly number[]): Promise<void> {
    const ids = [...new Set(changed.toReversed())];
    if (ids.length > SINGLY_MAX) {
      this.#roundsBehind = this.#cursor === '' ? 1 : 2;
    }
    let pages = 0;
    do {
      await this.#readPage();
    } while (this.#roundsBehind > 0 && ++pages < PAGES_IN_HASTE);
    if (this.#ordered.length > PAGE) {
      await Promise.all(ids.slice(0, SINGLY_MAX).map((id) => this.#readOne(id)));
    }
  }

  async #readPage(): Promise<void> {
    const start = this.#cursor;
    const { regions, more } = await this.#source.regions({ start: fromHex(start), limit: PAGE });
    const rows = regions.map(regionRow);
    const end = (more ? rows.at(-1)?.end : undefined) ?? END_OF_KEYS;
    const first = rows[0]?.start ?? start;
    this.#replace({ start: first < start ? first : start, end }, rows);
    this.#cursor = end === END_OF_KEYS ? '' : end;
    if (end === END_OF_KEYS && this.#roundsBehind > 0) {
      this.#roundsBehind--;
    }
  }

  async #readOne(id: number): Promise<void> {
    try {
      const { previous, region, next } = await this.#source.region(id);
      const rows = [previous, region, next].filter((one) => one !== undefined).map(regionRow);
      this.#replace({ start: (rows[0] as RegionRow).start, end: (rows.at(-1) as RegionRow).end }, rows);
    } catch (error) {
      // Merged away: it goes when the region that took its keys is read.
      if (!(error instanceof RefusedError)) {
        throw error;
      }
    }
  }

  #replace(span: Span, rows: readonly RegionRow[]): void {
    const ids = new Set(rows.map(({ id }) => id));
    // By merges and splits a region can come to lie wholly outside of the keys that it had.
    if (rows.some(({ id, start }) => (this.rows.get(id)?.start ?? start) !== start)) {
      this.#ordered = this.#ordered.filter(({ id }) => !ids.has(id));
    }
    const [from, to] = overlapping(this.#ordered, span);
    for (const { id } of this.#ordered.splice(from, to - from, ...rows)) {
      if (!ids.has(id)) {
        this.rows.remove(id);
      }
    }
    for (const row of rows) {
      this.rows.put(row);
    }
  }
}
