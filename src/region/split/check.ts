/**
 * Measures a region and looks for keys to split it at. Reads page by page, one region at a time, so it never holds up
 * the store; what it finds is a proposal, the split itself checks keys again. Method: TiKV
 * `components/raftstore/src/coprocessor/split_check` (size, keys and half checkers).
 */
import { commonPrefixLength, compareBytes, equalBytes, EMPTY_BYTES, shortestSeparator } from '../../base/bytes.ts';
import type { Region } from '../../meta/region.ts';
import type { RaftstoreConfig } from '../config.ts';
import type { MeasuredPart } from './size.ts';
import type { StoreContext } from '../context.ts';
import { isTakenAway } from '../maintenance/gate.ts';
import { type EarlyPhase, splitLimits } from './limits.ts';
import { type RecordSize, SizeScan } from './size-scan.ts';
import { HeavyKeys } from './heavy-keys.ts';

/** Most keys one look finds; a larger region is looked at again afterwards. */
export const FOUND_KEYS_MAX = 4096;
/** Candidates for the middle kept while scanning; beyond that one of each pair is dropped. */
const SAMPLES_MAX = 512;
/** A boundary may move by this share of a part to where the keys have the shortest common prefix, so that related keys stay together. */
const TOLERANCE = 0.1;

/** A scan lets others go first whenever it has read this many times the limits of a region. */
const TURN_REGIONS = 2;

export interface RegionMeasure {
  /** Stored key and value bytes. */
  readonly sizeBytes: number;
  readonly keys: number;
  readonly heavyKeys: number;
  /** Strictly increasing boundaries inside the region; empty if it need not (or cannot) be split. */
  readonly splitKeys: readonly Uint8Array[];
  /** What lies before, between and behind the split keys. */
  readonly parts: readonly MeasuredPart[];
}

interface Sample {
  readonly key: Uint8Array;
  /** The bytes and the keys of the region in front of `key`. */
  readonly before: number;
  readonly keysBefore: number;
}

const shorterOf = (preferred: Sample, other: Sample | undefined): Sample =>
  other !== undefined && other.key.length < preferred.key.length ? other : preferred;

/** Keeps evenly spread keys of a scan, so that the middle can be named afterwards without a second scan. */
class MiddleFinder {
  #samples: Sample[] = [];
  #step = 1;
  #nextAt = 0;

  add(previous: Uint8Array, key: Uint8Array, before: number, keysBefore: number): void {
    if (before >= this.#nextAt) {
      this.#nextAt = before + this.#step;
    } else if (commonPrefixLength(previous, key) + 1 < (this.#samples.at(-1) as Sample).key.length) {
      // Each sample is the shortest boundary of its step.
      this.#samples.pop();
    } else {
      return;
    }
    this.#samples.push({ key: shortestSeparator(previous, key), before, keysBefore });
    if (this.#samples.length >= SAMPLES_MAX) {
      this.#samples = this.#samples.flatMap((one, i, all) => (i % 2 === 0 ? shorterOf(one, all[i + 1]) : []));
      this.#step = before / this.#samples.length;
    }
  }

  /** Returns the sample closest to an offset in bytes that leaves something on its left. Within the tolerance, a shorter one wins. */
  closestTo(offset: number, toleranceBytes: number = 0): Sample | undefined {
    const near = this.#samples.filter(({ before }) => Math.abs(before - offset) < toleranceBytes);
    const lengthMax = Math.min(...near.map(({ key }) => key.length));
    let best: Sample | undefined;
    for (const sample of this.#samples.filter(({ key }) => key.length <= lengthMax)) {
      if (sample.before > 0 && Math.abs(sample.before - offset) < Math.abs((best?.before ?? Infinity) - offset)) {
        best = sample;
      }
    }
    return best;
  }
}

/** Collects the keys at which a part has become as large as parts should be. */
class PartFinder {
  readonly #config: RaftstoreConfig;
  readonly #keys: Uint8Array[] = [];
  readonly #parts: MeasuredPart[] = [];
  #border: Uint8Array;
  /** The best boundary so far near the end of the current part. Its offsets count from the start of that part. */
  #candidate: Sample | undefined;
  #partBytes = 0;
  #partKeys = 0;

  /** @param start of the region: parts begin behind it */
  constructor(config: RaftstoreConfig, start: Uint8Array) {
    this.#config = config;
    this.#border = start;
  }

