/**
 * Which replicas hear of a tick. Most wait in a timer wheel, and learn of the time with their next mail. All are looked at only
 * for periodic work, and while stores come and go.
 *
 * Hibernating replicas and replicas without a leader take turns. Thousands of them have the same reason to wake when a store starts,
 * falls silent or comes back. If all woke simultaneously, they would delay each other's heartbeats and those of the store, and would
 * never settle. A region that a client asks for does not wait for its turn.
 */
import type { RaftstoreConfig } from '../region/config.ts';
import { needsPeerFsm } from '../region/fast-path/timers.ts';
import type { StoreLiveness } from '../region/hibernation/liveness.ts';
import { hasPendingWork, skipsPeriodicWork } from '../region/hibernation/periodic-work.ts';
import type { HibernationView } from '../region/hibernation/state.ts';
import { mustReportHibernating } from '../region/report/heartbeat.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';
import { TickWheel } from './tick-wheel.ts';

/** Turns in one tick: the more replicas are awake already, the fewer. */
const TURNS_MAX = 100;
const TURNS_MIN = 16;
const AWAKE_PER_TURN = 5;
/** More with every tick that used them up, half as many after one that was late by half its length. */
const TURNS_STEP = 4;
const LATE_FACTOR = 1.5;

/** Periodic work that is due with a tick. */
export interface Chores {
  readonly maintain: boolean;
  readonly report: boolean;
  readonly splitCheck: boolean;
}

/** Of one that was left out of the regular ones. */
const missedChores = (slot: ReplicaSlot): Chores => ({
  maintain: true,
  report: !slot.skipsPeriodicWork || slot.fastPath !== undefined || mustReportHibernating(slot.fsm.replica),
  splitCheck: true,
});

const isWanted = ({ fastPath, fsm }: ReplicaSlot): boolean =>
  fastPath === undefined ? hasPendingWork(fsm.replica) : needsPeerFsm(fastPath);

/** As they come when all are looked at. */
const inOrder = (slots: readonly ReplicaSlot[]): ReplicaSlot[] =>
  slots.filter(({ fsm }) => !fsm.isDead).sort((a, b) => a.number - b.number);

export interface TicksOptions {
  readonly config: RaftstoreConfig;
  readonly mailboxes: Mailboxes;
  readonly liveness: StoreLiveness;
}

export class Ticks {
  readonly #options: TicksOptions;
  /** In the order of their turns. Who had mail meanwhile and has to wait again keeps the place. */
  readonly #waiting: Set<ReplicaSlot> = new Set();
  readonly #wheel = new TickWheel<ReplicaSlot>();
  /** Of other stores, at the last tick. */
  #changes = 0;
  #awake = 0;
  #turns: number = TURNS_MIN;
  #lastMs = 0;

  constructor(options: TicksOptions) {
    this.#options = options;
  }

  /** The ticks that a replica has not been told of; it is now. */
  takeOwed(slot: ReplicaSlot): number {
    const ticks = slot.owedTicks + this.#uncounted(slot, 0);
    slot.owedTicks = 0;
    return ticks;
  }

  /** Notes at the end of a replica's round what it needs of the ticks to come. */
  settle(slot: ReplicaSlot): void {
    const { replica } = slot.fsm;
    const isAwaited =
      replica.held.count > 0 || replica.reads.pending.length > 0 || (replica.proposals.count > 0 && !replica.isLeader);
    const { hibernation } = replica;
    const ticks = hibernation.isHibernating ? this.#ticksToWake(hibernation) : replica.node.ticksToNextEvent();
    slot.dueIn = isAwaited ? 1 : Math.max(1, ticks);
    slot.seenChanges = hibernation.isHibernating ? (slot.seenChanges ?? this.#options.liveness.changes) : undefined;
    slot.skipsPeriodicWork = skipsPeriodicWork(replica);
    slot.turn = hibernation.phase === 'hibernating' || (replica.lead === 0 && !isAwaited) ? 'takes' : 'none';
    this.#wheel.book(slot, slot.dueIn);
  }

  /** Does the same after the fast path, which may leave ticks owed. */
  settleHibernating(slot: ReplicaSlot, hibernation: HibernationView): void {
    const owed = this.takeOwed(slot);
    slot.turn = hibernation.phase === 'hibernating' ? 'takes' : 'none';
    this.#book(slot, owed, owed + this.#ticksToWake(hibernation));
  }

  settleAwake(slot: ReplicaSlot, dueIn: number): void {
    this.#book(slot, this.takeOwed(slot), dueIn);
  }

  #book(slot: ReplicaSlot, owedTicks: number, dueIn: number): void {
    slot.owedTicks = owedTicks;
    slot.dueIn = dueIn;
    this.#wheel.book(slot, dueIn - owedTicks);
  }

