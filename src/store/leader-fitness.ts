/**
 * Decides when this store gives up its leadership because it cannot do a leader's work. Its heartbeats still arrive then, so no
 * follower would start an election.
 *
 * | dependency | the store |
 * |---|---|
 * | a write or a read of the disk hangs | transfers all leaders, and does not campaign |
 * | the disk is full | transfers the leaders of regions that continue without it |
 * | PD does not answer | asks the other stores, and transfers leaders only to those that PD answers |
 * | it is starved of CPU, and most other stores are not | transfers leaders to those |
 * | it is slow, flaps or is unreachable | cannot know that; the others report it, and PD moves the leaders within its rules |
 *
 * So no leadership moves while PD is down for all stores.
 */
import type { StoreId } from '../base/ids.ts';
import type { PeerMessageBody } from '../codec/peer-message.ts';
import { type DiskStall, DiskWatch } from '../engine/disk-watch.ts';
import type { StoreContext } from '../region/context.ts';
import { storeMessage } from '../region/hibernation/liveness.ts';
import type { Replica } from '../region/replica.ts';
import { isFullMinority } from '../region/maintenance/room.ts';
import { StarvationWatch } from './starvation.ts';
import { StoreProbes } from './store-probes.ts';

/** The other stores are asked when PD has not answered for this long, and then again at this interval. */
const ASK_MS = 500;
const ANSWER_VALID_MS = 2_000;
/**
 * How long another store must have reached PD while this one has not. After a failover, stores find PD's new leader at different
 * times. Regions with transactions cannot write meanwhile, whereas the others only cannot split, merge or move.
 */
const TRANSACTIONS_GRACE_MS = 300;
const OTHERS_GRACE_MS = 5_000;

export interface Leaders {
  replicas(): readonly Replica[];
  /** Transfers each leadership to a voter on one of the stores that `mayLead` allows for it. */
  transfer(mayLead?: (replica: Replica, store: StoreId) => boolean): void;
}

export class LeaderFitness {
  readonly probes: StoreProbes;
  readonly #ctx: StoreContext;
  readonly #leaders: Leaders;
  readonly #disk: DiskWatch;
  readonly #starvation: StarvationWatch;
  /** When each store has first and last said that it reaches PD. */
  readonly #answers = new Map<StoreId, { readonly firstMs: number; readonly lastMs: number }>();
  /** When each store has last said that it does not reach PD. */
  readonly #questions = new Map<StoreId, number>();
  #askedMs = -Infinity;
  #isShedding = false;

  constructor(ctx: StoreContext, leaders: Leaders) {
    this.#ctx = ctx;
    this.#leaders = leaders;
    this.#disk = new DiskWatch(ctx.log);
    this.#starvation = new StarvationWatch(ctx.clock, ctx.config.tickMs);
    this.probes = new StoreProbes({
      clock: ctx.clock,
      rng: ctx.rng.fork('probes'),
      incarnation: ctx.liveness.incarnation,
      isPunctual: () => this.#starvation.isPunctual,
      send: (stores, body) => this.#tell(stores, body),
    });
  }

  get diskStall(): DiskStall | undefined {
    return this.#disk.stall;
  }

  /** PD gets these with the heartbeats, so that it can say why they are silent. */
  get storesWithoutPd(): StoreId[] {
    const nowMs = this.#ctx.clock.monoMs();
    return [...this.#questions].flatMap(([store, atMs]) => (nowMs - atMs < ANSWER_VALID_MS ? [store] : []));
  }

  tick(nowMs: number): void {
    const { engine, pd, cluster, storeId } = this.#ctx;
    this.#starvation.tick(nowMs);
    this.probes.tick(nowMs);
    this.#shedIfStarved();
    const hasChanged = this.#disk.tick(nowMs, engine.writes, engine.oldestRead);
    const isStalled = this.#disk.stall !== undefined;
    if (hasChanged || isStalled) {
      for (const replica of this.#leaders.replicas()) {
        replica.node.barred = isStalled || replica.fence !== undefined;
      }
    }
    if (isStalled) {
      this.#leaders.transfer();
    } else if (nowMs - (pd.unansweredSinceMs ?? nowMs) >= ASK_MS) {
      this.#withoutPd(nowMs);
    } else if (this.#answers.size > 0) {
      this.#answers.clear();
    }
    if (cluster.space.measured.allowances.put < 0) {
      this.#leaders.transfer(
        ({ region }, store) => !cluster.fullStores.includes(store) && isFullMinority(region, cluster, storeId),
      );
    }
  }

  /** Handles what another store says about its connection to PD. */
  hear(store: StoreId, reachesPd: boolean): void {
    const { clock, pd } = this.#ctx;
    if (reachesPd) {
      const nowMs = clock.monoMs();
      this.#answers.set(store, { firstMs: this.#reachesSinceMs(store, nowMs) ?? nowMs, lastMs: nowMs });
    } else if (this.#disk.stall === undefined) {
      this.#questions.set(store, clock.monoMs());
      void pd.probe?.().then((isReached) => isReached && this.#tell([store], { type: 'pd-reach', reachesPd: true }));
    }
  }

  #shedIfStarved(): void {
    if (!this.#starvation.isStarved) {
      this.#isShedding = false;
      return;
    }
    const punctual = this.probes.punctualStores();
    if (2 * punctual.length > this.probes.storeCount) {
      if (!this.#isShedding) {
        this.#ctx.log.warn({ toStores: punctual }, 'the store is starved of CPU, and transfers its leaders');
      }
      this.#isShedding = true;
      this.#leaders.transfer((_, store) => punctual.includes(store));
    }
  }

  #withoutPd(nowMs: number): void {
    if (nowMs - this.#askedMs >= ASK_MS) {
      this.#askedMs = nowMs;
      void this.#ctx.pd.probe?.();
      const peers = this.#leaders.replicas().flatMap(({ region }) => region.peers);
      this.#tell(new Set(peers.map(({ storeId }) => storeId)), { type: 'pd-reach', reachesPd: false });
    }
    if (this.#answers.size > 0) {
      this.#leaders.transfer(({ region, txn }, store) => {
        const graceMs = (region.versioning ?? txn) === undefined ? OTHERS_GRACE_MS : TRANSACTIONS_GRACE_MS;
        return nowMs - (this.#reachesSinceMs(store, nowMs) ?? nowMs) >= graceMs;
      });
    }
  }

  #reachesSinceMs(store: StoreId, nowMs: number): number | undefined {
    const answer = this.#answers.get(store);
    return answer !== undefined && nowMs - answer.lastMs < ANSWER_VALID_MS ? answer.firstMs : undefined;
  }

  #tell(stores: Iterable<number>, body: PeerMessageBody): void {
    const { transport, storeId } = this.#ctx;
    for (const store of stores) {
      if (store !== storeId) {
        transport.send(storeMessage(storeId, store, body));
      }
    }
    transport.flush();
  }
}
