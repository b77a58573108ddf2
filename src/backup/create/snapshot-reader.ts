/** Reads a snapshot in the parts that the regions had just before it, and finds the revisions that belong to each part. */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import { compareEnds, intersectRanges, type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { UNDER_WAY_MS } from '../../changestream/position.ts';
import type { RegionData, RegionPart } from '../../client/kv/region-data.ts';
import type { RangesSnapshot } from '../../client/txn/ranges-snapshot.ts';
import { earlierTs, laterTs, tsAt } from '../../meta/timestamp.ts';
import type { ClusterReader } from '../cluster.ts';
import type { RangeFile } from '../format/manifest.ts';
import type { RetryBudget } from '../retry-budget.ts';

/** The newest revision that a region had at some moment. */
export interface RegionMark extends Pick<RegionPart, 'regionId' | 'range' | 'nowMs'> {
  readonly revision: bigint;
}

/**
 * Each part reports the revision of its mark, which must be from before the timestamp. A watch that resumes after that revision
 * misses nothing, but may repeat changes that the backup contains.
 */
export const snapshotReader = (snapshot: RangesSnapshot, marks: readonly RegionMark[]): ClusterReader => ({
  async read(requested) {
    const mark = marks[indexOfKey(marks, requested.start)] as RegionMark;
    const range = intersectRanges(requested, mark.range) as KeyRange;
    return { ...mark, range, close: () => {}, [Symbol.asyncIterator]: () => snapshot.pages(range) };
  },
});

/** Moves the marks of a resumed backup back to before its timestamp, which the files of the earlier run precede. */
export function marksBefore(earlierFiles: readonly RangeFile[], marks: readonly RegionMark[]): RegionMark[] {
  const nowMs = earlierFiles.reduce((first, { readAtMs }) => Math.min(first, readAtMs), Infinity);
  const limit = tsAt(Math.max(0, nowMs - UNDER_WAY_MS));
  return marks.map((mark) => ({ ...mark, nowMs, revision: earlierTs(mark.revision, limit) }));
}

/** Adds to each file a revision that none of its changes exceeds. Call it after the files were written. */
export async function withRevisionMax(
  files: readonly RangeFile[],
  data: RegionData,
  ranges: readonly KeyRange[],
  retryBudget: RetryBudget,
): Promise<RangeFile[]> {
  const marks = await markRegions(data, ranges, retryBudget);
  return files.map((file) => {
    let revisionMax = file.revision;
    for (
      let i = indexOfKey(marks, file.range.start);
      i < marks.length && rangesOverlap((marks[i] as RegionMark).range, file.range);
      i++
    ) {
      revisionMax = laterTs(revisionMax, (marks[i] as RegionMark).revision);
    }
    return { ...file, revisionMax };
  });
}

/** The marks are in key order and cover the ranges. */
export async function markRegions(
  data: RegionData,
  ranges: readonly KeyRange[],
  retryBudget: RetryBudget,
): Promise<RegionMark[]> {
  const marks: RegionMark[] = [];
  for (const { start, end } of ranges) {
    for (let from: Uint8Array | undefined = start; from !== undefined;) {
      const rest: KeyRange = { start: from, end };
      const part = await retryBudget.retrying(() => data.read(rest, { keysOnly: true, firstOnly: true }));
      part.close();
      // The boundaries are views of a message that holds a whole page.
      const range: KeyRange = { start: copyBytes(from), end: copyBytes(part.range.end) };
      marks.push({ regionId: part.regionId, range, nowMs: part.nowMs, revision: part.revision ?? 0n });
      from = compareEnds(range.end, end) >= 0 ? undefined : range.end;
    }
  }
  return marks;
}

/** Returns the index of the last mark that starts at or before the key. */
function indexOfKey(marks: readonly RegionMark[], key: Uint8Array): number {
  let [low, high] = [0, marks.length - 1];
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    [low, high] =
      compareBytes((marks[middle] as RegionMark).range.start, key) <= 0 ? [middle, high] : [low, middle - 1];
  }
  return low;
}
