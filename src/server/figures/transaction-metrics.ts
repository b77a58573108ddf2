/** Counts commits and conflicts from the answers of a store, for the SDK and for TiKV's clients alike. */
import { equalBytes } from '../../base/bytes.ts';
import { oneEach } from '../../base/histogram.ts';
import type { TxnCallOptions, TxnRequest, TxnResponse } from '../../codec/txn-request.ts';
import { type Region, stampsCommits } from '../../meta/region.ts';
import { TIMESTAMP_REASONS, type TimestampReason } from '../../meta/txn.ts';
import { by, type Metrics, only, type Samples } from '../metrics.ts';

/** Transactions whose client died, or whose leader moved, never finish here and must not accumulate. */
const UNDECIDED_MAX = 16_384;

export class TransactionMetrics {
  /**
   * The start timestamps of transactions whose primary key was locked here. A transaction sends a commit to each of its regions, and
   * none of them names the primary. This map lets exactly one of them count.
   */
  readonly #undecided = new Map<bigint, TimestampReason>();
  readonly #inOneRegion = { plain: 0, recorded: 0, versioned: 0 };
  readonly #withTimestamps = oneEach(TIMESTAMP_REASONS, () => 0);
  #conflicts = 0;

  constructor(metrics: Metrics) {
    const paths = (): Samples => [
      ...by('reason', this.#inOneRegion, { path: 'one-region' }),
      ...by('reason', this.#withTimestamps, { path: 'timestamps' }),
    ];
    metrics.totals('braid_txn_commits_total', 'Committed transactions whose primary key is on this store.', () =>
      only(paths().reduce((sum, [, count]) => sum + count, 0)),
    );
    metrics.totals('braid_txn_paths_total', 'Committed transactions, by the path that they took and why.', paths);
    metrics.totals('braid_txn_conflicts_total', 'Commits and validations that found a changed or locked key.', () =>
      only(this.#conflicts),
    );
  }

  countOneRegion(region: Region | undefined): void {
    const isRecorded = region !== undefined && stampsCommits(region);
    this.#inOneRegion[region?.versioning === undefined ? (isRecorded ? 'recorded' : 'plain') : 'versioned']++;
  }

  countConflict(): void {
    this.#conflicts++;
  }

  count(request: TxnRequest, response: TxnResponse, { reason = 'client' }: TxnCallOptions = {}): void {
    if (response.type === 'failed') {
      const isCommitting = request.type === 'prewrite' || request.type === 'validate';
      if (isCommitting && response.errors.some(({ type }) => type === 'conflict' || type === 'locked')) {
        this.#conflicts++;
      }
    } else if (request.type === 'prewrite' && response.type === 'prewritten') {
      if (response.onePhaseCommitTs !== 0n) {
        this.#withTimestamps[reason]++;
      } else if (request.mutations.some(({ key }) => equalBytes(key, request.primary))) {
        if (this.#undecided.size >= UNDECIDED_MAX) {
          this.#undecided.clear();
        }
        this.#undecided.set(request.startTs, reason);
      }
    } else if (request.type === 'commit' && this.#undecided.has(request.startTs)) {
      this.#withTimestamps[this.#undecided.get(request.startTs) as TimestampReason]++;
      this.#undecided.delete(request.startTs);
    } else if (request.type === 'rollback') {
      this.#undecided.delete(request.startTs);
    }
  }
}
