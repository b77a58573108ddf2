/**
 * Decides whether a backup must be as of one timestamp, and reads the cluster at that timestamp. Regions that are read at different
 * moments could show half a transaction.
 */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import { compareEnds, intersectRanges, type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import type { RangesSnapshot, RegionData } from '../../client/kv/region-data.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { RangeFile } from './format/manifest.ts';
import type { Patience } from './patience.ts';
import type { ClusterReader, RegionPart } from './take.ts';

/** How far a region had come at some moment. */
interface Mark {
  readonly regionId: number;
  readonly range: KeyRange;
  readonly nowMs: number | undefined;
  readonly revision: bigint;
}

export class Moments {
  readonly #data: RegionData;
  readonly #ranges: readonly KeyRange[];
  readonly #patience: Patience;

  constructor(data: RegionData, ranges: readonly KeyRange[], patience: Patience) {
    this.#data = data;
    this.#ranges = ranges;
    this.#patience = patience;
  }

  async isAnyVersioned(): Promise<boolean> {
    for (const range of this.#ranges) {
      if (await this.#patience.retrying(() => this.#data.isVersioned(range))) {
        return true;
      }
    }
    return false;
  }

  /**
   * Whether a region may have had transactions since the timestamp and have been switched off again. That needs the safe point to
   * pass the timestamp, so ask this after {@link isAnyVersioned}.
   */
  async mayHaveForgotten(sinceTs: bigint): Promise<boolean> {
    return (await this.#patience.retrying(() => this.#data.safePoint())) > sinceTs;
  }

  /**
   * Opens all ranges as of one timestamp. Each part reports the revision that its region had before that timestamp, so a watch that
   * resumes after it misses nothing, but may repeat changes that the backup contains.
   */
  async open(): Promise<ClusterReader & Pick<RangesSnapshot, 'ts' | 'close'>> {
    const marks = await this.#marks();
    const snapshot = await this.#patience.retrying(() => this.#data.snapshot(this.#ranges));
    const read = (asked: KeyRange): Promise<RegionPart> => {
      const mark = marks[indexOf(marks, asked.start)] as Mark;
      const range = intersectRanges(asked, mark.range) as KeyRange;
      return Promise.resolve({ ...mark, range, close: () => {}, [Symbol.asyncIterator]: () => snapshot.pages(range) });
    };
    return { ts: snapshot.ts, read, close: () => snapshot.close() };
  }

  /** Adds to each file a revision that none of its changes exceeds. Call it after the files were read. */
  async withRevisionMax(files: readonly RangeFile[]): Promise<RangeFile[]> {
    const marks = await this.#marks();
    return files.map((file) => {
      let revisionMax = file.revision;
      for (
        let i = indexOf(marks, file.range.start);
        i < marks.length && rangesOverlap((marks[i] as Mark).range, file.range);
        i++
      ) {
        revisionMax = laterTs(revisionMax, (marks[i] as Mark).revision);
      }
      return { ...file, revisionMax };
    });
  }

  /** The marks are in key order and cover the ranges. */
  async #marks(): Promise<Mark[]> {
    const marks: Mark[] = [];
    for (const { start, end } of this.#ranges) {
      for (let from: Uint8Array | undefined = start; from !== undefined; ) {
        const rest: KeyRange = { start: from, end };
        const part = await this.#patience.retrying(() => this.#data.read(rest, { keysOnly: true }));
        part.close();
        // The boundaries are views of a message that holds a whole page.
        const range: KeyRange = { start: copyBytes(from), end: copyBytes(part.range.end) };
        marks.push({ regionId: part.regionId, range, nowMs: part.nowMs, revision: part.revision ?? 0n });
        from = compareEnds(range.end, end) >= 0 ? undefined : range.end;
      }
    }
    return marks;
  }
}

/** Returns the index of the last mark that starts at or before the key. */
function indexOf(marks: readonly Mark[], key: Uint8Array): number {
  let [low, high] = [0, marks.length - 1];
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    [low, high] = compareBytes((marks[middle] as Mark).range.start, key) <= 0 ? [middle, high] : [low, middle - 1];
  }
  return low;
}
