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
 *
 * The store uses the targets that PD last allowed, and reports what it did, so that PD does not return the leaders.
 */
import type { StoreId } from '../base/ids.ts';
import type { PeerMessageBody } from '../codec/peer-message.ts';
import { type DiskStall, DiskWatch } from '../engine/disk-watch.ts';
import { BUSY_CPU_PERCENT, type HealthReport, LATE_MS, LeaderRank, rankIn } from '../meta/store-health.ts';
import type { StoreContext } from '../region/context.ts';
import { storeMessage } from '../region/hibernation/liveness.ts';
import type { Replica } from '../region/replica.ts';
import { isFullMinority } from '../region/maintenance/room.ts';
import { electionTimeoutMs } from '../raft/lease-length.ts';
import { LinkMonitor } from './link-monitor.ts';
import { SyncMonitor } from './sync-monitor.ts';

/** The other stores are asked when PD has not answered for this long, and then again at this interval. */
const ASK_MS = 500;
const ANSWER_VALID_MS = 2_000;
/**
 * How long another store must have reached PD while this one has not. After a failover, stores find PD's new leader at different
 * times. Regions with transactions cannot write meanwhile, whereas the others only cannot split, merge or move.
 */
const TRANSACTIONS_GRACE_MS = 300;
const OTHERS_GRACE_MS = 5_000;
const WINDOW_MS = 3_000;
/**
 * A store is starved when its stalls add up to this time. One stall counts for little more than half, so it never suffices, and
 * each tick forgives a tenth of its length, so occasional stalls of a busy machine do not add up.
 */
const STARVED_MS = 500;
const COUNTED_STALL_MS_MAX = 275;
const FORGIVEN_SHARE = 0.1;
/** A store that has shed its leaders takes none from a starved one for this long, so that they are not passed around without PD. */
const RECOVERY_MS = 60_000;
const LOG_INTERVAL_MS = 30_000;

type MayLead = (replica: Replica, store: StoreId) => boolean;

export interface Leaders {
  replicas(): readonly Replica[];
  /** Transfers each leadership to a voter on one of the stores that `mayLead` allows for it, and returns whether any is moving. */
  transfer(mayLead: MayLead): boolean;
}

export class LeaderFitness {
  readonly links: LinkMonitor;
  /** Called when the store begins to shed leaders. PD must learn of that before it returns them. */
  onShedding: (() => void) | undefined;
  readonly #ctx: StoreContext;
  readonly #leaders: Leaders;
  readonly #disk: DiskWatch;
  readonly #syncs = new SyncMonitor();
  /** When each reason to transfer leaders was last logged. */
  readonly #loggedMs = new Map<string, number>();
  /** The ticks in the window, each with the CPU time of the process by then. */
  #ticks: { readonly atMs: number; readonly cpuMs: number; readonly busyMs: number; readonly lateMs: number }[] = [];
  /** When each store has first and last said that it reaches PD. */
  readonly #answers = new Map<StoreId, { readonly firstMs: number; readonly lastMs: number }>();
  /** When each store has last said that it does not reach PD. */
  readonly #questions = new Map<StoreId, number>();
  #askedMs = -Infinity;
  #stalledMs = 0;
  #shed: { readonly atMs: number; readonly isStarved: boolean } | undefined;

  constructor(ctx: StoreContext, leaders: Leaders) {
    this.#ctx = ctx;
    this.#leaders = leaders;
    this.#disk = new DiskWatch(ctx.log);
    this.links = new LinkMonitor(ctx);
    ctx.liveness.health = () => this.#health();
  }

  get diskStall(): DiskStall | undefined {
    return this.#disk.stall;
  }

