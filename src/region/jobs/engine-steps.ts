/** Bounded steps that background jobs are made of. */
import type { KeyRange } from '../../base/key-range.ts';
import { storedRanges } from '../../engine/families.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import { deleteRanges } from '../../storage/pages.ts';
import type { StoreContext } from '../context.ts';
import type { JobQueue } from './job-queue.ts';

/** Resolves when the batch is durable. */
export const writeBatch = (ctx: Pick<StoreContext, 'write'>, batch: WriteBatch): Promise<void> =>
  new Promise((resolve) => ctx.write(batch, resolve));

/** Deletes ranges of stored keys as part of a job, which ends between two batches if the store stops. */
export const deleteInJob = (
  ctx: Pick<StoreContext, 'engine' | 'write' | 'config'>,
  ranges: readonly KeyRange[],
  queue: JobQueue,
): Promise<unknown> =>
  deleteRanges(ctx.engine, ranges, ctx.config.cleanBatchKeys, (batch) => {
    queue.checkpoint();
    return writeBatch(ctx, batch);
  });

/** Call this before the data of a replica is deleted, and the result afterwards, so that the engine frees its space. */
export async function measureRemoval(engine: Engine, range: KeyRange): Promise<() => void> {
  let bytes = 0;
  for (const stored of storedRanges(range)) {
    // The data may be corrupt, which can be the reason for its removal.
    bytes += (await engine.bytesInValueFiles?.(stored).catch(() => 0)) ?? 0;
  }
  return () => bytes > 0 && engine.noteRemoved?.(bytes);
}
