/** Where a task delivers what it reads. */
import type { KeyRange } from '../base/key-range.ts';
import type { RawChange } from '../changestream/index.ts';
import type { GroupSettings } from './settings.ts';

/** In a stream of keys only, `value` is empty for every put, whatever the key holds. */
export interface SinkChange extends RawChange {
  /** An entry found by the initial scan, not a write. */
  readonly isInitial?: boolean;
  /** Its commit has no later change in the stream. */
  readonly isLast?: boolean;
  /** One of the deletes that stand for a deleted range. They all have its `ts` and `number`. */
  readonly isOfRange?: boolean;
}

/** Changes of `range` behind `ts` are gone, so what a consumer holds of these keys may be wrong. */
export interface SinkReset {
  readonly type: 'reset';
  readonly token: string;
  readonly ts: bigint;
  readonly range: KeyRange;
  /** What follows: nothing, the entries of the range as they are now, or the next change that is kept. */
  readonly action: GroupSettings['onExpired'];
}

/** `token` names a partition: `<region>-<timestamp of its opening>`. */
export type SinkRecord =
  | { readonly type: 'change'; readonly token: string; readonly change: SinkChange }
  /** The last record of a partition. A child begins when this record of all its parents was acknowledged. */
  | {
      readonly type: 'children';
      readonly token: string;
      readonly ts: bigint;
      readonly children: readonly {
        readonly token: string;
        readonly parents: readonly string[];
        readonly range: KeyRange;
      }[];
    }
  | SinkReset
  /** From the leader: every change of the stream up to `ts` was acknowledged by the sink of some task. */
  | {
      readonly type: 'watermark';
      readonly ts: bigint;
      /** The same holds for every change with a `commitTs` up to this one. */
      readonly resolvedTs?: bigint | undefined;
    };

export interface Sink {
  /**
   * Resolves if the destination can take records now. The task calls it before each join, and repeats it after a
   * rejection, unless that is an `AppError` that is not retryable, which ends the task.
   */
  prepare?(signal: AbortSignal): Promise<void>;
  /**
   * Resolves when the records are safe, which moves the position. The records of one call belong to one partition, and
   * its next call waits for this one; calls for different partitions overlap. After a rejection the records come again,
   * unless it is an `AppError` that is not retryable, which ends the task.
   *
   * @param signal aborts when the partition is no longer surely this task's: what has not gone out yet is best dropped
   * @param onSafe may be told earlier that the first `count` records are safe
   */
  write(records: readonly SinkRecord[], signal: AbortSignal, onSafe?: (count: number) => void): Promise<void>;
  close(): Promise<void>;
}
