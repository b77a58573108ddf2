/**
 * Where the layout changes, parts of the history end and others begin, in the batch that changes the layout: whoever reads
 * a part to its end learns which ones follow, and those name all that have to be read before them.
 */
import type { WriteBatch } from '../../env/engine.ts';
import type { AddedRanges } from '../../codec/change-record.ts';
import { type CaptureWish, type HistoryPart, unionOf } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { closings, openings } from '../../storage/history.ts';
import { type CoverageSource, inheritedRanges, putRanges } from './recorded-ranges.ts';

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
    openings.put(batch, part, { end: part.end, regionId: region.id, parents });
  }
}

function recorded(region: Region, wish: CaptureWish, openTs: bigint, ranges: readonly AddedRanges[]): Region {
  // The union leaves out what belonged to the part before.
  const capture = { ...unionOf(wish, wish), openTs, ...(ranges.length > 0 && { rangeRecords: ranges.length }) };
  return { ...region, capture };
}

/**
 * The parts of a split with a history of their own.
 * @param isHere whether this store keeps the data of a part
 */
export function splitHistory(
  { ctx, batch }: Change,
  parent: Region,
  regions: readonly Region[],
  revision: bigint,
  isHere: (region: Region) => boolean,
): readonly Region[] {
  const { capture } = parent;
  const before = openPart(parent);
  if (capture === undefined || before === undefined) {
    return regions;
  }
  const ranges = regions.map(({ range }) => inheritedRanges(ctx, range, [parent]));
  const parts = regions.map((region, i) => recorded(region, capture, revision, ranges[i] ?? []));
  const children = parts.flatMap((region) => openPart(region) ?? []);
  for (const [i, region] of parts.entries()) {
    if (isHere(region)) {
      putOpening(batch, region, [before]);
      putRanges(batch, region, ranges[i] ?? []);
      if (i === 0) {
        closings.put(batch, before, { endTs: revision, reason: 'split', children, parents: [before] });
      }
    }
  }
  return parts;
}

/** The region that came of a merge; recorded if one of both was. */
export function mergeHistory(
  { ctx, batch }: Change,
  target: Region,
  source: Region,
  merged: Region,
  revision: bigint,
): Region {
  const captures = [target.capture, source.capture].flatMap((capture) => capture ?? []);
  const [first, second] = captures;
  if (first === undefined) {
    return merged;
  }
  const ranges = inheritedRanges(ctx, merged.range, [target, source]);
  const region = recorded(merged, second === undefined ? first : unionOf(first, second), revision, ranges);
  const parents = [target, source].flatMap((each) => openPart(each) ?? []);
  const child = openPart(region);
  for (const parent of parents) {
    closings.put(batch, parent, {
      endTs: revision,
      reason: 'merge',
      children: child === undefined ? [] : [child],
      parents,
    });
  }
  putOpening(batch, region, parents);
  putRanges(batch, region, ranges);
  return region;
}
