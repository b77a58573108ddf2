/**
 * The ways in which a command can wait. A command that waits is a generator: it yields the type of the message that it needs,
 * and the apply FSM resumes it when such a message arrives. Unlike an async function, it therefore runs only inside a round of
 * the store, and never after the FSM has stopped. No other entry of the region is executed in the meantime.
 */
import { sleep } from '../../env/clock.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import type { StoreContext } from '../context.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import { writeBatch } from '../jobs/engine-steps.ts';
import { isOutOfSpace } from '../maintenance/room.ts';
import type { ApplyTask } from '../messages.ts';
import type { Pipeline } from './pipeline.ts';

const SPACE_CHECK_MS = 250;

/** The messages that can end a wait. All others are queued. */
export type WakeUp = Extract<
  ApplyTask,
  { type: 'batch-written' | 'hash-computed' | 'range-page' | 'released' | 'retry' }
>;

export type Applying<T> = Generator<WakeUp['type'], T, WakeUp>;

export interface Waiter {
  readonly ctx: StoreContext;
  readonly region: Region;
  readonly pipeline: Pipeline;
}

export function* message<Type extends WakeUp['type']>(type: Type): Applying<Extract<WakeUp, { type: Type }>> {
  return (yield type) as Extract<WakeUp, { type: Type }>;
}

/** Waits until the engine has all earlier entries. This submits the pending batch, so take `batch` or `writes` only afterwards. */
export function* durable({ pipeline }: Waiter): Applying<void> {
  pipeline.flush();
  while (!pipeline.isDurable) {
    yield* message('batch-written');
  }
}

/** Lets the other regions of the store run first. */
export function* nextRound({ ctx, region }: Waiter): Applying<void> {
  ctx.router.toApply(region.id, { type: 'retry' });
  yield* message('retry');
}

/** Waits for work outside the round, which reports its end with a message of the given type. A failure stops the store. */
export function* job<T>(
  { ctx, region }: Waiter,
  work: Promise<T>,
  type: 'retry' | 'range-page' = 'retry',
): Applying<T> {
  const results: T[] = [];
  work.then(
    (result) => {
      results.push(result);
      ctx.router.toApply(region.id, { type });
    },
    (cause: unknown) => stopOnReadFailure(ctx, `keys of region ${region.id}`, cause),
  );
  while (results.length === 0) {
    yield* message(type);
  }
  return results[0] as T;
}

export const delay = (waiter: Waiter, delayMs: number, tag: string): Applying<void> =>
  job(waiter, sleep(waiter.ctx.clock, delayMs, tag));

/** Writes a part of an entry's effects in a batch of its own, which does not advance the applied index. */
export const writePage = (waiter: Waiter, batch: WriteBatch): Applying<void> =>
  job(waiter, writeBatch(waiter.ctx, batch));

/** The leader admits a write that fits on a majority, so the other replicas may have to wait before it or in the middle of it. */
export function* freeSpace(waiter: Waiter): Applying<void> {
  const { ctx, region } = waiter;
  while (isOutOfSpace(region, ctx.cluster, ctx.storeId)) {
    ctx.cluster.space.noteNeed(0);
    yield* delay(waiter, SPACE_CHECK_MS, 'apply-without-space');
  }
}
