/**
 * Applies an entry that deletes ranges. Their keys are deleted page by page, and the batch of the last page advances the applied
 * index. After a crash the entry is repeated and deletes the rest. The entry's other effects wait for that last batch, because
 * the repetition would otherwise compare against them.
 *
 * In a versioned region, a range deletion is the only operation of its entry, and does nothing if the range has a lock. Each page
 * keeps its old values in the batch that deletes them, so a crash loses none.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { runSteps } from '../../base/steps.ts';
import { KIB } from '../../base/units.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { NO_REVISION } from '../../meta/revision.ts';
import type { LockInfo } from '../../meta/txn.ts';
import { type Cursor, deletePage, type StoredPage } from '../../storage/pages.ts';
import { valueCursor, valuesIn, WriteBuffer } from '../../storage/values.ts';
import { locksIn, stateCursor, TxnRecords } from '../../storage/versions.ts';
import type { Applier } from '../apply/applier.ts';
import { type Applying, freeSpace, job, writePage } from '../apply/waits.ts';
import { finishWrite, startWrite, type Write } from '../apply/write-entry.ts';
import { isBiased } from '../bias.ts';
import type { EntryOutcome } from '../messages.ts';

/** Bytes of one page of keys to delete. */
const PAGE_BYTES: number = 256 * KIB;
const LOCK_PAGE_KEYS = 1024;
/** Each key of a versioned region also gets a state and an old value. */
const VERSIONED_PAGE_KEYS = 512;

export function* applyRangeDeletion(
  applier: Applier,
  write: Write,
  ranges: readonly KeyRange[],
): Applying<EntryOutcome> {
  const { ctx, region, pipeline } = applier;
  const locks = region.versioning === undefined ? [] : yield* findLocks(applier, ranges[0] as KeyRange);
  if (locks.length > 0) {
    pipeline.advance(write.entry);
    return { type: 'write-applied', results: [{ type: 'locked', locks }], firstRevision: NO_REVISION };
  }
  const result = runSteps(startWrite(applier, write));
  const cursor = valueCursor(ctx.engine, ranges);
  let page = yield* readPage(applier, write, cursor);
  while (!cursor.isDone) {
    const batch = ctx.engine.createBatch();
    const writes = new WriteBuffer(ctx.engine);
    deleteKeys(applier, write, page, batch, writes);
    writes.drainTo(batch);
    yield* writePage(applier, batch);
    page = yield* readPage(applier, write, cursor);
  }
  // Later entries may join the batch of the last page, and must then see its key states.
  deleteKeys(applier, write, page, pipeline.extras.batch, pipeline.writes);
  return finishWrite(applier, write, result);
}

/** Returns all locks of the first page that has any, so that they can be resolved together. */
function* findLocks(applier: Applier, range: KeyRange): Applying<readonly LockInfo[]> {
  const cursor = stateCursor(applier.ctx.engine, range);
  let locks: readonly LockInfo[] = [];
  while (locks.length === 0 && !cursor.isDone) {
    locks = locksIn(yield* job(applier, cursor.next({ limit: LOCK_PAGE_KEYS, maxBytes: PAGE_BYTES }), 'range-page'));
  }
  return locks;
}

function* readPage(applier: Applier, { command }: Write, cursor: Cursor): Applying<StoredPage> {
  const { ctx, region } = applier;
  const copiesValues = region.versioning !== undefined && command.stamp?.dropsOldValues !== true;
  if (copiesValues) {
    yield* freeSpace(applier);
  }
  const keys = Math.min(ctx.config.cleanBatchKeys, region.versioning === undefined ? Infinity : VERSIONED_PAGE_KEYS);
  const limit = isBiased(ctx.failpoints, 'bias::small-range-page', region.id) ? 1 : keys;
  return yield* job(applier, cursor.next({ limit, maxBytes: PAGE_BYTES, keysOnly: !copiesValues }), 'range-page');
}

function deleteKeys(applier: Applier, write: Write, page: StoredPage, batch: WriteBatch, writes: WriteBuffer): void {
  const { versioning } = applier.region;
  const { stamp } = write.command;
  if (versioning !== undefined) {
    const records = new TxnRecords(versioning, writes, writes, stamp);
    const fetchedTs = stamp?.timestamps?.[0] as bigint;
    valuesIn(page).forEach(([key, stored]) => records.keepDeleted(key, stored, fetchedTs));
  }
  deletePage(batch, page);
  batch.noteEmptied(page.covered, page.entries.length);
  applier.pipeline.extras.keysDeleted += page.entries.length;
}
