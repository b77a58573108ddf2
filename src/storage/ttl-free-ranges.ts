/**
 * The ranges of user keys in which this database has no value with a TTL, so that the searches for expired values can skip them.
 *
 * ```text
 * an empty database, or a search or a snapshot without any ─► free ─► a write or a snapshot with a TTL ─► must be searched
 * ```
 *
 * The ranges describe the disk, so splits and merges do not concern them. An orderly stop saves them, and a start deletes that record
 * before its first write. After a crash, everything is searched once.
 */
import { compareBytes, copyBytes, EMPTY_BYTES, keyAfter } from '../base/bytes.ts';
import { compareEnds, FULL_RANGE, type KeyRange, rangeContains, subtractRange } from '../base/key-range.ts';
import { hasExpiry } from '../codec/data-value.ts';
import { dataKey, userKeyOf } from '../engine/keyspace.ts';
import type { Engine, WriteObserver } from '../env/engine.ts';
import { savedTtlFreeRanges } from './region-records.ts';
import { readValuePage } from './values.ts';

/** With so many ranges, a write with a TTL removes its whole region from them, and not only its key. */
const RANGES_MAX = 256;

export class TtlFreeRanges implements WriteObserver {
  readonly #engine: Engine;
  readonly #regionRangeOf: (key: Uint8Array) => KeyRange | undefined;
  readonly #dataFamily = dataKey(EMPTY_BYTES)[0];
  /** In key order. They do not touch each other. */
  #ranges: readonly KeyRange[] = [];
  /** The batches with a TTL that a read may not see yet. */
  #unwritten = 0;
  /** It grows whenever a value with a TTL may have been added. */
  #additions = 0;
  #isSaved = false;

  constructor(engine: Engine, regionRangeOf: (key: Uint8Array) => KeyRange | undefined) {
    this.#engine = engine;
    this.#regionRangeOf = regionRangeOf;
    engine.observers.push(this);
  }

  static of(engine: Engine): TtlFreeRanges | undefined {
    return engine.observers.findLast((observer) => observer instanceof TtlFreeRanges);
  }

  /** Call this before any value is written. */
  async load(): Promise<void> {
    const saved = savedTtlFreeRanges.read(this.#engine, undefined);
    if (saved === undefined) {
      const { entries } = await readValuePage(this.#engine, { range: FULL_RANGE, limit: 1, keysOnly: true });
      this.#ranges = entries.length === 0 ? [FULL_RANGE] : [];
    } else {
      this.#ranges = saved;
      await this.#store(undefined);
    }
  }

  /** Call this after the last write. A failure costs only a search after the next start. */
  save(): Promise<void> {
    this.#isSaved = true;
    return this.#store(this.#ranges).catch(() => {});
  }

  async #store(ranges: readonly KeyRange[] | undefined): Promise<void> {
    const batch = this.#engine.createBatch();
    if (ranges === undefined) {
      savedTtlFreeRanges.delete(batch, undefined);
    } else {
      savedTtlFreeRanges.put(batch, undefined, ranges);
    }
    await this.#engine.write(batch);
  }

  onWrite(keys: readonly Uint8Array[], values: readonly (Uint8Array | undefined)[], written: Promise<void>): void {
    const additions = this.#additions;
    for (let i = 0; i < keys.length; i++) {
      const value = values[i];
      if ((keys[i] as Uint8Array)[0] === this.#dataFamily && value !== undefined && hasExpiry(value)) {
        this.#additions++;
        this.#noteTtl(userKeyOf(keys[i] as Uint8Array));
      }
    }
    if (this.#additions !== additions) {
      const done = (): void => void this.#unwritten--;
      this.#unwritten++;
      written.then(done, done);
    }
  }

  #noteTtl(key: Uint8Array): void {
    const free = this.#rangeAt(key);
    if (free !== undefined) {
      const isCrowded = this.#ranges.length >= RANGES_MAX;
      this.forget(isCrowded ? (this.#regionRangeOf(key) ?? free) : { start: copyBytes(key), end: keyAfter(key) });
    }
  }

  /** Call this when values have entered the range in another way than a batch. */
  forget(range: KeyRange): void {
    this.#additions++;
    this.#ranges = this.#ranges.flatMap((free) => subtractRange(free, range));
    if (this.#isSaved) {
      void Promise.resolve().then(() => this.save());
    }
  }

  /** Returns the range without the free keys at its start, or undefined if all of it is free. */
  restOf(range: KeyRange): KeyRange | undefined {
    const free = this.#rangeAt(range.start);
    if (free === undefined) {
      return range;
    }
    return compareEnds(free.end, range.end) >= 0 ? undefined : { start: free.end, end: range.end };
  }

  /** Call this before a search, and its result with the range in which that has found no TTL. */
  beginSearch(): (range: KeyRange) => void {
    const additions = this.#unwritten === 0 ? this.#additions : undefined;
    return (range) => (additions === this.#additions ? this.add(range) : undefined);
  }

  /** Call this when the range has no value with a TTL, and none is on its way to the disk. */
  add({ start, end }: KeyRange): void {
    const before = this.#ranges.filter((free) => free.end.length > 0 && compareBytes(free.end, start) < 0);
    const after = this.#ranges.filter((free) => end.length > 0 && compareBytes(free.start, end) > 0);
    const touched = this.#ranges.slice(before.length, this.#ranges.length - after.length);
    const [first = { start, end }, last = first] = [touched[0], touched.at(-1)];
    if (touched.length > 0 || this.#ranges.length < RANGES_MAX) {
      const joined = {
        start: compareBytes(first.start, start) < 0 ? first.start : start,
        end: compareEnds(last.end, end) > 0 ? last.end : end,
      };
      this.#ranges = [...before, joined, ...after];
    }
  }

  #rangeAt(key: Uint8Array): KeyRange | undefined {
    let [low, high] = [0, this.#ranges.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareBytes((this.#ranges[middle] as KeyRange).start, key) <= 0) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    const free = this.#ranges[low - 1];
    return free !== undefined && rangeContains(free, key) ? free : undefined;
  }
}
