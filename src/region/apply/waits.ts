/**
 * The ways in which a command can wait. A command that waits is a generator: it yields the type of the message that it needs,
 * and the apply FSM resumes it when such a message arrives. Unlike an async function, it therefore runs only inside a round of
 * the store, and never after the FSM has stopped. No other entry of the region is executed in the meantime.
 */
import type { Region } from '../../meta/region.ts';
import type { StoreContext } from '../context.ts';
import type { ApplyTask } from '../messages.ts';

/** The messages that can end a wait. All others are queued. */
export type WakeUp = Extract<
  ApplyTask,
  { type: 'batch-written' | 'hash-computed' | 'range-page' | 'released' | 'retry' }
>;

export type Applying<T> = Generator<WakeUp['type'], T, WakeUp>;

export interface Waiter {
  readonly ctx: StoreContext;
  readonly region: Region;
  readonly pipeline: { readonly isDurable: boolean; flush(): void };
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
