/**
 * Leader lease: how long a leader may answer reads without asking its followers.
 *
 * Bound = time *before* the message that a quorum acknowledged was sent, plus the lease length, all on this process's
 * {@link LeaseClock} (TiKV components/raftstore/src/store/util.rs Lease). Voters refuse other candidates for at least
 * that length (`lease-length.ts`), so no other leader can exist inside the bound.
 * After asking another peer to take over that argument is void for the rest
 * of the term (TimeoutNow may arrive late), hence `forbid`.
 */
import type { LeaseLength } from './lease-length.ts';

export class Lease {
  readonly #length: LeaseLength;
  /** The end is not stored, because a voter that joins later may promise less than those that granted the lease. */
  #fromMs = -Infinity;
  /** Renewals from messages sent before this time do not count. */
  #suspectedAtMs = 0;
  /** Term in which no lease may be held. */
  #forbiddenTerm = 0;

  constructor(length: LeaseLength) {
    this.#length = length;
  }

  /** A quorum acknowledged something sent at `sentAtMs` in `term`. */
  renew(sentAtMs: number, term: number): void {
    if (this.#counts(sentAtMs, term)) {
      this.#fromMs = Math.max(this.#fromMs, sentAtMs);
    }
  }

  /** Returns whether such a renewal alone would make the lease valid at `nowMs`. */
  wouldCover(sentAtMs: number, term: number, nowMs: number, length: LeaseLength): boolean {
    return this.#counts(sentAtMs, term) && nowMs < length.endOf(sentAtMs);
  }

  #counts(sentAtMs: number, term: number): boolean {
    return term !== this.#forbiddenTerm && sentAtMs >= this.#suspectedAtMs;
  }

  isValid(nowMs: number): boolean {
    return nowMs < this.#length.endOf(this.#fromMs);
  }

  /** Milliseconds left; 0 if expired. */
  remaining(nowMs: number): number {
    return Math.max(0, this.#length.endOf(this.#fromMs) - nowMs);
  }

  expire(): void {
    this.#fromMs = -Infinity;
  }

  /** From now on only acknowledgements of messages sent at or after `nowMs` renew the lease. */
  suspect(nowMs: number): void {
    this.#fromMs = -Infinity;
    this.#suspectedAtMs = nowMs;
  }

  /** No lease for the rest of `term`. */
  forbid(term: number): void {
    this.#fromMs = -Infinity;
    this.#forbiddenTerm = term;
  }
}

/** A forward difference between the clocks below this is rounding, or a clock that is being slewed. */
const SKEW_MIN_MS = 2;
/** A smaller difference may come from a process that was preempted between its readings of the two clocks. */
const SUSPENSION_MIN_MS = 1_000;

/**
 * Time for leases. A virtual machine that is suspended may find its monotonic clock where it left it, while others have
 * waited out its lease and elected somebody else. Its wall clock tells: whatever that gained on the monotonic clock
 * counts as time that has passed. A wall clock set forward ends leases early, which costs a round of reads and nothing
 * else; one set back is ignored. A suspend that neither clock shows is not noticed.
 */
export class LeaseClock {
  readonly #clock: { monoMs(): number; wallMs(): number };
  #skewMs: number;
  /** What the wall clock gained so far. */
  #gainedMs = 0;
  #suspendedAtMs = -Infinity;

  constructor(clock: { monoMs(): number; wallMs(): number }) {
    this.#clock = clock;
    this.#skewMs = clock.wallMs() - clock.monoMs();
  }

  /** For measuring, never for a lease: it does not look for a suspend, and so changes nothing. */
  sinceMs(thenMs: number): number {
    return this.#clock.monoMs() + this.#gainedMs - thenMs;
  }

  /** Returns the time since `thenMs`, or Infinity if the machine was suspended meanwhile: only the wall clock tells for how long. */
  elapsedMs(thenMs: number): number {
    const nowMs = this.nowMs();
    return thenMs > this.#suspendedAtMs ? nowMs - thenMs : Infinity;
  }

  /** Never goes back, and is never slower than the monotonic clock. */
  nowMs(): number {
    const monoMs = this.#clock.monoMs();
    const skewMs = this.#clock.wallMs() - monoMs;
    const gainedMs = skewMs - this.#skewMs;
    if (gainedMs >= SUSPENSION_MIN_MS) {
      this.#suspendedAtMs = monoMs + this.#gainedMs;
    }
    if (gainedMs >= SKEW_MIN_MS) {
      this.#gainedMs += gainedMs;
    }
    if (Math.abs(gainedMs) >= SKEW_MIN_MS) {
      this.#skewMs = skewMs;
    }
    return monoMs + this.#gainedMs;
  }
}
