/**
 * Who may still read at an earlier timestamp. A client claims that with the request for the timestamp, and a store learns it with the
 * timestamp of a write. So every write with a higher timestamp knows of the reader, in whichever region it is.
 */
import type { Clock } from '../../env/clock.ts';
import type { ReaderClaim } from '../../meta/txn.ts';

/** Further clients share one claim, which they cannot withdraw. */
const CLIENTS_MAX = 10_000;
const SHARED = -1;
/** A claim is widened by this much at both ends, because requests take time to arrive. */
const MARGIN_MS = 5_000;
const MARGINS_PER_HISTORY = 4;
/** A new leader waits this long for the claims that its predecessor had not stored yet. */
const TAKEOVER_MS = 10_000;

interface Claim {
  readonly sequence: number;
  readonly sinceMs: number;
  readonly untilMs: number;
}

export class Readers {
  readonly marginMs: number;
  readonly #clock: Clock;
  readonly #historyMs: number;
  readonly #clientsMax: number;
  readonly #claims = new Map<number, Claim>();
  /** Those that need the old values of plain writes. */
  readonly #needy = new Map<number, Claim>();

  constructor(clock: Clock, historyMs: number, clientsMax: number = CLIENTS_MAX) {
    this.#clientsMax = clientsMax;
    this.#clock = clock;
    this.#historyMs = historyMs;
    this.marginMs = Math.min(MARGIN_MS, historyMs / MARGINS_PER_HISTORY);
  }

  /** @param leftMs what the previous leader last stored of {@link leftMs} */
  takeOver(leftMs: number = Infinity): void {
    this.#share(this.#historyMs, Math.max(leftMs, TAKEOVER_MS));
  }

  /** A client that makes no claim, such as TiKV's, gets the whole history. */
  note(claim: ReaderClaim | undefined): void {
    if (claim === undefined) {
      this.#share(0, Infinity);
      return;
    }
    const { client, sequence, ageMs, leftMs, needsOldValues } = claim;
    const before = this.#claims.get(client);
    if (before === undefined ? leftMs === 0 : sequence < before.sequence) {
      return;
    }
    if (before === undefined && this.#claims.size >= this.#clientsMax) {
      this.#share(ageMs, leftMs);
    } else {
      this.#set(client, this.#claim(sequence, ageMs, leftMs), needsOldValues);
    }
  }

  get needOldValues(): boolean {
    for (const [client, { untilMs }] of this.#needy) {
      if (untilMs > this.#clock.monoMs()) {
        return true;
      }
      this.#needy.delete(client);
    }
    return false;
  }

  /** Returns how far the safe point must stay behind the present. */
  reachMs(): number {
    const nowMs = this.#clock.monoMs();
    const oldestMs = this.#live().reduce((oldest, { sinceMs }) => Math.min(oldest, sinceMs), nowMs);
    return Math.min(this.#historyMs, Math.ceil(nowMs - oldestMs + this.marginMs));
  }

  /** Returns for how long the last reader may continue. */
  leftMs(): number {
    const nowMs = this.#clock.monoMs();
    return Math.ceil(
      this.#live().reduce((last, { untilMs }) => Math.max(last, untilMs - this.marginMs), nowMs) - nowMs,
    );
  }

  #claim(sequence: number, ageMs: number, leftMs: number): Claim {
    const nowMs = this.#clock.monoMs();
    return { sequence, sinceMs: nowMs - ageMs, untilMs: nowMs + Math.min(leftMs, this.#historyMs) + this.marginMs };
  }

  #share(ageMs: number, leftMs: number): void {
    const added = this.#claim(0, ageMs, leftMs);
    const { sinceMs, untilMs } = this.#claims.get(SHARED) ?? added;
    this.#set(
      SHARED,
      { ...added, sinceMs: Math.min(sinceMs, added.sinceMs), untilMs: Math.max(untilMs, added.untilMs) },
      true,
    );
  }

  #set(client: number, claim: Claim, needsOldValues: boolean): void {
    this.#claims.set(client, claim);
    if (needsOldValues) {
      this.#needy.set(client, claim);
    } else {
      this.#needy.delete(client);
    }
  }

  #live(): Claim[] {
    const nowMs = this.#clock.monoMs();
    for (const [client, { untilMs }] of this.#claims) {
      if (untilMs <= nowMs) {
        this.#claims.delete(client);
        this.#needy.delete(client);
      }
    }
    return [...this.#claims.values()];
  }
}