  /** PD gets these with the heartbeats, so that it can say why they are silent. */
  get storesWithoutPd(): StoreId[] {
    const nowMs = this.#ctx.clock.monoMs();
    return [...this.#questions].flatMap(([store, atMs]) => (nowMs - atMs < ANSWER_VALID_MS ? [store] : []));
  }

  /** An overdue tick counts as late, so that the first heartbeat after a stall already says so. */
  #health(): { lateMs: number; hasShed: boolean } {
    const nowMs = this.#ctx.clock.monoMs();
    return {
      lateMs: this.#ticks.reduce((sum, { lateMs }) => sum + lateMs, this.#overdueMs(nowMs)),
      hasShed: nowMs - (this.#shed?.atMs ?? -Infinity) < RECOVERY_MS,
    };
  }

  #overdueMs(nowMs: number): number {
    const overdueMs = Math.floor(nowMs - (this.#ticks.at(-1)?.atMs ?? nowMs) - this.#ctx.config.tickMs);
    return overdueMs >= LATE_MS ? overdueMs : 0;
  }

  get #isShedding(): boolean {
    return this.#ctx.clock.monoMs() - (this.#shed?.atMs ?? -Infinity) < WINDOW_MS;
  }

  report(): HealthReport {
    const [first, last] = [this.#ticks[0], this.#ticks.at(-1)];
    const percentOf = (time: 'cpuMs' | 'busyMs'): number =>
      first && last ? Math.round((100 * (last[time] - first[time])) / Math.max(1, last.atMs - first.atMs)) : 0;
    return {
      incarnation: this.#ctx.liveness.incarnation,
      cpuPercent: percentOf('cpuMs'),
      busyPercent: this.#ctx.clock.busyMs && percentOf('busyMs'),
      observations: this.links.observations(),
      shedAgoMs: this.#shed && Math.floor(this.#ctx.clock.monoMs() - this.#shed.atMs),
      wasStarved: this.#shed?.isStarved === true,
      ...this.#syncs.report(),
    };
  }

  tick(nowMs: number): void {
    const { engine, pd, cluster, storeId } = this.#ctx;
    const wasShedding = this.#isShedding;
    this.links.tick();
    this.#shedIfStarved(nowMs);
    const { writes } = engine;
    if (writes !== undefined) {
      this.#syncs.tick(nowMs, writes, () => this.#health().lateMs);
    }
    const hasChanged = this.#disk.tick(nowMs, writes, engine.oldestRead);
    const isStalled = this.#disk.stall !== undefined;
    if (hasChanged || isStalled) {
      for (const replica of this.#leaders.replicas()) {
        replica.node.barred = isStalled || replica.fence !== undefined;
      }
    }
    if (isStalled) {
      this.#transfer('has a stalled disk', () => true);
    } else if (nowMs - (pd.unansweredSinceMs ?? nowMs) >= ASK_MS) {
      this.#withoutPd(nowMs);
    } else if (this.#answers.size > 0) {
      this.#answers.clear();
    }
    if (cluster.space.measured.allowances.put < 0) {
      this.#transfer(
        'has a full disk',
        ({ region }, store) => !cluster.fullStores.includes(store) && isFullMinority(region, cluster, storeId),
      );
    }
    if (this.#isShedding && !wasShedding) {
      this.onShedding?.();
    }
  }

  /** A follower answers only after its running sync and the next one. If this disk is slow, its disk may be just as slow. */
  get toleratedQuorumMisses(): number {
    const { syncMs = 0 } = this.#syncs.report();
    return this.#disk.stall === undefined ? Math.floor((3 * syncMs) / electionTimeoutMs(this.#ctx.config)) : 0;
  }

  /** Call with each reply of PD, so that this store's own log explains why PD takes its leaders away. */
  noteEviction(evidence: string | undefined): void {
    if (evidence !== undefined) {
      this.#logReason('is impaired according to PD', { evidence });
    }
  }

  /** Handles a message between stores, and returns false for one that belongs to a region. */
  hear(store: StoreId, body: PeerMessageBody): boolean {
    const { liveness } = this.#ctx;
    if (body.type === 'pulse') {
      liveness.hear(store, body);
      this.links.hear(store, body);
    } else if (body.type === 'pd-reach') {
      this.#hearOfPd(store, body.reachesPd);
    } else {
      return false;
    }
    return true;
  }

  #hearOfPd(store: StoreId, reachesPd: boolean): void {
    const { clock, pd } = this.#ctx;
    if (reachesPd) {
      const nowMs = clock.monoMs();
      this.#answers.set(store, { firstMs: this.#reachesSinceMs(store, nowMs) ?? nowMs, lastMs: nowMs });
    } else if (this.#disk.stall === undefined) {
      this.#questions.set(store, clock.monoMs());
      void pd.probe?.().then((isReached) => isReached && this.#tell([store], { type: 'pd-reach', reachesPd: true }));
    }
  }

  /** Calls to a starved store reach their deadlines sooner than PD could act. */
  #shedIfStarved(nowMs: number): void {
    const { clock, config, cluster } = this.#ctx;
    const tick = {
      atMs: nowMs,
      cpuMs: clock.cpuMs?.() ?? 0,
      busyMs: clock.busyMs?.() ?? 0,
      lateMs: this.#overdueMs(nowMs),
    };
    const last = this.#ticks.at(-1) ?? tick;
    const isBusy = 100 * (tick.cpuMs - last.cpuMs) >= BUSY_CPU_PERCENT * (nowMs - last.atMs);
    const addedMs = (isBusy ? 0 : Math.min(tick.lateMs, COUNTED_STALL_MS_MAX)) - FORGIVEN_SHARE * config.tickMs;
    this.#stalledMs = Math.max(0, Math.min(this.#stalledMs + addedMs, STARVED_MS + COUNTED_STALL_MS_MAX));
    this.#ticks = [...this.#ticks.filter(({ atMs }) => nowMs - atMs <= WINDOW_MS), tick];
    const isStarved = this.#stalledMs >= STARVED_MS;
    const punctual = isStarved ? this.links.punctualStores(this.#health().lateMs) : undefined;
    if (punctual !== undefined) {
      this.#logReason('is starved of CPU', { toStores: punctual });
      this.#shed = { atMs: nowMs, isStarved };
      const targets = cluster.leaderTargets;
      const pinned = new Set(targets?.pinnedRegions);
      this.#leaders.transfer(
        ({ region }, store) =>
          punctual.includes(store) && rankIn(targets, region, store) < LeaderRank.unfit && !pinned.has(region.id),
      );
    } else if (isStarved && this.#health().hasShed) {
      // This store has not recovered just because others have become late too.
      this.#shed = { atMs: nowMs, isStarved };
    }
  }

