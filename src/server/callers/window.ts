/**
 * Limits the work that has started and not finished, with a share for each caller. Work that takes far longer than it costs is waiting
 * for a lock, a change or a distant replica. It then stops counting, because it could otherwise block the very call that it waits for.
 */
import { hasShare } from '../../base/fair-share.ts';

const PERIOD_MS = 20;
/** The work of a period counts for this long, plus a multiple of its cost. */
const COUNTED_MS_MIN = 50;
const COUNTED_COST_FACTOR = 8;
/** A caller with less in flight may always start more, whatever the others hold. */
const GUARANTEED_US = 400;
/**
 * Only a single huge task makes a period cost more than this. It can take seconds on a busy store, and two of them in one round could
 * outlast an election timeout. So the excess counts for much longer.
 */
const HUGE_US = 50_000;
const HUGE_COST_FACTOR = 200;
const COUNTED_MS_MAX = 15_000;

const countedMs = (costUs: number): number =>
  Math.min(
    COUNTED_MS_MAX,
    COUNTED_MS_MIN + (COUNTED_COST_FACTOR * costUs + HUGE_COST_FACTOR * Math.max(0, costUs - HUGE_US)) / 1_000,
  );

export interface WindowUser {
  inFlightUs: number;
  /** The period to which its next work is added. */
  period: Period | undefined;
}

/** The unfinished work that one user started at about the same time. Tracking each task would cost more. */
export interface Period {
  readonly user: WindowUser;
  readonly startMs: number;
  costUs: number;
  isCounted: boolean;
}

export class Window {
  readonly #capacityUs: number;
  readonly #taskUsMin: number;
  readonly #periods = new Set<Period>();
  #inFlightUs = 0;

  /** @param taskUsMin a cheaper task counts as this much */
  constructor(capacityUs: number, taskUsMin: number = 0) {
    this.#capacityUs = capacityUs;
    this.#taskUsMin = taskUsMin;
  }

  admits({ inFlightUs }: WindowUser): boolean {
    return inFlightUs < GUARANTEED_US || hasShare(inFlightUs, this.#inFlightUs, this.#capacityUs);
  }

  enter(user: WindowUser, costUs: number, nowMs: number): Period {
    if (user.period?.isCounted !== true || nowMs >= user.period.startMs + PERIOD_MS) {
      user.period = { user, startMs: nowMs, costUs: 0, isCounted: true };
      this.#periods.add(user.period);
    }
    this.#add(user.period, Math.max(costUs, this.#taskUsMin));
    return user.period;
  }

  resize(period: Period, fromUs: number, toUs: number): void {
    this.#add(period, Math.max(toUs, this.#taskUsMin) - Math.max(fromUs, this.#taskUsMin));
  }

  leave(period: Period, costUs: number): void {
    this.#add(period, -Math.max(costUs, this.#taskUsMin));
  }

  expire(nowMs: number): void {
    for (const period of this.#periods) {
      const { startMs, costUs } = period;
      if (costUs === 0 || nowMs >= startMs + countedMs(costUs)) {
        this.#add(period, -costUs);
        period.isCounted = false;
        this.#periods.delete(period);
      }
    }
  }

  #add(period: Period, costUs: number): void {
    if (period.isCounted) {
      period.costUs += costUs;
      period.user.inFlightUs += costUs;
      this.#inFlightUs += costUs;
    }
  }
}
