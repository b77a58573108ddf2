/** Lets callers wait until an operator has ended, or until PD has news of a region. */
import { onAbort } from '../../base/abort.ts';
import type { RegionId } from '../../base/ids.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { Operator } from './operator/operator.ts';

type Waiters = Map<number, Set<() => void>>;

export class OperatorWaits {
  readonly #ctx: LeaderContext;
  readonly #byOperator: Waiters = new Map();
  readonly #byRegion: Waiters = new Map();

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Resolves when the operator has ended, or after `waitMs`. */
  wait(operator: Operator, waitMs: number, signal?: AbortSignal): Promise<void> {
    return this.#wait(this.#byOperator, [operator.id], operator.hasEnded ? 0 : waitMs, signal);
  }

  /** Resolves when one of the regions reports or its operator ends, or after `waitMs`. */
  nextChange(regions: readonly RegionId[], waitMs: number): Promise<void> {
    return this.#wait(this.#byRegion, regions, waitMs);
  }

  onEnd(operator: Operator): void {
    this.#byOperator.get(operator.id)?.forEach((wake) => wake());
    this.onRegion(operator.regionId);
  }

  onRegion(region: RegionId): void {
    this.#byRegion.get(region)?.forEach((wake) => wake());
  }

  /** Ends all waits. */
  stop(): void {
    for (const waiters of [...this.#byOperator.values(), ...this.#byRegion.values()]) {
      waiters.forEach((wake) => wake());
    }
  }

  #wait(waiters: Waiters, ids: readonly number[], waitMs: number, signal?: AbortSignal): Promise<void> {
    if (waitMs <= 0 || this.#ctx.isClosed || signal?.aborted === true) {
      return Promise.resolve();
    }
    return new Promise<void>((resolve) => {
      const { clock } = this.#ctx.env;
      const timer = clock.setTimer(waitMs, () => wake(), 'pd-wait-operator');
      const wake = (): void => {
        clock.clearTimer(timer);
        for (const id of ids) {
          if (waiters.get(id)?.delete(wake) === true && waiters.get(id)?.size === 0) {
            waiters.delete(id);
          }
        }
        forget?.();
        resolve();
      };
      const forget = signal && onAbort(signal, wake);
      for (const id of ids) {
        waiters.set(id, (waiters.get(id) ?? new Set()).add(wake));
      }
    });
  }
}
