/** Counts and times requests by type. */
import type { LatencyHistogram } from '../../base/histogram.ts';
import type { Counter, Metrics } from '../metrics.ts';

const REQUEST_TYPES = [
  'raw_get',
  'raw_put',
  'raw_delete',
  'raw_batch_get',
  'raw_batch_put',
  'raw_batch_delete',
  'raw_scan',
  'raw_batch_scan',
  'raw_delete_range',
  'raw_compare_and_swap',
  'raw_get_key_ttl',
  'raw_checksum',
  'split_region',
  'data_get',
  'changes_capture',
  'changes_read',
  'changes_parts',
  'changes_check',
  'data_write',
  'data_scan',
  'lock_wait',
  'leader_wait',
  'txn_get',
  'txn_scan',
  'txn_validate',
  'txn_lock',
  'txn_prewrite',
  'txn_commit',
  'txn_rollback',
  'txn_resolve',
  'txn_other',
  'other',
] as const;

export type RequestType = (typeof REQUEST_TYPES)[number];

export class RequestMetrics {
  /** The number of answered requests of all types. */
  answered = 0;
  readonly #durations: Readonly<Record<RequestType, LatencyHistogram>>;
  readonly #failures: Readonly<Record<RequestType, Counter>>;

  constructor(metrics: Metrics) {
    this.#durations = metrics.histograms(
      'braid_grpc_msg_duration_seconds',
      'Latency of requests, from arrival to response.',
      'type',
      REQUEST_TYPES,
    );
    this.#failures = metrics.counters(
      'braid_grpc_msg_fail_total',
      'Requests answered with a region error.',
      'type',
      REQUEST_TYPES,
    );
  }

  done(type: RequestType, durationMs: number, isFailed: boolean): void {
    this.answered++;
    this.#durations[type].observe(durationMs);
    if (isFailed) {
      this.#failures[type].add();
    }
  }
}
