/** Finds the boundaries that transactions keep crossing, however rarely, and the prefix that each of them cuts. */
import { commonPrefixLength, compareBytes, copyBytes, equalBytes, prefixEnd, toHex } from '../../base/bytes.ts';
import { type KeyRange, rangeCovers } from '../../base/key-range.ts';
import type { RegionHeartbeat } from '../../meta/heartbeat.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { liveBytesOf, type RegionInfo } from '../cluster/region-info.ts';
import { dropOldest } from '../drop-oldest.ts';
import { addUsage, isQuiet, usageOf } from '../schedule/checker/merge-usage.ts';
import type { Refusal } from '../schedule/verdict.ts';
import { cuts } from './boundaries.ts';
import { bytesOf, FILL_SHARE, rangeOf } from './runs.ts';

/** So many reports must have shown a crossing, over at least a minute, and without a gap of an hour. */
const REPORTS_MIN = 8;
const LASTING_MS = 60_000;
const GAP_MS = 3_600_000;
const BOUNDARIES_MAX = 4_096;
const PREFIX_REGIONS_MAX = 16;

interface Crossing {
  readonly key: Uint8Array;
  readonly sinceMs: number;
  readonly seenMs: number;
  /** For each recent report, the length of the prefix that a transaction across the boundary stayed within. */
  readonly lengths: readonly number[];
}

export class Crossings {
  readonly #cluster: Cluster;
  readonly #all = new Map<string, Crossing>();
  /** When the move of a boundary was tried. Another attempt would only repeat its splits. */
  readonly #triedMs = new Map<string, number>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  note({ region: { range }, transactions }: RegionHeartbeat, nowMs: number): void {
    for (const key of transactions === undefined ? [] : [range.start, range.end]) {
      const span = transactions?.spans.find(({ first, last }) => isBetween(key, first, last));
      if (span !== undefined) {
        const name = toHex(key);
        const known = this.#all.get(name);
        const { sinceMs = nowMs, lengths = [] } = known && nowMs - known.seenMs < GAP_MS ? known : {};
        const recent = [...lengths, commonPrefixLength(span.first, span.last)].slice(-REPORTS_MIN);
        this.#all.delete(name);
        this.#all.set(name, { key: copyBytes(key), sinceMs, seenMs: nowMs, lengths: recent });
        dropOldest(this.#all, BOUNDARIES_MAX);
      }
    }
  }

  /** Offers each prefix that should be in one region to `start`, which returns whether it has begun to move its boundary. */
  offer(nowMs: number, start: (prefix: KeyRange) => boolean): void {
    const { config } = this.#cluster;
    for (const [name, crossing] of this.#all) {
      const isDue =
        crossing.lengths.length === REPORTS_MIN &&
        crossing.seenMs - crossing.sinceMs >= Math.max(LASTING_MS, config.splitMergeIntervalMs);
      if (isDue) {
        const isNew = nowMs - (this.#triedMs.get(name) ?? -Infinity) >= config.peakHistoryMs;
        const prefix = isNew ? this.#prefixOf(crossing) : undefined;
        if (prefix !== undefined && start(prefix)) {
          this.#triedMs.set(name, nowMs);
          dropOldest(this.#triedMs, BOUNDARIES_MAX);
        }
        this.#all.delete(name);
      }
    }
  }

  /** Returns the widest prefix that is small enough for a region, if it contains most of the crossing transactions. */
  #prefixOf({ key, lengths }: Crossing): KeyRange | undefined {
    const { tree, regionMax } = this.#cluster;
    return lengths
      .toSorted((a, b) => a - b)
      .slice(0, REPORTS_MIN / 4 + 1)
      .map((length) => ({ start: key.subarray(0, length), end: prefixEnd(key.subarray(0, length)) }))
      .find((range) => {
        const regions = tree.scan(range, PREFIX_REGIONS_MAX);
        const inner = regions.filter(({ region }) => rangeCovers(range, region.range));
        const isCut = regions.some(({ region }) => equalBytes(region.range.start, key));
        return isCut && regions.length < PREFIX_REGIONS_MAX && bytesOf(inner) <= regionMax.bytes;
      });
  }
}

/**
 * Returns the end of a prefix at which its regions must be split before they merge, if any. The largest region goes first, so that
 * one split is usually enough.
 * @param obstacle why its regions cannot merge as they are
 */
export function edgeToCut(
  { config, peaks, regionMax }: Cluster,
  { range, obstacle }: { readonly range: KeyRange; readonly obstacle?: Refusal | undefined },
  regions: readonly RegionInfo[],
  nowMs: number,
): Uint8Array[] {
  const total = regions.map((info) => usageOf(info, nowMs)).reduce(addUsage);
  const mayStayWhole =
    obstacle === undefined &&
    Math.max(total.bytes / regionMax.bytes, total.keys / regionMax.keys) <= FILL_SHARE &&
    isQuiet(config, total) &&
    peaks.obstacle(rangeOf(regions), total.bytes, ({ cause }) => cause === 'load') === undefined;
  return (mayStayWhole ? [] : regions)
    .toSorted((a, b) => liveBytesOf(b) - liveBytesOf(a))
    .flatMap(({ region }) => [range.start, range.end].filter((key) => cuts(key, region.range)))
    .slice(0, 1);
}

const isBetween = (key: Uint8Array, first: Uint8Array, last: Uint8Array): boolean =>
  compareBytes(first, key) < 0 && compareBytes(key, last) <= 0;
