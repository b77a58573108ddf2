/**
 * Orders the updates that one client makes to the same key. If they ran at the same time, all but one would fail their
 * compare-and-swap and have to start again. This is not an `async-mutex`, because each waiter has a deadline on the clock of
 * `src/env`, and a mutex cannot remove a single waiter.
 */
import { onAbort } from '../../base/abort.ts';
import type { Clock } from '../../env/clock.ts';

interface Waiter {
  readonly grant: () => void;
}

export class KeyTurns {
  readonly #clock: Clock;
  /** The callers for each key, in order of arrival. The first one has the turn. */
  readonly #queues = new Map<string, Set<Waiter>>();
  /** The number of application callbacks that are running for each key. */
  readonly #callbacks = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Waits for the turn and resolves with the function that ends it. The timeout and the signal end both the wait and the
   * turn, so a caller that hangs does not block the key.
   */
  take(key: string, timeoutMs: number, signal: AbortSignal | undefined): Promise<() => void> {
    const queue = this.#queues.getOrInsertComputed(key, () => new Set());
    return new Promise((resolve) => {
      const waiter: Waiter = { grant: () => resolve(leave) };
      const leave = (): void => {
        if (queue.delete(waiter)) {
          this.#clock.clearTimer(timer);
          forgetSignal?.();
          waiter.grant();
          const [next] = queue;
          if (next === undefined) {
            this.#queues.delete(key);
          } else {
            next.grant();
          }
        }
      };
      const timer = this.#clock.setTimer(Math.max(0, timeoutMs), leave, 'client-turn');
      const forgetSignal = signal === undefined ? undefined : onAbort(signal, leave);
      queue.add(waiter);
      if (queue.size === 1) {
        waiter.grant();
      }
    });
  }

  /** Whether the application is computing a new value for the key. An update that starts now may be a part of that computation. */
  isInCallback(key: string): boolean {
    return this.#callbacks.has(key);
  }

  async runCallback<T>(key: string, callback: () => Promise<T>): Promise<T> {
    this.#callbacks.set(key, (this.#callbacks.get(key) ?? 0) + 1);
    try {
      return await callback();
    } finally {
      const left = (this.#callbacks.get(key) ?? 1) - 1;
      if (left === 0) {
        this.#callbacks.delete(key);
      } else {
        this.#callbacks.set(key, left);
      }
    }
  }
}
