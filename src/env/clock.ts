/** Time. Nothing outside `env/real` may touch the platform's clocks or timers. */

import { onAbort } from '../base/abort.ts';

declare const timerBrand: unique symbol;
export type TimerId = number & { readonly [timerBrand]: 'TimerId' };

export interface Clock {
  /** Monotonic milliseconds with a fraction; for leases, timeouts and measuring. Never goes back, may drift or pause. */
  monoMs(): number;
  /** Unix time in milliseconds; may jump both ways. For TTL input and log lines only. */
  wallMs(): number;
  /** The CPU time that the process has used. Only the platform's clock has it. */
  cpuMs?(): number;
  /** The time for which the event loop has not been idle, including waits for a CPU. Only the platform's clock has it. */
  busyMs?(): number;
  /** Calls `fn` once after at least `delayMs` (0 to 2^31-1). `tag` names the timer in traces. */
  setTimer(delayMs: number, fn: () => void, tag: string): TimerId;
  /** Cancels a timer. Like `clearTimeout`, it ignores undefined, and timers that are unknown or have fired. */
  clearTimer(timer: TimerId | undefined): void;
  /** Calls `fn` after the current handler and the inputs already waiting for this turn of the event loop. */
  defer(fn: () => void, tag: string): void;
}

/** Resolves after `delayMs`. Rejects with the signal's reason when `signal` aborts first. */
export function sleep(clock: Clock, delayMs: number, tag: string, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) {
      reject(signal.reason as Error);
      return;
    }
    let forget: (() => void) | undefined;
    const timer = clock.setTimer(
      delayMs,
      () => {
        forget?.();
        resolve();
      },
      tag,
    );
    if (signal !== undefined) {
      forget = onAbort(signal, () => {
        clock.clearTimer(timer);
        reject(signal.reason as Error);
      });
    }
  });
}
