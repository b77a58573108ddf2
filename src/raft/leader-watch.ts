/**
 * Decides when the followers of one process may replace the leaders of another without waiting for their random election timeouts:
 * after its connection has closed, or after it has been silent for one election timeout. Neither proves that it has stopped, so a
 * process is lost only when every promise that it asked for has ended.
 */
import { CLOCK_RATIO_MIN, electionTimeoutMs, type Timing } from './lease-length.ts';

/** A running process is never silent for this many heartbeat intervals, however short its lease is. */
const SILENT_INTERVALS = 1.25;
/** A process counts as idle for this many heartbeat intervals after a gap of more than one tick between its messages. */
const IDLE_INTERVALS = 2;

interface Watched {
  heardAtMs: number;
  idleUntilMs: number;
  promisedUntilMs: number;
  closedAtMs: number;
  hasTimer: boolean;
  silentTicks: number;
}

interface Timers {
  monoMs(): number;
  setTimer(delayMs: number, fn: () => void, tag: string): unknown;
}

export class LeaderWatch {
  readonly #clock: Timers;
  readonly #timing: Timing;
  readonly #onLost: (id: number) => void;
  readonly #watched: Map<number, Watched> = new Map();
  readonly #lost: Set<number> = new Set();
  /** The end of the promises that were given before this process started. */
  readonly #inheritedUntilMs: number;

  constructor(clock: Timers, timing: Timing, onLost: (id: number) => void) {
    this.#clock = clock;
    this.#timing = timing;
    this.#onLost = onLost;
    this.#inheritedUntilMs = clock.monoMs() + electionTimeoutMs(timing);
  }

  get hasLost(): boolean {
    return this.#lost.size > 0;
  }

  /** The answer holds only in this turn, because the next message of that process may renew a lease. */
  isLost(id: number): boolean {
    return this.#lost.has(id);
  }

  /** Call this when a message arrives that can renew a lease. A message that asks for 0 gets a whole election timeout. */
  promise(id: number, askedMs: number): void {
    let other = this.#watched.get(id);
    if (other === undefined) {
      const promisedUntilMs = this.#inheritedUntilMs;
      other = { heardAtMs: -Infinity, idleUntilMs: 0, promisedUntilMs, closedAtMs: 0, hasTimer: false, silentTicks: 0 };
      this.#watched.set(id, other);
    }
    const lengthMs = askedMs === 0 ? electionTimeoutMs(this.#timing) : askedMs / CLOCK_RATIO_MIN;
    const nowMs = this.#clock.monoMs();
    const { tickMs, heartbeatTicks } = this.#timing;
    if (nowMs - other.heardAtMs > tickMs) {
      other.idleUntilMs = nowMs + IDLE_INTERVALS * heartbeatTicks * tickMs;
    }
    other.heardAtMs = nowMs;
    other.promisedUntilMs = Math.max(other.promisedUntilMs, nowMs + lengthMs);
    other.silentTicks = 0;
    this.#lost.delete(id);
  }

  /** Silence is counted in ticks, so that a pause of this process does not count. */
  tick(): void {
    const { electionTicks, heartbeatTicks, tickMs } = this.#timing;
    for (const [id, other] of this.#watched) {
      const { heardAtMs } = other;
      // An idle process may have been running until its next heartbeat was due, so its silence counts from then.
      const ticks = electionTicks + (heardAtMs < other.idleUntilMs ? heartbeatTicks : 0);
      // The first tick may have come at once, so a timer waits for the rest of the time.
      if (++other.silentTicks === ticks) {
        const dueMs = Math.max(other.promisedUntilMs, heardAtMs + ticks * tickMs);
        const lose = (): void => (other.heardAtMs === heardAtMs && !this.#lost.has(id) ? this.#lose(id) : undefined);
        this.#clock.setTimer(Math.ceil(Math.max(0, dueMs - this.#clock.monoMs())), lose, 'leader-watch');
      }
    }
  }

  #lose(id: number): void {
    this.#lost.add(id);
    this.#onLost(id);
  }

  /** Call this when the connection to a process has broken, or could not be opened. */
  onClosed(id: number): void {
    const other = this.#watched.get(id);
    if (other !== undefined && !this.#lost.has(id)) {
      other.closedAtMs = this.#clock.monoMs();
      if (!other.hasTimer) {
        this.#checkAfter(0, id, other);
      }
    }
  }

  #checkAfter(delayMs: number, id: number, other: Watched): void {
    other.hasTimer = true;
    this.#clock.setTimer(delayMs, () => this.#check(id, other), 'leader-watch');
  }

  #check(id: number, other: Watched): void {
    const { tickMs, heartbeatTicks } = this.#timing;
    other.hasTimer = false;
    // The last messages of a dead process arrive on another connection, and may come a little after the close.
    if (other.heardAtMs > other.closedAtMs + tickMs) {
      return;
    }
    const silentAtMs = other.heardAtMs + SILENT_INTERVALS * heartbeatTicks * tickMs;
    const leftMs = Math.max(other.promisedUntilMs, silentAtMs) - this.#clock.monoMs();
    if (leftMs <= 0) {
      this.#lose(id);
    } else if (leftMs <= electionTimeoutMs(this.#timing)) {
      this.#checkAfter(Math.ceil(leftMs), id, other);
    }
  }
}
