/**
 * Learns how much of its time each store needs for the same work. One store may have a slower machine, or share it. Small
 * differences are noise, or errors in the measure of work, so all stores count as equal until a busy one is clearly slower.
 */
import type { StoreId } from '../../base/ids.ts';
import { sumOf } from '../../base/sum.ts';
import { SATURATED_PERCENT } from './load.ts';

/** A store measures its time over seconds, and its regions report their work later, so both are averaged over about this long. */
const RECENT_MS = 60_000;
/**
 * The error in the measure of work depends on the mix of requests, and factors that followed it would move work back and forth.
 * They therefore come from a second average, which spans this share of the time since a store last slowed down, up to this limit.
 */
const LASTING = { share: 1 / 3, maxMs: 1_200_000 } as const;
/** It is added to both sides of a comparison, so that the figures of an idle store mean little. */
const IDLE_PERCENT = 5;
/** A difference or a change is clear only on a store that is this busy. */
const BUSY_PERCENT = 50;
/** The differences count from the first ratio between two stores on, and until it has fallen to the second. */
const SPREAD = { begin: 1.3, end: 1.1 } as const;
/** The factors stay until one of them is off by this share, so that noise moves nothing. */
const CHANGE_MIN = 0.08;
/** A store that is busy with something other than requests would otherwise look infinitely slow. */
const FACTOR_MAX = 4;

export interface Effort {
  readonly busyPercent: number;
  readonly work: number;
}

interface Estimate {
  readonly id: StoreId;
  readonly factor: number;
  readonly busyPercent: number;
}

type Efforts = ReadonlyMap<StoreId, Effort>;

const isBusy = ({ busyPercent }: Pick<Effort, 'busyPercent'>): boolean => busyPercent >= BUSY_PERCENT;

const rateOf = (efforts: readonly Effort[]): number =>
  sumOf(efforts, ({ busyPercent }) => busyPercent) /
  Math.max(
    1,
    sumOf(efforts, ({ work }) => work),
  );

/** @param weight the share of the present figures in the new averages */
function averaged(averages: Efforts, efforts: Efforts, weight: number): Efforts {
  // The time of a saturated store is only a lower bound, which can show that it is slow, but not that it is fast.
  const exact = [...efforts.values()].filter(({ busyPercent }) => busyPercent < SATURATED_PERCENT);
  const exactRate = exact.some(({ work }) => work > 0) ? rateOf(exact) : Infinity;
  return new Map(
    efforts.entries().map(([id, now]) => {
      const { busyPercent, work } = averages.get(id) ?? { busyPercent: 0, work: 0 };
      const share = now.busyPercent < SATURATED_PERCENT || rateOf([now]) > exactRate ? weight : 0;
      return [
        id,
        { busyPercent: busyPercent + share * (now.busyPercent - busyPercent), work: work + share * (now.work - work) },
      ];
    }),
  );
}

function factorsOf(averages: Efforts): Estimate[] {
  const percentPerWork = rateOf([...averages.values()]);
  return [...averages].map(([id, { busyPercent, work }]) => ({
    id,
    factor: Math.min(FACTOR_MAX, (busyPercent + IDLE_PERCENT) / (percentPerWork * work + IDLE_PERCENT)),
    busyPercent,
  }));
}

export class Slowness {
  #recent: Efforts = new Map();
  #lasting: Efforts = new Map();
  #factors = new Map<StoreId, number>();
  #notedAtMs: number | undefined;
  #slowedAtMs = 0;

  /** Returns the time that the store needs for some work, relative to the cluster as a whole. */
  of(store: StoreId): number {
    return this.#factors.get(store) ?? 1;
  }

  /** Takes the present figures of all stores that serve and measure their time. */
  note(efforts: Efforts, nowMs: number): void {
    const elapsedMs = nowMs - (this.#notedAtMs ?? nowMs);
    this.#notedAtMs = nowMs;
    this.#recent = averaged(this.#recent, efforts, elapsedMs / (elapsedMs + RECENT_MS));
    const isCounting = this.#factors.size > 0;
    if (!isCounting || factorsOf(this.#recent).some((recent) => this.#hasSlowed(recent))) {
      this.#slowedAtMs = nowMs;
    }
    const spanMs = Math.min(LASTING.maxMs, LASTING.share * (nowMs - this.#slowedAtMs));
    this.#lasting =
      spanMs <= RECENT_MS ? this.#recent : averaged(this.#lasting, efforts, elapsedMs / (elapsedMs + spanMs));
    const all = factorsOf(this.#lasting);
    const limit = (isCounting ? SPREAD.end : SPREAD.begin) * Math.min(...all.map(({ factor }) => factor));
    const isUneven = all.some((one) => (isCounting || isBusy(one)) && one.factor >= limit);
    const isOff = all.some(({ id, factor }) => Math.abs(factor / this.of(id) - 1) > CHANGE_MIN);
    if (!isUneven || !isCounting || (isOff && all.some(isBusy))) {
      this.#factors = new Map(isUneven ? all.map(({ id, factor }) => [id, factor]) : []);
    }
  }

  /** The time of a saturated store cannot rise as much as its speed has fallen, so a small change suffices there. */
  #hasSlowed(recent: Estimate): boolean {
    const ratio = recent.busyPercent >= SATURATED_PERCENT ? 1 + CHANGE_MIN : SPREAD.begin;
    return isBusy(recent) && recent.factor >= ratio * this.of(recent.id);
  }
}
