/**
 * An entry that deletes ranges: what else it does is computed, the keys in its ranges are being deleted page by page, in
 * batches of their own. A crash on the way repeats the entry, which deletes the rest.
 *
 * In a versioned region, the applier first searches the range for a lock, and does nothing if it finds one. Each page then keeps
 * its old values in the batch that deletes them, so a crash in between loses none.
 */
import type { RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import type { Engine } from '../../env/engine.ts';
import type { LockInfo } from '../../meta/txn.ts';
import type { Versioning } from '../../meta/versioning.ts';
import { type Cursor, deletePage, type StoredPage } from '../../storage/pages.ts';
import { locksIn, stateCursor, TxnRecords } from '../../storage/versions.ts';
import type { Pending } from '../apply/apply-batches.ts';
import { isBiased } from '../bias.ts';
import type { StoreContext } from '../context.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import type { WriteResult } from './execute.ts';
import { valueCursor, valuesIn, WriteBuffer } from '../../storage/values.ts';

/** Bytes of one page of keys to delete. */
const PAGE_BYTES: number = 256 * KIB;
const LOCK_PAGE_KEYS = 1024;
/** Each key of a versioned region also gets a state and an old value. */
const VERSIONED_PAGE_KEYS = 512;

/** The applier receives the page as a `range-page` message. */
function askForPage(ctx: StoreContext, region: RegionId, cursor: Cursor, limit: number, keysOnly: boolean): void {
  cursor.next({ limit, maxBytes: PAGE_BYTES, keysOnly }).then(
    (page) => ctx.router.toApply(region, { type: 'range-page', page }),
    (cause: unknown) => stopOnReadFailure(ctx, `keys of region ${region}`, cause),
  );
}

export class LockSearch {
  /** All locks of the first page that has any, so that they can be resolved together. */
  found: readonly LockInfo[] = [];
  readonly #cursor: Cursor;

  constructor(engine: Engine, range: KeyRange) {
    this.#cursor = stateCursor(engine, range);
  }

  askForPage(ctx: StoreContext, region: RegionId): void {
    askForPage(ctx, region, this.#cursor, LOCK_PAGE_KEYS, false);
  }

  /** Returns whether another page must be read. */
  takePage(page: StoredPage): boolean {
    this.found = locksIn(page);
    return page.more && this.found.length === 0;
  }
}

interface Versioned {
  readonly versioning: Versioning;
  readonly fetchedTs: bigint;
  readonly dropsOldValues?: boolean | undefined;
}

/** All earlier entries must be durable, because the pages are read from the engine. */
export class RangeDeletion {
  /** The results of the other operations of the entry. */
  readonly written: WriteResult;
  keysDeleted = 0;
  readonly #cursor: Cursor;
  readonly #versioned: Versioned | undefined;

  constructor(engine: Engine, ranges: readonly KeyRange[], written: WriteResult, versioned?: Versioned) {
    this.#cursor = valueCursor(engine, ranges);
    this.written = written;
    this.#versioned = versioned;
  }

  get copiesValues(): boolean {
    return this.#versioned !== undefined && this.#versioned.dropsOldValues !== true;
  }

  askForPage(ctx: StoreContext, region: RegionId): void {
    const keys = Math.min(ctx.config.cleanBatchKeys, this.#versioned === undefined ? Infinity : VERSIONED_PAGE_KEYS);
    const limit = isBiased(ctx.failpoints, 'bias::small-range-page', region) ? 1 : keys;
    askForPage(ctx, region, this.#cursor, limit, !this.copiesValues);
  }

  /** Deletes the keys of a page. Returns whether another page must be read once the batch is durable. */
  takePage(engine: Engine, page: StoredPage, { batch, writes }: Pick<Pending, 'batch' | 'writes'>): boolean {
    const isLast = this.#cursor.isDone;
    if (this.#versioned !== undefined) {
      const { versioning, fetchedTs, dropsOldValues } = this.#versioned;
      // Later entries may join the batch of the last page, and must then see its key states.
      const buffer = isLast ? writes : new WriteBuffer(engine);
      const records = new TxnRecords(versioning, buffer, buffer, dropsOldValues);
      valuesIn(page).forEach(([key, stored]) => records.keepDeleted(key, stored, fetchedTs));
      if (!isLast) {
        buffer.drainTo(batch);
      }
    }
    deletePage(batch, page);
    batch.noteEmptied(page.covered, page.entries.length);
    this.keysDeleted += page.entries.length;
    return !isLast;
  }
}
