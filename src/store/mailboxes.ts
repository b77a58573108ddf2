/**
 * Who on this store can be reached, and what waits for them: the replicas and appliers of all regions and the store
 * itself. Mail is handled in the next round of the loop (`loop.ts`), in the order in which it came.
 *
 * ```text
 * clients, other stores ─► offer ──────► replica   (bounded: may be refused)
 * replica ◄─► applier, jobs, writer ───► toReplica, toApply, toStore   (never refused)
 * ```
 */
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import { BoundedQueue } from '../base/bounded-queue.ts';
import type { RegionId } from '../base/ids.ts';
import type { RegionError } from '../codec/region-error.ts';
import type { ApplyRegistration, Router, StoreContext } from '../region/context.ts';
import { replayLog } from '../region/changes/summary-replay.ts';
import type { FastPath } from '../region/fast-path/fast-path.ts';
import { dismiss, syncReplica } from '../region/fast-path/hand-over.ts';
import { type ApplyTask, isDiskNotice, type ReplicaMsg, type StoreMsg } from '../region/messages.ts';
import { epochNotMatch, regionNotFound } from '../region/refusal.ts';
import { PeerFsm } from '../region/peer-fsm.ts';
import type { HistoryTail } from '../region/changes/read.ts';
import type { Replica } from '../region/replica.ts';
import { answerLost } from './answer-lost.ts';
import { ApplySlot } from './apply-slot.ts';
import type { Booked } from './tick-wheel.ts';
import type { ReadKeys, WriteBuffer } from '../storage/values.ts';

export interface ReplicaSlot extends Booked {
  /** In the order in which they were made. */
  readonly number: number;
  readonly fsm: PeerFsm;
  readonly mailbox: BoundedQueue<ReplicaMsg>;
  isScheduled: boolean;
  /** The replica itself is wanted in the next round, whatever mail there is. */
  isCalled: boolean;
  /** While there is one the replica may be out of date: see {@link Mailboxes.relieve}. */
  fastPath: FastPath | undefined;
  /** The last tick in which it had work that the fast path cannot do. */
  unfitAt: number;
  /** Ticks of the store that the group has not been told of, up to the tick `countedTo`. */
  owedTicks: number;
  countedTo: number | undefined;
  /** Ticks until the group needs one by itself. */
  dueIn: number;
  /** Of a hibernating replica: the changes of other stores that it knows of. Here, so that a tick need not touch the replica. */
  seenChanges: number | undefined;
  /** Periodic work leaves it out. */
  skipsPeriodicWork: boolean;
  /** Whether it takes turns with the others, or waits for one (`ticks.ts`). */
  turn: 'none' | 'takes' | 'waits';
}

export interface MailboxesOptions {
  /** What new appliers work with. */
  readonly ctx: () => StoreContext;
  /** Mail that may be refused is, once a replica has this much. */
  readonly limit: number;
  /** Somebody has mail. */
  readonly onMail: () => void;
}

export class Mailboxes implements Router {
  readonly #options: MailboxesOptions;
  readonly #replicas: Map<RegionId, ReplicaSlot> = new Map();
  readonly #appliers: Map<RegionId, ApplySlot> = new Map();
  #slotsMade = 0;
  #forStore: readonly StoreMsg[] = NO_ITEMS;
  #scheduledReplicas: readonly ReplicaSlot[] = NO_ITEMS;
  #scheduledAppliers: readonly ApplySlot[] = NO_ITEMS;

  constructor(options: MailboxesOptions) {
    this.#options = options;
  }

  // -------------------------------------------------------------------------------------------- for the store

  /** Replicas that have an FSM, dying ones included. */
  get replicas(): ReadonlyMap<RegionId, ReplicaSlot> {
    return this.#replicas;
  }

  get appliers(): ReadonlyMap<RegionId, ApplySlot> {
    return this.#appliers;
  }

  /** Mail that may be refused: false if the replica has too much already. */
  offer(slot: ReplicaSlot, msg: ReplicaMsg): boolean {
    const isTaken = slot.mailbox.push(msg);
    if (isTaken) {
      this.#enlist(slot);
    }
    return isTaken;
  }

  /** Lets a replica take part in the next round. */
  schedule(slot: ReplicaSlot): void {
    slot.isCalled = true;
    this.#enlist(slot);
  }

  /** The peer FSM takes over from the fast path, if that is active. The slot must take part in a round afterwards. */
  relieve(slot: ReplicaSlot): void {
    const { fastPath } = slot;
    if (fastPath === undefined) {
      return;
    }
    slot.fastPath = undefined;
    dismiss(fastPath);
  }

  /** For whoever acts on a replica, or on its applier, between two rounds. */
  recall(slot: ReplicaSlot | undefined): void {
    if (slot?.fastPath !== undefined) {
      this.relieve(slot);
      this.schedule(slot);
    }
  }

  /** For whoever only looks at the logs and counters of replicas. */
  informAll(): void {
    this.#replicas.forEach((slot) => this.inform(slot));
  }

  inform(slot: ReplicaSlot | undefined): void {
    if (slot?.fastPath !== undefined) {
      syncReplica(slot.fastPath);
    }
  }

