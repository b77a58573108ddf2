/** What a store has done since its start, for metrics. Grows only. */
import { LatencyHistogram, oneEach } from '../base/histogram.ts';
import type { MergePath } from '../meta/merge-path.ts';
import type { CheckResult } from './consistency/check.ts';
import { MaintenanceCounters } from './maintenance/counters.ts';

/** Why a leader splits its region: asked for, too large, too many keys, too much to do. */
export type SplitCause = 'admin' | 'size' | 'keys' | 'load';

/** Measured once for a round or a batch of entries, never for a request. */
const STAGES = ['wait', 'round', 'append', 'commit', 'apply'] as const;
export type Stages = Readonly<Record<(typeof STAGES)[number], LatencyHistogram>>;

export class StoreCounters {
  readonly stages: Stages = oneEach(STAGES, () => new LatencyHistogram());
  /** Requests of clients with an outdated idea of a region. */
  readonly redirects: { redirected: number; forwarded: number; waited: number; refused: number } = {
    redirected: 0,
    forwarded: 0,
    waited: 0,
    refused: 0,
  };
  readonly maintenance: MaintenanceCounters = new MaintenanceCounters();
  /** Splits that leaders here proposed. */
  readonly splits: Record<SplitCause, number> = { admin: 0, size: 0, keys: 0, load: 0 };
  /** Merges that ended on this store, by the path of their source replica. */
  readonly merges: Record<MergePath, number> = { immediate: 0, 'catch-up': 0, snapshot: 0, rollback: 0 };
  mergeCatchUpEntries: number = 0;
  /** Comparisons of replicas that leaders here finished. */
  readonly checks: Record<CheckResult, number> = { consistent: 0, divergent: 0, unclear: 0, incomplete: 0 };
}
