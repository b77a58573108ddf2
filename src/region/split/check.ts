/**
 * Measures a region and looks for keys to split it at. Reads page by page, one region at a time, so it never holds up
 * the store; what it finds is a proposal, the split itself checks keys again. Method: TiKV
 * `components/raftstore/src/coprocessor/split_check` (size, keys and half checkers).
 */
import { commonPrefixLength, compareBytes, copyBytes, equalBytes } from '../../base/bytes.ts';
import type { Region } from '../../meta/region.ts';
import { type Amount, type Boundary, chooseBoundaries, shortestOf } from '../../meta/split-boundaries.ts';
import type { RaftstoreConfig } from '../config.ts';
import type { MeasuredPart } from './size.ts';
import type { StoreContext } from '../context.ts';
import { isTakenAway } from '../maintenance/gate.ts';
import { type EarlyPhase, splitLimits } from './limits.ts';
import { SizeScan } from './size-scan.ts';
import { HeavyKeys } from './heavy-keys.ts';

/** Most keys one look finds; a larger region is looked at again afterwards. */
export const FOUND_KEYS_MAX = 4096;
/** The steps between samples grow up to this share of the split size, for as long as that leaves about `SAMPLES_MIN` samples. */
const STEP_SHARE = 1 / 32;
const SAMPLES_MIN = 512;
const SAMPLES_MAX = 65_536;

/** A scan lets others go first whenever it has read this many times the limits of a region. */
const TURN_REGIONS = 2;

export interface RegionMeasure {
  /** Stored key and value bytes of the live data. */
  readonly sizeBytes: number;
  readonly oldBytes: number;
  readonly keys: number;
  readonly heavyKeys: number;
  readonly isPartial?: boolean;
  /** Strictly increasing boundaries inside the region; empty if it need not (or cannot) be split. */
  readonly splitKeys: readonly Uint8Array[];
  /** What lies before, between and behind the split keys. */
  readonly parts: readonly MeasuredPart[];
}

/** Keeps the shortest boundary of each step of a scan, so that split keys can be chosen afterwards without a second scan. */
class BoundarySampler {
  readonly samples: Boundary[] = [];
  readonly #config: RaftstoreConfig;
  readonly #start: Uint8Array;
  /** In parts of the split size. It doubles whenever there are too many samples. */
  #step = 2 ** -40;

  constructor(config: RaftstoreConfig, start: Uint8Array) {
    this.#config = config;
    this.#start = start;
  }

