/**
 * Limits the keys that one large transaction has in flight. A store that gets all of them together answers nothing for seconds, not
 * even a probe or a heartbeat. The window follows the time that requests spend in queues, so distance alone does not narrow it.
 */
import { BATCH_KEYS_MAX } from '../core/defaults.ts';
import type { Clock } from '../../env/clock.ts';

const FIRST_KEYS: number = 4 * BATCH_KEYS_MAX;
const KEYS_MIN: number = 2 * BATCH_KEYS_MAX;
const QUEUED_MS_MAX = 100;

export class KeyWindow {
  readonly #clock: Clock;
  #keysMax = FIRST_KEYS;
  #inFlight = 0;
  #fastestMs = Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isFull(): boolean {
    return this.#inFlight >= this.#keysMax;
  }

  /** `request` must not reject. */
  async track(keys: number, request: Promise<void>): Promise<void> {
    const sentMs = this.#clock.monoMs();
    this.#inFlight += keys;
    await request;
    const tookMs = this.#clock.monoMs() - sentMs;
    this.#inFlight -= keys;
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    const isQueued = tookMs - this.#fastestMs > QUEUED_MS_MAX;
    this.#keysMax = Math.max(KEYS_MIN, this.#keysMax + (isQueued ? -keys : keys) / 2);
  }
}
