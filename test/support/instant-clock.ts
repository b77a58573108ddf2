/** A clock on which every wait ends immediately and moves the time forward, for code that sleeps between attempts. */
import type { Clock, TimerId } from '../../src/env/clock.ts';

export class InstantClock implements Clock {
  nowMs = 5_000_000;
  /** The delay of each timer so far. */
  readonly waits: number[] = [];

  monoMs(): number {
    return this.nowMs;
  }

  wallMs(): number {
    return this.nowMs;
  }

  setTimer(delayMs: number, fn: () => void): TimerId {
    this.nowMs += delayMs;
    this.defer(fn);
    return this.waits.push(delayMs) as TimerId;
  }

  /** Timers fire before anybody could cancel them. */
  clearTimer(): void {}

  defer(fn: () => void): void {
    queueMicrotask(fn);
  }
}
