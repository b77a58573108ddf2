/**
 * Notices that a region has had too much to do for some time, and names the key that halves the load. Counts what its
 * leader serves and keeps a sample of the keys; a split must balance the sample and cut few of the scans (TiKV
 * `components/raftstore/src/store/worker/split_controller.rs`, scores "balance" and "contained"). One number is
 * counted down per key; everything else happens for a sampled key or once per look.
 */
import { NO_ITEMS } from '../../base/short-list.ts';
import { compareBytes, copyBytes, equalBytes, shortestSeparator } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import { keyLabel } from '../../base/readable-key.ts';
import type { Rng } from '../../env/rng.ts';
import type { Clock } from '../../env/clock.ts';
import type { TransactionSample } from '../../meta/transaction-sample.ts';
import { TransactionWatch } from './transaction-watch.ts';

export interface LoadLimits {
  /** Keys read and written per second; 0 = no limit. */
  readonly loadSplitQps: number;
  /** Bytes read and written per second; 0 = no limit. */
  readonly loadSplitFlowBytes: number;
  /** How long either has to be exceeded. */
  readonly loadSplitDetectMs: number;
}

/** Keys kept at most. */
export const SAMPLES_MAX = 256;
/** Fewer samples say nothing. */
export const SAMPLES_MIN = 20;
/** Difference of the sides relative to all samples that a split may leave: 0 halves, 1 moves everything to one side. */
export const BALANCE_MAX = 0.5;
/** Share of scans that a split may cut. */
export const CONTAINED_MAX = 0.5;
/** A boundary may have this much worse a score than the best one if it is shorter, so that related keys stay together. */
const SCORE_TOLERANCE = 0.2;
/** Samples drawn per kept one, so that the whole time is represented. */
const DRAWN_PER_KEPT = 2;
/** A longer scan counts as several, because reading its parts from different regions is worth another request. */
const SCAN_PART_ROWS = 1024;
/** A key is hot when it has had this many more samples than all others together. */
const HOT_KEY_LEAD = 10;

/** What was read or written: one key, or all keys from `key` to `last`. */
interface Sample {
  readonly key: Uint8Array;
  readonly last: Uint8Array | undefined;
  /** Later samples have higher numbers. */
  readonly number: number;
}

export interface ScannedRow {
  readonly key: Uint8Array;
}

export class LoadWatch {
  /** Why the last search found no key. It is undefined unless the load is above the limits. */
  obstacle: string | undefined;
  transactions: TransactionWatch | undefined;
  readonly #limits: LoadLimits;
  readonly #rng: Rng;
  #allKeys = 0;
  #keys = 0;
  #bytes = 0;
  #skip = 1;
  #drawn = 0;
  #samples: readonly Sample[] = NO_ITEMS;
  #lookedAtMs: number | undefined;
  #hotSinceMs: number | undefined;
  /** A majority vote (Boyer and Moore). It outlasts the samples, because one key can saturate a leader below the limits. */
  #favorite: Uint8Array | undefined;
  #lead = 0;

  constructor(limits: LoadLimits, rng: Rng) {
    this.#limits = limits;
    this.#rng = rng;
  }

  get hotKey(): Uint8Array | undefined {
    return this.#lead >= HOT_KEY_LEAD ? this.#favorite : undefined;
  }

