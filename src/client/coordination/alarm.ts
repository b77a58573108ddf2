/** Lets one loop sleep until a time, unless something wakes it earlier. */
import type { Clock } from '../../env/clock.ts';

const WAIT_MS_MAX = 60_000;

export class Alarm {
  readonly #clock: Clock;
  #wake: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** It may also resolve earlier. */
  wait(untilMs: number): Promise<void> {
    const clock = this.#clock;
    return new Promise((resolve) => {
      const delayMs = Math.min(WAIT_MS_MAX, Math.max(0, Math.ceil(untilMs - clock.monoMs())));
      const timer = clock.setTimer(delayMs, () => this.wake(), 'client-lock');
      this.#wake = () => {
        this.#wake = undefined;
        clock.clearTimer(timer);
        resolve();
      };
    });
  }

  wake(): void {
    this.#wake?.();
  }
}
