/**
 * What this process knows of its cluster as a whole: the time that decides what has expired, and the newest commands and
 * formats that every process understands. Both come from the placement service; the process's own wall clock is never
 * asked, because one that is wrong would delete what still lives.
 */
import type { Clock } from '../env/clock.ts';
import { FLOOR_LEVEL } from '../meta/feature-level.ts';
import type { ClusterReport } from '../meta/heartbeat.ts';
import type { LeaderTargets } from '../meta/store-health.ts';
import type { ToldOrders } from './changes/outdated.ts';
import type { StoreId } from '../base/ids.ts';
import { SpaceBudget } from './write/space-budget.ts';

/** A view that is further ahead does not wait for the cluster. */
const FAR_AHEAD_MS = 1_000;
/** A longer time between two orders from PD means that the store or PD was down or suspended. */
const INTERRUPTION_MS = 60_000;

export const TIME_UNKNOWN = 'this store does not know the cluster time yet';

export class ClusterView {
  /** Stores whose disks are nearly full, as the placement service said last. */
  fullStores: readonly StoreId[] = [];
  /** Whether PD is moving all replicas away from this store. */
  isDraining = false;
  leaderTargets: LeaderTargets | undefined;
  readonly space: SpaceBudget = new SpaceBudget();
  readonly #clock: Pick<Clock, 'monoMs'>;
  /** Cluster time minus the monotonic clock. */
  #offsetMs: number | undefined;
  #lastMs = 0;
  /** The latest moment that entries are known to have passed, minus the monotonic clock. */
  #passedOffsetMs: number | undefined;
  /** Monotonic time of the last answer with a time. */
  #observedMs = 0;
  #featureLevel: number;
  #history: ToldOrders | undefined;

  constructor(clock: Pick<Clock, 'monoMs'>, featureLevel: number = FLOOR_LEVEL) {
    this.#clock = clock;
    this.#featureLevel = Math.max(FLOOR_LEVEL, featureLevel);
  }

  /**
   * Takes over an answer that arrives now. A level is never given back: entries of that level may be in the log already.
   * @param tookMs since the question left: the time of the answer lies in the past by a part of it that nobody knows.
   *   The view moves only when it is certainly wrong, so that the ways of messages do not make it run ahead of a time to
   *   live that was measured with it. One that is far ahead does not stand still until the cluster has caught up, because
   *   nothing would expire: it runs at half its speed.
   */
  observe({ timeMs, featureLevel, history }: ClusterReport, tookMs = 0): void {
    this.#featureLevel = Math.max(this.#featureLevel, featureLevel);
    if (timeMs !== undefined) {
      const monoMs = this.#clock.monoMs();
      const leastMs = timeMs - monoMs;
      const mostMs = leastMs + tookMs;
      const offsetMs = this.#offsetMs ?? mostMs;
      const isFarAhead = offsetMs - mostMs > FAR_AHEAD_MS;
      const downToMs = isFarAhead ? Math.max(mostMs, offsetMs - (monoMs - this.#observedMs) / 2) : mostMs;
      this.#offsetMs = Math.max(leastMs, Math.min(offsetMs, downToMs));
      this.#observedMs = monoMs;
      const atMs = Math.floor(timeMs);
      const last = this.#history;
      const sinceMs = last === undefined || atMs - last.atMs > INTERRUPTION_MS ? atMs : (last.sinceMs ?? atMs);
      this.#history = { streams: [], crowded: new Map(), ...history, atMs, sinceMs };
    }
  }

  /** Cluster time in whole Unix milliseconds. Never goes back; undefined until this process knows it: nothing expires then. */
  nowMs(): number | undefined {
    if (this.#offsetMs === undefined) {
      return undefined;
    }
    this.#lastMs = Math.max(this.#lastMs, Math.floor(this.#offsetMs + this.#clock.monoMs()));
    return this.#lastMs;
  }

  /** Whether PD has yet to tell this process the time. Until then it cannot say which values expired while it was down. */
  awaitsTime(): boolean {
    return this.#offsetMs === undefined;
  }

  /**
   * Call this with the time of every applied entry. The view does not stay behind it, so a new leader never finds a value live that
   * the log has already treated as expired. A time that is far ahead comes from a wrong clock, and would expire values early.
   */
  notePassed(timeMs: number): void {
    if (this.#offsetMs === undefined && timeMs > 0) {
      this.#passedOffsetMs = Math.max(this.#passedOffsetMs ?? -Infinity, timeMs - this.#clock.monoMs());
    } else if (timeMs > this.#lastMs && timeMs <= (this.#offsetMs ?? 0) + this.#clock.monoMs() + FAR_AHEAD_MS) {
      this.#lastMs = timeMs;
    }
  }

  /**
   * A moment that cluster time has reached: what ends before it has expired. A store that has just started knows one from
   * its log, long before the placement service tells the time; too early to count a time to live from.
   */
  passedMs(): number | undefined {
    return (
      this.nowMs() ?? (this.#passedOffsetMs === undefined ? undefined : this.#passedOffsetMs + this.#clock.monoMs())
    );
  }

  /** Which changes are to be kept; undefined until this process was told: nothing is forgotten then. */
  get history(): ToldOrders | undefined {
    return this.#history;
  }

  /** Newer commands, fields and formats than this must not be written: somebody could not read them. */
  get featureLevel(): number {
    return this.#featureLevel;
  }
}
