/** Samples which keys the transactions of a region use together. It exists only from a transaction until the next report. */
import { compareBytes, copyBytes, equalBytes } from '../../base/bytes.ts';
import type { Rng } from '../../env/rng.ts';
import { SAMPLE_MS_MIN, SPAN_KEY_BYTES_MAX, SPANS_MAX, type TransactionSample } from '../../meta/transaction-sample.ts';

/** A busy region reports early, so that PD knows its transactions before the region asks for a split by load. */
const BUSY_REQUESTS = 1_000;

interface Drawn {
  readonly first: Uint8Array;
  readonly last: Uint8Array;
  readonly weight: number;
}

const shortened = (key: Uint8Array): Uint8Array => copyBytes(key.subarray(0, SPAN_KEY_BYTES_MAX));

export class TransactionWatch {
  readonly #rng: Rng;
  readonly #sinceMs: number;
  readonly #keysBefore: number;
  readonly #drawn: Drawn[] = [];
  #transactionKeys = 0;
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
      const first = shortened(used.reduce((a, b) => (compareBytes(a, b) <= 0 ? a : b)));
      const last = shortened(used.reduce((a, b) => (compareBytes(a, b) >= 0 ? a : b)));
      this.#drawn[at] = { first, last, weight };
    }
  }

  isReady(nowMs: number): boolean {
    return nowMs - this.#sinceMs >= SAMPLE_MS_MIN;
  }

  isUrgent(nowMs: number): boolean {
    return this.#requests >= BUSY_REQUESTS && this.isReady(nowMs);
  }

  /** @param keys the keys that the leader has served until now */
  sample(nowMs: number, keys: number): TransactionSample {
    const perSecond = 1000 / (nowMs - this.#sinceMs);
    const scale = (perSecond * this.#requests) / this.#drawn.length;
    return {
      keysPerSecond: perSecond * Math.max(keys - this.#keysBefore, this.#transactionKeys),
      transactionKeysPerSecond: perSecond * this.#transactionKeys,
      spans: this.#drawn
        .filter(({ first, last }) => !equalBytes(first, last))
        .map(({ first, last, weight }) => ({ first, last, keysPerSecond: scale * weight })),
    };
  }
}
