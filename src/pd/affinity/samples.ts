/** Keeps the recent samples of transactions that the leaders have reported. Its memory does not grow with the cluster. */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import type { RegionHeartbeat } from '../../meta/heartbeat.ts';
import { SAMPLE_MS_MIN, SPANS_MAX, type TransactionSample, type UsedSpan } from '../../meta/transaction-sample.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import type { RegionTree } from '../cluster/region-tree.ts';
import { sumOf } from '../../base/sum.ts';

/** A sample is forgotten after this time, which is more than two reports. */
export const SAMPLE_AGE_MS_MAX = 25_000;
const SAMPLES_PER_REGION = 3;
/** Only the regions with the most transactions are considered. */
const REGIONS_MAX = 512;
/** This bounds the time for which an evaluation blocks the event loop. */
const ALL_SPANS_MAX = 8_192;

interface Recent {
  readonly version: number;
  readonly atMs: number;
  /** The newest is first. */
  readonly samples: readonly [TransactionSample, ...TransactionSample[]];
}

export interface Usage {
  /** All keys that are read and written per second. */
  readonly keysPerSecond: number;
  /** The share of them that transactions use. */
  readonly transactions: number;
  /** The share whose transactions could use a one-region commit, but cross regions. */
  readonly crossing: number;
  /** The share whose transactions use a one-region commit already. */
  readonly oneRegion: number;
  /** The share whose transactions take timestamps even within one region. */
  readonly timestamps: number;
}

export const weightOf = (spans: readonly UsedSpan[]): number => sumOf(spans, ({ keysPerSecond }) => keysPerSecond);

export class Samples {
  readonly #recent = new Map<RegionId, Recent>();

  note({ region, transactions }: RegionHeartbeat, atMs: number): void {
    const known = this.#recent.get(region.id);
    if (transactions === undefined) {
      // A region with transactions would have had the next sample by now.
      if (known !== undefined && atMs - known.atMs > 1.5 * SAMPLE_MS_MIN) {
        this.#recent.delete(region.id);
      }
      return;
    }
    const spans = transactions.spans
      .slice(0, SPANS_MAX)
      .filter(({ first, last, keysPerSecond }) => compareBytes(first, last) < 0 && keysPerSecond > 0)
      .map((span) => ({ ...span, first: copyBytes(span.first), last: copyBytes(span.last) }));
    const { version } = region.epoch;
    const earlier = known?.version === version ? known.samples.slice(0, SAMPLES_PER_REGION - 1) : [];
    this.#recent.set(region.id, { version, atMs, samples: [{ ...transactions, spans }, ...earlier] });
    if (this.#recent.size > 2 * REGIONS_MAX) {
      const rateOf = ({ samples }: Recent): number => samples[0].transactionKeysPerSecond;
      const ranked = [...this.#recent].sort(([, a], [, b]) => rateOf(b) - rateOf(a));
      ranked.slice(REGIONS_MAX).forEach(([id]) => this.#recent.delete(id));
    }
  }

  /** Returns spans whose weights add up to the rates of their regions. */
  spans(tree: RegionTree, nowMs: number): UsedSpan[] {
    for (const [id, { atMs }] of this.#recent) {
      if (nowMs - atMs > SAMPLE_AGE_MS_MAX || tree.get(id) === undefined) {
        this.#recent.delete(id);
      }
    }
    return [...this.#recent.values()].flatMap(({ samples }) => {
      const all = samples.flatMap(({ spans }) => spans);
      const kept = all.slice(0, Math.floor(ALL_SPANS_MAX / this.#recent.size));
      const scale = weightOf(all) / samples.length / weightOf(kept);
      return kept.map((span) => ({ ...span, keysPerSecond: scale * span.keysPerSecond }));
    });
  }

  usageOf({ region, keysPerSecond }: RegionInfo): Usage {
    const samples = this.#recent.get(region.id)?.samples;
    if (samples === undefined) {
      return { keysPerSecond, transactions: 0, crossing: 0, oneRegion: 0, timestamps: 0 };
    }
    const all = sumOf(samples, (sample) => sample.keysPerSecond);
    const shareOf = (rate: (sample: TransactionSample) => number): number => sumOf(samples, rate) / (all || 1);
    const transactions = shareOf((sample) => sample.transactionKeysPerSecond);
    const crossing = shareOf((sample) => sample.crossingKeysPerSecond);
    const timestamps = shareOf((sample) => sample.timestampKeysPerSecond);
    const oneRegion = transactions - crossing - timestamps;
    return { keysPerSecond: all / samples.length, transactions, crossing, oneRegion, timestamps };
  }
}
