/** The history of changes as readers know it: parts, their changes, and what stores answer about them. */
import { toLatin1 } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { Clock } from '../env/clock.ts';
import { type HistoryPart, tokenOf } from '../meta/capture.ts';
import type { ChangePosition, RawChange } from './change.ts';

export { type HistoryPart, tokenOf };

export interface CaptureTerms {
  /** Only these keys need to be recorded. The default is all keys. */
  readonly range?: KeyRange;
  readonly keepsPrevious: boolean;
  readonly retentionMs: number;
  /** The recording ends after so long unless it is asked for again; 0 for never. */
  readonly forMs: number;
}

export interface Closing {
  readonly endTs: bigint;
  readonly children: readonly HistoryPart[];
  /** All parts that have to be read before the children. */
  readonly parents: readonly HistoryPart[];
}

export interface KnownPart extends HistoryPart {
  readonly parents: readonly HistoryPart[];
  /** Undefined while it is being written. */
  readonly endTs: bigint | undefined;
  /** Positions from this one on can be read; undefined if nothing was forgotten. */
  readonly forgottenTs: bigint | undefined;
  /** The size of the retained changes. */
  readonly bytes: number;
}

export type HistoryReply =
  | {
      readonly type: 'captured';
      readonly part: HistoryPart;
      /** What was acknowledged before has a timestamp up to this one, what is written later a larger one. */
      readonly ts: bigint;
    }
  | {
      readonly type: 'changes';
      readonly changes: readonly RawChange[];
      readonly closing: Closing | undefined;
      /** Everything up to this timestamp has been read; undefined if there is more at once. */
      readonly throughTs: bigint | undefined;
      /** The same, but it moves on in a quiet region; never a position to read from. */
      readonly watermarkTs: bigint | undefined;
      /** Where to continue if there is more. Without it, the reader continues after the last change. */
      readonly next?: ChangePosition | undefined;
    }
  /** The part, or what follows the asked position, was forgotten. */
  | { readonly type: 'forgotten' }
  /** `end` is where the region ends. */
  | { readonly type: 'checked'; readonly isUnchanged: boolean; readonly end: Uint8Array }
  | {
      readonly type: 'parts';
      readonly parts: readonly KnownPart[];
      /** Where the region ends. */
      readonly end: Uint8Array;
      /** Age of the region's watermark. */
      readonly lagMs: number;
    };

export type ReplyOfType<T extends HistoryReply['type']> = Extract<HistoryReply, { readonly type: T }>;

export interface PageOptions {
  /** Only changes of these keys are wanted. */
  readonly range: KeyRange;
  readonly signal?: AbortSignal | undefined;
  /** The wait may be extended while the client has many other reads waiting. */
  readonly mayWaitLonger?: boolean;
  /** The page must come from the leader, which alone gives the watermark of a quiet region. */
  readonly needsLeader?: boolean;
  /** Says whether the program waits for particular changes, so that a store must not collect more of them first. */
  readonly isUrgent?: () => boolean;
  /** Called when an attempt has failed and the read is tried again. */
  readonly onRetry?: ((cause: unknown) => void) | undefined;
}

/** How readers reach the region of a key. Every call ends by a deadline, or with its signal. */
export interface HistoryAccess {
  readonly clock: Clock;
  /** Where the region of a key ends, as far as that is known without asking its store. */
  regionEnd(key: Uint8Array, signal?: AbortSignal): Promise<Uint8Array>;
  capture(key: Uint8Array, terms: CaptureTerms, signal?: AbortSignal): Promise<ReplyOfType<'captured'>>;
  /** Extends a recording. A recent call for the same region may serve instead, even if it was for another range. */
  renew(key: Uint8Array, terms: CaptureTerms, signal?: AbortSignal): Promise<HistoryPart>;
  /** Whether the keys of the range in its first region certainly had no change after `afterTs` and up to `throughTs`. */
  checkUnchanged(
    range: KeyRange,
    afterTs: bigint,
    throughTs: bigint,
    signal?: AbortSignal,
  ): Promise<ReplyOfType<'checked'>>;
  /**
   * Lists the parts of the region of a key, as a reader of the range can use them.
   * @param openTs names the part that begins at the key. The reply may then omit any other part, and all sizes.
   */
  parts(key: Uint8Array, range: KeyRange, signal?: AbortSignal, openTs?: bigint): Promise<ReplyOfType<'parts'>>;
  page(
    part: PartName,
    after: ChangePosition,
    waitMs: number,
    options: PageOptions,
  ): Promise<ReplyOfType<'changes' | 'forgotten'>>;
  /** Runs `task` once the current page has been delivered to all watches that share it. */
  afterDelivery(task: () => void): void;
  /** When to ask again after so many failures; undefined if that is of no use. */
  retryMs(cause: unknown, failures: number): number | undefined;
  /** What users are told. */
  error(kind: 'gap' | 'aborted' | 'closed' | 'unsettled' | 'no-position' | 'other-range', cause?: unknown): Error;
}

export type PartName = Pick<HistoryPart, 'start' | 'openTs'>;

export const nameOf = ({ start, openTs }: PartName): string => `${toLatin1(start)}/${openTs}`;
