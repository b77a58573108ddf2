/** Lets callers wait until an operator has ended. */
import { onAbort } from '../../base/abort.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { Operator } from './operator/operator.ts';

export class OperatorWaits {
  readonly #ctx: LeaderContext;
  readonly #waiters = new Map<number, Set<() => void>>();

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Resolves when the operator has ended, or after `waitMs`. */
  async wait(operator: Operator, waitMs: number, signal?: AbortSignal): Promise<void> {
    if (operator.hasEnded || waitMs <= 0 || this.#ctx.isClosed || signal?.aborted === true) {
      return;
    }
    const waiters = this.#waiters.get(operator.id) ?? new Set();
    this.#waiters.set(operator.id, waiters);
    await new Promise<void>((resolve) => {
      const { clock } = this.#ctx.env;
      const timer = clock.setTimer(waitMs, () => wake(), 'pd-wait-operator');
      const wake = (): void => {
        clock.clearTimer(timer);
        waiters.delete(wake);
        forget?.();
        resolve();
      };
      const forget = signal && onAbort(signal, wake);
      waiters.add(wake);
    });
    if (waiters.size === 0) {
      this.#waiters.delete(operator.id);
    }
  }

  onEnd(operator: Operator): void {
    for (const wake of this.#waiters.get(operator.id) ?? []) {
      wake();
    }
  }

  /** Ends all waits. */
  stop(): void {
    this.#waiters.forEach((waiters) => waiters.forEach((wake) => wake()));
  }
}
