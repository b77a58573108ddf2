/**
 * How much each store had at least, and at most, during the last while. What somebody moves to and fro changes the loads
 * of two stores again and again; balancing looks only at differences that held all that time, and does not follow.
 */
import type { StoreId } from '../../../base/ids.ts';
import { type StoreLoad, leaderScore, regionScore, workScore } from './load.ts';

/** Loads within one bucket are kept as their extremes. */
const BUCKET_MS = 1_000;

type Score = (load: StoreLoad) => number;

interface Bucket {
  readonly fromMs: number;
  readonly low: Map<Score, StoreLoad>;
  readonly high: Map<Score, StoreLoad>;
}

/** How long a difference must have held to be worth a move. Leads move at no cost, so that little is lost by a mistake. */
const STEADY_MS: ReadonlyMap<Score, number> = new Map([
  [leaderScore, 5_000],
  [regionScore, 30_000],
  // This spans at least one whole report of every region.
  [workScore, 15_000],
]);
const KEPT_MS: number = Math.max(...STEADY_MS.values());

export class LoadWindow {
  readonly #buckets = new Map<StoreId, Bucket[]>();
  /** Each proposal of a round asks for the extremes of all stores, so they are computed once. */
  readonly #extremes = new Map<StoreId, Omit<Bucket, 'fromMs'>>();

  /** Takes note of the loads of this moment. Stores that are not among them are forgotten. */
  note(loads: readonly StoreLoad[], nowMs: number): void {
    this.#extremes.clear();
    const known = new Set(loads.map(({ storeId }) => storeId));
    for (const storeId of this.#buckets.keys()) {
      if (!known.has(storeId)) {
        this.#buckets.delete(storeId);
      }
    }
    for (const load of loads) {
      const buckets = (this.#buckets.get(load.storeId) ?? []).filter(({ fromMs }) => nowMs - fromMs <= KEPT_MS);
      let latest = buckets.at(-1);
      if (latest === undefined || nowMs - latest.fromMs >= BUCKET_MS) {
        latest = { fromMs: nowMs, low: new Map(), high: new Map() };
        buckets.push(latest);
      }
      for (const score of STEADY_MS.keys()) {
        latest.low.set(score, lower(score, latest.low.get(score), load));
        latest.high.set(score, higher(score, latest.high.get(score), load));
      }
      this.#buckets.set(load.storeId, buckets);
      this.#extremes.set(load.storeId, extremesOf(buckets, nowMs));
    }
  }

  /**
   * Returns the stores at their lowest with the fullest first, and at their highest with the emptiest first. The present loads
   * decide the order, because a move does not change an extreme, and one store would then get all moves.
   */
  sides(loads: readonly StoreLoad[], score: Score): Record<'sources' | 'targets', readonly StoreLoad[]> {
    const sorted = loads.toSorted((a, b) => score(a) - score(b) || a.storeId - b.storeId);
    return {
      sources: sorted.map((load) => this.lowest(load, score)).toReversed(),
      targets: sorted.map((load) => this.highest(load, score)),
    };
  }

  /** The store as it was when it had least by this score, now included. */
  lowest(load: StoreLoad, score: Score): StoreLoad {
    return lower(score, this.#extremes.get(load.storeId)?.low.get(score), load);
  }

  /** The store as it was when it had most by this score, now included. */
  highest(load: StoreLoad, score: Score): StoreLoad {
    return higher(score, this.#extremes.get(load.storeId)?.high.get(score), load);
  }
}

function extremesOf(buckets: readonly Bucket[], nowMs: number): Omit<Bucket, 'fromMs'> {
  const [low, high] = [new Map<Score, StoreLoad>(), new Map<Score, StoreLoad>()];
  for (const [score, steadyMs] of STEADY_MS) {
    const recent = buckets.filter(({ fromMs }) => fromMs >= nowMs - steadyMs);
    const lows = recent.map((bucket) => bucket.low.get(score) as StoreLoad);
    const highs = recent.map((bucket) => bucket.high.get(score) as StoreLoad);
    low.set(
      score,
      lows.reduce((best, load) => lower(score, load, best)),
    );
    high.set(
      score,
      highs.reduce((best, load) => higher(score, load, best)),
    );
  }
  return { low, high };
}

const lower = (score: Score, a: StoreLoad | undefined, b: StoreLoad): StoreLoad =>
  a !== undefined && score(a) < score(b) ? a : b;

const higher = (score: Score, a: StoreLoad | undefined, b: StoreLoad): StoreLoad =>
  a !== undefined && score(a) > score(b) ? a : b;
