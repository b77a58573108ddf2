/**
 * Asks the PD members for the membership and the leader, in two situations. It asks periodically, so that a process that rarely
 * needs PD still knows the members after all of them were replaced. It also asks while calls get no response, because a frozen
 * leader keeps its connections open after its successor has been elected.
 *
 * While calls fail or stall, each other member also holds one request until it serves, which ends the wait for the next attempt.
 */
import type { Clock, TimerId } from '../../env/clock.ts';
import { LEADER_WAIT_INTERVAL_MS } from './defaults.ts';

/** The interval of the periodic survey. */
export const MEMBERS_REFRESH_MS = 5_000;
/** Calls count as stalled after one to two such intervals without a response, which is less than any election takes. */
const STALL_MS = 400;
/** The interval of surveys during a stall, and how many of them cover an election. Later ones have the interval `STALL_MS`. */
const ELECTION_SURVEY_MS = 150;
const ELECTION_SURVEYS = 20;
/** How long a member's answer counts toward a majority. */
const ANSWER_VALID_MS = 1_000;
/** A member's round trip is the shortest of this many, so that a busy process does not look distant. */
const ROUND_TRIP_SAMPLES = 5;

/** What one member says about PD. */
export interface Members {
  readonly clusterId: bigint;
  /** The leader's `host:port`, or undefined during an election. */
  readonly leader: string | undefined;
  readonly addresses: readonly string[];
  /** Whether the leader's entry has a version number, as it has from 0.15.0 on. */
  readonly statesVersion?: boolean;
}

export interface RoundTrip {
  readonly address: string;
  readonly micros: number;
}

export interface PdWatchOwner {
  /** The addresses of the members, as far as they are known. */
  members(): readonly string[];
  /** The last known leader, even if it has failed since. */
  lastLeader(): string | undefined;
  /** Resolves with undefined if the endpoint fails or belongs to another cluster. */
  ask(endpoint: string, awaitsElection?: boolean): Promise<Members | undefined>;
  /** @param isAgreed whether a majority of the members names the same leader as this answer */
  onAnswer(endpoint: string, members: Members, isAgreed: boolean): void;
}

export class PdWatch {
  readonly #clock: Clock;
  readonly #owner: PdWatchOwner;
  readonly #asking = new Set<string>();
  readonly #answers = new Map<string, { readonly leader: string | undefined; readonly atMs: number }>();
  readonly #samples = new Map<string, readonly number[]>();
  /** When each member may next be asked to hold a request. */
  readonly #nextWaitMs = new Map<string, number>();
  #elected = new AbortController();
  #runningCalls = 0;
  #wasAnswered = false;
  #stallTimer: TimerId | undefined;
  #cancelRefresh: (() => void) | undefined;
  #isClosed = false;

  constructor(clock: Clock, owner: PdWatchOwner) {
    this.#clock = clock;
    this.#owner = owner;
  }

  /** The round trips to the members that have answered enough periodic surveys. */
  get roundTrips(): readonly RoundTrip[] {
    return [...this.#samples]
      .filter(([, samples]) => samples.length === ROUND_TRIP_SAMPLES)
      .map(([address, samples]) => ({ address, micros: Math.round(1000 * Math.min(...samples)) }));
  }

  /** Starts the periodic survey. @param clock a clock whose timers need not keep the process alive */
  follow(clock: Clock): void {
    this.#cancelRefresh?.();
    if (!this.#isClosed) {
      const refresh = (): void => {
        this.#survey(true);
        this.follow(clock);
      };
      const timer = clock.setTimer(MEMBERS_REFRESH_MS, refresh, 'client-pd-members');
      this.#cancelRefresh = () => clock.clearTimer(timer);
    }
  }

  /** Call before a request that the leader should answer promptly, and call `endCall` after it. */
  beginCall(): void {
    this.#runningCalls++;
    if (this.#stallTimer === undefined && this.#owner.members().length > 1) {
      this.#watchCalls(0);
    }
  }

  endCall(wasAnswered: boolean): void {
    this.#runningCalls--;
    this.#wasAnswered ||= wasAnswered;
  }

  /** Aborts when `awaitElection` next finds a new leader. */
  get elected(): AbortSignal {
    return this.#elected.signal;
  }

  awaitElection(): void {
    const nowMs = this.#clock.monoMs();
    for (const address of this.#owner.members()) {
      if (address !== this.#owner.lastLeader() && nowMs >= (this.#nextWaitMs.get(address) ?? 0)) {
        this.#nextWaitMs.set(address, Infinity);
        void this.#owner.ask(address, true).then((members) => {
          this.#nextWaitMs.set(address, nowMs + LEADER_WAIT_INTERVAL_MS);
          if (members?.leader === address && !this.#isClosed) {
            this.#survey(false);
            this.#elected.abort();
            this.#elected = new AbortController();
          }
        });
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRefresh?.();
    this.#clock.clearTimer(this.#stallTimer);
  }

  /** @param surveys the number of surveys since the leader last answered */
  #watchCalls(surveys: number): void {
    if (this.#isClosed) {
      return;
    }
    this.#wasAnswered = false;
    const check = (): void => {
      this.#stallTimer = undefined;
      if (this.#runningCalls > 0) {
        if (!this.#wasAnswered) {
          this.#survey(false);
          this.awaitElection();
        }
        this.#watchCalls(this.#wasAnswered ? 0 : surveys + 1);
      }
    };
    const delayMs = surveys > 0 && surveys < ELECTION_SURVEYS ? ELECTION_SURVEY_MS : STALL_MS;
    this.#stallTimer = this.#clock.setTimer(delayMs, check, 'client-pd-stall');
  }

  #survey(isMeasured: boolean): void {
    const members = this.#owner.members();
    for (const known of [this.#answers, this.#samples, this.#nextWaitMs]) {
      [...known.keys()].filter((address) => !members.includes(address)).forEach((address) => known.delete(address));
    }
    members.filter((address) => !this.#asking.has(address)).forEach((address) => void this.#ask(address, isMeasured));
  }

  async #ask(address: string, isMeasured: boolean): Promise<void> {
    const askedMs = this.#clock.monoMs();
    this.#asking.add(address);
    const members = await this.#owner.ask(address);
    this.#asking.delete(address);
    if (members === undefined || this.#isClosed) {
      this.#samples.delete(address);
      return;
    }
    const nowMs = this.#clock.monoMs();
    if (isMeasured) {
      this.#samples.set(address, [...(this.#samples.get(address) ?? []), nowMs - askedMs].slice(-ROUND_TRIP_SAMPLES));
    }
    this.#answers.set(address, { leader: members.leader, atMs: nowMs });
    const agreeing = members.addresses.filter((member) => {
      const answer = this.#answers.get(member);
      return answer !== undefined && answer.leader === members.leader && nowMs - answer.atMs < ANSWER_VALID_MS;
    });
    this.#owner.onAnswer(address, members, 2 * agreeing.length > members.addresses.length);
  }
}
