/**
 * Finds a moment before a lock was placed. The transaction of a locked key may already be committed in another region, so the key
 * is only as fresh as that moment. A transaction whose start timestamp is above one that this store has fetched began after the
 * store asked for it. Only the order of the timestamps matters, not the time in them.
 */
import type { TxnServices } from '../region/txn/services.ts';

/** With one sample a second, a lock that is older than about two minutes has an unknown age. */
const SAMPLES_MAX = 128;

export class LockAges {
  readonly #txn: Pick<TxnServices, 'timestamps'>;
  #samples: readonly { readonly askedAtMs: number; readonly ts: bigint }[] = [];
  #isAsking = false;

  constructor(txn: Pick<TxnServices, 'timestamps'>) {
    this.#txn = txn;
  }

  /** Never rejects. Without PD the samples only get older, which makes locked keys count as older. */
  async sample(nowMs: number): Promise<void> {
    if (this.#isAsking) {
      return;
    }
    this.#isAsking = true;
    const ts = await this.#txn.timestamps(1).catch(() => undefined);
    this.#isAsking = false;
    if (ts !== undefined) {
      this.#samples = [...this.#samples.slice(1 - SAMPLES_MAX), { askedAtMs: nowMs, ts }];
    }
  }

  /** Returns a time at which the transaction had not begun, or -Infinity. */
  momentBefore(startTs: bigint): number {
    return this.#samples.findLast(({ ts }) => ts < startTs)?.askedAtMs ?? -Infinity;
  }
}
