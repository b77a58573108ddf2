/**
 * Where the layout changes, parts of the history end and others begin, in the batch that changes the layout: whoever reads
 * a part to its end learns which ones follow, and those name all that have to be read before them.
 */
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { historyKey } from '../../engine/keyspace.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import {
  type AddedRanges,
  type Closing,
  encodeAddedRanges,
  encodeClosing,
  encodeOpening,
  LAST_TS,
  rangesRest,
  tsRest,
} from '../../codec/change-record.ts';
import { type Capture, type HistoryPart, isPartial, unionOf } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import type { Coverage, Coverages } from './coverage.ts';

interface CoverageSource {
  readonly engine: Engine;
  readonly meta: { readonly coverages: Coverages };
}

/** The admin command that changes the layout. */
interface Change {
  readonly ctx: CoverageSource;
  readonly batch: WriteBatch;
}

/** The part that is being written. */
export const openPart = ({ id, range, capture }: Region): HistoryPart | undefined =>
  capture === undefined ? undefined : { start: range.start, end: range.end, openTs: capture.openTs, regionId: id };

export function putOpening(batch: WriteBatch, region: Region, parents: readonly HistoryPart[]): void {
  const part = openPart(region);
  if (part !== undefined) {
    batch.put(
      historyKey(part.start, part.openTs, tsRest(0n)),
      encodeOpening({ end: part.end, regionId: region.id, parents }),
    );
  }
}

export function putClosing(batch: WriteBatch, { start, openTs }: HistoryPart, closing: Closing): void {
  batch.put(historyKey(start, openTs, tsRest(LAST_TS)), encodeClosing(closing));
}

/** Stores the ranges that the open part records from `added.sinceTs` on, as its newest record of ranges. */
export function putRanges(batch: WriteBatch, { range, capture }: Region, added: AddedRanges): void {
  if (capture?.rangeRecords !== undefined) {
    batch.put(historyKey(range.start, capture.openTs, rangesRest(capture.rangeRecords - 1)), encodeAddedRanges(added));
  }
}

/** Returns undefined if the region is not recorded. The batches of its admin commands must be in the engine. */
export const coverageOf = ({ engine, meta }: CoverageSource, region: Region): Coverage | undefined => {
  const part = openPart(region);
  return part && meta.coverages.of(engine, part, region.capture?.rangeRecords ?? 0);
};

/** Whether the region records all of its keys that lie in a range. */
export function records(ctx: CoverageSource, region: Region, range: KeyRange): boolean {
  const coverage = coverageOf(ctx, region);
  const keys = intersectRanges(range, region.range);
  return coverage !== undefined && (keys === undefined || coverage.sinceTs(keys) !== undefined);
}

/** A new part records the ranges of its parents. It records all keys if one of them does. */
function inheritRanges({ ctx, batch }: Change, region: Region, parents: readonly Region[]): void {
  if (isPartial(region.capture)) {
    const ranges = parents.flatMap((parent) => coverageOf(ctx, parent)?.overlapping(region.range) ?? []);
    putRanges(batch, region, { sinceTs: 0n, ranges });
  }
}

const recorded = (region: Region, wish: Omit<Capture, 'openTs'>, openTs: bigint): Region => ({
  ...region,
  capture: { ...wish, openTs, ...(isPartial(wish) && { rangeRecords: 1 }) },
});

/**
 * The parts of a split with a history of their own.
 * @param isHere whether this store keeps the data of a part
 */
export function splitHistory(
  change: Change,
  parent: Region,
  regions: readonly Region[],
  commitTs: bigint,
  isHere: (region: Region) => boolean,
): readonly Region[] {
  const { batch } = change;
  const { capture } = parent;
  const before = openPart(parent);
  if (capture === undefined || before === undefined) {
    return regions;
  }
  const parts = regions.map((region) => recorded(region, capture, commitTs));
  const children = parts.flatMap((region) => openPart(region) ?? []);
  for (const [i, region] of parts.entries()) {
    if (isHere(region)) {
      putOpening(batch, region, [before]);
      inheritRanges(change, region, [parent]);
      if (i === 0) {
        putClosing(batch, before, { endTs: commitTs, reason: 'split', children, parents: [before] });
      }
    }
  }
  return parts;
}

/** The region that came of a merge; recorded if one of both was. */
export function mergeHistory(change: Change, target: Region, source: Region, merged: Region, commitTs: bigint): Region {
  const { batch } = change;
  const captures = [target.capture, source.capture].flatMap((capture) => capture ?? []);
  const [first, second] = captures;
  if (first === undefined) {
    return merged;
  }
  const wish = { ...unionOf(first, second ?? first), ...(captures.every(isPartial) && { rangeRecords: 1 }) };
  const region = recorded(merged, wish, commitTs);
  const parents = [target, source].flatMap((each) => openPart(each) ?? []);
  const child = openPart(region);
  for (const parent of parents) {
    putClosing(batch, parent, {
      endTs: commitTs,
      reason: 'merge',
      children: child === undefined ? [] : [child],
      parents,
    });
  }
  putOpening(batch, region, parents);
  inheritRanges(change, region, [target, source]);
  return region;
}
