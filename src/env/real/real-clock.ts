/** The platform's clocks and timers behind the Clock seam. */
import type { Clock, TimerId } from '../clock.ts';

/** `setTimeout` fires after 1 ms, with only a warning, when asked for more. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

/**
 * A timer that fires so late was held up by a process that computed or was paused. Meanwhile things may have arrived that
 * nobody could read, such as the answer whose deadline this is: they are let in first.
 */
const LATE_MS = 250;

type Handle =
  | { readonly type: 'timeout'; readonly timeout: NodeJS.Timeout }
  | { readonly type: 'immediate'; readonly immediate: NodeJS.Immediate };

/** A clock whose owner can end. */
export interface RealClock extends Clock {
  /** Clears every timer that is left, so that none keeps an ended process alive. */
  stop(): void;
}

class PlatformClock implements RealClock {
  readonly #handles = new Map<TimerId | undefined, Handle>();
  readonly #keepsAlive: boolean;
  #lastId = 0;

  constructor(keepsAlive: boolean) {
    this.#keepsAlive = keepsAlive;
  }

  monoMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  cpuMs(): number {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  }

  busyMs(): number {
    return performance.eventLoopUtilization().active;
  }

  setTimer(delayMs: number, fn: () => void, _tag: string): TimerId {
    const id = ++this.#lastId as TimerId;
    this.#arm(id, this.monoMs() + delayMs, delayMs, fn);
    return id;
  }

  clearTimer(timer: TimerId | undefined): void {
    const handle = this.#handles.get(timer);
    this.#handles.delete(timer);
    if (handle?.type === 'timeout') {
      clearTimeout(handle.timeout);
    } else if (handle !== undefined) {
      clearImmediate(handle.immediate);
    }
  }

  stop(): void {
    for (const timer of [...this.#handles.keys()]) {
      this.clearTimer(timer);
    }
  }

  defer(fn: () => void, _tag: string): void {
    setImmediate(fn);
  }

  #arm(id: TimerId, dueMs: number, delayMs: number, fn: () => void): void {
    let isAwaited = delayMs <= 0;
    const fire = (): void => {
      // The platform counts from the start of its turn and may fire early; long delays come in several parts.
      const leftMs = dueMs - this.monoMs();
      if (leftMs > 0) {
        this.#arm(id, dueMs, leftMs, fn);
        return;
      }
      if (leftMs <= -LATE_MS && !isAwaited) {
        isAwaited = true;
        this.#handles.set(id, { type: 'immediate', immediate: setImmediate(fire) });
        return;
      }
      this.#handles.delete(id);
      fn();
    };
    const handle: Handle =
      delayMs <= 0
        ? { type: 'immediate', immediate: setImmediate(fire) }
        : { type: 'timeout', timeout: setTimeout(fire, Math.min(Math.ceil(delayMs), TIMEOUT_MS_MAX)) };
    if (!this.#keepsAlive && handle.type === 'timeout') {
      handle.timeout.unref();
    }
    this.#handles.set(id, handle);
  }
}

/** A clock on real time. Its timers keep the process alive until they fire or are cleared. */
export const realClock = (): RealClock => new PlatformClock(true);

/** A clock on real time for background work. Its timers do not keep the process alive. */
export const backgroundClock = (): Clock => new PlatformClock(false);
