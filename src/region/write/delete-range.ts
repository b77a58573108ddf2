/**
 * An entry that deletes ranges: what else it does is computed, the keys in its ranges are being deleted page by page, in
 * batches of their own. A crash on the way repeats the entry, which deletes the rest.
 */
import { assert } from '../../base/assert.ts';
import { keyAfter } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { dataRange, userKeyOf } from '../../engine/keyspace.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { isBiased } from '../bias.ts';
import type { StoreContext } from '../context.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import type { ApplyTask } from '../messages.ts';
import type { WriteResult } from './execute.ts';
import type { KeepDeleted } from '../txn/delete-range.ts';
import type { WriteBuffer } from './buffer.ts';

/** Bytes of one page of keys to delete. */
const PAGE_BYTES: number = 256 * KIB;

export class RangeDeletion {
  /** What the other operations of the entry came to. */
  readonly written: WriteResult;
  readonly #ranges: readonly KeyRange[];
  readonly #keep: KeepDeleted | undefined;
  #at = 0;
  /** Next user key to look at. */
  #from: Uint8Array;
  #keysDeleted = 0;

  /**
   * @param ranges at least one
   * @param keep is given in a versioned region
   */
  constructor(ranges: readonly KeyRange[], written: WriteResult, keep?: KeepDeleted) {
    const [first] = ranges;
    assert(first !== undefined, 'no range to delete');
    this.#ranges = ranges;
    this.#from = first.start;
    this.written = written;
    this.#keep = keep;
  }

  get keysDeleted(): number {
    return this.#keysDeleted;
  }

  /** Answered with `range-page`. */
  askForPage(ctx: StoreContext, region: RegionId): void {
    const range = this.#ranges[this.#at] as KeyRange;
    const { engine, router, config, failpoints } = ctx;
    engine
      .scan({
        range: dataRange({ start: this.#from, end: range.end }),
        limit: isBiased(failpoints, 'bias::small-range-page', region) ? 1 : config.cleanBatchKeys,
        maxBytes: PAGE_BYTES,
        keysOnly: this.#keep === undefined,
      })
      .then(
        (page) => router.toApply(region, { type: 'range-page', entries: page.entries, more: page.more }),
        (cause: unknown) => stopOnReadFailure(ctx, `keys of region ${region}`, cause),
      );
  }

  /** Deletes the keys of a page; true if another one is to be asked for once that is durable. */
  takePage(
    ctx: StoreContext,
    { entries, more }: Extract<ApplyTask, { type: 'range-page' }>,
    { batch, writes }: { readonly batch: WriteBatch; readonly writes: WriteBuffer },
  ): boolean {
    const isLast = !more && this.#at === this.#ranges.length - 1;
    for (const [key, stored] of entries) {
      this.#keep?.(batch, userKeyOf(key), stored, isLast ? writes : undefined);
      batch.del(key);
    }
    this.#keysDeleted += entries.length;
    const last = entries.at(-1);
    assert(!more || last !== undefined, 'an empty page claims to have a successor');
    const end = more && last !== undefined ? keyAfter(userKeyOf(last[0])) : (this.#ranges[this.#at] as KeyRange).end;
    const emptied = dataRange({ start: this.#from, end });
    batch.noteEmptied(emptied);
    ctx.workers.rangeEmptied(emptied, entries.length);
    if (more) {
      this.#from = end;
      return true;
    }
    this.#at++;
    const next = this.#ranges[this.#at];
    if (next !== undefined) {
      this.#from = next.start;
    }
    return next !== undefined;
  }
}