  #enlist(slot: ReplicaSlot): void {
    if (!slot.isScheduled) {
      slot.isScheduled = true;
      this.#scheduledReplicas = withItem(this.#scheduledReplicas, slot);
    }
    this.#options.onMail();
  }

  takeForStore(): readonly StoreMsg[] {
    const mail = this.#forStore;
    this.#forStore = NO_ITEMS;
    return mail;
  }

  /** The replicas of this round. Each is to be unmarked when its turn comes; what it gets afterwards is for the next. */
  takeReplicas(): readonly ReplicaSlot[] {
    const slots = this.#scheduledReplicas;
    this.#scheduledReplicas = NO_ITEMS;
    return slots;
  }

  takeAppliers(): readonly ApplySlot[] {
    const slots = this.#scheduledAppliers;
    this.#scheduledAppliers = NO_ITEMS;
    return slots;
  }

  /** Mail of a replica that is gone: a newer incarnation may get it, requests are answered, a staged snapshot is removed. */
  returnMail(region: RegionId, peerId: number, msg: ReplicaMsg): void {
    if (msg.type === 'peer-message' && msg.message.to.id > peerId) {
      this.toStore({ type: 'peer-message', message: msg.message });
      return;
    }
    answerLost(msg, this.unknownRegion(region));
    if (msg.type === 'snapshot-received') {
      this.#options.ctx().workers.discardStaged(msg.staged.stagingId);
    }
  }

  /** What somebody hears who asks for a region that is not here. */
  unknownRegion(region: RegionId): RegionError {
    const target = this.#options.ctx().meta.mergedInto(region);
    return target === undefined ? regionNotFound(region) : epochNotMatch([target]);
  }

  // -------------------------------------------------------------------------------------------- Router

  toReplica(region: RegionId, msg: ReplicaMsg): boolean {
    const slot = this.#replicas.get(region);
    if (slot === undefined) {
      answerLost(msg, this.unknownRegion(region));
      return false;
    }
    slot.mailbox.forcePush(msg);
    // Each write of the peer FSM ends in such a message. If it called the peer FSM, a busy region would rarely return to the fast path.
    if (isDiskNotice(msg)) {
      this.#enlist(slot);
    } else {
      this.schedule(slot);
    }
    return true;
  }

  toApply(region: RegionId, task: ApplyTask): boolean {
    this.recall(this.#replicas.get(region));
    const slot = this.#appliers.get(region);
    if (slot === undefined) {
      if (task.type === 'apply') {
        for (const proposal of task.proposals) {
          proposal.complete({ type: 'region-removed' });
        }
      }
      return false;
    }
    if (slot.post(task)) {
      this.#scheduledAppliers = withItem(this.#scheduledAppliers, slot);
    }
    this.#options.onMail();
    return true;
  }

  toStore(msg: StoreMsg): void {
    this.#forStore = withItem(this.#forStore, msg);
    this.#options.onMail();
  }

  hasReplica(region: RegionId): boolean {
    return this.#replicas.has(region);
  }

  hasApply(region: RegionId): boolean {
    return this.#appliers.has(region);
  }

  applyConflict(region: RegionId, keys: ReadKeys | undefined): number {
    return this.#appliers.get(region)?.pipeline.conflictIndex(keys) ?? 0;
  }

  unwritten(region: RegionId): readonly WriteBuffer[] {
    return this.#appliers.get(region)?.pipeline.unwritten ?? [];
  }

  historyTail(region: RegionId): HistoryTail | undefined {
    return this.#appliers.get(region)?.pipeline.historyTail();
  }

  registerApply(registration: ApplyRegistration): void {
    const ctx = this.#options.ctx();
    ctx.meta.summaries.restore(ctx.engine, registration, replayLog);
    this.#appliers.set(registration.region.id, new ApplySlot(ctx, registration));
  }

  /** Its log and its counters may be out of date. */
  replicaOf(region: RegionId): Replica | undefined {
    return this.#replicas.get(region)?.fsm.replica;
  }

  addReplica(replica: Replica): void {
    const slot: ReplicaSlot = {
      number: this.#slotsMade++,
      fsm: new PeerFsm(replica),
      mailbox: new BoundedQueue(this.#options.limit),
      isScheduled: false,
      isCalled: false,
      fastPath: undefined,
      unfitAt: -1,
      owedTicks: 0,
      countedTo: undefined,
      bookedFor: 0,
      dueIn: 1,
      seenChanges: undefined,
      skipsPeriodicWork: false,
      turn: 'none',
    };
    this.#replicas.set(replica.regionId, slot);
    this.schedule(slot);
  }

  closeReplica(region: RegionId, peerId: number): void {
    const slot = this.#replicas.get(region);
    if (slot === undefined || slot.fsm.replica.peer.id !== peerId) {
      return;
    }
    this.#replicas.delete(region);
    this.#appliers.delete(region);
    for (const msg of slot.mailbox.drain()) {
      this.returnMail(region, peerId, msg);
    }
  }

  wake(region: RegionId): void {
    const slot = this.#replicas.get(region);
    if (slot !== undefined) {
      this.schedule(slot);
    }
  }
}