  /** Whether a timer of the replica has run out, and it only waits for its turn. */
  isDue(slot: ReplicaSlot): boolean {
    slot.owedTicks = this.takeOwed(slot);
    return slot.owedTicks >= slot.dueIn;
  }

  /** Ticks so far. */
  get now(): number {
    return this.#wheel.now;
  }

  /** @param isUrgent hibernating replicas are asked for pending work now, not only when it is time for reports */
  tick(nowMs: number, chores: Chores, isUrgent: boolean): void {
    const { mailboxes, liveness } = this.#options;
    const { changes } = liveness;
    const hasChores = chores.maintain || chores.report || chores.splitCheck;
    const asksHibernating = chores.report || isUrgent;
    const concernsAll = hasChores || changes !== this.#changes || this.#waiting.size > 0;
    let turns = this.#serveWaiting(this.#allowance(nowMs));
    const booked = this.#wheel.advance();
    let awake = 0;
    for (const slot of concernsAll ? mailboxes.replicas.values() : inOrder(booked)) {
      const ticks = this.#uncounted(slot, 1);
      const isHibernating = slot.seenChanges !== undefined;
      if (slot.turn === 'waits') {
        // For one without a leader time stands still: the request for a vote must not make it a rival.
        slot.owedTicks += isHibernating ? ticks : 0;
        continue;
      }
      slot.owedTicks += ticks;
      const isDue = slot.owedTicks >= slot.dueIn || (isHibernating && slot.seenChanges !== changes);
      if (!isDue) {
        this.#wheel.book(slot, slot.dueIn - slot.owedTicks);
      }
      if (slot.turn === 'none') {
        awake++;
        if (isDue || (slot.fastPath !== undefined && slot.skipsPeriodicWork ? chores.report : hasChores)) {
          this.#post(slot, chores);
        }
      } else if (isDue || (asksHibernating && slot.skipsPeriodicWork && isWanted(slot))) {
        if (turns-- > 0) {
          this.#giveTurn(slot, slot.skipsPeriodicWork ? missedChores(slot) : chores);
        } else {
          slot.owedTicks--;
          slot.turn = 'waits';
          this.#waiting.add(slot);
        }
      } else if (hasChores && !slot.skipsPeriodicWork) {
        this.#post(slot, chores);
      }
    }
    this.#changes = changes;
    this.#awake = concernsAll ? awake : this.#awake;
  }

  #uncounted(slot: ReplicaSlot, ifNew: number): number {
    const { now } = this.#wheel;
    const ticks = slot.countedTo === undefined ? ifNew : now - slot.countedTo;
    slot.countedTo = now;
    return ticks;
  }

  #allowance(nowMs: number): number {
    const isLate = nowMs - this.#lastMs > LATE_FACTOR * this.#options.config.tickMs;
    this.#lastMs = nowMs;
    if (this.#waiting.size > 0) {
      const most = Math.max(TURNS_MIN, TURNS_MAX - Math.floor(this.#awake / AWAKE_PER_TURN));
      this.#turns = isLate ? Math.max(TURNS_STEP, this.#turns >> 1) : Math.min(most, this.#turns + TURNS_STEP);
    } else {
      this.#turns = Math.max(TURNS_MIN, this.#turns);
    }
    return this.#turns;
  }

  /** @returns the turns that are left */
  #serveWaiting(turns: number): number {
    let left = turns;
    for (const slot of this.#waiting) {
      if (left === 0) {
        break;
      }
      this.#waiting.delete(slot);
      if (slot.turn === 'waits') {
        left--;
        this.#giveTurn(slot, missedChores(slot));
      }
    }
    return left;
  }

  #giveTurn(slot: ReplicaSlot, chores: Chores): void {
    slot.turn = 'none';
    slot.seenChanges = undefined;
    this.#post(slot, chores);
  }

  #post(slot: ReplicaSlot, { maintain, report, splitCheck }: Chores): void {
    const { mailbox } = slot;
    if (maintain) {
      mailbox.forcePush({ type: 'maintenance-tick' });
    }
    if (report) {
      mailbox.forcePush({ type: 'pd-heartbeat-tick' });
    }
    if (splitCheck) {
      mailbox.forcePush({ type: 'split-check-tick' });
    }
    this.#options.mailboxes.schedule(slot);
  }

  /** Long hibernations end together, with a tick that sends the store's heartbeats anyway: a frame costs more than the messages in it. */
  #ticksToWake({ wakeAt }: HibernationView): number {
    const ticks = wakeAt - this.#options.liveness.now;
    const { heartbeatTicks, electionTicks } = this.#options.config;
    const step = electionTicks - (electionTicks % heartbeatTicks);
    const grid = ticks > 10 * step ? step : 1;
    return Math.ceil((this.#wheel.now + ticks) / grid) * grid - this.#wheel.now;
  }
}
