/**
 * Ranges of user data that scans have read. The `level` package makes a buffer outside the heap for every key and value,
 * which costs more than all else that a scan does.
 *
 * A run holds all rows of its range, and goes before a key of that range is written. Written keys are counted; the *mark* of a
 * view of the database is the count that it shows for certain.
 */
import { compareBytes, copyBytes, keyAfter } from '../../../base/bytes.ts';
import { KeyMap } from '../../../base/key-map.ts';
import { type KeyRange, rangeContains } from '../../../base/key-range.ts';
import type { ScanPage } from '../../../env/engine.ts';
import type { PageShape } from '../page.ts';
import { type Row, RowRun } from './row-run.ts';

/** So many rows are lost by one write. */
const RUN_ROWS = 128;
/** A page is not kept if more keys were written while it was read. */
const RECENT_KEYS = 2048;
/** Larger rows cost no more to read again than to keep. */
const MEAN_ROW_BYTES_MAX = 2048;

export class RowCache {
  readonly #bytesMax: number;
  /** By their starts; they do not overlap. */
  readonly #runs = new KeyMap<RowRun>();
  /** Least recently used first. */
  readonly #ages = new Set<RowRun>();
  readonly #recent: Uint8Array[] = [];
  /** Keys are remembered only for a while behind a miss: holding on to them makes work for the collector. */
  #recentFrom = 0;
  #recentUntil: number = RECENT_KEYS;
  #bytes = 0;
  #written = 0;
  #mark = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Of a view that is taken now. */
  get mark(): number {
    return this.#mark;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Before the database may show the change. @returns the count */
  noteWrite(key: Uint8Array): number {
    if (this.#written < this.#recentUntil) {
      this.#recent[this.#written++ % RECENT_KEYS] = key;
    } else {
      this.#recentFrom = ++this.#written;
    }
    const run = this.#bytes === 0 ? undefined : this.#runAt(key);
    if (run !== undefined) {
      this.#drop(run);
    }
    return this.#written;
  }

  /** The database shows all that was noted. */
  settle(): void {
    this.#mark = this.#written;
  }

  /** Undefined unless all of the page is here. @param range has an end */
  read(range: KeyRange, { limit, maxBytes, reverse }: PageShape, mark: number): ScanPage | undefined {
    const entries: Row[] = [];
    let { start, end } = range;
    let bytes = 0;
    while (compareBytes(start, end) < 0) {
      const run = this.firstRun({ start, end }, reverse, mark);
      if (run === undefined) {
        return undefined;
      }
      this.#ages.delete(run);
      this.#ages.add(run);
      const from = run.rowsBelow(start);
      const to = run.rowsBelow(end);
      for (let i = 0; i < to - from; i++) {
        const row = run.row(reverse ? to - 1 - i : from + i);
        bytes += row[0].length + row[1].length;
        if (entries.push(row) >= limit || bytes >= maxBytes) {
          return { entries, more: true };
        }
      }
      [start, end] = reverse ? [start, run.start] : [run.end, end];
    }
    return { entries, more: false };
  }

  /** With which a page of the range begins. Undefined is a miss: the database is about to be asked. */
  firstRun({ start, end }: KeyRange, reverse: boolean, mark: number): RowRun | undefined {
    const run = reverse ? this.#runBefore(end) : this.#runAt(start);
    if (run === undefined || run.mark > mark) {
      this.#recentUntil = this.#written + RECENT_KEYS;
      return undefined;
    }
    return run;
  }

  /**
   * Takes a copy of what is new in a page that the database gave for `asked`.
   * @param mark of the view that it was read from, or an earlier one
   * @returns whether the page is here now
   */
  keep(asked: KeyRange, { entries, more }: ScanPage, reverse: boolean, mark: number): boolean {
    const last = more ? entries.at(-1)?.[0] : undefined;
    const start = reverse ? (last ?? asked.start) : asked.start;
    const end = reverse || last === undefined ? asked.end : keyAfter(last);
    const bytes = entries.reduce((sum, row) => sum + row[0].length + row[1].length, 0);
    if (bytes > entries.length * MEAN_ROW_BYTES_MAX || !this.#isUnchanged({ start, end }, mark)) {
      return false;
    }
    this.#fillGaps({ start, end }, reverse ? entries.toReversed() : entries, mark);
    this.#makeRoom();
    // What had to go for it went from its beginning on.
    return this.#runAt(start) !== undefined;
  }

  #isUnchanged(range: KeyRange, mark: number): boolean {
    if (mark < this.#recentFrom || this.#written - mark > RECENT_KEYS) {
      return false;
    }
    for (let at = mark; at < this.#written; at++) {
      if (rangeContains(range, this.#recent[at % RECENT_KEYS] as Uint8Array)) {
        return false;
      }
    }
    return true;
  }

  #fillGaps(range: KeyRange, rows: readonly Row[], mark: number): void {
    for (let start = range.start, at = 0; compareBytes(start, range.end) < 0;) {
      const from = at;
      const known = this.#runAt(start);
      const end = known?.end ?? lowest(lowest(range.end, this.#runs.higher(start)?.[0]), rows[at + RUN_ROWS]?.[0]);
      while (at < rows.length && compareBytes((rows[at] as Row)[0], end) < 0) {
        at++;
      }
      if (known === undefined) {
        const run = new RowRun({ start: copyBytes(start), end: copyBytes(end) }, rows.slice(from, at), mark);
        this.#runs.set(run.start, run);
        this.#ages.add(run);
        this.#bytes += run.bytes;
      }
      start = end;
    }
  }

  #makeRoom(): void {
    for (const run of this.#ages) {
      if (this.#bytes <= this.#bytesMax) {
        return;
      }
      this.#drop(run);
    }
  }

  #runAt(key: Uint8Array): RowRun | undefined {
    const run = this.#runs.floor(key)?.[1];
    return run !== undefined && compareBytes(key, run.end) < 0 ? run : undefined;
  }

  #runBefore(end: Uint8Array): RowRun | undefined {
    const run = this.#runs.lower(end)?.[1];
    return run !== undefined && compareBytes(end, run.end) <= 0 ? run : undefined;
  }

  #drop(run: RowRun): void {
    this.#runs.delete(run.start);
    this.#ages.delete(run);
    this.#bytes -= run.bytes;
  }
}

const lowest = (a: Uint8Array, b: Uint8Array | undefined): Uint8Array =>
  b !== undefined && compareBytes(b, a) < 0 ? b : a;