  /** @param isNewKey false for a further record of the previous key, before which the region cannot be split */
  add(previous: Uint8Array, { userKey: key, bytes, keys }: RecordSize, isNewKey: boolean): void {
    const { regionSplitSizeBytes, regionSplitKeys, keySizeMaxBytes } = this.#config;
    const isFull = this.#partBytes + bytes > regionSplitSizeBytes || this.#partKeys >= regionSplitKeys;
    const share = Math.max(this.#partBytes / regionSplitSizeBytes, this.#partKeys / regionSplitKeys);
    if (isNewKey && this.#partBytes > 0 && (isFull || share >= 1 - TOLERANCE) && this.#keys.length < FOUND_KEYS_MAX) {
      // Keys may be longer than borders may be, from a time with another limit; the beginning of one does as well.
      const border = shortestSeparator(previous, key).subarray(0, keySizeMaxBytes);
      if (compareBytes(border, this.#border) > 0) {
        this.#candidate = shorterOf(
          { key: border, before: this.#partBytes, keysBefore: this.#partKeys },
          this.#candidate,
        );
      }
      if (isFull && this.#candidate !== undefined) {
        this.#endPartAt(this.#candidate);
      }
    }
    this.#partBytes += bytes;
    this.#partKeys += keys;
  }

  #endPartAt({ key, before, keysBefore }: Sample): void {
    this.#border = key;
    this.#candidate = undefined;
    this.#keys.push(key);
    this.#parts.push({ sizeBytes: before, keys: keysBefore });
    this.#partBytes -= before;
    this.#partKeys -= keysBefore;
  }

  /** A last part too small to be a region of its own stays with its neighbour. */
  result(): Pick<RegionMeasure, 'splitKeys' | 'parts'> {
    const { regionSplitSizeBytes, regionSplitKeys } = this.#config;
    const isTailSmall = this.#partBytes * 2 < regionSplitSizeBytes && this.#partKeys * 2 < regionSplitKeys;
    if (isTailSmall && this.#keys.length > 1) {
      this.#keys.pop();
      const neighbour = this.#parts.pop();
      this.#partBytes += neighbour?.sizeBytes ?? 0;
      this.#partKeys += neighbour?.keys ?? 0;
    }
    this.#parts.push({ sizeBytes: this.#partBytes, keys: this.#partKeys });
    return { splitKeys: this.#keys, parts: this.#parts };
  }
}

/** Cuts a region into at most `count` parts of about equal size, and leaves out cuts that would create a tiny part. */
function equalParts(
  samples: MiddleFinder,
  whole: MeasuredPart,
  count: number,
  { partMinBytes }: EarlyPhase,
): Pick<RegionMeasure, 'splitKeys' | 'parts'> {
  const splitKeys: Uint8Array[] = [];
  const parts: MeasuredPart[] = [];
  let last = { before: 0, keysBefore: 0 };
  for (let i = 1; i < count; i++) {
    const cut = samples.closestTo((whole.sizeBytes * i) / count, (TOLERANCE * whole.sizeBytes) / count);
    if (cut !== undefined && Math.min(cut.before - last.before, whole.sizeBytes - cut.before) >= partMinBytes) {
      splitKeys.push(cut.key);
      parts.push({ sizeBytes: cut.before - last.before, keys: cut.keysBefore - last.keysBefore });
      last = cut;
    }
  }
  parts.push({ sizeBytes: whole.sizeBytes - last.before, keys: whole.keys - last.keysBefore });
  return { splitKeys, parts };
}

/**
 * Scans the region. With `forced` it names the middle even of a small region.
 * Between pages, it yields whether it has read so much more that other regions should have their turn.
 * @returns undefined if people took it away meanwhile, or if a long scan has outlived the region's epoch
 */
export async function* measureRegion(
  { engine, config, meta }: Pick<StoreContext, 'engine' | 'config' | 'meta'>,
  region: Region,
  forced: boolean,
): AsyncGenerator<boolean, RegionMeasure | undefined> {
  const scan = new SizeScan(engine, region);
  const parts = new PartFinder(config, region.range.start);
  const middle = new MiddleFinder();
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
      const isNewKey =
        region.versioning === undefined || previous === undefined || !equalBytes(previous, record.userKey);
      if (isNewKey) {
        middle.add(previous ?? EMPTY_BYTES, record.userKey, sizeBytes, keys);
      }
      parts.add(previous ?? EMPTY_BYTES, record, isNewKey);
      previous = record.userKey;
      heavy.add(record.bytes);
      sizeBytes += record.bytes;
      keys += record.keys;
    }
    if (!scan.isDone) {
      const turnsBefore = turns;
      turns = Math.floor(Math.max(sizeBytes / config.regionMaxSizeBytes, keys / config.regionMaxKeys) / TURN_REGIONS);
      yield turns > turnsBefore;
      if (turns > 0 && (meta.regions.get(region.id)?.epoch.version ?? 0) > region.epoch.version) {
        return undefined;
      }
    }
  }
  const totals = { sizeBytes, keys, heavyKeys: heavy.count() };
  const isTooLarge = sizeBytes > config.regionMaxSizeBytes || keys > config.regionMaxKeys;
  if (isTooLarge && !forced) {
    return { ...totals, ...parts.result() };
  }
  const { maxBytes, partBytes, early } = splitLimits({ config, meta });
  if (early !== undefined && sizeBytes > maxBytes && !forced) {
    const count = Math.min(Math.floor(sizeBytes / partBytes), early.partsMax);
    return { ...totals, ...equalParts(middle, { sizeBytes, keys }, count, early) };
  }
  const half = forced ? middle.closestTo(sizeBytes / 2)?.key : undefined;
  const splitKeys = half === undefined || equalBytes(half, region.range.start) ? [] : [half];
  return { ...totals, splitKeys, parts: [] };
}
