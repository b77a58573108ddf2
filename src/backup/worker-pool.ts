/** Processes a queue of items, a limited number at a time. The first failure stops all work, and is the one that is reported. */
import { onAbort } from '../base/abort.ts';

export interface Worker<Item> {
  /** Aborts when the caller's signal does, or when any item has failed. */
  readonly signal: AbortSignal;
  /** Adds an item at the front of the queue. */
  readonly add: (item: Item) => void;
  /** Stops the pool, for a failure that the item's promise would report only later. */
  readonly fail: (error: unknown) => void;
}

export interface PoolOptions {
  readonly concurrency: number;
  readonly signal: AbortSignal | undefined;
}

/** Settles only when no item is being processed any more. */
export async function runWorkers<Item>(
  items: readonly Item[],
  { concurrency, signal }: PoolOptions,
  work: (item: Item, worker: Worker<Item>) => Promise<void>,
): Promise<void> {
  signal?.throwIfAborted();
  // The next item is the last one.
  const queue = items.toReversed();
  const running = new Set<Promise<void>>();
  const stop = new AbortController();
  const worker: Worker<Item> = {
    signal: stop.signal,
    add: (item) => {
      queue.push(item);
      startQueued();
    },
    fail: (error) => stop.abort(error),
  };
  function startQueued(): void {
    while (queue.length > 0 && running.size < concurrency && !stop.signal.aborted) {
      const item = queue.pop() as Item;
      // The work begins only after it was counted, because it may add items immediately.
      const done: Promise<void> = Promise.resolve()
        .then(() => work(item, worker))
        .catch(worker.fail)
        .then(() => {
          running.delete(done);
          startQueued();
        });
      running.add(done);
    }
  }
  const forgetSignal = signal && onAbort(signal, () => worker.fail(signal.reason));
  startQueued();
  while (running.size > 0) {
    await Promise.all(running);
  }
  forgetSignal?.();
  stop.signal.throwIfAborted();
}
