/**
 * Looks up keys of a cluster in ascending order, by scanning one region after another. A comparison needs no snapshot, so a scan
 * that fails continues after its last key.
 */
import { compareBytes, keyAfter } from '../../base/bytes.ts';
import { compareEnds, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { StoredEntry } from '../../client/kv/records.ts';
import type { RegionPart } from '../../client/kv/region-data.ts';
import type { ClusterReader } from '../cluster.ts';
import type { RetryBudget } from '../retry-budget.ts';

export class ClusterCursor {
  /** The cluster time of the latest region. While it is undefined, nothing counts as expired. */
  nowMs: number | undefined;
  readonly #cluster: ClusterReader;
  readonly #retryBudget: RetryBudget;
  /** The keys after the current page, or undefined if there are none. */
  #unread: KeyRange | undefined;
  #open: { readonly part: RegionPart; readonly pages: AsyncIterator<readonly StoredEntry[]> } | undefined;
  #page: readonly StoredEntry[] = [];
  #index = 0;

  constructor(cluster: ClusterReader, range: KeyRange, retryBudget: RetryBudget) {
    this.#cluster = cluster;
    this.#unread = range;
    this.#retryBudget = retryBudget;
  }

  /**
   * Moves to the first entry at or after the key, or without a key to the end. Returns false if {@link read} must be called first.
   * @param skipped receives the keys on the way
   */
  seek(key: Uint8Array | undefined, skipped?: Uint8Array[]): boolean {
    for (let next = this.#page[this.#index]; next !== undefined; next = this.#page[++this.#index]) {
      if (key !== undefined && compareBytes(next.key, key) >= 0) {
        return true;
      }
      skipped?.push(next.key);
    }
    return this.#unread === undefined;
  }

  /** Returns the entry of the key and moves past it, if the cluster has one. Call it after {@link seek} has returned true. */
  take(key: Uint8Array): StoredEntry | undefined {
    const found = this.#page[this.#index];
    if (found === undefined || compareBytes(found.key, key) !== 0) {
      return undefined;
    }
    this.#index++;
    return found;
  }

  /** Reads the next page, or moves to the next region. */
  async read(): Promise<void> {
    const unread = this.#unread as KeyRange;
    if (this.#open === undefined && isEmptyRange(unread)) {
      this.#unread = undefined;
      return;
    }
    await this.#retryBudget.retrying(() =>
      this.#readPage(unread).catch((error: unknown) => {
        this.close();
        throw error;
      }),
    );
  }

  close(): void {
    this.#open?.part.close();
    this.#open = undefined;
  }

  async #readPage(unread: KeyRange): Promise<void> {
    if (this.#open === undefined) {
      const part = await this.#cluster.read(unread);
      this.#open = { part, pages: part[Symbol.asyncIterator]() };
      this.nowMs = part.nowMs ?? this.nowMs;
    }
    const { part, pages } = this.#open;
    const next = await pages.next();
    this.#page = next.done === true ? [] : next.value;
    this.#index = 0;
    const last = this.#page.at(-1);
    if (next.done === true) {
      this.close();
      this.#unread =
        compareEnds(part.range.end, unread.end) < 0 ? { start: part.range.end, end: unread.end } : undefined;
    } else if (last !== undefined) {
      this.#unread = { start: keyAfter(last.key), end: unread.end };
    }
  }
}
