/** Bounded steps that background jobs are made of. */
import type { KeyRange } from '../../base/key-range.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { deleteRanges } from '../../storage/pages.ts';
import type { StoreContext } from '../context.ts';
import type { JobQueue } from './job-queue.ts';

/** Resolves when the batch is durable. */
export const writeBatch = (ctx: Pick<StoreContext, 'write'>, batch: WriteBatch): Promise<void> =>
  new Promise((resolve) => ctx.write(batch, resolve));

interface DeleteOptions {
  /** The ranges hold the data of a replica. */
  readonly isReplica?: boolean;
  /** Is asked in the turn in which a batch is submitted. False ends the deletion, and is then its result. */
  readonly mayWrite?: () => boolean;
  readonly onWritten?: () => void;
  readonly batchKeys?: number;
}

/**
 * Deletes ranges of stored keys as part of a job, which gives way between two batches and ends there if the store stops. The engine
 * learns of each range in which something was deleted, because it may otherwise never free that space.
 */
export async function deleteInJob(
  ctx: Pick<StoreContext, 'engine' | 'write' | 'config'>,
  ranges: readonly KeyRange[],
  queue: JobQueue,
  { mayWrite, onWritten, ...options }: DeleteOptions = {},
): Promise<boolean> {
  for (const range of ranges) {
    let hasDeleted = false;
    const isDone = await deleteRanges(
      ctx.engine,
      [range],
      { batchKeys: ctx.config.cleanBatchKeys, ...options },
      async (batch) => {
        queue.checkpoint();
        if (mayWrite?.() === false) {
          return false;
        }
        await writeBatch(ctx, batch);
        hasDeleted = true;
        onWritten?.();
        return queue.giveWay();
      },
    );
    if (hasDeleted) {
      ctx.engine.garbage?.measured(range, 0);
    }
    if (!isDone) {
      return false;
    }
  }
  return true;
}
