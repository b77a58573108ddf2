/** Bounded steps that background jobs are made of. */
import type { KeyRange } from '../../base/key-range.ts';
import type { WriteBatch } from '../../env/engine.ts';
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
  isReplica: boolean = false,
): Promise<unknown> =>
  deleteRanges(ctx.engine, ranges, { batchKeys: ctx.config.cleanBatchKeys, isReplica }, (batch) => {
    queue.checkpoint();
    return writeBatch(ctx, batch);
  });
