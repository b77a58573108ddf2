/**
 * A stream as its consumers see it: partitions that are read one by one, page by page. Whoever reads each to its end, and a
 * child only behind all of its parents, sees every change once and those of a key in the order of their commits.
 */
import type { KeyRange } from '../base/key-range.ts';
import type { ChangePosition, RawChange } from './change.ts';
import type { Mark } from './resolved.ts';

export interface StreamInfo {
  readonly name: string;
  readonly range: KeyRange;
  readonly values: 'keys' | 'new' | 'old+new';
  readonly retentionMs: number;
}

/** The changes of a range between two changes of the layout. Keep all four fields: the start key finds its region. */
export interface Partition extends KeyRange {
  /** `<region id>-<openTs>`; never used twice. */
  readonly token: string;
  /** Its changes have larger timestamps. */
  readonly openTs: bigint;
}

export interface PartitionStart {
  readonly partition: Partition;
  readonly after: ChangePosition;
  /** Tokens of all partitions of the stream that have to be read to their end first. */
  readonly parents: readonly string[];
}

export type StartPoint =
  { readonly type: 'now' } | { readonly type: 'earliest' } | { readonly type: 'time'; readonly ts: bigint };

export type PartitionPage =
  | {
      readonly type: 'changes';
      /** Whole commits, clipped to the stream; none in a heartbeat. */
      readonly changes: readonly RawChange[];
      /** Where to go on; moves with commits only. */
      readonly after: ChangePosition;
      /** No change up to it will follow; moves on in a quiet region, too. For lag and pins. Without it `after.ts` counts. */
      readonly watermark?: bigint;
      /** Set if the partition ends behind these changes. Each parent of a merged child names it. */
      readonly children: readonly PartitionStart[] | undefined;
    }
  /** The changes after the requested position are no longer retained. */
  | { readonly type: 'gap' };

export interface RowPage {
  /** What is there now, in the order of keys, as puts with the revision of each value. */
  readonly rows: readonly RawChange[];
  /** The key to go on with; undefined at the end. */
  readonly next: Uint8Array | undefined;
}

export interface ReadOptions {
  /** A heartbeat comes after so long without a change. */
  readonly waitMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Every call has a deadline, and may be repeated after it has failed. */
export interface ChangeSource {
  /** Undefined if there is no such stream. */
  stream(name: string): Promise<StreamInfo | undefined>;
  /**
   * The partitions to begin with. From `earliest`, some may have parents: others of theirs are forgotten, and this list
   * counts instead of the one at the end of a parent.
   */
  roots(stream: StreamInfo, from: StartPoint): Promise<readonly PartitionStart[] | 'gap'>;
  read(stream: StreamInfo, partition: Partition, after: ChangePosition, options: ReadOptions): Promise<PartitionPage>;
  /**
   * Whether a reader of the partition loses no change of the stream if it moves from `after` to `roots`, the oldest retained
   * partitions of its keys. A source that cannot tell omits this method.
   */
  skipsNothing?(
    stream: StreamInfo,
    partition: Partition,
    after: ChangePosition,
    roots: readonly PartitionStart[],
  ): Promise<boolean>;
  /** Asks how far the commits of the stream are complete. A source without transactions omits this method. */
  mark?(stream: StreamInfo, signal: AbortSignal): Promise<Mark>;
  /** Backfill: take the roots of `now`, then the rows of each, then its changes. Rows may be newer than the first changes. */
  rows(stream: StreamInfo, range: KeyRange): Promise<RowPage>;
  /** Keeps changes behind `ts` beyond the retention, within the stream's limits. Ends a day after it was last set. */
  pin(stream: string, holder: string, ts: bigint): Promise<void>;
  unpin(stream: string, holder: string): Promise<void>;
}
