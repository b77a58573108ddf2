/** Whether a watch is in touch with all of its regions. */
import type { Clock, TimerId } from '../env/clock.ts';

/**
 * - `connecting`: the watch is not ready yet.
 * - `connected`: changes arrive as they happen.
 * - `reconnecting`: a region cannot be read. The watch keeps trying and loses nothing, but what it has delivered may be outdated.
 * - `closed`: the watch was closed or has failed.
 */
export type WatchState = 'connecting' | 'connected' | 'reconnecting' | 'closed';

/** @param cause why the watch is reconnecting, or why it has failed */
export type StateListener = (state: WatchState, cause: unknown) => void;

/** A split or a leader transfer interrupts a read for less than this, and is not reported. */
const GRACE_MS = 500;

export class Connection {
  state: WatchState = 'connecting';
  readonly #clock: Clock;
  readonly #onState: StateListener;
  /** The latest failure of each activity that is being retried. */
  #failing: Map<unknown, unknown> | undefined;
  #timer: TimerId | undefined;

  constructor(clock: Clock, onState: StateListener) {
    this.#clock = clock;
    this.#onState = onState;
  }

  onReady(): void {
    this.#enter('connected', undefined);
  }

  onFailure(activity: unknown, cause: unknown): void {
    this.#failing ??= new Map();
    this.#failing.set(activity, cause);
    if (this.state === 'connected') {
      const report = (): void => this.#enter('reconnecting', this.#failing?.values().next().value);
      this.#timer ??= this.#clock.setTimer(GRACE_MS, report, 'client-watch');
    }
  }

  onSuccess(activity: unknown): void {
    if (this.#failing?.delete(activity) === true && this.#failing.size === 0) {
      this.#enter('connected', undefined);
    }
  }

  onEnded(cause: unknown): void {
    this.#enter('closed', cause);
  }

  #enter(state: WatchState, cause: unknown): void {
    if (this.#timer !== undefined) {
      this.#clock.clearTimer(this.#timer);
      this.#timer = undefined;
    }
    if (this.state !== state && this.state !== 'closed') {
      this.state = state;
      this.#onState(state, cause);
    }
  }
}
