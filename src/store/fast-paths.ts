/** Decides which messages the fast path handles (`../region/fast-path/fast-path.ts`), and when the peer FSM takes over again. */
import type { WriteBatch } from '../env/engine.ts';
import { MsgType } from '../raft/types.ts';
import { isBiased } from '../region/bias.ts';
import type { StoreContext } from '../region/context.ts';
import type { FastPath } from '../region/fast-path/fast-path.ts';
import { executeCommitted, readPendingAhead } from '../region/fast-path/execute.ts';
import { acknowledge, handleOnFollower, followerAccepts } from '../region/fast-path/follower.ts';
import { candidateFor, install } from '../region/fast-path/hand-over.ts';
import { commit, handleOnLeader, leaderAccepts, type RoundTime } from '../region/fast-path/leader.ts';
import { noteAnswers, restartTimers, ticksAwake } from '../region/fast-path/timers.ts';
import type { ReplicaMsg } from '../region/messages.ts';
import { stampOf } from '../region/proposals.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';
import type { Ticks } from './ticks.ts';

/** The batch of a round contains the log of this fast path up to `index`. */
export interface Appended {
  readonly slot: ReplicaSlot;
  readonly path: FastPath;
  readonly index: number;
}

export interface Served {
  /** The slots that the peer FSM handles in this round. */
  readonly rest: readonly ReplicaSlot[];
  readonly appended: readonly Appended[];
}

const bringsEntries = (msg: ReplicaMsg): boolean =>
  msg.type === 'write' ||
  (msg.type === 'peer-message' && msg.message.body.type === 'raft' && msg.message.body.message.type === MsgType.App);

export class FastPaths {
  readonly #ctx: () => StoreContext;
  readonly #mailboxes: Mailboxes;
  readonly #ticks: Ticks;

  constructor(ctx: () => StoreContext, mailboxes: Mailboxes, ticks: Ticks) {
    this.#ctx = ctx;
    this.#mailboxes = mailboxes;
    this.#ticks = ticks;
  }

  /** Runs the fast paths of a round. Each one handles all messages of its replica, or none. */
  serve(slots: readonly ReplicaSlot[], batch: WriteBatch): Served {
    const ctx = this.#ctx();
    const { deputyFromRegions } = ctx.config;
    const areWanted = deputyFromRegions !== 0 && this.#mailboxes.replicas.size >= deputyFromRegions;
    const rest: ReplicaSlot[] = [];
    const appended: Appended[] = [];
    let now: RoundTime | undefined;
    for (const slot of slots) {
      if (areWanted && !slot.isCalled && (slot.fastPath !== undefined || this.#isWorthATry(slot))) {
        now ??= { monoMs: ctx.clock.monoMs(), leaseMs: ctx.leaseClock.nowMs(), stamp: stampOf({ ctx }) };
        const path = this.#acceptingPath(slot, now);
        if (path !== undefined) {
          this.#serve(slot, path, now, batch, appended);
          continue;
        }
      }
      if (slot.fastPath?.isStuck === true) {
        slot.unfitAt = this.#ticks.now;
      }
      this.#mailboxes.relieve(slot);
      rest.push(slot);
    }
    return { rest, appended };
  }

  /** Call this after the batch has been submitted, so that followers execute entries while the disk is busy. */
  execute(appended: readonly Appended[]): void {
    const isCold = appended.length > 0 && this.#ctx().engine.isCold?.() === true;
    for (const { path } of appended) {
      if (!path.raft.isLeader) {
        executeCommitted(path);
      }
      if (isCold && !path.isOver) {
        readPendingAhead(path);
      }
    }
  }

  /** Call this when the batch is durable. */
  onStored(appended: readonly Appended[]): void {
    for (const { slot, path, index } of appended) {
      path.raft.onStored(index);
      if (path.isOver) {
        const { regionId, peer, raft, readyNumber } = path;
        if (index === raft.last && readyNumber !== undefined) {
          this.#mailboxes.toReplica(regionId, { type: 'persisted', peerId: peer.id, readyNumber });
        }
      } else if (path.raft.isLeader) {
        commit(path);
        this.#settle(slot, path);
      } else {
        acknowledge(path);
        executeCommitted(path);
      }
    }
  }

  /** A replica that had other work in this tick stays with the peer FSM. Otherwise it would be handed over in every round. */
  #isWorthATry({ unfitAt, mailbox }: ReplicaSlot): boolean {
    return unfitAt !== this.#ticks.now && mailbox.peek().some(bringsEntries);
  }

  /** Returns the fast path that accepts the messages of the slot, and starts one if necessary. */
  #acceptingPath(slot: ReplicaSlot, now: RoundTime): FastPath | undefined {
    if (slot.fastPath !== undefined) {
      return this.#accepts(slot, slot.fastPath, now) ? slot.fastPath : undefined;
    }
    const { replica } = slot.fsm;
    const applySlot = this.#mailboxes.appliers.get(replica.regionId);
    const path = applySlot?.canLend === true ? candidateFor(replica, applySlot.fsm.applier) : undefined;
    if (path === undefined || !this.#accepts(slot, path, now)) {
      return undefined;
    }
    install(path);
    slot.fastPath = path;
    return path;
  }

  #accepts(slot: ReplicaSlot, path: FastPath, now: RoundTime): boolean {
    const messages = slot.mailbox.peek();
    const accepts =
      (path.raft.isLeader ? leaderAccepts(path, messages, now) : followerAccepts(path, messages)) &&
      !this.#ticks.isDue(slot) &&
      !isBiased(path.ctx.failpoints, 'bias::relieve-deputy', path.regionId);
    slot.unfitAt = accepts ? slot.unfitAt : this.#ticks.now;
    return accepts;
  }

  #serve(slot: ReplicaSlot, path: FastPath, now: RoundTime, batch: WriteBatch, appended: Appended[]): void {
    const before = path.raft.last;
    const messages = slot.mailbox.drain();
    slot.isScheduled = false;
    path.ctx.failpoints.hit('deputy::before-mail', path.regionId);
    if (path.raft.isLeader) {
      handleOnLeader(path, messages, now, batch);
    } else {
      handleOnFollower(path, messages, batch);
    }
    if (path.raft.last > before) {
      appended.push({ slot, path, index: path.raft.last });
      if (restartTimers(path, now.monoMs)) {
        this.#ticks.takeOwed(slot);
      }
    }
    this.#settle(slot, path);
    path.ctx.failpoints.hit('deputy::after-mail', path.regionId);
  }

  #settle(slot: ReplicaSlot, path: FastPath): void {
    if (path.isOver || slot.isCalled) {
      return;
    }
    if (path.hibernation.isHibernating) {
      noteAnswers(path);
      slot.skipsPeriodicWork &&=
        path.entriesLeft > 0 &&
        path.bytesLeft > 0 &&
        path.keysDeleted === 0 &&
        path.load?.mayBeHot(path.ctx.config.splitCheckMs) !== true;
      this.#ticks.settleHibernating(slot, path.hibernation);
    } else {
      this.#ticks.settleAwake(slot, ticksAwake(path));
    }
  }
}
