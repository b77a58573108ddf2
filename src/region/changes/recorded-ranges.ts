/** Reads and writes the ranges that the open part of a region records. `coverage.ts` explains them. */
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import type { AddedRanges } from '../../codec/change-record.ts';
import type { ReadEngine, WriteBatch } from '../../env/engine.ts';
import { isPartial } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { addedRanges } from '../../storage/history.ts';
import type { Coverage, Coverages } from './coverage.ts';

/** A record must fit into a chunk of a snapshot. All replicas must use the same number. */
const RANGES_PER_RECORD = 128;

export interface CoverageSource {
  readonly engine: ReadEngine;
  readonly meta: { readonly coverages: Coverages };
}

/** Returns undefined if the region is not recorded. The batches of its admin commands must be in the engine. */
export const coverageOf = ({ engine, meta }: CoverageSource, { range, capture }: Region): Coverage | undefined =>
  capture && meta.coverages.of(engine, { start: range.start, openTs: capture.openTs }, capture.rangeRecords ?? 0);

/** Whether the region records all of its keys that lie in a range. */
export function records(ctx: CoverageSource, region: Region, range: KeyRange): boolean {
  const coverage = coverageOf(ctx, region);
  const keys = intersectRanges(range, region.range);
  return coverage !== undefined && (keys === undefined || coverage.sinceTs(keys) !== undefined);
}

/** Stores the newest records of a region, whose descriptor counts them already. */
export function putRanges(batch: WriteBatch, { range, capture }: Region, added: readonly AddedRanges[]): void {
  const { openTs = 0n, rangeRecords = 0 } = capture ?? {};
  for (const [i, record] of added.entries()) {
    addedRanges.put(batch, { start: range.start, openTs, number: rangeRecords - added.length + i }, record);
  }
}

/** Returns the first records of a part that follows a split or a merge. There are none if a parent records all keys. */
export function inheritedRanges(ctx: CoverageSource, range: KeyRange, parents: readonly Region[]): AddedRanges[] {
  if (parents.some(({ capture }) => capture !== undefined && !isPartial(capture))) {
    return [];
  }
  const ranges = parents.flatMap((parent) => coverageOf(ctx, parent)?.overlapping(range) ?? []);
  return Array.from({ length: Math.max(1, Math.ceil(ranges.length / RANGES_PER_RECORD)) }, (_, i) => ({
    sinceTs: 0n,
    ranges: ranges.slice(i * RANGES_PER_RECORD, (i + 1) * RANGES_PER_RECORD),
  }));
}
