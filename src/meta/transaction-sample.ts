/** What a leader reports about the keys that transactions use together. PD decides from it which regions should be one. */

/** A report has at most this many spans. */
export const SPANS_MAX = 64;
/** A sample covers at least this time. A report that follows the last one sooner has none. */
export const SAMPLE_MS_MIN = 5_000;

/** One transaction has used both keys. They need not be in the reporting region. */
export interface UsedSpan {
  readonly first: Uint8Array;
  /** It is greater than `first`. */
  readonly last: Uint8Array;
  /** The work that this span stands for. */
  readonly keysPerSecond: number;
}

export interface TransactionSample {
  /** All keys that were read and written. */
  readonly keysPerSecond: number;
  /** The part of them that transactions have used, including the requests that name only one key. */
  readonly transactionKeysPerSecond: number;
  /** The part of those that took timestamps only because their transactions crossed regions. */
  readonly crossingKeysPerSecond: number;
  /** The part that took timestamps for another reason, as TiKV's clients do, and would also take them within one region. */
  readonly timestampKeysPerSecond: number;
  readonly spans: readonly UsedSpan[];
}
