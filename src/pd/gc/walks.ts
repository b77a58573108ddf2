/**
 * Decides when a store walks the key space to collect the old records of transactions. The order travels in the reply to a store
 * heartbeat. While no region is versioned, nothing is ordered and nothing is written.
 *
 * While no reader needs the whole history, quick walks run in between. They move the safe points up to the oldest reader, which
 * lets unused regions become plain.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { CollectionOrder, StoreHeartbeat } from '../../meta/heartbeat.ts';
import { elapsedMs, timeOfTs, tsOfTime } from '../../meta/timeline.ts';
import type { WalkReport } from '../../meta/txn.ts';
import type { TransactionsConfig } from '../defaults.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { TimestampService } from '../tso/timestamp-service.ts';
import type { SafePoints } from './safe-points.ts';
import type { CollectionStatus } from './status.ts';
import { earlierTs } from '../../meta/timestamp.ts';

const WALKS_PER_HISTORY = 4;
/** With a long history, the walks still run this often, so that each one has little to do. */
const INTERVAL_MAX_MS: number = 10 * 60_000;

export class Walks {
  readonly #ctx: LeaderContext;
  readonly #safePoints: SafePoints;
  readonly #timestamps: TimestampService;
  readonly #historyMs: number;
  readonly #intervalMs: number;
  /** The monotonic time at which the next walk is due. */
  #dueMs: number;
  /** When the last walk of any kind was ordered, and whether it has yet to report. */
  #orderedMs = -Infinity;
  #isWalking = false;
  #last: CollectionStatus['lastWalk'];
  /** When the first walk after the last complete one was ordered. */
  #incompleteSinceMs: number | undefined;
  /** The stores that were ordered to walk since then. */
  readonly #walkers = new Set<number>();

  constructor(ctx: LeaderContext, config: TransactionsConfig, safePoints: SafePoints, timestamps: TimestampService) {
    this.#ctx = ctx;
    this.#safePoints = safePoints;
    this.#timestamps = timestamps;
    this.#historyMs = config.historyMs;
    this.#intervalMs = Math.min(INTERVAL_MAX_MS, config.historyMs / WALKS_PER_HISTORY);
    this.#dueMs = ctx.env.clock.monoMs();
  }

  /** Returns the order for the store that sent this heartbeat, if it is to start a walk now. */
  async orderFor(store: StoreHeartbeat): Promise<CollectionOrder | undefined> {
    const nowMs = this.#ctx.env.clock.monoMs();
    const isQuick = nowMs < this.#dueMs;
    const pauseMs = this.#isWalking ? this.#intervalMs : this.#timestamps.readers.marginMs / 2;
    if (nowMs < this.#orderedMs + pauseMs || !this.#mayWalk(store, nowMs)) {
      return undefined;
    }
    const { timeline, latest, readers } = this.#timestamps;
    const reachMs = readers.reachMs();
    const wanted = tsOfTime(timeline.jumps, timeOfTs(timeline.jumps, latest) - reachMs);
    if ((isQuick && (reachMs >= this.#historyMs || !this.#isWorthWalking(wanted))) || this.#versionedRegions() === 0) {
      return undefined;
    }
    this.#dueMs = isQuick ? this.#dueMs : nowMs + this.#intervalMs;
    this.#orderedMs = nowMs;
    this.#isWalking = true;
    this.#incompleteSinceMs ??= nowMs;
    this.#walkers.add(store.storeId);
    const safePoint = await this.#safePoints.advanceGcSafePoint(wanted);
    return { safePoint, outcomeSafePoint: this.#safePoints.outcomeSafePoint, ...(isQuick && { isQuick }) };
  }

  /** Whether the safe point would move noticeably. */
  #isWorthWalking(wanted: bigint): boolean {
    const { services, gcSafePoint } = this.#safePoints;
    const { timeline, readers } = this.#timestamps;
    return (
      elapsedMs(timeline.jumps, gcSafePoint, earlierTs(wanted, services[0]?.safePoint ?? wanted)) >=
      readers.marginMs / 2
    );
  }

  async finish(report: WalkReport): Promise<void> {
    this.#isWalking = false;
    this.#last = { ...report, atTs: this.#timestamps.latest };
    if (report.skipped === undefined) {
      this.#incompleteSinceMs = undefined;
      this.#walkers.clear();
      await this.#safePoints.advanceOutcomeSafePoint(report.safePoint);
    }
  }

  status(): CollectionStatus {
    const { gcSafePoint: safePoint, outcomeSafePoint, services } = this.#safePoints;
    const versionedRegions = this.#versionedRegions();
    const nowMs = this.#ctx.env.clock.monoMs();
    return {
      nowTs: this.#timestamps.latest,
      jumps: this.#timestamps.timeline.jumps,
      historyMs: this.#historyMs,
      safePoint,
      outcomeSafePoint,
      services,
      versionedRegions,
      lastWalk: this.#last,
      incompleteMs: nowMs - (this.#incompleteSinceMs ?? nowMs),
    };
  }

  /**
   * The leader of the first region walks. After an incomplete walk, another store does, because it may reach leaders that the first
   * one cannot. If that turn is missed, any store walks, so that one region cannot stop the collection.
   */
  #mayWalk(store: StoreHeartbeat, nowMs: number): boolean {
    if (store.isStopping || store.isClosed === true || store.storageError !== undefined) {
      return false;
    }
    const first = this.#ctx.placement.cluster.tree.find(EMPTY_BYTES);
    const isNext =
      this.#walkers.size === 0 ? first?.leader?.storeId === store.storeId : !this.#walkers.has(store.storeId);
    return isNext || nowMs >= this.#dueMs + this.#intervalMs;
  }

  /** Counts them, and forgets the last walk if there are none. */
  #versionedRegions(): number {
    let count = 0;
    for (const info of this.#ctx.placement.cluster.tree.values()) {
      count += Number(info.versionedFor !== undefined);
    }
    if (count === 0) {
      this.#last = undefined;
      this.#isWalking = false;
      this.#incompleteSinceMs = undefined;
      this.#walkers.clear();
    }
    return count;
  }
}
