/**
 * How long the leases of one process last. Each message of a leader states the promise that it asks for, and each answer states the
 * longest promise that the follower keeps. A lease is never longer than either, so processes with different settings are safe together.
 */
import { type Message, MsgType } from './types.ts';

export interface Timing {
  readonly tickMs: number;
  readonly heartbeatTicks: number;
  readonly electionTicks: number;
  readonly leaderLeaseMs: number;
}

/** With this setting, the lease grows with the round trip. Any other setting is a fixed length. */
export const DEFAULT_LEASE_MS = 250;
/** A leader's clock may run at this share of the speed of a follower's. */
export const CLOCK_RATIO_MIN: number = 8 / 9;
/** A lease is renewed when half of it is left, and the answer should arrive well before its end. */
const ROUND_TRIPS = 4;
const MARGIN_MS = 150;
/** A long round trip and a short promise are remembered for this many election timeouts. */
const MEMORY_TIMEOUTS = 3;

const periodicLeaseMs = ({ heartbeatTicks, tickMs }: Timing): number => 2.25 * heartbeatTicks * tickMs;

export const electionTimeoutMs = ({ electionTicks, tickMs }: Timing): number => electionTicks * tickMs;

export const asksForPromise = ({ type }: Message): boolean => type === MsgType.App || type === MsgType.Heartbeat;

interface Earlier {
  readonly ms: number;
  readonly untilMs: number;
}

export class LeaseLength {
  /** The longest promise that this process keeps, on the leader's clock. The first tick of its election timeout may come immediately. */
  readonly promiseMs: number;
  readonly #timing: Timing;
  #ms: number;
  /** The shorter lengths that applied to earlier messages. */
  #before: readonly Earlier[] = [];
  /** The shortest promise that was stated recently, and the ticks since then. */
  #limitMs: number;
  #limitAge = 0;
  /** The longest recent round trip, and the ticks since then. */
  #roundTripMs = 0;
  #roundTripAge = 0;
  readonly #lastRoundTrips: Map<number, number> = new Map();

  constructor(timing: Timing) {
    this.#timing = timing;
    this.promiseMs = Math.max(1, Math.floor(CLOCK_RATIO_MIN * (electionTimeoutMs(timing) - timing.tickMs)));
    this.#limitMs = this.promiseMs;
    this.#ms = Math.min(timing.leaderLeaseMs, this.promiseMs);
  }

  /** The length that messages ask for now. */
  get ms(): number {
    return Math.ceil(this.#ms);
  }

  /** The length to which the lease can grow. */
  get longestMs(): number {
    const { leaderLeaseMs } = this.#timing;
    return leaderLeaseMs === DEFAULT_LEASE_MS ? this.#limitMs : Math.min(leaderLeaseMs, this.#limitMs);
  }

  /** Returns the end of a lease that counts from this time. Any message since then may have been the one that was answered. */
  endOf(sentAtMs: number): number {
    let shortestMs = this.#ms;
    for (let i = 0; i < this.#before.length; i++) {
      const { ms, untilMs } = this.#before[i] as Earlier;
      shortestMs = sentAtMs <= untilMs ? Math.min(shortestMs, ms) : shortestMs;
    }
    return sentAtMs + shortestMs;
  }

  /** Call this for every message before it is sent. */
  stamp(message: Message): void {
    message.promiseMs = asksForPromise(message) ? this.ms : this.promiseMs;
  }

  /** Call this before an answer counts. */
  notePromise(promiseMs: number): void {
    if (promiseMs <= this.#limitMs) {
      this.#limitMs = promiseMs;
      this.#limitAge = 0;
      this.#ms = Math.min(this.#ms, promiseMs);
    }
  }

  /** A round trip counts when two in a row from the same source took that long, because a longer lease delays a failover. */
  noteRoundTrip(source: number, ms: number): void {
    this.noteDelay(Math.min(ms, this.#lastRoundTrips.get(source) ?? 0));
    this.#lastRoundTrips.set(source, ms);
  }

  /** Makes the lease long enough for renewals that take this time. */
  noteDelay(ms: number): void {
    if (ms >= this.#roundTripMs || this.#roundTripAge >= MEMORY_TIMEOUTS * this.#timing.electionTicks) {
      this.#roundTripMs = ms;
      this.#roundTripAge = 0;
    }
  }

  /** @param isPeriodic the lease is not renewed on demand, so it must last for two heartbeat intervals */
  tick(nowMs: number, isPeriodic: boolean): void {
    const { leaderLeaseMs, electionTicks } = this.#timing;
    this.#roundTripAge++;
    if (++this.#limitAge >= MEMORY_TIMEOUTS * electionTicks) {
      this.#limitMs = this.promiseMs;
    }
    const neededMs = Math.max(
      MARGIN_MS + ROUND_TRIPS * this.#roundTripMs,
      isPeriodic ? periodicLeaseMs(this.#timing) + 2 * this.#roundTripMs : 0,
    );
    const ms = Math.min(this.longestMs, Math.max(leaderLeaseMs, neededMs));
    if (ms > this.#ms) {
      const recent = this.#before.filter(({ untilMs }) => nowMs - untilMs < this.promiseMs);
      this.#before = [...recent, { ms: this.#ms, untilMs: nowMs }];
    }
    this.#ms = ms;
  }
}
