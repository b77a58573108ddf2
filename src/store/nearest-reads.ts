/**
 * Serves reads that accept data of a bounded age, and keeps the replicas fresh that have such readers
 * (`region/freshness/freshness.ts`). These reads bypass the mailboxes, so they neither wake a replica nor end its fast path.
 * A store creates this object with the first such read or request, and does none of this work before.
 */
import { regionId, type RegionId } from '../base/ids.ts';
import type { FreshnessReply, FreshnessRequest, RegionPosition } from '../codec/peer-message.ts';
import type { RegionError } from '../codec/region-error.ts';
import { headerObstacle } from '../region/admission.ts';
import type { StoreContext } from '../region/context.ts';
import { ageMs, staleError } from '../region/freshness/age.ts';
import { addRenewal, applyRenewals, noteReader } from '../region/freshness/freshness.ts';
import { storeMessage } from '../region/hibernation/liveness.ts';
import type { ReadOutcome, ReadRequest } from '../region/messages.ts';
import { readObstacle } from '../region/read/admit.ts';
import { commitIndexOf, FreshnessAnswers } from './freshness-answers.ts';
import { LockAges } from './lock-ages.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';

const RENEW_EVERY_MS = 1_000;
/** A replica is kept fresh for this long after its last read. */
const READER_MEMORY_MS = 60_000;

const appliedIndexOf = ({ fastPath, fsm }: ReplicaSlot): number =>
  fastPath?.pipeline.durable.appliedIndex ?? fsm.replica.appliedIndex;

export class NearestReads {
  readonly #ctx: StoreContext;
  readonly #mailboxes: Mailboxes;
  readonly #answers: FreshnessAnswers;
  readonly #lockAges: LockAges;
  readonly #isStopped: () => boolean;
  /** The replicas that have got their first reader in this turn. They do not wait for the next renewal of all. */
  readonly #newlyRead: ReplicaSlot[] = [];
  #readAtMs = -Infinity;
  #renewedAtMs = -Infinity;

  constructor(ctx: StoreContext, mailboxes: Mailboxes, isStopped: () => boolean) {
    this.#ctx = ctx;
    this.#mailboxes = mailboxes;
    this.#answers = new FreshnessAnswers(ctx, mailboxes);
    this.#lockAges = new LockAges(ctx.txn);
    this.#isStopped = isStopped;
  }

  admit(request: ReadRequest, maxStaleMs: number): ReadOutcome {
    const { header } = request;
    const slot = this.#mailboxes.replicas.get(header.regionId);
    if (slot === undefined) {
      return { type: 'refused', error: this.#mailboxes.unknownRegion(header.regionId) };
    }
    const { replica } = slot.fsm;
    const obstacle = headerObstacle(replica, header, false, this.#ctx.clock.monoMs()) ?? readObstacle(replica, request);
    // The source of a merge still has its data. It only gets no renewals.
    const error =
      obstacle === undefined || obstacle.waitsFor === 'merging' ? this.#ageError(slot, maxStaleMs) : obstacle.error;
    return error === undefined ? { type: 'ok', region: replica.region } : { type: 'refused', error };
  }

  /** Returns the refusal of a read that has met a lock of this transaction, unless the lock is recent enough. */
  lockError(region: RegionId, startTs: bigint, maxStaleMs: number): RegionError | undefined {
    const age = ageMs(this.#lockAges.momentBefore(startTs), this.#ctx.leaseClock);
    return staleError(region, 'a locked key', age, maxStaleMs);
  }

  #ageError(slot: ReplicaSlot, maxStaleMs: number): RegionError | undefined {
    const { replica } = slot.fsm;
    const nowMs = this.#ctx.leaseClock.nowMs();
    const idleMs = nowMs - (replica.freshness?.readAtMs ?? -Infinity);
    if (idleMs >= READER_MEMORY_MS) {
      this.#renewSoon(slot);
    }
    if (idleMs >= RENEW_EVERY_MS) {
      noteReader(replica, nowMs);
      this.#readAtMs = nowMs;
    }
    applyRenewals(replica, appliedIndexOf(slot));
    return staleError(
      replica.regionId,
      'the replica',
      ageMs(replica.freshness?.asOfMs ?? -Infinity, this.#ctx.leaseClock),
      maxStaleMs,
    );
  }

  /** A replica that moves to a store with readers will probably get some, so its first renewal travels while it is installed. */
  onSnapshot(region: RegionId): void {
    const slot = this.#mailboxes.replicas.get(region);
    const nowMs = this.#ctx.leaseClock.nowMs();
    if (slot !== undefined && nowMs - this.#readAtMs < READER_MEMORY_MS) {
      noteReader(slot.fsm.replica, nowMs);
      this.#renewSoon(slot);
    }
  }

  #renewSoon(slot: ReplicaSlot): void {
    if (this.#newlyRead.push(slot) === 1) {
      this.#ctx.clock.defer(
        () => this.#ask(this.#newlyRead.splice(0), this.#ctx.leaseClock.nowMs()),
        'freshness-request',
      );
    }
  }

  tick(): void {
    const nowMs = this.#ctx.leaseClock.nowMs();
    if (nowMs - this.#readAtMs < READER_MEMORY_MS && nowMs - this.#renewedAtMs >= RENEW_EVERY_MS) {
      this.#renewedAtMs = nowMs;
      this.#ask(this.#mailboxes.replicas.values(), nowMs);
    }
  }

  /** Sends one request to each store that leads some of these regions, which may be this store. */
  #ask(slots: Iterable<ReplicaSlot>, nowMs: number): void {
    if (this.#isStopped()) {
      return;
    }
    const byStore = new Map<number, RegionPosition[]>();
    let mayHaveLocks = false;
    for (const slot of slots) {
      const { replica } = slot.fsm;
      const isRead = nowMs - (replica.freshness?.readAtMs ?? -Infinity) < READER_MEMORY_MS;
      const store = isRead && replica.isActive ? replica.leaderPeer()?.storeId : undefined;
      if (store !== undefined) {
        const { id, epoch, versioning } = replica.region;
        byStore.getOrInsert(store, []).push({ regionId: id, version: epoch.version, index: commitIndexOf(slot) });
        mayHaveLocks ||= versioning !== undefined;
      }
    }
    const { incarnation } = this.#ctx.liveness;
    for (const [store, regions] of byStore) {
      this.#send(store, { type: 'freshness-request', incarnation, askedAtMs: Math.floor(nowMs), regions });
    }
    if (mayHaveLocks) {
      void this.#lockAges.sample(nowMs);
    }
  }

  hear(store: number, body: FreshnessRequest | FreshnessReply): void {
    if (body.type === 'freshness-request') {
      this.#answers.answer(store, body, (reply) => this.#send(store, reply));
    } else if (body.incarnation === this.#ctx.liveness.incarnation) {
      // A reply to an earlier incarnation has a time of another clock.
      for (const { regionId: id, version, index } of body.regions) {
        const slot = this.#mailboxes.replicas.get(regionId(id));
        if (slot !== undefined) {
          addRenewal(slot.fsm.replica, { askedAtMs: body.askedAtMs, version, index });
          applyRenewals(slot.fsm.replica, appliedIndexOf(slot));
        }
      }
    }
  }

  #send(store: number, body: FreshnessRequest | FreshnessReply): void {
    const { storeId, transport } = this.#ctx;
    if (this.#isStopped()) {
      return;
    }
    if (store === storeId) {
      this.hear(store, body);
    } else {
      transport.send(storeMessage(storeId, store, body));
      transport.flush();
    }
  }
}