  /** @param sizeBytes and `keys` are what the region holds before `key` */
  add(previous: Uint8Array, key: Uint8Array, sizeBytes: number, keys: number): void {
    // Keys may be longer than boundaries may be, from a time with another limit; the beginning of one does as well.
    const length = Math.min(commonPrefixLength(previous, key) + 1, this.#config.keySizeMaxBytes);
    if (!this.#makeRoom(length, sizeBytes, keys)) {
      return;
    }
    const boundary = copyBytes(key.subarray(0, length));
    if (compareBytes(boundary, this.samples.at(-1)?.key ?? this.#start) > 0) {
      this.samples.push({ key: boundary, sizeBytes, keys });
    }
    while (this.samples.length > (this.#step < STEP_SHARE ? SAMPLES_MIN : SAMPLES_MAX)) {
      this.#step *= 2;
      for (const one of this.samples.splice(0)) {
        if (this.#makeRoom(one.key.length, one.sizeBytes, one.keys)) {
          this.samples.push(one);
        }
      }
    }
  }

  /** Returns whether a boundary is the shortest of its step so far, and if so drops the sample that it replaces. */
  #makeRoom(length: number, sizeBytes: number, keys: number): boolean {
    const last = this.samples.at(-1);
    if (last === undefined || this.#stepOf(last.sizeBytes, last.keys) < this.#stepOf(sizeBytes, keys)) {
      return true;
    }
    return length < last.key.length && this.samples.pop() !== undefined;
  }

  #stepOf(sizeBytes: number, keys: number): number {
    const { regionSplitSizeBytes, regionSplitKeys } = this.#config;
    return Math.floor((sizeBytes / regionSplitSizeBytes + keys / regionSplitKeys) / this.#step);
  }
}

/** Cuts a region into at most `count` parts of similar size, none of them tiny. Each boundary may move by half a part. */
function earlyBoundaries(
  samples: readonly Boundary[],
  sizeBytes: number,
  count: number,
  early: EarlyPhase,
): Boundary[] {
  const cuts: Boundary[] = [];
  for (let i = 1; i < count; i++) {
    const distanceOf = (one: Boundary): number => Math.abs((count * one.sizeBytes) / sizeBytes - i);
    const smallerPart = (one: Boundary): number =>
      Math.min(one.sizeBytes - (cuts.at(-1)?.sizeBytes ?? 0), sizeBytes - one.sizeBytes);
    const possible = samples.filter((one) => smallerPart(one) >= early.partMinBytes);
    const near = possible.filter((one) => distanceOf(one) <= 1 / 2);
    const cut = shortestOf(near, distanceOf) ?? closestOf(possible, distanceOf);
    if (cut !== undefined) {
      cuts.push(cut);
    }
  }
  return cuts;
}

const closestOf = (samples: readonly Boundary[], distanceOf: (one: Boundary) => number): Boundary | undefined =>
  samples.toSorted((a, b) => distanceOf(a) - distanceOf(b))[0];

const dividedAt = (cuts: readonly Boundary[], whole: Amount): Pick<RegionMeasure, 'splitKeys' | 'parts'> => ({
  splitKeys: cuts.map(({ key }) => key),
  parts: [...cuts, whole].map(({ sizeBytes, keys }, i) => ({
    sizeBytes: sizeBytes - (cuts[i - 1]?.sizeBytes ?? 0),
    keys: keys - (cuts[i - 1]?.keys ?? 0),
  })),
});

/**
 * Scans the region. With `forced` it names the middle even of a small region.
 * Between pages, it yields whether it has read so much more that other regions should have their turn.
 * @param keysMax the scan stops if the region has more keys
 * @returns undefined if people took it away meanwhile, or if a long scan has outlived the region's epoch
 */
export async function* measureRegion(
  { engine, config, meta }: Pick<StoreContext, 'engine' | 'config' | 'meta'>,
  region: Region,
  forced: boolean,
  keysMax: number,
): AsyncGenerator<boolean, RegionMeasure | undefined> {
  const scan = new SizeScan(engine, region);
  const sampler = new BoundarySampler(config, region.range.start);
  const heavy = new HeavyKeys();
  let sizeBytes = 0;
  let keys = 0;
  let previous: Uint8Array | undefined;
  let turns = 0;
  while (!scan.isDone) {
    if ([...meta.overlapping(region.range)].some(isTakenAway)) {
      return undefined;
    }
    for (const record of await scan.next()) {
      // A region cannot be split between the records of one key.
      if (previous !== undefined && (region.versioning === undefined || !equalBytes(previous, record.userKey))) {
        sampler.add(previous, record.userKey, sizeBytes, keys);
      }
      previous = record.userKey;
      heavy.add(record.bytes);
      sizeBytes += record.bytes;
      keys += record.keys;
    }
    if (!scan.isDone && keys > keysMax) {
      return { sizeBytes, keys, heavyKeys: 1, oldBytes: scan.oldBytes, isPartial: true, splitKeys: [], parts: [] };
    }
    if (!scan.isDone) {
      const turnsBefore = turns;
      turns = Math.floor(
        Math.max((sizeBytes + scan.oldBytes) / config.regionMaxSizeBytes, keys / config.regionMaxKeys) / TURN_REGIONS,
      );
      yield turns > turnsBefore;
      if (turns > 0 && (meta.regions.get(region.id)?.epoch.version ?? 0) > region.epoch.version) {
        return undefined;
      }
    }
  }
  const totals = { sizeBytes, keys, heavyKeys: heavy.count(), oldBytes: scan.oldBytes };
  const { samples } = sampler;
  if (forced) {
    const half = closestOf(samples, (one) => Math.abs(one.sizeBytes - sizeBytes / 2));
    return { ...totals, splitKeys: half === undefined ? [] : [half.key], parts: [] };
  }
  if (sizeBytes > config.regionMaxSizeBytes || keys > config.regionMaxKeys) {
    const cuts = chooseBoundaries(samples, totals, {
      max: { sizeBytes: config.regionMaxSizeBytes, keys: config.regionMaxKeys },
      wanted: { sizeBytes: config.regionSplitSizeBytes, keys: config.regionSplitKeys },
    });
    return { ...totals, ...dividedAt(cuts.slice(0, FOUND_KEYS_MAX), totals) };
  }
  const { maxBytes, partBytes, early } = splitLimits({ config, meta });
  if (early !== undefined && sizeBytes > maxBytes) {
    const count = Math.min(Math.floor(sizeBytes / partBytes), early.partsMax);
    return { ...totals, ...dividedAt(earlyBoundaries(samples, sizeBytes, count, early), totals) };
  }
  return { ...totals, splitKeys: [], parts: [] };
}
