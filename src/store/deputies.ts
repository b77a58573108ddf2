/** Which mail goes to deputies (`../region/deputy/deputy.ts`), and when their replicas take over again. */
import type { WriteBatch } from '../env/engine.ts';
import { MsgType } from '../raft/types.ts';
import { isBiased } from '../region/bias.ts';
import type { StoreContext } from '../region/context.ts';
import type { Deputy } from '../region/deputy/deputy.ts';
import { executeCommitted } from '../region/deputy/effects.ts';
import { acknowledge, follow, followerTakes } from '../region/deputy/follow.ts';
import { candidateFor, install } from '../region/deputy/handover.ts';
import { commit, lead, leaderTakes, type Moment } from '../region/deputy/lead.ts';
import { noteAnswers, restartTimers, ticksAwake } from '../region/deputy/timers.ts';
import type { ReplicaMsg } from '../region/messages.ts';
import { stampOf } from '../region/proposals.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';
import type { Ticks } from './ticks.ts';

/** A deputy's log up to `index` is in the batch of a round. */
export interface Appended {
  readonly slot: ReplicaSlot;
  readonly deputy: Deputy;
  readonly index: number;
}

export interface Served {
  /** Whose replicas take part in the round. */
  readonly rest: readonly ReplicaSlot[];
  readonly appended: readonly Appended[];
}

const bringsEntries = (msg: ReplicaMsg): boolean =>
  msg.type === 'write' ||
  (msg.type === 'peer-message' && msg.message.body.type === 'raft' && msg.message.body.message.type === MsgType.App);

export class Deputies {
  readonly #ctx: () => StoreContext;
  readonly #mailboxes: Mailboxes;
  readonly #ticks: Ticks;

  constructor(ctx: () => StoreContext, mailboxes: Mailboxes, ticks: Ticks) {
    this.#ctx = ctx;
    this.#mailboxes = mailboxes;
    this.#ticks = ticks;
  }

  /** The part of a round that is theirs. Each gets all of the mail, or none. */
  serve(slots: readonly ReplicaSlot[], batch: WriteBatch): Served {
    const ctx = this.#ctx();
    const { deputyFromRegions } = ctx.config;
    const areWanted = deputyFromRegions !== 0 && this.#mailboxes.replicas.size >= deputyFromRegions;
    const rest: ReplicaSlot[] = [];
    const appended: Appended[] = [];
    let now: Moment | undefined;
    for (const slot of slots) {
      if (areWanted && !slot.isCalled && (slot.deputy !== undefined || this.#isWorthATry(slot))) {
        now ??= { monoMs: ctx.clock.monoMs(), leaseMs: ctx.leaseClock.nowMs(), stamp: stampOf({ ctx }) };
        const deputy = this.#taker(slot, now);
        if (deputy !== undefined) {
          this.#serve(slot, deputy, now, batch, appended);
          continue;
        }
      }
      if (slot.deputy?.isStuck === true) {
        slot.unfitAt = this.#ticks.now;
      }
      this.#mailboxes.relieve(slot);
      rest.push(slot);
    }
    return { rest, appended };
  }

  /** Once the batch is on its way: followers execute while the disk works. */
  execute(appended: readonly Appended[]): void {
    for (const { deputy } of appended) {
      if (!deputy.leads) {
        executeCommitted(deputy);
      }
    }
  }

  /** The batch is durable. */
  onStored(appended: readonly Appended[]): void {
    for (const { slot, deputy, index } of appended) {
      deputy.stored = index;
      if (deputy.isOver) {
        const { regionId, peer, last, readyNumber } = deputy;
        if (index === last && readyNumber !== undefined) {
          this.#mailboxes.toReplica(regionId, { type: 'persisted', peerId: peer.id, readyNumber });
        }
      } else if (deputy.leads) {
        commit(deputy);
        this.#settle(slot, deputy);
      } else {
        acknowledge(deputy);
        executeCommitted(deputy);
      }
    }
  }

  /** Where other work is mixed in, deputies would come and go with every round. */
  #isWorthATry({ unfitAt, mailbox }: ReplicaSlot): boolean {
    return unfitAt !== this.#ticks.now && mailbox.peek().some(bringsEntries);
  }

  /** The deputy that takes the mail, perhaps a new one. */
  #taker(slot: ReplicaSlot, now: Moment): Deputy | undefined {
    if (slot.deputy !== undefined) {
      return this.#takes(slot, slot.deputy, now) ? slot.deputy : undefined;
    }
    const { replica } = slot.fsm;
    const applier = this.#mailboxes.appliers.get(replica.regionId);
    const legacy = applier?.legacy;
    const deputy = legacy && candidateFor(replica, legacy);
    if (legacy === undefined || deputy === undefined || !this.#takes(slot, deputy, now)) {
      return undefined;
    }
    applier?.giveUp(legacy);
    install(deputy);
    slot.deputy = deputy;
    return deputy;
  }

  #takes(slot: ReplicaSlot, deputy: Deputy, now: Moment): boolean {
    const mail = slot.mailbox.peek();
    const takes =
      (deputy.leads ? leaderTakes(deputy, mail, now) : followerTakes(deputy, mail)) &&
      !this.#ticks.isDue(slot) &&
      !isBiased(deputy.ctx.failpoints, 'bias::relieve-deputy', deputy.regionId);
    slot.unfitAt = takes ? slot.unfitAt : this.#ticks.now;
    return takes;
  }

  #serve(slot: ReplicaSlot, deputy: Deputy, now: Moment, batch: WriteBatch, appended: Appended[]): void {
    const before = deputy.last;
    const mail = slot.mailbox.drain();
    slot.isScheduled = false;
    deputy.ctx.failpoints.hit('deputy::before-mail', deputy.regionId);
    if (deputy.leads) {
      lead(deputy, mail, now, batch);
    } else {
      follow(deputy, mail, batch);
    }
    if (deputy.last > before) {
      appended.push({ slot, deputy, index: deputy.last });
      const ticks = this.#ticks.takeOwed(slot);
      if (!restartTimers(deputy, ticks, now.monoMs)) {
        slot.owedTicks = ticks;
      }
    }
    this.#settle(slot, deputy);
    deputy.ctx.failpoints.hit('deputy::after-mail', deputy.regionId);
  }

  #settle(slot: ReplicaSlot, deputy: Deputy): void {
    if (deputy.isOver || slot.isCalled) {
      return;
    }
    if (deputy.hibernation.isAsleep) {
      noteAnswers(deputy);
      slot.needsNoLook &&= deputy.entriesLeft > 0 && deputy.bytesLeft > 0 && deputy.keysDeleted === 0;
      this.#ticks.settleSleeper(slot, deputy.hibernation);
    } else {
      this.#ticks.settleAwake(slot, ticksAwake(deputy));
    }
  }
}
