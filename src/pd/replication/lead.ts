/**
 * Tracks whether a member is the leader and during which time it may answer: the lease, and the requests that renew it.
 * It does not depend on logs or messages.
 */
import { Lease } from '../../raft/lease.ts';
import type { LeaseLength } from '../../raft/lease-length.ts';
import { dropOldest } from '../drop-oldest.ts';

/** The maximum number of unanswered lease renewals that are remembered. */
const RENEWALS_MAX = 64;
const CONTEXT_BYTES = 8;

type State =
  | { readonly type: 'no' }
  /** `announced` is set once an entry of this term is applied, and `handedOver` once another member was told to take over. */
  | {
      readonly type: 'yes';
      readonly term: number;
      announced: boolean;
      handedOver: boolean;
    };

export class Lead {
  readonly #length: LeaseLength;
  readonly #lease: Lease;
  /** When the last answered renewal of this term was sent. */
  #renewedFromMs: number | undefined;
  #wasFast = false;
  #slowMs = 0;
  #tickedMs: number | undefined;
  #state: State = { type: 'no' };
  #nextRenewal: number;
  /** When each unanswered renewal was sent. */
  readonly #renewals = new Map<number, number>();

  /**
   * @param options.firstRenewal a random number, so that responses to an earlier incarnation of this member are not
   *   mistaken for responses to this one's requests
   */
  constructor(options: { readonly length: LeaseLength; readonly firstRenewal: number }) {
    this.#length = options.length;
    this.#lease = new Lease(options.length);
    this.#nextRenewal = options.firstRenewal;
  }

  /** The term of the leadership; undefined on a member that is not the leader. */
  get term(): number | undefined {
    return this.#state.type === 'yes' ? this.#state.term : undefined;
  }

  /** Whether another member was told to take over, which it may do at any later time of this term. */
  get isHandedOver(): boolean {
    return this.#state.type === 'yes' && this.#state.handedOver;
  }

  /** For how long this leader has been slow at every tick. */
  get slowMs(): number {
    return this.#slowMs;
  }

  /**
   * A leader is slow if it has no lease, or if its renewals were fast and now take half of the lease. One that never was fast keeps
   * the leadership while it can serve, so that members that are all far apart do not pass it around.
   */
  tick(nowMs: number): void {
    // The lease grows with the delays, so slowness is measured against its longest length.
    const { longestMs } = this.#length;
    const share = Math.max(0, 1 - (nowMs - (this.#renewedFromMs ?? -Infinity)) / longestMs);
    this.#wasFast ||= share >= 3 / 4;
    const isSlow = this.#state.type === 'yes' && (share === 0 || (this.#wasFast && share < 1 / 2));
    // A starved process ticks rarely, so time is counted and not ticks. The limit keeps a single stall from ending a leadership.
    const passedMs = Math.min(nowMs - (this.#tickedMs ?? nowMs), longestMs / 2);
    this.#tickedMs = nowMs;
    this.#slowMs = isSlow ? this.#slowMs + passedMs : 0;
  }

  begin(term: number): void {
    this.#wasFast = false;
    this.#slowMs = 0;
    this.#tickedMs = undefined;
    this.#renewedFromMs = undefined;
    this.#lease.expire();
    this.#renewals.clear();
    this.#state = {
      type: 'yes',
      term,
      announced: false,
      handedOver: false,
    };
  }

  /** Ends the leadership, and returns its term if it had been announced. */
  end(): number | undefined {
    const state = this.#state;
    this.#state = { type: 'no' };
    this.#lease.expire();
    this.#renewals.clear();
    return state.type === 'yes' && state.announced ? state.term : undefined;
  }

  /** Call when an entry of this term has been applied. Returns the term on the first call only. */
  announce(): number | undefined {
    if (this.#state.type === 'no' || this.#state.announced) {
      return undefined;
    }
    this.#state.announced = true;
    return this.#state.term;
  }

  /** Invalidates the lease for the rest of the term. */
  handOver(): void {
    if (this.#state.type === 'yes') {
      this.#lease.forbid(this.#state.term);
      this.#state.handedOver = true;
    }
  }

  /**
   * Whether this member may answer as the leader of `term`.
   * @param isAlone whether no other member can be the leader, so that no lease is needed
   */
  serves(term: number, nowMs: number, isAlone: boolean): boolean {
    const state = this.#state;
    if (state.type === 'no' || state.term !== term || !state.announced || state.handedOver) {
      return false;
    }
    return isAlone || this.#lease.isValid(nowMs);
  }

  /** Renews the lease without asking, because no other member could be the leader until now. */
  renewAlone(nowMs: number): void {
    if (this.#state.type === 'yes') {
      this.#lease.renew(nowMs, this.#state.term);
      this.#renewedFromMs = nowMs;
    }
  }

  /** Returns the context for a lease renewal request to the majority; undefined if a response would be useless. */
  ask(nowMs: number): Uint8Array | undefined {
    const state = this.#state;
    if (state.type === 'no' || !state.announced || state.handedOver) {
      return undefined;
    }
    const id = this.#nextRenewal++;
    this.#renewals.set(id, nowMs);
    dropOldest(this.#renewals, RENEWALS_MAX);
    const context = new Uint8Array(CONTEXT_BYTES);
    new DataView(context.buffer).setBigUint64(0, BigInt(id));
    return context;
  }

  /** Call when the majority has responded. The lease counts from when the request was sent. */
  answered(context: Uint8Array, nowMs: number, intervalMs: number): void {
    if (context.length !== CONTEXT_BYTES || this.#state.type === 'no') {
      return;
    }
    const id = Number(new DataView(context.buffer, context.byteOffset, CONTEXT_BYTES).getBigUint64(0));
    const sentAtMs = this.#renewals.get(id);
    if (sentAtMs === undefined) {
      return;
    }
    this.#lease.renew(sentAtMs, this.#state.term);
    // PD serves nothing without a lease, so a single late renewal lengthens it.
    this.#length.noteDelay(nowMs - Math.min(sentAtMs, (this.#renewedFromMs ?? sentAtMs) + intervalMs));
    this.#renewedFromMs = sentAtMs;
    for (const other of this.#renewals.keys()) {
      if (other <= id) {
        this.#renewals.delete(other);
      }
    }
  }
}
