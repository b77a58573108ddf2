/** Counts commits and conflicts from the answers of a store, for the SDK and for TiKV's clients alike. */
import { equalBytes } from '../../base/bytes.ts';
import type { TxnRequest, TxnResponse } from '../../codec/txn-request.ts';
import { type Metrics, only } from '../metrics.ts';

/** Transactions whose client died, or whose leader moved, never finish here and must not accumulate. */
const UNDECIDED_MAX = 16_384;

export class TransactionMetrics {
  /**
   * The start timestamps of transactions whose primary key was locked here. A transaction sends a commit to each of its regions, and
   * none of them names the primary. This set lets exactly one of them count.
   */
  readonly #undecided = new Set<bigint>();
  #commits = 0;
  #conflicts = 0;

  constructor(metrics: Metrics) {
    metrics.totals('braid_txn_commits_total', 'Committed transactions whose primary key is on this store.', () =>
      only(this.#commits),
    );
    metrics.totals('braid_txn_conflicts_total', 'Prewrites and validations that found a changed or locked key.', () =>
      only(this.#conflicts),
    );
  }

  count(request: TxnRequest, response: TxnResponse): void {
    if (response.type === 'failed') {
      const isCommitting = request.type === 'prewrite' || request.type === 'validate';
      if (isCommitting && response.errors.some(({ type }) => type === 'conflict' || type === 'locked')) {
        this.#conflicts++;
      }
    } else if (request.type === 'prewrite' && response.type === 'prewritten') {
      if (response.onePhaseCommitTs !== 0n) {
        this.#commits++;
      } else if (request.mutations.some(({ key }) => equalBytes(key, request.primary))) {
        if (this.#undecided.size >= UNDECIDED_MAX) {
          this.#undecided.clear();
        }
        this.#undecided.add(request.startTs);
      }
    } else if (request.type === 'commit' && this.#undecided.delete(request.startTs)) {
      this.#commits++;
    } else if (request.type === 'rollback') {
      this.#undecided.delete(request.startTs);
    }
  }
}
