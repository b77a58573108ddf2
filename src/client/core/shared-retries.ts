/**
 * Lets calls that keep failing for the same reason wait together. At each interval, one call of a group tries again. If it does not
 * return to the group, the reason has ended or changed, and all the others try too.
 */
import type { Clock, TimerId } from '../../env/clock.ts';
import type { Call } from './call.ts';
import { REGION_BACKOFF_CAP_MS } from './defaults.ts';

/** Two intervals resume a whole group, which is no later than a call's own backoff would. */
export const SHARED_RETRY_MS: number = REGION_BACKOFF_CAP_MS / 2;
/** A call starts a group after this many retries of its own, which outlast a split or a leader transfer. */
const OWN_RETRIES = 7;

interface Group {
  /** In the order of their turns. A call that has ended stays until the next interval. */
  calls: Call[];
  timer: TimerId;
}

export class SharedRetries {
  readonly #clock: Clock;
  readonly #retry: (call: Call) => void;
  readonly #groups = new Map<string, Group>();

  constructor(clock: Clock, retry: (call: Call) => void) {
    this.#clock = clock;
    this.#retry = retry;
  }

  /** Returns false if the call must retry on its own. */
  tryJoin(reason: string, call: Call): boolean {
    if (!this.#groups.has(reason) && call.backoffs > OWN_RETRIES) {
      this.#groups.set(reason, { calls: [], timer: this.#setTimer(reason, undefined) });
    }
    return this.#groups.get(reason)?.calls.push(call) !== undefined;
  }

  /** Retries all calls of a group now, because the reason has ended. */
  resume(reason: string): void {
    const group = this.#groups.get(reason);
    if (group !== undefined) {
      this.#groups.delete(reason);
      this.#clock.clearTimer(group.timer);
      group.calls.forEach((call) => call.phase === 'backoff' && this.#retry(call));
    }
  }

  stop(): void {
    this.#groups.forEach(({ timer }) => this.#clock.clearTimer(timer));
    this.#groups.clear();
  }

  #setTimer(reason: string, tried: Call | undefined): TimerId {
    return this.#clock.setTimer(SHARED_RETRY_MS, () => this.#onInterval(reason, tried), 'client-backoff');
  }

  #onInterval(reason: string, tried: Call | undefined): void {
    const group = this.#groups.get(reason) as Group;
    // A deadline says nothing about the outage. The calls that replace expired ones must still find their group.
    const isOver = tried !== undefined && !group.calls.includes(tried) && this.#clock.monoMs() < tried.dueMs;
    const due = group.calls.filter(({ phase }) => phase === 'backoff');
    if (isOver || group.calls.length === 0) {
      this.#groups.delete(reason);
    } else {
      group.calls = due.splice(1);
      group.timer = this.#setTimer(reason, due[0]);
    }
    // A retry can fail its call, whose handler may end the others.
    due.forEach((call) => call.phase === 'backoff' && this.#retry(call));
  }
}
