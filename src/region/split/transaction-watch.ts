/** Samples which keys the transactions of a region use together. It exists only from a transaction until the next report. */
import { commonPrefixLength, compareBytes, copyBytes, equalBytes } from '../../base/bytes.ts';
import type { Rng } from '../../env/rng.ts';
import { SAMPLE_MS_MIN, SPANS_MAX, type TransactionSample } from '../../meta/transaction-sample.ts';
import type { TimestampReason } from '../../meta/txn.ts';

/** A busy region reports early, so that PD knows its transactions before the region asks for a split by load. */
const BUSY_REQUESTS = 1_000;
/** The two keys of a span are cut this many bytes after their common prefix. */
const DIFFERENT_BYTES_MAX = 128;
/** A report has fewer spans if their keys are long. */
const SAMPLE_BYTES_MAX = 32_768;

interface Drawn {
  readonly first: Uint8Array;
  readonly last: Uint8Array;
  readonly weight: number;
}

export class TransactionWatch {
  readonly #rng: Rng;
  readonly #sinceMs: number;
  readonly #keysBefore: number;
  readonly #drawn: Drawn[] = [];
  #transactionKeys = 0;
  #timestampKeys = 0;
  #prewrites = 0;
  #crossingPrewrites = 0;
  /** The requests that have named several keys. */
  #requests = 0;

  /** @param keysBefore the keys that the leader has served so far */
  constructor(rng: Rng, nowMs: number, keysBefore: number) {
    this.#rng = rng;
    this.#sinceMs = nowMs;
    this.#keysBefore = keysBefore;
  }

  /**
   * Notes one request of a transaction.
   * @param count the keys that it reads or writes here
   * @param used keys that its transaction uses, here or elsewhere
   * @param weight the work that it stands for, in keys
   */
  note(count: number, used: readonly Uint8Array[], weight: number = count): void {
    this.#transactionKeys += count;
    if (used.length < 2) {
      return;
    }
    const at = this.#requests++ < SPANS_MAX ? this.#drawn.length : this.#rng.below(this.#requests);
    if (at < SPANS_MAX) {
      const first = used.reduce((a, b) => (compareBytes(a, b) <= 0 ? a : b));
      const last = used.reduce((a, b) => (compareBytes(a, b) >= 0 ? a : b));
      const length = equalBytes(first, last) ? 0 : commonPrefixLength(first, last) + DIFFERENT_BYTES_MAX;
      this.#drawn[at] = {
        first: copyBytes(first.subarray(0, length)),
        last: copyBytes(last.subarray(0, length)),
        weight,
      };
    }
  }

  /** Like {@link note}, for a request of a transaction that takes timestamps. */
  noteTimestamped(count: number, used: readonly Uint8Array[], weight?: number): void {
    this.#timestampKeys += count;
    this.note(count, used, weight);
  }

  /** Only prewrites say why their transactions take timestamps, so they stand for all such requests. */
  noteReason(reason: TimestampReason | undefined): void {
    this.#prewrites++;
    this.#crossingPrewrites += Number(reason === 'regions');
  }

  isReady(nowMs: number): boolean {
    return nowMs - this.#sinceMs >= SAMPLE_MS_MIN;
  }

  get isBusy(): boolean {
    return this.#requests >= BUSY_REQUESTS;
  }

  /** @param keys the keys that the leader has served until now */
  sample(nowMs: number, keys: number): TransactionSample {
    const perSecond = 1000 / (nowMs - this.#sinceMs);
    let bytes = 0;
    const drawn = this.#drawn.filter(({ first, last }) => (bytes += first.length + last.length) <= SAMPLE_BYTES_MAX);
    const scale = (perSecond * this.#requests) / drawn.length;
    const crossingKeys = (this.#timestampKeys * this.#crossingPrewrites) / Math.max(1, this.#prewrites);
    return {
      keysPerSecond: perSecond * Math.max(keys - this.#keysBefore, this.#transactionKeys),
      transactionKeysPerSecond: perSecond * this.#transactionKeys,
      crossingKeysPerSecond: perSecond * crossingKeys,
      timestampKeysPerSecond: perSecond * (this.#timestampKeys - crossingKeys),
      spans: drawn
        .filter(({ first, last }) => !equalBytes(first, last))
        .map(({ first, last, weight }) => ({ first, last, keysPerSecond: scale * weight })),
    };
  }
}
