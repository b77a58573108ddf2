/**
 * Learns how much of its time each store needs for the same work. One store may have a slower machine, or share it. Small
 * differences are noise, or errors in the measure of work, so all stores count as equal until a busy one is clearly slower.
 */
import type { StoreId } from '../../base/ids.ts';
import { sumOf } from '../../base/sum.ts';
import { SATURATED_PERCENT } from './load.ts';

/** A store measures its time over seconds, and its regions report their work later, so both are averaged over about this long. */
const AVERAGE_MS = 60_000;
/** It is added to both sides of a comparison, so that the figures of an idle store mean little. */
const IDLE_PERCENT = 5;
/** The differences begin to count when a store is this busy. */
const BUSY_PERCENT = 50;
/** They count from the first ratio between two stores on, and until it has fallen to the second. */
const SPREAD = { begin: 1.3, end: 1.1 } as const;
/** The factors stay until one of them is off by this share, so that noise moves nothing. */
const CHANGE_MIN = 0.08;
/** A store that is busy with something other than requests would otherwise look infinitely slow. */
const FACTOR_MAX = 4;

export interface Effort {
  readonly busyPercent: number;
  readonly work: number;
}

const rateOf = (efforts: readonly Effort[]): number =>
  sumOf(efforts, ({ busyPercent }) => busyPercent) /
  Math.max(
    1,
    sumOf(efforts, ({ work }) => work),
  );

export class Slowness {
  #averages = new Map<StoreId, Effort>();
  #factors = new Map<StoreId, number>();
  #notedAtMs: number | undefined;

  /** Returns the time that the store needs for some work, relative to the cluster as a whole. */
  of(store: StoreId): number {
    return this.#factors.get(store) ?? 1;
  }

  /** Takes the present figures of all stores that serve and measure their time. */
  note(efforts: ReadonlyMap<StoreId, Effort>, nowMs: number): void {
    const elapsedMs = nowMs - (this.#notedAtMs ?? nowMs);
    const weight = elapsedMs / (elapsedMs + AVERAGE_MS);
    this.#notedAtMs = nowMs;
    // The time of a saturated store is only a lower bound, which can show that it is slow, but not that it is fast.
    const exact = [...efforts.values()].filter(({ busyPercent }) => busyPercent < SATURATED_PERCENT);
    const exactRate = exact.some(({ work }) => work > 0) ? rateOf(exact) : Infinity;
    const all = [...efforts].map(([id, now]) => {
      const { busyPercent, work } = this.#averages.get(id) ?? { busyPercent: 0, work: 0 };
      const share = now.busyPercent < SATURATED_PERCENT || rateOf([now]) > exactRate ? weight : 0;
      return {
        id,
        busyPercent: busyPercent + share * (now.busyPercent - busyPercent),
        work: work + share * (now.work - work),
      };
    });
    const percentPerWork = rateOf(all);
    const factorOf = ({ busyPercent, work }: Effort): number =>
      Math.min(FACTOR_MAX, (busyPercent + IDLE_PERCENT) / (percentPerWork * work + IDLE_PERCENT));
    const isCounting = this.#factors.size > 0;
    const limit = (isCounting ? SPREAD.end : SPREAD.begin) * Math.min(...all.map(factorOf));
    const isUneven = all.some((one) => (isCounting || one.busyPercent >= BUSY_PERCENT) && factorOf(one) >= limit);
    this.#averages = new Map(all.map((one) => [one.id, one]));
    if (!isUneven || !isCounting || all.some((one) => Math.abs(factorOf(one) / this.of(one.id) - 1) > CHANGE_MIN)) {
      this.#factors = new Map(isUneven ? all.map((one) => [one.id, factorOf(one)]) : []);
    }
  }
}
