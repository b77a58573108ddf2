/**
 * What an attempt has found in ranges without a timestamp of its own. If no store can say whether those ranges have changed, reading
 * them again can: a page must have the same keys with the same revisions, and a count the same result.
 */
import { copyBytes, equalBytes, toLatin1 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { keyOfText } from '../../base/key-texts.ts';
import { SCAN_ASK_MAX } from '../core/defaults.ts';
import { countRanges, type CountStep, type Tally } from '../kv/count.ts';
import type { StoredEntry } from '../kv/records.ts';
import { type ReadSet, revisionOf } from './read-set.ts';
import type { Page, PageRequest } from './reads.ts';

/** What a row takes in memory in addition to its key. */
const ROW_BYTES = 100;

export interface RangeReader {
  page(request: PageRequest): Promise<Page>;
  count(range: KeyRange): Promise<CountStep>;
}

export interface Row {
  /** In Latin-1. */
  readonly key: string;
  readonly revision: bigint;
  readonly expireAtMs: number | undefined;
  /** Only a row with a TTL keeps its value, and only if the page had values. */
  readonly value: Uint8Array | undefined;
}

const rowOf = (entry: StoredEntry, keysOnly: boolean): Row => ({
  key: toLatin1(entry.key),
  revision: revisionOf(entry),
  expireAtMs: entry.expireAtMs,
  value: keysOnly || entry.expireAtMs === undefined ? undefined : copyBytes(entry.value),
});

const hasTtl = ({ expireAtMs }: Row): boolean => expireAtMs !== undefined;

/** An open scan may still hand out the value that it has fetched, so that must be the same even if the function has not seen it yet. */
const isRenewed = (row: Row, entry: StoredEntry, readSet: ReadSet): boolean =>
  hasTtl(row) && equalBytes(row.value ?? entry.value, entry.value) && readSet.acceptRenewal(entry.key, entry);

/** Yields the pages of a whole range in key order. */
export async function* pagesOf(
  read: RangeReader['page'],
  whole: KeyRange,
  keysOnly: boolean,
): AsyncGenerator<readonly StoredEntry[]> {
  for (let range: KeyRange | undefined = whole; range !== undefined;) {
    const page: Page = await read({ range, limit: SCAN_ASK_MAX, reverse: false, keysOnly });
    yield page.entries;
    range = page.rest;
  }
}

export class RangeReads {
  /** The memory that the rows take. */
  bytes = 0;
  readonly #pages: { readonly range: KeyRange; readonly rows: Row[] }[] = [];
  readonly #counts: { readonly range: KeyRange; tally: Tally }[] = [];

  get isEmpty(): boolean {
    return this.#pages.length + this.#counts.length === 0;
  }

  get ranges(): KeyRange[] {
    return [...this.#pages, ...this.#counts].map(({ range }) => range);
  }

  get rowsWithTtl(): Row[] {
    return this.#pages.flatMap(({ rows }) => rows.filter(hasTtl));
  }

  get rangesCountedWithTtl(): KeyRange[] {
    return this.#counts.flatMap(({ range, tally }) => (tally.firstExpiryMs === Infinity ? [] : [range]));
  }

  get firstExpiryMs(): number {
    return [
      ...this.rowsWithTtl.map(({ expireAtMs }) => expireAtMs as number),
      ...this.#counts.map(({ tally }) => tally.firstExpiryMs),
    ].reduce((a, b) => Math.min(a, b), Infinity);
  }

  /** @param range the part of the request that the entries cover */
  addPage(range: KeyRange, entries: readonly StoredEntry[], { reverse, keysOnly }: PageRequest): void {
    const rows = entries.map((entry) => rowOf(entry, keysOnly));
    this.#pages.push({ range, rows: reverse ? rows.reverse() : rows });
    this.bytes += rows.reduce((sum, { key, value }) => sum + ROW_BYTES + key.length + (value?.length ?? 0), ROW_BYTES);
  }

  addCount(range: KeyRange, tally: Tally): void {
    this.#counts.push({ range, tally });
  }

  /** Reads the ranges again, and returns a key at which they differ. The renewal of a lease is no difference if the read set accepts it. */
  async findChange(reader: RangeReader, readSet: ReadSet): Promise<Uint8Array | undefined> {
    for (const { range, rows } of this.#pages) {
      let at = 0;
      for await (const entries of pagesOf((request) => reader.page(request), range, !rows.some(hasTtl))) {
        for (const entry of entries) {
          const [before, now] = [rows[at], rowOf(entry, rows[at]?.value === undefined)];
          if (before?.key !== now.key) {
            return keyOfText(before === undefined || now.key < before.key ? now.key : before.key);
          }
          if (before.revision !== now.revision && !isRenewed(before, entry, readSet)) {
            return entry.key;
          }
          rows[at++] = now;
        }
      }
      if (at < rows.length) {
        return keyOfText((rows[at] as Row).key);
      }
    }
    for (const count of this.#counts) {
      const { range, tally } = count;
      const now = await countRanges([range], (rest) => reader.count(rest));
      if (now.keys !== tally.keys || now.bytes !== tally.bytes) {
        return range.start;
      }
      count.tally = now;
      readSet.addCounted(0, now.firstExpiryMs);
    }
    return undefined;
  }
}