  get #isOff(): boolean {
    return this.#limits.loadSplitQps === 0 && this.#limits.loadSplitFlowBytes === 0;
  }

  /** Takes note of a key that was asked for; the key is copied if it is kept. */
  noteKey(key: Uint8Array, bytes = 0): void {
    for (let draws = this.#count(1, bytes); draws > 0; draws--) {
      this.#sample(key, undefined);
    }
  }

  /** Adds the bytes of keys that were already noted, or of `count` further keys of which these are a sample. */
  noteBytes(bytes: number, keys: readonly Uint8Array[], count = 0): void {
    for (let draws = this.#count(count, bytes); draws > 0 && keys.length > 0; draws--) {
      this.#sample(keys[this.#rng.below(keys.length)] as Uint8Array, undefined);
    }
  }

  /** Takes note of the rows that a scan returned, in either direction. */
  noteScan(rows: readonly ScannedRow[], bytes: number): void {
    for (let draws = this.#count(rows.length, bytes); draws > 0 && rows.length > 0; draws--) {
      const from = Math.floor(this.#rng.below(rows.length) / SCAN_PART_ROWS) * SCAN_PART_ROWS;
      const a = (rows[from] as ScannedRow).key;
      const b = (rows[Math.min(from + SCAN_PART_ROWS, rows.length) - 1] as ScannedRow).key;
      const isForward = compareBytes(a, b) <= 0;
      this.#sample(isForward ? a : b, isForward ? b : a);
    }
  }

  watchTransactions(clock: Clock): TransactionWatch {
    return (this.transactions ??= new TransactionWatch(this.#rng, clock.monoMs(), this.#allKeys));
  }

  /** PD must know the transactions of a hot region before it is asked for a split. A few large ones can make a region hot. */
  isReportUrgent(nowMs: number): boolean {
    const { transactions } = this;
    return transactions?.isReady(nowMs) === true && (transactions.isBusy || this.#hotSinceMs !== undefined);
  }

  /** Returns the sample for a report, and starts the next one. */
  takeTransactions(nowMs: number): TransactionSample | undefined {
    const sample = this.transactions?.isReady(nowMs) ? this.transactions.sample(nowMs, this.#allKeys) : undefined;
    if (sample !== undefined) {
      this.transactions = undefined;
    }
    return sample;
  }

  /** Counts traffic, and returns how many samples to draw from it. Keys and bytes weigh by their share of their limit. */
  #count(keys: number, bytes: number): number {
    const { loadSplitQps, loadSplitFlowBytes, loadSplitDetectMs } = this.#limits;
    this.#allKeys += keys;
    this.#keys += keys;
    this.#bytes += bytes;
    const rate = loadSplitQps || SAMPLES_MAX;
    this.#skip -= (loadSplitQps > 0 ? keys : 0) + (loadSplitFlowBytes > 0 ? (bytes * rate) / loadSplitFlowBytes : 0);
    let draws = 0;
    while (this.#skip <= 0) {
      const stride = Math.max(1, Math.floor((rate * loadSplitDetectMs) / 1000 / (SAMPLES_MAX * DRAWN_PER_KEPT)));
      // Regular steps could follow the rhythm of the clients.
      this.#skip = ++draws < SAMPLES_MAX ? this.#skip + 1 + this.#rng.below(2 * stride - 1) : 1;
    }
    return draws;
  }

  /** Returns whether the region is hot, or has had half of the traffic that would make it hot in one interval. */
  mayBeHot(intervalMs: number): boolean {
    const { loadSplitQps, loadSplitFlowBytes } = this.#limits;
    const seconds = intervalMs / 2000;
    return (
      this.#hotSinceMs !== undefined ||
      (loadSplitQps > 0 && this.#keys > loadSplitQps * seconds) ||
      (loadSplitFlowBytes > 0 && this.#bytes > loadSplitFlowBytes * seconds)
    );
  }

  #sample(key: Uint8Array, last: Uint8Array | undefined): void {
    this.#drawn++;
    const favorite = (this.#favorite = (this.#lead > 0 && this.#favorite) || copyBytes(key));
    const isForIt = equalBytes(key, favorite) && equalBytes(last ?? key, key);
    this.#lead = isForIt ? Math.min(this.#lead + 1, 2 * HOT_KEY_LEAD) : Math.max(this.#lead - 1, 0);
    const at = this.#samples.length < SAMPLES_MAX ? this.#samples.length : this.#rng.below(this.#drawn);
    if (at < SAMPLES_MAX) {
      const sample = { key: copyBytes(key), last: last && copyBytes(last), number: this.#drawn };
      this.#samples = this.#samples.toSpliced(at, 1, sample);
    }
  }

  /** The region is another one, or is led elsewhere. */
  reset(): void {
    this.#keys = 0;
    this.#bytes = 0;
    this.#lead = 0;
    this.#lookedAtMs = undefined;
    this.#forget();
  }

  #forget(): void {
    this.obstacle = undefined;
    this.#hotSinceMs = undefined;
    this.#samples = NO_ITEMS;
    this.#drawn = 0;
    this.#skip = 1;
  }

  /** The key to split the region at; undefined while there is no reason to, or none would help. Call it regularly. */
  look(nowMs: number, range: KeyRange): Uint8Array | undefined {
    const { loadSplitQps, loadSplitFlowBytes, loadSplitDetectMs } = this.#limits;
    const [keys, bytes, since] = [this.#keys, this.#bytes, this.#lookedAtMs];
    this.#keys = 0;
    this.#bytes = 0;
    this.#lookedAtMs = nowMs;
    if (this.#isOff || since === undefined || nowMs <= since) {
      return undefined;
    }
    const perSecond = 1000 / (nowMs - since);
    const isHot =
      (loadSplitQps > 0 && keys * perSecond > loadSplitQps) ||
      (loadSplitFlowBytes > 0 && bytes * perSecond > loadSplitFlowBytes);
    if (!isHot) {
      this.#forget();
      return undefined;
    }
    this.#hotSinceMs ??= since;
    if (nowMs - this.#hotSinceMs < loadSplitDetectMs) {
      return undefined;
    }
    const samples = this.#samples;
    const key = chooseKey(samples, range);
    this.#forget();
    this.obstacle = key === undefined ? obstacleIn(samples) : undefined;
    return key;
  }
}

/**
 * Returns the key with the best balance and the fewest scans across it, if one is good enough. The candidates come from the older
 * half of the samples, and the newer half judges them. A load that moves, such as appends, has by then passed every candidate.
 */
function chooseKey(samples: readonly Sample[], range: KeyRange): Uint8Array | undefined {
  const inside = samples.filter(({ key }) => rangeContains(range, key)).sort((a, b) => a.number - b.number);
  if (inside.length < SAMPLES_MIN) {
    return undefined;
  }
  const newer = inside.splice(inside.length >> 1);
  const candidates: { readonly boundary: Uint8Array; readonly score: number }[] = [];
  for (const { key } of inside.filter((one) => !equalBytes(one.key, range.start))) {
    const before = newer.filter((one) => compareBytes(one.key, key) < 0);
    const cut = before.filter(({ last }) => last !== undefined && compareBytes(key, last) <= 0).length;
    const left = before.length - cut;
    const right = newer.length - before.length;
    const balance = Math.abs(left - right) / Math.max(1, left + right);
    const contained = cut / newer.length;
    if (balance <= BALANCE_MAX && contained <= CONTAINED_MAX) {
      candidates.push({ boundary: boundaryBefore(key, samples, range), score: balance + contained });
    }
  }
  const scoreMax = Math.min(...candidates.map(({ score }) => score)) + SCORE_TOLERANCE;
  return candidates
    .filter(({ score }) => score <= scoreMax)
    .sort((a, b) => a.boundary.length - b.boundary.length || a.score - b.score)[0]?.boundary;
}

/** Returns the shortest boundary that divides the samples as `key` does. */
function boundaryBefore(key: Uint8Array, samples: readonly Sample[], { start }: KeyRange): Uint8Array {
  const previous = samples
    .flatMap((one) => [one.key, one.last ?? one.key])
    .reduce((found, one) => (compareBytes(found, one) < 0 && compareBytes(one, key) < 0 ? one : found), start);
  return shortestSeparator(previous, key);
}

/** Says why no key divides these samples. */
function obstacleIn(samples: readonly Sample[]): string {
  const middle = samples.toSorted((a, b) => compareBytes(a.key, b.key))[samples.length >> 1]?.key;
  if (middle === undefined || samples.length < SAMPLES_MIN) {
    return 'too few requests were sampled';
  }
  const isCommon = (holds: (sample: Sample) => boolean): boolean => samples.filter(holds).length > samples.length / 3;
  if (isCommon(({ key, last = key }) => compareBytes(key, middle) <= 0 && compareBytes(middle, last) < 0)) {
    return 'its scans overlap, so they would have to read both parts';
  }
  return isCommon(({ key }) => equalBytes(key, middle))
    ? `the load is concentrated on the key ${keyLabel(middle)}`
    : 'the load moves through its keys, as appends do, so one part would get all of it';
}