  /** A reason that lasts is logged again, because the store also gives back every leadership that it receives later. */
  #logReason(reason: string, fields: { readonly toStores?: number[]; readonly evidence?: string } = {}): void {
    const { clock, log } = this.#ctx;
    if (clock.monoMs() - (this.#loggedMs.get(reason) ?? -Infinity) >= LOG_INTERVAL_MS) {
      this.#loggedMs.set(reason, clock.monoMs());
      log.warn(fields, `the store ${reason}, and transfers its leaders`);
    }
  }

  #transfer(reason: string, mayLead: MayLead): void {
    const isMoving = this.#leaders.transfer(mayLead);
    if (isMoving) {
      this.#logReason(reason);
    }
    // The reason is reported while it lasts or recurs, even after the last leader has left.
    if (isMoving || this.#health().hasShed) {
      this.#shed = { atMs: this.#ctx.clock.monoMs(), isStarved: this.#isShedding && this.#shed?.isStarved === true };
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
      this.#transfer('cannot reach PD', ({ region, txn }, store) => {
        const graceMs = (region.versioning ?? txn) === undefined ? OTHERS_GRACE_MS : TRANSACTIONS_GRACE_MS;
        const isLastResort = rankIn(this.#ctx.cluster.leaderTargets, region, store) === LeaderRank.forbidden;
        return nowMs - (this.#reachesSinceMs(store, nowMs) ?? nowMs) >= graceMs + (isLastResort ? ANSWER_VALID_MS : 0);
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
